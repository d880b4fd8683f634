//! Arguments of `gabion admin backup` and `gabion admin restore`.

use std::num::NonZeroUsize;
use std::path::PathBuf;

use clap::{Args, Subcommand};

use super::common::Printing;

#[derive(Debug, Subcommand)]
pub(crate) enum Backup {
    /// Add a backup to a local directory while the cluster runs, copying only what the directory lacks
    #[command(
        after_help = "Examples:\n  gabion admin backup create /var/backups/gabion --keep 14\n  gabion-verify backup /var/backups/gabion"
    )]
    Create(BackupCreate),
}

#[derive(Debug, Args)]
pub(crate) struct BackupCreate {
    /// The local directory that holds the backups of this cluster; it is created if necessary
    #[arg(value_name = "DIR")]
    pub(crate) directory: PathBuf,
    /// Afterwards, remove all but the newest N backups [default: keep all]
    #[arg(long, value_name = "N")]
    pub(crate) keep: Option<NonZeroUsize>,
    #[command(flatten)]
    pub(crate) printing: Printing,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Restore {
    /// List the files that lack chunks, and count the replicas that belong to no file; exits 7 if files are listed
    #[command(
        after_help = "Examples:\n  gabion admin restore status --until-compared\n  gabion admin restore status -o jsonl > missing.jsonl"
    )]
    Status(RestoreStatus),
    /// Let the cluster delete chunks again, including those that were not salvaged; shows the plan, and acts with --apply
    Finish(RestoreFinish),
}

#[derive(Debug, Args)]
pub(crate) struct RestoreStatus {
    /// Wait until the replicas of all running chunkservers have been compared with the restored state
    #[arg(long)]
    pub(crate) until_compared: bool,
    #[command(flatten)]
    pub(crate) printing: Printing,
}

#[derive(Debug, Args)]
pub(crate) struct RestoreFinish {
    /// Finish although chunkservers are down, or have not been compared yet
    #[arg(long)]
    pub(crate) force: bool,
    /// Finish the restore
    #[arg(long)]
    pub(crate) apply: bool,
}
