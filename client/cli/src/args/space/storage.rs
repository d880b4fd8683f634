//! The arguments of `gabion storage`.

use clap::{Args, Subcommand};
use gabion_protocol::config::Span;
use gabion_protocol::{FsPath, StorageClass};

use super::erasure::rest_time;
use crate::args::common::{PrintingSizes, remote_path};

#[derive(Debug, Subcommand)]
pub(crate) enum Storage {
    /// Keep a directory tree on SSDs or hard disks, or move its files to hard disks as they age
    Set(StorageSet),
    /// Show the policies of a tree, and how much of it is on SSDs and on hard disks
    Status(StorageStatus),
    /// Remove a directory's storage policy
    Clear(StorageClear),
}

#[derive(Debug, Args)]
#[command(after_help = "\
You need an operator key. The policy also applies to subdirectories, unless they have their own.
Existing files move in the background. If a class is full, the other one is used.

Files and writes of up to 128 KiB ignore policies, and always prefer SSDs. Without a policy, all
other data prefers hard disks.

Examples:
  # Keep a directory on SSDs
  gabion storage set /scratch --class ssd
  # Move files to hard disks once they have been unchanged for two weeks
  gabion storage set /projects --class ssd --then hdd --after 14d")]
pub(crate) struct StorageSet {
    /// Directory to which the policy applies
    #[arg(value_name = "PATH", value_parser = remote_path)]
    pub(crate) path: FsPath,
    /// Where files are stored: ssd or hdd
    #[arg(long, value_name = "CLASS")]
    pub(crate) class: StorageClass,
    /// Where files move as they age; this must be hdd
    #[arg(long, value_name = "CLASS", requires = "after")]
    pub(crate) then: Option<StorageClass>,
    /// How long a file must be unchanged before it moves
    #[arg(long, value_name = "DURATION", requires = "then", value_parser = rest_time)]
    pub(crate) after: Option<Span>,
}

#[derive(Debug, Args)]
#[command(after_help = "\
You need an operator key. The sizes include all replicas. The leader visits every file in the tree,
so the command takes longer for large trees. `gabion df` shows the space of each class immediately.

Examples:
  # Show all policies, and where all files are stored
  gabion storage status
  # Check whether a directory has reached the SSDs
  gabion storage status /scratch")]
pub(crate) struct StorageStatus {
    /// File or directory to examine
    #[arg(value_name = "PATH", default_value = "/", value_parser = remote_path)]
    pub(crate) path: FsPath,
    #[command(flatten)]
    pub(crate) printing: PrintingSizes,
}

#[derive(Debug, Args)]
#[command(after_help = "\
You need an operator key. Files that are on SSDs stay there until the space is needed. To move them
now, run `gabion storage set PATH --class hdd` instead.

Examples:
  # Stop keeping a directory on SSDs
  gabion storage clear /scratch")]
pub(crate) struct StorageClear {
    /// Directory whose policy to remove
    #[arg(value_name = "PATH", value_parser = remote_path)]
    pub(crate) path: FsPath,
}
