//! The arguments of `gabion admin salvage`.

use clap::Args;
use gabion_protocol::FsPath;
use gabion_protocol::config::Size;

use super::common::{PrintingSizes, remote_path};

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  gabion admin salvage --to /salvaged                   list what would come back
  gabion admin salvage --to /salvaged --apply
  gabion admin salvage --to /salvaged -o jsonl          the same list with gaps and original paths

Use it after the masters were restored, and before you finish the restore. It copies no data, changes no existing file and \
removes no replica. If it is interrupted, run it again. With -o json it prints only the totals.")]
pub(crate) struct Salvage {
    /// The directory for the salvaged files; it is created if necessary
    #[arg(long, value_name = "PATH", value_parser = remote_path)]
    pub(crate) to: FsPath,
    /// Create the files; without this, only show what would be created
    #[arg(long)]
    pub(crate) apply: bool,
    /// Continue even if chunkservers or disks do not answer; chunks that only they hold will be missing
    #[arg(long)]
    pub(crate) force: bool,
    /// About how much memory the list of lost chunks may take; with more chunks, the chunkservers are read several times
    #[arg(long, value_name = "SIZE", default_value = "256MiB")]
    pub(crate) memory: Size,
    #[command(flatten)]
    pub(crate) printing: PrintingSizes,
}
