//! The arguments of `gabion versions`.

use clap::{ArgGroup, Args, Subcommand};
use gabion_client::terminal::time;
use gabion_client::versions::{RetentionMode, VersionId};
use gabion_protocol::FsPath;
use gabion_protocol::config::Span;

use crate::args::common::{Printing, PrintingSizes, remote_path};

#[derive(Debug, Subcommand)]
pub(crate) enum Versions {
    /// Keep the old versions of all files in a directory tree
    Enable(Enable),
    /// Stop keeping further versions in a directory tree
    Suspend(Suspend),
    /// Show the versioning settings that apply to a path
    Status(Status),
    /// List the versions of a file, or of all files in a directory tree
    #[command(visible_alias = "ls")]
    List(List),
    /// Bring back an old version, or a whole tree as it was at a given time
    Restore(Restore),
    /// Delete versions permanently
    Rm(Remove),
    /// Set how long a versioned directory keeps its old versions
    Expire(Expire),
    /// Protect a version from deletion until a date
    Retain(Retain),
    /// Place or lift a legal hold on a version
    Hold(Hold),
}

#[derive(Debug, Args)]
#[command(after_help = "\
You need the `manage` right. Versioning can be suspended later, but Object Lock is permanent. With
--object-lock, this command also replaces or removes the default retention.

Examples:
  # Keep old versions
  gabion versions enable /photos
  # Also protect each new version for 30 days
  gabion versions enable /photos --object-lock --mode governance --days 30")]
pub(crate) struct Enable {
    /// Directory to keep versions in
    #[arg(value_name = "PATH", value_parser = remote_path)]
    pub(crate) path: FsPath,
    /// Allow retentions and legal holds
    #[arg(long)]
    pub(crate) object_lock: bool,
    /// Mode of the default retention: governance, or compliance, which not even an operator can end early
    #[arg(long, value_parser = mode, requires_all = ["days", "object_lock"])]
    pub(crate) mode: Option<RetentionMode>,
    /// Length of the default retention
    #[arg(long, value_name = "N", requires = "mode")]
    pub(crate) days: Option<u32>,
}

#[derive(Debug, Args)]
#[command(after_help = "\
You need the `manage` right. The existing versions stay, except that each change now replaces the
version with the id `null`.

Examples:
  # Stop keeping versions
  gabion versions suspend /photos")]
pub(crate) struct Suspend {
    /// Versioned directory
    #[arg(value_name = "PATH", value_parser = remote_path)]
    pub(crate) path: FsPath,
}

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  # Find out whether a directory keeps versions
  gabion versions status /photos")]
pub(crate) struct Status {
    /// File or directory
    #[arg(value_name = "PATH", value_parser = remote_path)]
    pub(crate) path: FsPath,
    #[command(flatten)]
    pub(crate) printing: Printing,
}

#[derive(Debug, Args)]
#[command(after_help = "\
The newest version of each file comes first. A delete marker records that the file was removed. A
draft is still open for writing, and the next write may not keep it.

Examples:
  # List the versions of one file, even if it has been removed
  gabion versions list /photos/a.jpg")]
pub(crate) struct List {
    /// File or directory
    #[arg(value_name = "PATH", value_parser = remote_path)]
    pub(crate) path: FsPath,
    #[command(flatten)]
    pub(crate) printing: PrintingSizes,
}

#[derive(Debug, Args)]
#[command(after_help = "\
The restored content becomes a new version, and no data is duplicated.

With --at, PATH can be a directory. Files that were added later are kept unless you use --delete. If
the command is interrupted, run it again.

An entry gets only the access that both its old and its present permissions allow, unless you use
--old-permissions.

Examples:
  # Undo the last change or removal of a file
  gabion versions restore /photos/a.jpg
  # Copy the version that predates versioning
  gabion versions restore /photos/a.jpg null --to /photos/original.jpg
  # Show what would return a tree to its state at that time
  gabion versions restore /photos --at 2026-11-22T14:00 --delete --dry-run")]
pub(crate) struct Restore {
    /// File to restore, or with --at also a directory
    #[arg(value_name = "PATH", value_parser = remote_path)]
    pub(crate) path: FsPath,
    /// Version to restore [default: the newest old version]
    pub(crate) version: Option<VersionId>,
    /// Restore to this path; for a single file, it must not exist unless you add --force
    #[arg(long, value_name = "PATH", value_parser = remote_path)]
    pub(crate) to: Option<FsPath>,
    /// Replace the file at the path that --to names
    #[arg(long, requires = "to", conflicts_with = "at")]
    pub(crate) force: bool,
    /// Restore the state at this time, which is local unless it has an offset
    #[arg(long, value_name = "TIME", value_parser = past_time, conflicts_with = "version")]
    pub(crate) at: Option<i64>,
    /// Also remove the files of the tree that did not exist at that time; they become old versions
    #[arg(long, requires = "at", conflicts_with = "to")]
    pub(crate) delete: bool,
    #[command(flatten)]
    pub(crate) restoring: super::Restoring,
}

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("which").required(true))]
#[command(after_help = "\
This bypasses the trash. If you delete the newest version of a file, its previous content becomes current.

