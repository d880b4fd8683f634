//! The arguments of `gabion du` and `gabion df`.

use clap::{ArgAction, Args};
use gabion_protocol::FsPath;

use crate::args::common::{Printing, remote_path};

#[derive(Debug, Args)]
#[command(disable_help_flag = true)]
#[command(after_help = "\
Each file counts once, however many replicas it has. Files in the trash do not count. The masters
keep a running total for every directory, so the command is fast even for very large trees.

Examples:
  # Show the size of each entry in a directory
  gabion du /projects
  # Show only the totals of two directories
  gabion du -s /photos /videos")]
pub(crate) struct Usage {
    /// Files and directories to measure
    #[arg(value_name = "PATH", default_value = "/", value_parser = remote_path)]
    pub(crate) paths: Vec<FsPath>,
    /// Show only the total for each PATH, not the size of each entry in it
    #[arg(short, long)]
    pub(crate) summarize: bool,
    /// Print sizes in units such as MiB and GiB (the default)
    #[arg(short, long, conflicts_with = "bytes")]
    pub(crate) human_readable: bool,
    /// Print sizes as exact numbers of bytes
    #[arg(long)]
    pub(crate) bytes: bool,
    /// Print help
    #[arg(long, action = ArgAction::Help)]
    pub(crate) help: Option<bool>,
    #[command(flatten)]
    pub(crate) printing: Printing,
}

#[derive(Debug, Args)]
#[command(disable_help_flag = true)]
#[command(after_help = "\
The figures are raw disk space, so every replica counts. They come from each chunkserver's latest
heartbeat. Only space that a write can use is free: the reserve and the last chunk on each disk count
as used, and the total excludes space that has no room for a second replica elsewhere, or that is on
chunkservers out of service. Chunkservers that are not sending heartbeats are not included.

The space used by deleted and replaced files is reclaimed within a minute, or within seconds if
space is low. Until then it counts as used, and is also shown on a separate line.

Examples:
  # Show the totals for the cluster
  gabion df
  # Include each chunkserver
  gabion df -l")]
pub(crate) struct Space {
    /// Also show the space on each chunkserver
    #[arg(short, long)]
    pub(crate) long: bool,
    /// Print sizes in units such as MiB and GiB (the default)
    #[arg(short, long, conflicts_with = "bytes")]
    pub(crate) human_readable: bool,
    /// Print sizes as exact numbers of bytes
    #[arg(long)]
    pub(crate) bytes: bool,
    /// Print help
    #[arg(long, action = ArgAction::Help)]
    pub(crate) help: Option<bool>,
    #[command(flatten)]
    pub(crate) printing: Printing,
}
