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
mod narrowing;
mod steps;

use std::collections::BTreeMap;

use gabion_protocol::permissions::Account;

use self::comparison::Comparison;
pub use self::steps::{Act, Step};
use super::{Control, Outcome};
use crate::base::options::options;
use crate::versions::VersionId;
use crate::{ChangeOptions, Client, Error, FsPath, Ino, TrashRef};

/// The state that a restore brings back. Its path need not exist any more.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Source {
    /// A file or a tree in a snapshot.
    Snapshot {
        /// The present path, or the one inside the snapshot.
        path: FsPath,
        /// The name of a snapshot of that path, or of the nearest directory above it that has one.
        name: String,
    },
    /// One entry of the trash. If it was replaced or truncated, it changes places with the present file.
    Trash(TrashRef),
    /// What was removed at or below a path. It is merged into the existing directories.
    Removals {
        /// The path.
        path: FsPath,
        /// The removals to undo.
        which: Removals,
    },
    /// One version of a file.
    Version {
        /// The file.
        path: FsPath,
        /// The version. The default is the newest old one.
        id: Option<VersionId>,
    },
    /// A file or a tree in a versioned directory, as it was at a time.
    Versions {
        /// The file or directory.
        path: FsPath,
        /// The time, in milliseconds since 1970.
        at_ms: i64,
    },
}

/// Which removals a restore undoes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Removals {
    /// Those of the last operation, such as one `rm -r`.
    Last,
    /// Those of the operation that has removed the entry with this id.
    With(Ino),
    /// The newest one of each path.
    All,
    /// The first one of each path since this time, in milliseconds since 1970.
    Since(i64),
}

/// Which permissions the restored entries get.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Choice {
    /// What both their old and their last permissions allow. The restore is refused if an owner has changed.
    #[default]
    Narrow,
    /// The same, but an entry whose owner has changed keeps the new one.
    KeepOwner,
    /// The same, but an entry whose owner has changed gets the old one back.
    OldOwner,
    /// Exactly the old ones, even if that gives somebody access again.
    Old,
}

options! {
    /// Options for a restore.
    Options {
        /// The path to restore to. The default is the original path.
        to: Option<FsPath>,
        /// Move the entries that a snapshot or a tree of versions does not have to the trash.
        delete: bool,
        /// Let entries from the trash replace what has their paths now. [`Source::Removals`] then undoes replacements too.
        force: bool,
        /// Bring back the missing directories above a [`Source::Trash`]. The other sources always do.
        parents: bool,
        /// Which permissions the entries get.
        permissions: Choice,
        /// Do only what modes and ACLs allow this user. The caller must check that they may read the top of the source.
        account: Option<Account>,
    }
}

/// A restore that has passed its checks.
#[derive(Debug)]
pub struct Restore {
    client: Client,
    target: FsPath,
    is_in_place: bool,
    steps: Vec<Step>,
    /// The inodes of the entries that later steps build on.
    inodes: BTreeMap<FsPath, Ino>,
    /// The entries that stay in the trash, because their paths are taken.
    conflicts: Vec<(String, Error)>,
    /// Conditions and attributes that the caller adds for the target itself.
    extra: ChangeOptions,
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
    /// The number of entries that were replaced or removed. The trash or versions keep them.
    pub trashed: u64,
}

/// Plans and checks a restore. Each [warning](super::Event::Warning) names something that will not come back exactly.
///
/// The time that a snapshot takes depends on the changes since, and not on the size of the tree, unless [`Options::to`] is set.
///
/// # Errors
/// [`ErrorCode::NotFound`](crate::ErrorCode::NotFound) if there is no such state, [`ErrorCode::Conflict`](crate::ErrorCode::Conflict) if
/// an owner has changed, and the error with which the masters would refuse one of the steps.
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
        Box::pin(comparison.examine()).await?;
        let restore = steps::decide(&comparison)?;
        Box::pin(check::run(&comparison, &restore.steps)).await?;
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

    /// Returns the entries that will stay in the trash, because their paths are taken.
    #[must_use]
    pub fn conflicts(&self) -> &[(String, Error)] {
        &self.conflicts
    }
}
