//! The arguments of `gabion admin disk`.

use clap::{Args, Subcommand};

use crate::args::common::PrintingSizes;

#[derive(Debug, Subcommand)]
pub(crate) enum Disk {
    /// List the chunkservers' disks and their states
    #[command(visible_alias = "ls")]
    List(DiskList),
    /// Move all replicas off a disk to other chunkservers (dry run without --apply)
    Drain(DiskDrain),
}

#[derive(Debug, Args)]
#[command(after_help = "\
A draining disk still serves reads but gets no new chunks, even after its chunkserver restarts. Its
replicas are copied to other chunkservers and then deleted. When `gabion admin disk list` shows that
the disk is empty, you can remove it, or return it to service with --cancel.

Examples:
  # Drain a disk on chunkserver c1
  gabion admin disk drain c1 /disk2/gabion --apply
  # Return the disk to service
  gabion admin disk drain c1 /disk2/gabion --cancel --apply")]
pub(crate) struct DiskDrain {
    /// Name or number of the chunkserver
    #[arg(value_name = "ID")]
    pub(crate) server: String,
    /// Directory of the disk, or its ID from `gabion admin disk list -o json`
    pub(crate) disk: String,
    /// Cancel the drain and return the disk to service
    #[arg(long, conflicts_with = "force")]
    pub(crate) cancel: bool,
    /// Start the drain even if there are too few other chunkservers
    #[arg(long)]
    pub(crate) force: bool,
    /// Make the change; without this option, only show the plan
    #[arg(long)]
    pub(crate) apply: bool,
}

#[derive(Debug, Args)]
#[command(after_help = "\
States:
  serving          The disk is working normally.
  full             The disk serves reads, but has no space for new chunks.
  failing          A write to the disk failed. It serves reads but gets no new chunks, and its
                   replicas are copied to other chunkservers.
  draining         An operator is emptying the disk. It is treated like a failing disk.
  out of service   The disk cannot be accessed. Its chunks are re-replicated on other chunkservers.

Examples:
  # List all disks
  gabion admin disk list
  # List the disks of one chunkserver
  gabion admin disk list --server c1")]
pub(crate) struct DiskList {
    /// List only the disks of this chunkserver, given by name or number
    #[arg(long, value_name = "ID")]
    pub(crate) server: Option<String>,
    #[command(flatten)]
    pub(crate) printing: PrintingSizes,
}
