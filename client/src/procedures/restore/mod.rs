//! Brings back an earlier state from a snapshot, the trash or versions, without copying data.
//!
//! [`plan`] compares that state with the present, and checks rights, quotas, locks and permissions. It changes nothing, so it also
//! serves as a dry run. [`Restore::apply`] then installs each entry with one conditional edit.
//!
//! ```no_run
//! use gabion_client::procedures::Control;
//! use gabion_client::procedures::restore::{self, Options, Source};
//!
//! # async fn example(client: gabion_client::Client) -> Result<(), gabion_client::Error> {
//! let source = Source::Snapshot { path: "/photos".parse()?, name: "monday".to_owned() };
//! let plan = restore::plan(&client, &source, &Options::default(), &Control::new()).await?;
//! plan.apply(&Control::new()).await?.outcome.into_result()
//! # }
//! ```

// The `from_*` modules fill a `Comparison`, `steps` decides what to do about it, and `check` refuses what would fail.
mod apply;
mod archives;
mod calls;
mod check;
mod comparison;
mod from_snapshot;
mod from_trash;
mod from_versions;
mod linked_versions;
mod lost_versions;
mod narrowing;
mod order;
mod other_grants;
mod removals;
mod renamed_directories;
mod request;
mod rewritten;
mod room;
mod step;
mod steps;
mod trashed_trees;
mod unfinished;
mod unversioned;

use std::collections::BTreeMap;

use self::comparison::Comparison;
pub use self::request::{Choice, Options, Removals, Source};
pub use self::step::{Act, Step};
use super::{Control, Outcome};
use crate::{AttributeChange, ChangeOptions, Client, Error, FsPath, Ino};

/// A restore that has passed its checks.
#[derive(Debug)]
pub struct Restore {
    client: Client,
    target: FsPath,
    is_in_place: bool,
    /// Whether a single version goes back into the present file.
    keeps_inode: bool,
    steps: Vec<Step>,
    /// The inodes of the entries that later steps build on.
    inodes: BTreeMap<FsPath, Ino>,
    /// The entries that do not come back, because their paths are taken.
    conflicts: Vec<(String, Error)>,
    /// Conditions and attributes that the caller adds for the target itself.
    extra: ChangeOptions,
    /// The attributes that let a second run continue this one.
    marks: BTreeMap<FsPath, Vec<AttributeChange>>,
    /// The paths among those that are marked before the first step.
    marked_first: Vec<FsPath>,
}

/// The result of a restore.
#[derive(Debug, Default)]
#[non_exhaustive]
#[must_use = "single entries may have failed; check `outcome`"]
pub struct Report {
    /// Which entries succeeded. Those that another client has changed since the plan count as failed.
    pub outcome: Outcome,
    /// The number of files and symlinks that were recovered, without those inside a directory that came back as a whole.
    pub files: u64,
    /// The number of directories that were recovered.
    pub directories: u64,
    /// The number of entries inside the directories that came back as a whole.
    pub enclosed: u64,
    /// The number of entries that were replaced or removed. The trash or versions keep them.
    pub trashed: u64,
}

/// Plans and checks a restore. Each [warning](super::Event::Warning) names something that will not come back exactly.
///
/// The time that a snapshot takes depends on the changes since, and not on the size of the tree, unless [`Options::to`] is set.
///
/// # Errors
/// [`ErrorCode::NotFound`](crate::ErrorCode::NotFound) if there is no such state, [`ErrorCode::Conflict`](crate::ErrorCode::Conflict) if
/// an owner has changed, [`ErrorCode::Exists`](crate::ErrorCode::Exists) if another bucket or granted directory would get the
/// entries, and the error with which the masters would refuse one of the steps.
pub async fn plan(client: &Client, source: &Source, options: &Options, control: &Control) -> Result<Restore, Error> {
    let planning = async {
        let mut comparison = Comparison::new(client, options, control).await?;
        match source {
            Source::Snapshot { path, name } => Box::pin(comparison.with_snapshot(path, name)).await?,
            Source::Trash(what) => Box::pin(comparison.with_trash_entry(what)).await?,
            Source::Removals { path, which } => Box::pin(comparison.with_removals(path, *which)).await?,
            Source::Version { path, id } => Box::pin(comparison.with_version(path, *id)).await?,
            Source::Versions { path, at_ms } => Box::pin(comparison.with_versions(path, *at_ms)).await?,
        }
        Box::pin(comparison.link_versions()).await?;
        Box::pin(comparison.examine()).await?;
        let (restore, narrowing) = steps::decide(&comparison)?;
        Box::pin(check::run(&comparison, &restore.steps)).await?;
        Box::pin(other_grants::check(&comparison, &restore.steps)).await?;
        // An option lifts this refusal, so it comes after those that would remain.
        narrowing.conclude(&comparison)?;
        Ok(restore)
    };
    control.until_cancelled(Box::pin(planning)).await
}

impl Restore {
    /// Returns the path that is restored.
    #[must_use]
    pub fn target(&self) -> &FsPath {
        &self.target
    }

    /// Returns the steps, with each directory before its entries.
    pub fn steps(&self) -> impl Iterator<Item = &Step> {
        self.steps.iter().filter(|step| step.act != Act::Finish)
    }

    /// Returns whether a step replaces, removes, renames or changes an entry that exists. The trash or versions can undo that.
    #[must_use]
    pub fn changes_present(&self) -> bool {
        self.steps().any(Step::replaces)
    }

    /// Returns the entries that will not come back, because their paths are taken.
    #[must_use]
    pub fn conflicts(&self) -> &[(String, Error)] {
        &self.conflicts
    }
}
