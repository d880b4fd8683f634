//! The arguments of `gabion quota`.

use clap::{ArgGroup, Args, Subcommand};
use gabion_protocol::FsPath;
use gabion_protocol::config::Size;

use crate::args::common::{PrintingSizes, remote_path};

#[derive(Debug, Subcommand)]
pub(crate) enum Quota {
    /// Limit a directory tree's total size or number of entries
    Set(QuotaSet),
    /// Show the quotas that apply to a directory, and how much of each is left
    Get(QuotaGet),
    /// List all quotas, and how much of each is used
    #[command(visible_alias = "ls")]
    #[command(after_help = "\
You need an operator key. The USE column includes the amount that is reserved for writes in progress.

Examples:
  # List all quotas
  gabion quota list")]
    List(PrintingSizes),
    /// Remove the quotas from directories
    Clear(QuotaClear),
}

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("limit").required(true).multiple(true))]
#[command(after_help = "\
You need an operator key. If you specify only one of the two limits, the other stays unchanged.

A write, copy, move or restore that would exceed the quota fails and leaves nothing behind. Each
file counts once, at its full size, regardless of how many replicas it has or whether it shares
chunks with other files. Files that exist only in the trash or in a snapshot do not count.

If the directory already exceeds the new quota, nothing is removed, but the directory cannot grow.

Examples:
  # Limit a directory to 1 TiB
  gabion quota set /photos --bytes 1TiB
  # Limit both its size and its number of entries
  gabion quota set /home/ann --bytes 100GiB --entries 1000000")]
pub(crate) struct QuotaSet {
    /// Directory to limit
    #[arg(value_name = "PATH", value_parser = remote_path)]
    pub(crate) path: FsPath,
    /// Maximum total size of all files in the tree, for example 10GiB
    #[arg(long, value_name = "SIZE", group = "limit")]
    pub(crate) bytes: Option<Size>,
    /// Maximum number of files and directories in the tree, not counting the directory itself
    #[arg(long, value_name = "N", group = "limit")]
    pub(crate) entries: Option<u64>,
}

#[derive(Debug, Args)]
#[command(after_help = "\
The quotas of parent directories also apply, so the effective limit is whichever quota has the least
room left. The RESERVED column shows the amount set aside for writes in progress. A reservation is
released when the write ends, or when its client has been unresponsive for a minute.

Examples:
  # Show how much more a directory can store
  gabion quota get /photos/2026")]
pub(crate) struct QuotaGet {
    /// Directory to show quotas for
    #[arg(value_name = "PATH", default_value = "/", value_parser = remote_path)]
    pub(crate) path: FsPath,
    #[command(flatten)]
    pub(crate) printing: PrintingSizes,
}

#[derive(Debug, Args)]
#[command(after_help = "\
You need an operator key.

Examples:
  # Remove a directory's quota
  gabion quota clear /photos")]
pub(crate) struct QuotaClear {
    /// Directories to remove quotas from
    #[arg(value_name = "PATH", required = true, value_parser = remote_path)]
    pub(crate) paths: Vec<FsPath>,
}
