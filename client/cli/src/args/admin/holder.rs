//! The arguments of `gabion admin holder`.

use clap::{Args, Subcommand};
use gabion_protocol::FsPath;

use super::access::Applying;
use crate::args::common::{Printing, remote_path};

#[derive(Debug, Subcommand)]
pub(crate) enum Holder {
    /// List the mounts that take file locks or delegations
    List(HolderList),
    /// Release all locks and delegations of a mount (dry run without --apply)
    Evict(HolderEvict),
}

#[derive(Debug, Args)]
#[command(after_help = "\
A mount becomes a holder when a program first takes a lock on it, or when --write-back first gets a
directory delegated. The number of locks counts each file once for flock and once for fcntl. It
includes locks that were released within the last second or two.

Examples:
  # List all holders
  gabion admin holder list
  # Find out which machines have locked a file
  gabion admin holder list /data/app.db")]
pub(crate) struct HolderList {
    /// List only the holders that have a lock on this file
    #[arg(value_name = "PATH", value_parser = remote_path)]
    pub(crate) path: Option<FsPath>,
    #[command(flatten)]
    pub(crate) printing: Printing,
}

#[derive(Debug, Args)]
#[command(after_help = "\
The programs that held the locks get I/O errors, and their buffered writes are discarded. A mount
with --write-back also loses the changes that it has queued. You do not need this command for a
machine that is down, because its locks and delegations are released automatically.

Examples:
  # Show what evicting holder 4711 would do
  gabion admin holder evict 4711
  # Evict it
  gabion admin holder evict 4711 --apply")]
pub(crate) struct HolderEvict {
    /// ID of the holder, as shown by `gabion admin holder list`
    pub(crate) id: u64,
    #[command(flatten)]
    pub(crate) applying: Applying,
}
