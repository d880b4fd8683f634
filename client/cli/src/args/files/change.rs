//! The arguments of `gabion append`, `truncate`, `setrep` and `tail`.

use std::path::PathBuf;

use clap::Args;
use gabion_protocol::FsPath;
use gabion_protocol::config::Size;
use gabion_protocol::limits::REPLICAS_MAX;

use crate::args::common::remote_path;
use crate::data::tail::Start;

#[derive(Debug, Args)]
#[command(override_usage = "gabion append [OPTIONS] <SRC>... <PATH>")]
#[command(after_help = "\
SRC is a local file, or - for standard input. PATH is a file on the cluster.

Several clients can append to the same file at the same time. Their data may then be interleaved in
pieces of up to one chunk (for standard input, up to one second's worth of data). Use --exclusive to
prevent interleaving. Readers see appended data only after all replicas have been written to disk.

If the command fails partway, it reports how much of SRC was appended and how to continue.

Examples:
  # Append a local file
  gabion append today.log /logs/all.log
  # Append a program's output, creating the file if necessary
  make 2>&1 | gabion append --create - /logs/build")]
pub(crate) struct Append {
    /// One or more local files (use - for standard input), then the file on the cluster
    #[arg(value_name = "PATH", num_args = 2.., required = true, hide = true)]
    pub(crate) paths: Vec<PathBuf>,
    /// Create the file if it does not exist; if PATH is a dangling symlink, create its target
    #[arg(short, long)]
    pub(crate) create: bool,
    /// Lock the file against other writers while appending; fail if another client already holds the lock
    #[arg(long)]
    pub(crate) exclusive: bool,
}

#[derive(Debug, Args)]
#[command(after_help = "\
If you extend a file, the new part reads as zeros and uses no disk space.

Examples:
  # Empty a file
  gabion truncate 0 /logs/all.log
  # Extend a disk image to 10 GiB
  gabion truncate 10GiB /disk.img")]
pub(crate) struct Truncate {
    /// New size of the files, for example 0 or 64KiB
    pub(crate) size: Size,
    /// Files to resize
    #[arg(value_name = "PATH", required = true, value_parser = remote_path)]
    pub(crate) paths: Vec<FsPath>,
}

#[derive(Debug, Args)]
#[command(after_help = "\
The cluster creates additional replicas, or deletes surplus ones, in the background. Data that you
write afterwards gets the new number of replicas immediately.

Examples:
  # Keep five replicas of a file, and wait until they exist
  gabion setrep 5 /important.db --until-copied
  # Keep two replicas of every file in a directory
  gabion setrep 2 -R /scratch")]
pub(crate) struct SetReplicas {
    /// Number of replicas of each chunk
    #[arg(value_name = "N", value_parser = clap::value_parser!(u8).range(1..=i64::from(REPLICAS_MAX)))]
    pub(crate) replicas: u8,
    /// Files to change, or directories (with -R)
    #[arg(value_name = "PATH", required = true, value_parser = remote_path)]
    pub(crate) paths: Vec<FsPath>,
    /// Change all files in the directories, recursively
    #[arg(short = 'R', long)]
    pub(crate) recursive: bool,
    /// Wait until every chunk has at least the requested number of replicas
    #[arg(short = 'w', long)]
    pub(crate) until_copied: bool,
}

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  # Print the first 20 lines
  gabion head -n 20 /data/sales.csv
  # Print the first 4 KiB
  gabion head -c 4KiB /data/sales.csv")]
pub(crate) struct Head {
    /// Files to print
    #[arg(value_name = "PATH", required = true, value_parser = remote_path)]
    pub(crate) paths: Vec<FsPath>,
    /// Number of lines to print
    #[arg(short = 'n', long, value_name = "N", default_value = "10", conflicts_with = "bytes")]
    pub(crate) lines: u64,
    /// Print this many bytes instead of lines, for example 64KiB
    #[arg(short = 'c', long, value_name = "SIZE")]
    pub(crate) bytes: Option<Size>,
}

#[derive(Debug, Args)]
#[command(after_help = "\
With -f, if the file is truncated or replaced, the command reports that on standard error and starts
again from the beginning of the file.

Examples:
  # Print the last 100 lines
  gabion tail -n 100 /logs/all.log
  # Watch a log for errors
  gabion tail -f /logs/all.log | grep ERROR")]
pub(crate) struct Tail {
    /// File to print
    #[arg(value_name = "PATH", value_parser = remote_path)]
    pub(crate) path: FsPath,
    /// Number of lines to print; +N starts at line N instead
    #[arg(short = 'n', long, value_name = "N", default_value = "10", conflicts_with = "bytes")]
    pub(crate) lines: Start<u64>,
    /// Print this many bytes instead of lines, for example 64KiB; +SIZE starts at that byte
    #[arg(short = 'c', long, value_name = "SIZE")]
    pub(crate) bytes: Option<Start<Size>>,
    /// Keep printing data as it is appended, until interrupted
    #[arg(short, long)]
    pub(crate) follow: bool,
    /// Like -f, but wait for the file if it does not exist
    #[arg(short = 'F')]
    pub(crate) follow_name: bool,
}
