//! The arguments of `gabion top`.

use std::path::PathBuf;

use clap::{Args, value_parser};
use gabion_protocol::messages::master::TOP_DEPTH_MAX;

use super::common::Printing;

#[derive(Debug, Args)]
#[command(after_help = "\
The figures cover the last few seconds on the leader, and need an operator key. In a terminal, they
are refreshed until you press Ctrl-C.

WORK is the time that the leader has spent, where 100% is one thread. WAIT is the average time that
a request has waited for its turn. OPENED counts the file data that clients have asked to read,
which can be more than they then read.

With a mount point, it shows whether the programs there wait for the mount, the network, the masters
or the disks. That needs no key.

Examples:
  # Watch the load
  gabion top
  # Print it once, with three levels of directories
  gabion top --once --depth 3
  # Find out why a job in a mount is slow
  gabion top /mnt/gabion
  # Record the load as JSON, one report per line
  gabion top --follow -o jsonl")]
pub(crate) struct Top {
    /// A local directory in which Gabion is mounted
    #[arg(conflicts_with_all = ["lines", "depth"])]
    pub(crate) mount_point: Option<PathBuf>,
    /// Number of rows in each table
    #[arg(short = 'n', long, value_name = "N", default_value_t = 5, value_parser = value_parser!(u8).range(1..=100))]
    pub(crate) lines: u8,
    /// Add up directories at this many levels below the root
    #[arg(long, value_name = "N", default_value_t = 2, value_parser = value_parser!(u8).range(1..=i64::from(TOP_DEPTH_MAX)))]
    pub(crate) depth: u8,
    /// Print one report and exit, even in a terminal
    #[arg(long, conflicts_with = "follow")]
    pub(crate) once: bool,
    /// Keep printing reports, even if the output is not a terminal
    #[arg(short, long)]
    pub(crate) follow: bool,
    #[command(flatten)]
    pub(crate) printing: Printing,
}
