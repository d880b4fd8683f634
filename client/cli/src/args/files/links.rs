//! The arguments of `gabion ln` and `gabion readlink`.

use clap::Args;
use gabion_protocol::FsPath;

use crate::args::common::{Printing, remote_path};

#[derive(Debug, Args)]
#[command(override_usage = "gabion ln -s [OPTIONS] <TARGET>... <PATH>")]
#[command(after_help = "\
TARGET is stored exactly as you write it, and does not have to exist. A relative TARGET is resolved
from the directory that contains the symlink. If PATH is a directory, the command creates a symlink
in it for each TARGET, named after the target's last path component.

Reads and writes follow a symlink to its target. The commands rm, mv, ln, readlink and stat act on
the symlink itself.

Examples:
  # Create a symlink to a file in the same directory
  gabion ln -s q3.pdf /reports/latest.pdf
  # Point an existing symlink to another directory
  gabion ln -sfT /releases/v2 /releases/current")]
pub(crate) struct MakeLinks {
    /// The targets, followed by the path of the symlink
    #[arg(value_name = "TARGET", num_args = 2.., required = true, hide = true)]
    pub(crate) paths: Vec<String>,
    /// Create symlinks; this option is required, because only a mount can create hard links
    #[arg(short, long)]
    pub(crate) symbolic: bool,
    /// Replace an existing file or symlink
    #[arg(short, long)]
    pub(crate) force: bool,
    /// Create missing parent directories of PATH
    #[arg(short, long)]
    pub(crate) parents: bool,
    /// Treat PATH as the name of the symlink, even if it is a directory or a symlink to one
    #[arg(short = 'T', long, visible_short_alias = 'n')]
    pub(crate) no_target_directory: bool,
}

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  # Print a symlink's target
  gabion readlink /reports/latest.pdf
  # Resolve all symlinks in a path
  gabion readlink -f /releases/current/app.tar")]
pub(crate) struct ReadLinks {
    /// Symlinks to read
    #[arg(value_name = "PATH", required = true, value_parser = remote_path)]
    pub(crate) paths: Vec<FsPath>,
    /// Resolve every symlink in PATH and print the canonical path; PATH need not be a symlink
    #[arg(short = 'f', long)]
    pub(crate) canonicalize: bool,
    /// Do not print the final newline
    #[arg(short = 'n', long)]
    pub(crate) no_newline: bool,
    #[command(flatten)]
    pub(crate) printing: Printing,
}
