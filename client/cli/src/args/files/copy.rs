//! The arguments of `gabion cp` and `gabion concat`.

use clap::Args;

#[derive(Debug, Args)]
#[command(override_usage = "gabion cp [OPTIONS] <SRC>... <DST>")]
#[command(after_help = "\
SRC and DST are both on the cluster. If DST is a directory, each SRC is copied into it and keeps its
name. Symlinks are followed unless you use -P or -r.

A copy shares its chunks with the original, so it uses no extra space until one of the two files is
modified. Changes to one file do not affect the other.

A directory is copied as it was at a single point in time, even if other clients are writing to it.
The destination directory must not already exist. The copy appears atomically, and an interrupted
copy leaves nothing behind. You cannot remove the original while it is being copied.

Examples:
  # Copy a file
  gabion cp /reports/q3.pdf /archive/q3.pdf
  # Copy a directory
  gabion cp -r /photos /photos-edited
  # Recover a file from a snapshot
  gabion cp /photos/.snapshot/monday/beach.jpg /photos/")]
pub(crate) struct Copy {
    /// The sources, followed by the destination
    #[arg(value_name = "PATH", num_args = 2.., required = true, hide = true)]
    pub(crate) paths: Vec<String>,
    /// Copy directories and their contents
    #[arg(short, long)]
    pub(crate) recursive: bool,
    /// Replace the destination if it is an existing file
    #[arg(short, long)]
    pub(crate) force: bool,
    /// Preserve modification times
    #[arg(short, long)]
    pub(crate) preserve: bool,
    /// Copy symlinks themselves, not their targets
    #[arg(short = 'P', long)]
    pub(crate) no_dereference: bool,
    /// Create missing parent directories of DST
    #[arg(long)]
    pub(crate) parents: bool,
    /// Treat DST as the name of the copy, even if it is a directory
    #[arg(short = 'T', long)]
    pub(crate) no_target_directory: bool,
}

#[derive(Debug, Args)]
#[command(override_usage = "gabion concat [OPTIONS] <SRC>... <DST>")]
#[command(after_help = "\
SRC and DST are files on the cluster, and all sources must have the same number of replicas. DST
appears atomically and shares its chunks with the sources. With --force, DST may also be one of the
sources, in which case the joined file replaces it.

Examples:
  # Join two parts into a new file
  gabion concat /video/part1 /video/part2 /video/full
  # Add one file to the end of another
  gabion concat -f /logs/all.log /logs/today.log /logs/all.log")]
pub(crate) struct Concat {
    /// The files to join, followed by the file to create
    #[arg(value_name = "PATH", num_args = 2.., required = true, hide = true)]
    pub(crate) paths: Vec<String>,
    /// Replace the destination if it is an existing file
    #[arg(short, long)]
    pub(crate) force: bool,
    /// Create missing parent directories of DST
    #[arg(long)]
    pub(crate) parents: bool,
}