Examples:
  # Delete one version
  gabion versions rm /photos/a.jpg null
  # Keep only the current files of a directory tree
  gabion versions rm --old /photos")]
pub(crate) struct Remove {
    /// File, or with --old or --all also a directory
    #[arg(value_name = "PATH", value_parser = remote_path)]
    pub(crate) path: FsPath,
    /// Version to delete
    #[arg(group = "which")]
    pub(crate) version: Option<VersionId>,
    /// Delete all old versions and delete markers
    #[arg(long, group = "which")]
    pub(crate) old: bool,
    /// Delete all versions, including the current files
    #[arg(long, group = "which")]
    pub(crate) all: bool,
    /// Override retentions in governance mode; this needs the `manage` right
    #[arg(long)]
    pub(crate) bypass_governance: bool,
}

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("when").required(true))]
#[command(after_help = "\
You need the `manage` right. The masters then permanently delete each version that was replaced or
removed at least that long ago, including the existing ones. Current files and locked versions stay.

Examples:
  # Keep old versions for 30 days
  gabion versions expire /photos --after 30d")]
pub(crate) struct Expire {
    /// Versioned directory
    #[arg(value_name = "PATH", value_parser = remote_path)]
    pub(crate) path: FsPath,
    /// Time for which an old version is kept, such as 12h or 30d
    #[arg(long, value_name = "DURATION", group = "when")]
    pub(crate) after: Option<Span>,
    /// Keep old versions until they are deleted
    #[arg(long, group = "when")]
    pub(crate) never: bool,
}

#[derive(Debug, Args)]
pub(crate) struct Chosen {
    /// File in a directory with Object Lock
    #[arg(value_name = "PATH", value_parser = remote_path)]
    pub(crate) path: FsPath,
    /// Version to change [default: the current one]
    pub(crate) version: Option<VersionId>,
}

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("change").required(true))]
#[command(after_help = "\
You can always extend a retention. In governance mode, any other change needs --bypass-governance.
In compliance mode, no other change is possible, even for an operator.

Examples:
  # Protect the current version of a file
  gabion versions retain /photos/a.jpg --mode governance --until 2040-01-01")]
pub(crate) struct Retain {
    #[command(flatten)]
    pub(crate) chosen: Chosen,
    /// End of the retention, in local time unless it has an offset
    #[arg(long, value_name = "TIME", value_parser = time::parse, requires = "mode", group = "change")]
    pub(crate) until: Option<i64>,
    /// Mode of the retention: governance or compliance
    #[arg(long, value_parser = mode, conflicts_with = "clear")]
    pub(crate) mode: Option<RetentionMode>,
    /// Remove the retention
    #[arg(long, group = "change")]
    pub(crate) clear: bool,
    /// Override a retention in governance mode; this needs the `manage` right
    #[arg(long)]
    pub(crate) bypass_governance: bool,
}

#[derive(Debug, Args)]
#[command(after_help = "\
A legal hold protects a version from deletion until it is lifted.

Examples:
  # Protect the current version of a file
  gabion versions hold /photos/a.jpg")]
pub(crate) struct Hold {
    #[command(flatten)]
    pub(crate) chosen: Chosen,
    /// Lift the hold; this needs the `manage` right
    #[arg(long)]
    pub(crate) lift: bool,
}

fn mode(text: &str) -> Result<RetentionMode, String> {
    let mut modes = [RetentionMode::Governance, RetentionMode::Compliance].into_iter();
    let found = modes.find(|mode| mode.to_string().eq_ignore_ascii_case(text.trim()));
    found.ok_or_else(|| "expected `governance` or `compliance`".to_owned())
}

/// Parses the time of a restore. A time in the future is a mistake, usually about the zone.
pub(super) fn past_time(text: &str) -> Result<i64, String> {
    let (at_ms, now_ms) = (time::parse(text)?, gabion_protocol::process::wall_ms());
    if at_ms > now_ms {
        let (at, now) = (time::local(at_ms), time::local(now_ms));
        return Err(format!("{at} is in the future; the time is now {now}"));
    }
    Ok(at_ms)
}
