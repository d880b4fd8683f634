//! The arguments of the commands that keep and restore earlier states.

pub(crate) mod schedule;
pub(crate) mod snapshot;
pub(crate) mod trash;
pub(crate) mod versions;

/// The options that all restores have.
#[derive(Debug, clap::Args)]
pub(crate) struct Restoring {
    /// Bring back the old owners and permissions exactly, even if that gives somebody access again
    #[arg(long)]
    pub(crate) old_permissions: bool,
    /// If an entry has a new owner, keep that one instead of refusing the restore
    #[arg(long, conflicts_with = "old_permissions")]
    pub(crate) keep_owner: bool,
    /// Check the restore and show its steps, without changing anything
    #[arg(short = 'n', long)]
    pub(crate) dry_run: bool,
}
