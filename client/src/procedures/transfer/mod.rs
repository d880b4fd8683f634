//! The plan of an upload, download or sync, and the report on applying it.
//!
//! Every file appears atomically and is verified by its checksum. Nothing is written through a symlink below the target.

// `sources` and `plan` decide what is done, and `run` does it for all entries. The other modules change one entry.
pub(super) mod apply;
mod changed;
pub(super) mod conditional;
mod context;
mod destination;
mod directories;
mod exact;
pub(super) mod fetch;
mod metadata;
mod options;
mod permissions;
pub(super) mod plan;
mod read_only;
mod restore;
mod run;
mod send;
pub(super) mod sources;
pub(super) mod targets;

use std::sync::Arc;

use super::compare::hashes::Hashes;
use super::sync::NotKept;
use super::tree::remote_root::RemoteRoot;
use super::{Control, Outcome, Place};
use crate::{Client, Error};
use context::Context;
pub use options::Options;
use plan::Plan;
pub use plan::{Act, Step};
pub use run::{Report, TransferredFile};

/// The planned changes of an [upload](super::upload), [download](super::download) or [sync](super::sync).
#[derive(Debug)]
pub struct Transfer {
    context: Context,
    plan: Plan,
    pub(super) not_kept: NotKept,
}

impl Transfer {
    /// Prepares to apply `plan` to the target `named`, which leads to `remote_root`.
    pub(super) fn new(
        client: &Client,
        options: Options,
        named: Place,
        remote_root: RemoteRoot,
        mut plan: Plan,
    ) -> Self {
        let context = Context {
            client: remote_root.writer(client),
            control: Control::new(),
            hashes: None,
            cautions: std::mem::take(&mut plan.cautions).into(),
            changed_sources: parking_lot::Mutex::default(),
            late_losses: parking_lot::Mutex::default(),
            options,
            named,
            remote_root,
        };
        Self {
            context,
            plan,
            not_kept: NotKept::default(),
        }
    }

    /// Makes the transfer use and extend these `hashes`.
    pub(super) fn with_hashes(mut self, hashes: Arc<Hashes>) -> Self {
        self.context.hashes = Some(hashes);
        self
    }

    /// Returns the steps, grouped by what they do and in the order in which the groups are applied.
    pub fn steps(&self) -> impl Iterator<Item = &Step> {
        let acts = [
            Act::Clear,
            Act::Make,
            Act::Copy,
            Act::Link,
            Act::Special,
            Act::HardLink,
            Act::Touch,
            Act::Remove,
        ];
        acts.into_iter().flat_map(|act| self.plan.of(act))
    }

    /// Returns the number of files and symlinks that are already equal.
    #[must_use]
    pub fn unchanged(&self) -> u64 {
        self.plan.equal
    }

    /// Returns what the entries that a sync transfers will lose, and would keep in an exact copy.
    #[must_use]
    pub fn not_kept(&self) -> NotKept {
        self.not_kept
    }

    /// Returns the outcome that applying the plan will have if no step fails. It lists the entries that could not be planned.
    #[must_use]
    pub fn expected_outcome(&self) -> Outcome {
        let created = [Act::Copy, Act::Link, Act::Special, Act::HardLink]
            .into_iter()
            .flat_map(|act| self.plan.of(act));
        Outcome {
            succeeded: self.plan.equal + created.count() as u64,
            failures: self.plan.failures.clone(),
            skipped: 0,
        }
    }

    /// Makes the changes. If any entry fails, the [`Act::Remove`] steps are skipped.
    ///
    /// # Errors
    /// Errors of single entries are in [`Report::outcome`]. The call itself fails only if it is cancelled, or the cluster
    /// becomes unavailable, while it preserves metadata.
    pub async fn apply(mut self, control: &Control) -> Result<Report, Error> {
        self.context.control = control.clone();
        Box::pin(run::run(&self.context.into(), self.plan)).await
    }
}
