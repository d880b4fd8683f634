//! The arguments of `gabion cache`.

use clap::{Args, Subcommand};
use gabion_protocol::FsPath;

use super::common::{PrintingSizes, remote_path};

#[derive(Debug, Subcommand)]
pub(crate) enum Cache {
    /// Fetch files into the cache, even if they displace others
    Warm(Warm),
    /// Show how full the cache is, and how much of some files it holds
    Status(Status),
    /// Remove everything from the cache
    #[command(after_help = "\
Examples:
  # Empty the cache, which programs may keep using meanwhile
  gabion cache clear")]
    Clear,
}

#[derive(Debug, Args)]
#[command(after_help = "\
The cache is set up with GABION_DISK_CACHE and GABION_DISK_CACHE_SIZE, or with [disk_cache] in the
configuration file.

Examples:
  # Fetch a data set before a job
  gabion cache warm /data/train")]
pub(crate) struct Warm {
    /// Files and directories to fetch
    #[arg(value_name = "PATH", required = true, value_parser = remote_path)]
    pub(crate) paths: Vec<FsPath>,
}

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  # Find out how much of a data set is cached
  gabion cache status /data/train")]
pub(crate) struct Status {
    /// Files and directories to look for in the cache
    #[arg(value_name = "PATH", value_parser = remote_path)]
    pub(crate) paths: Vec<FsPath>,
    #[command(flatten)]
    pub(crate) printing: PrintingSizes,
}
