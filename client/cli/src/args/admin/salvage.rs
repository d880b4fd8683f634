//! The arguments of `gabion admin salvage`.

use clap::Args;
use gabion_protocol::FsPath;
use gabion_protocol::config::Size;

use super::recovery::GoneServers;
use crate::args::common::{PrintingSizes, remote_path};

#[derive(Debug, Args)]
#[command(after_help = "\
Run this command after you have restored the masters, and before you finish the restore. It does not
copy data, change existing files or delete replicas. If it is interrupted, run it again. With
`-o json`, it prints only the totals.

Examples:
  # List the files that can be recovered
  gabion admin salvage --to /salvaged
  # List them with their original paths and any gaps
  gabion admin salvage --to /salvaged -o jsonl
  # Recover them
  gabion admin salvage --to /salvaged --apply")]
pub(crate) struct Salvage {
    /// Directory on the cluster for the salvaged files; it is created if necessary
    #[arg(long, value_name = "PATH", value_parser = remote_path)]
    pub(crate) to: FsPath,
    /// Create the files; without this option, only list them
    #[arg(long)]
    pub(crate) apply: bool,
    /// Continue even if some chunkservers or disks are unavailable; chunks stored only there will be missing
    #[arg(long)]
    pub(crate) force: bool,
    #[command(flatten)]
    pub(crate) gone: GoneServers,
    /// Approximate memory limit for the list of orphaned chunks (chunks with no metadata); a larger list takes several
    /// passes
    #[arg(long, value_name = "SIZE", default_value = "256MiB")]
    pub(crate) memory: Size,
    #[command(flatten)]
    pub(crate) printing: PrintingSizes,
}
