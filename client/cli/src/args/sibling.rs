//! The arguments of commands that another program carries out.

use std::ffi::OsString;
use std::path::PathBuf;

use clap::{Args, Subcommand};

#[derive(Debug, Args)]
#[command(disable_help_flag = true)]
pub(crate) struct Passed {
    /// Options and arguments, which --help lists
    #[arg(value_name = "ARGS", trailing_var_arg = true, allow_hyphen_values = true)]
    pub(crate) arguments: Vec<OsString>,
}

#[derive(Debug, Args)]
pub(crate) struct Umount {
    /// The local directory at which Gabion is mounted
    pub(crate) mountpoint: PathBuf,
    /// Unmount although it is in use; programs keep the files that they have open
    #[arg(short, long)]
    pub(crate) lazy: bool,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Serve {
    /// Serve directories as the buckets of an S3 endpoint
    S3(Passed),
}
