//! The arguments of `gabion ec`.

use clap::{Args, Subcommand};
use gabion_protocol::FsPath;
use gabion_protocol::config::Span;
use gabion_protocol::erasure::Scheme;

use crate::args::common::{PrintingSizes, remote_path};

#[derive(Debug, Subcommand)]
pub(crate) enum Erasure {
    /// Have the files in a directory tree erasure-coded once they stop changing
    Set(ErasureSet),
    /// Show how much of a tree is encoded, how much space that saves, and why the rest is not encoded
    Status(ErasureStatus),
    /// Remove a directory's policy, so that no more files are encoded
    Clear(ErasureClear),
    /// Give encoded files their replicas back
    Decode(ErasureDecode),
}

#[derive(Debug, Args)]
#[command(after_help = "\
You need an operator key. Files are still written with replicas. In the background, each chunk is
then cut into K data shards and M parity shards on K + M chunkservers, any M of which may fail. The
replicas are deleted only after the shards have been verified.

The policy also applies to subdirectories, unless they have their own. Changing it does not affect
files that are already encoded. Files smaller than about 2 MiB keep their replicas, and so do files
with more than M + 1 replicas.

Examples:
  # Encode files that have not changed for a week, with a scheme that suits the cluster
  gabion ec set /archive
  # Store 1.5 times the data on six chunkservers, starting an hour after each file is written
  gabion ec set /videos --scheme 4+2 --after 1h")]
pub(crate) struct ErasureSet {
    /// Directory whose files to encode
    #[arg(value_name = "PATH", value_parser = remote_path)]
    pub(crate) path: FsPath,
    /// Numbers of data shards and parity shards [default: the widest of 6+3, 4+2, 3+2 and 2+2 that leaves a spare chunkserver]
    #[arg(long, value_name = "K+M")]
    pub(crate) scheme: Option<Scheme>,
    /// How long a file must be unchanged before it is encoded
    #[arg(long, value_name = "DURATION", default_value = "7d", value_parser = rest_time)]
    pub(crate) after: Span,
    /// Allow more than M shards in one rack; the files may then be unreadable while that rack is down
    #[arg(long)]
    pub(crate) ignore_racks: bool,
}

#[derive(Debug, Args)]
#[command(after_help = "\
You need an operator key. The leader visits every file in the tree, so the command takes longer for
large trees. `gabion df` shows the totals for the whole cluster immediately.

Examples:
  # Show all policies, and how all files are stored
  gabion ec status
  # Find out why a file has not been encoded
  gabion ec status /videos/talk.mp4")]
pub(crate) struct ErasureStatus {
    /// File or directory to examine
    #[arg(value_name = "PATH", default_value = "/", value_parser = remote_path)]
    pub(crate) path: FsPath,
    #[command(flatten)]
    pub(crate) printing: PrintingSizes,
}

#[derive(Debug, Args)]
#[command(after_help = "\
You need an operator key. Files that are already encoded stay encoded until you run
`gabion ec decode`.

Examples:
  # Stop encoding the files in a directory
  gabion ec clear /videos")]
pub(crate) struct ErasureClear {
    /// Directory whose policy to remove
    #[arg(value_name = "PATH", value_parser = remote_path)]
    pub(crate) path: FsPath,
}

#[derive(Debug, Args)]
#[command(after_help = "\
You need an operator key. First remove any policy that applies to the files with `gabion ec clear`.

The command returns once the work is queued, and the files stay readable throughout. The shards of
each chunk are deleted only after its replicas have been verified. Use `gabion ec status` to follow
the progress.

Examples:
  # Give all files in a tree their replicas back
  gabion ec decode -R /videos")]
pub(crate) struct ErasureDecode {
    /// File or directory to decode
    #[arg(value_name = "PATH", value_parser = remote_path)]
    pub(crate) path: FsPath,
    /// Decode all files in a directory tree
    #[arg(short = 'R', short_alias = 'r', long)]
    pub(crate) recursive: bool,
}

/// Parses the value of `--after`, which is usually much longer than other times.
pub(super) fn rest_time(text: &str) -> Result<Span, String> {
    let explain = |why| format!("{why}; for example, a week is 7d, and 0s means immediately");
    text.parse().map_err(explain)
}
