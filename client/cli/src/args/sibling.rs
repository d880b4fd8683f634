//! The arguments of commands that another program carries out.

use std::ffi::OsString;
use std::path::PathBuf;

use clap::{Args, Subcommand};

#[derive(Debug, Args)]
#[command(disable_help_flag = true)]
pub(crate) struct Passed {
    /// Options and arguments; run the command with --help to list them
    #[arg(value_name = "ARGS", trailing_var_arg = true, allow_hyphen_values = true)]
    pub(crate) arguments: Vec<OsString>,
}

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  # Unmount
  gabion umount ~/gabion
  # Unmount while programs are still using the mount
  gabion umount --lazy ~/gabion")]
pub(crate) struct Umount {
    /// Local directory where Gabion is mounted
    pub(crate) mountpoint: PathBuf,
    /// Unmount even if the file system is busy; files that are already open stay usable
    #[arg(short, long)]
    pub(crate) lazy: bool,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Serve {
    /// Serve a directory of the cluster as an S3 endpoint
    S3(Passed),
    /// Serve the files to web browsers
    Web(Passed),
}
