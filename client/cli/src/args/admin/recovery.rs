//! Arguments of `gabion admin backup` and `gabion admin restore`.

use std::num::NonZeroUsize;
use std::path::PathBuf;

use clap::{Args, Subcommand};

use crate::args::common::Printing;

#[derive(Debug, Subcommand)]
pub(crate) enum Backup {
    /// Back up the masters' metadata to a local directory while the cluster is running
    #[command(after_help = "\
A backup contains the namespace and the locations of chunks, but not the contents of files. Backups
in the same directory share their database files, so each backup copies only the files that are new.
To check a backup, run `gabion-verify backup DIR`.

Examples:
  # Create a backup, and keep the newest 14
  gabion admin backup create /var/backups/gabion --keep 14")]
    Create(BackupCreate),
}

#[derive(Debug, Args)]
pub(crate) struct BackupCreate {
    /// Local directory for this cluster's backups; it is created if necessary
    #[arg(value_name = "DIR")]
    pub(crate) directory: PathBuf,
    /// After the backup, delete all but the newest N backups [default: keep all]
    #[arg(long, value_name = "N")]
    pub(crate) keep: Option<NonZeroUsize>,
    #[command(flatten)]
    pub(crate) printing: Printing,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Restore {
    /// List the files with missing chunks, and count the replicas that belong to no file
    #[command(after_help = "\
The command exits with code 7 if any file has missing chunks.

Examples:
  # Wait until the replicas have been compared with the restored metadata, then show the result
  gabion admin restore status --until-compared
  # Save the list of affected files
  gabion admin restore status -o jsonl > missing.jsonl")]
    Status(RestoreStatus),
    /// Finish a restore, which allows the cluster to delete chunks again (dry run without --apply)
    Finish(RestoreFinish),
}

#[derive(Debug, Args)]
pub(crate) struct RestoreStatus {
    /// Wait until the replicas on all running chunkservers have been compared with the restored metadata
    #[arg(long)]
    pub(crate) until_compared: bool,
    #[command(flatten)]
    pub(crate) gone: GoneServers,
    #[command(flatten)]
    pub(crate) printing: Printing,
}

#[derive(Debug, Args)]
#[command(after_help = "\
After you finish, the cluster also deletes the chunks that belong to no file. If you want to recover
their data, run `gabion admin salvage` first.

Examples:
  # Show what finishing would do
  gabion admin restore finish
  # Finish the restore
  gabion admin restore finish --apply")]
pub(crate) struct RestoreFinish {
    /// Finish even if some chunkservers are down or have not been compared with the metadata yet
    #[arg(long)]
    pub(crate) force: bool,
    #[command(flatten)]
    pub(crate) gone: GoneServers,
    /// Finish even if that destroys restored files that were erasure-coded after the backup and have not been salvaged
    #[arg(long)]
    pub(crate) discard_shards: bool,
    /// Finish the restore; without this option, only show the plan
    #[arg(long)]
    pub(crate) apply: bool,
}

#[derive(Debug, Args)]
pub(crate) struct GoneServers {
    /// Ignore these lost chunkservers, for example because you removed them after the backup
    #[arg(long, value_name = "NAME,…", value_delimiter = ',')]
    pub(crate) without: Vec<String>,
}
