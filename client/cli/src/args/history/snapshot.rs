//! The arguments of `gabion snapshot`.

use clap::{Args, Subcommand};
use gabion_protocol::FsPath;

use super::schedule::{Schedule, long_span};
use crate::args::common::{Printing, PrintingSizes, remote_path};

/// A snapshot as the user writes it: `PATH@NAME`.
#[derive(Debug, Clone, PartialEq, Eq, derive_more::Display)]
#[display("{directory}@{name}")]
pub(crate) struct SnapshotName {
    pub(crate) directory: FsPath,
    pub(crate) name: String,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Snapshot {
    /// Create a read-only snapshot of a directory
    Create(SnapshotCreate),
    /// List the snapshots of one directory, or of all directories
    #[command(visible_alias = "ls")]
    List(SnapshotList),
    /// Show the entries that were added (+), removed (-) or modified (M) since a snapshot
    Diff(SnapshotDiff),
    /// Restore a directory from a snapshot, without copying any data
    Restore(SnapshotRestore),
    /// Delete snapshots and reclaim the space used only by them
    #[command(visible_alias = "remove")]
    Rm(SnapshotRemove),
    /// Protect a snapshot from deletion until a date
    Lock(SnapshotLock),
    /// Take and delete snapshots automatically
    #[command(subcommand)]
    Schedule(Schedule),
}

#[derive(Debug, Args)]
#[command(after_help = "\
A snapshot is created instantly, and uses no extra space until the directory changes. Its contents
are available at PATH/.snapshot/NAME to any command that reads files. Use `gabion cp` to recover
individual files from there, or `gabion snapshot restore` to recover all of them.

A directory that has snapshots can be renamed but not removed.

Examples:
  # Take a snapshot of /photos named monday
  gabion snapshot create /photos@monday")]
pub(crate) struct SnapshotCreate {
    /// Directory to snapshot, and a name for the snapshot
    #[arg(value_name = "PATH@NAME", value_parser = snapshot_name)]
    pub(crate) of: SnapshotName,
}

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  # List all snapshots
  gabion snapshot list
  # List the snapshots of one directory
  gabion snapshot list /photos")]
pub(crate) struct SnapshotList {
    /// Directory to list snapshots for [default: all directories]
    #[arg(value_name = "PATH", value_parser = remote_path)]
    pub(crate) path: Option<FsPath>,
    #[command(flatten)]
    pub(crate) printing: PrintingSizes,
}

#[derive(Debug, Args)]
#[command(after_help = "\
Snapshots share data, so deleting several can free more than the sum of what each would free alone.
A dry run needs an operator key.

Examples:
  # Show how much space deleting two snapshots would free
  gabion snapshot rm --dry-run /photos@monday /photos@tuesday
  # Delete a snapshot
  gabion snapshot rm /photos@monday")]
pub(crate) struct SnapshotRemove {
    /// Snapshots to delete
    #[arg(value_name = "PATH@NAME", required = true, value_parser = snapshot_name)]
    pub(crate) snapshots: Vec<SnapshotName>,
    /// Delete nothing, and show how much disk space would be freed
    #[arg(short = 'n', long)]
    pub(crate) dry_run: bool,
    /// Output format of a dry run: table, json, or jsonl
    #[arg(short, long, value_name = "FORMAT", requires = "dry_run")]
    pub(crate) output: Option<gabion_client::terminal::Format>,
}

#[derive(Debug, Args)]
#[command(after_help = "\
The whole restore is checked first, and a refusal changes nothing. Missing and modified files are
then restored one at a time, each atomically. If the command is interrupted, run it again. The
current content of each modified file is moved to the trash.

An entry gets only the access that both its old and its present permissions allow, unless you use
--old-permissions.

Entries that were added after the snapshot are kept. They are moved to the trash only if they are in
the way of a restored entry, or if you use --delete.

While versioning is enabled, files become old versions instead of going to the trash.

If PATH has no snapshot NAME, only PATH is restored from that snapshot of the nearest parent. It can
then be a file.

Examples:
  # Show what would be restored
  gabion snapshot restore /photos@monday --dry-run
  # Return the directory to exactly the state of the snapshot
  gabion snapshot restore /photos@monday --delete
  # Restore into a different directory
  gabion snapshot restore /photos@monday --to /photos-monday")]
pub(crate) struct SnapshotRestore {
    /// Snapshot to restore
    #[arg(value_name = "PATH@NAME", value_parser = snapshot_name)]
    pub(crate) of: SnapshotName,
    /// Restore into this directory instead; it is created if necessary
    #[arg(long, value_name = "PATH", value_parser = remote_path)]
    pub(crate) to: Option<FsPath>,
    /// Also move entries that are not in the snapshot to the trash
    #[arg(long)]
    pub(crate) delete: bool,
    #[command(flatten)]
    pub(crate) restoring: super::Restoring,
}

#[derive(Debug, Args)]
#[command(group = clap::ArgGroup::new("end").required(true), after_help = "\
Until the lock ends, no key can delete the snapshot or its directory. You can extend a lock, but
nobody can shorten or lift it. This command needs an operator key.

Examples:
  # Keep a snapshot for at least 90 days
  gabion snapshot lock /photos@monday --for 90d")]
pub(crate) struct SnapshotLock {
    /// Snapshot to lock
    #[arg(value_name = "PATH@NAME", value_parser = snapshot_name)]
    pub(crate) of: SnapshotName,
    /// Lock it for this long, such as 12h, 90d, 8w or 1y (at most 10y)
    #[arg(long = "for", value_name = "DURATION", group = "end", value_parser = long_span)]
    pub(crate) for_ms: Option<u64>,
    /// Lock it until this time, such as 2030-12-31; without an offset, the time is local
    #[arg(long = "until", value_name = "TIME", group = "end", value_parser = gabion_client::terminal::time::parse)]
    pub(crate) until_ms: Option<i64>,
}

/// What a snapshot is compared with.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum SnapshotState {
    Now,
    Then(SnapshotName),
}

#[derive(Debug, Args)]
#[command(after_help = "\
Paths are relative to the snapshot's directory. An added or removed directory is listed without its
contents. A renamed file appears as removed under its old name and added under its new name.

Examples:
  # Show the changes since a snapshot
  gabion snapshot diff /photos@monday
  # Compare two snapshots
  gabion snapshot diff /photos@monday /photos@friday")]
pub(crate) struct SnapshotDiff {
    /// The older snapshot
    #[arg(value_name = "PATH@A", value_parser = snapshot_name)]
    pub(crate) from: SnapshotName,
    /// A newer snapshot, or `now` for the directory's current contents [default: now]
    #[arg(value_name = "PATH@B|now", value_parser = snapshot_state)]
    pub(crate) to: Option<SnapshotState>,
    #[command(flatten)]
    pub(crate) printing: Printing,
}

fn snapshot_name(text: &str) -> Result<SnapshotName, String> {
    let Some((path, name)) = text.rsplit_once('@') else {
        return Err("expected PATH@NAME, for example /photos@monday".to_owned());
    };
    if name.is_empty() || name.contains('/') {
        return Err("a snapshot name must not be empty or contain a slash".to_owned());
    }
    Ok(SnapshotName {
        directory: remote_path(path)?,
        name: name.to_owned(),
    })
}

fn snapshot_state(text: &str) -> Result<SnapshotState, String> {
    match text {
        "now" => Ok(SnapshotState::Now),
        _ => snapshot_name(text).map(SnapshotState::Then),
    }
}
