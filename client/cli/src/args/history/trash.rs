//! The arguments of `gabion trash`.

use clap::{Args, Subcommand};
use gabion_protocol::messages::master::TrashRef;
use gabion_protocol::{FsPath, Ino};

use super::versions::past_time;
use crate::args::common::{PrintingSizes, remote_path};

#[derive(Debug, Subcommand)]
pub(crate) enum Trash {
    /// List the contents of the trash in order of expiry
    #[command(visible_alias = "ls")]
    List(TrashList),
    /// Restore files and directories from the trash
    Restore(TrashRestore),
    /// Permanently delete everything in the trash, or only the given entries
    Empty(TrashEmpty),
}

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  # See what you can restore
  gabion trash list
  # Include the removal and expiry times
  gabion trash list -l")]
pub(crate) struct TrashList {
    /// Also show each entry's file count, removal time and expiry time
    #[arg(short, long)]
    pub(crate) long: bool,
    #[command(flatten)]
    pub(crate) printing: PrintingSizes,
}

#[derive(Debug, Args)]
#[command(after_help = "\
WHAT is a number from `gabion trash list`, or the path from which the entry was removed. If the same
path was removed several times, the most recent entry is restored. A file that was replaced or
truncated changes places with the present one, so the same command undoes that again.

A directory that was removed with `gabion rm -r` is restored in one step. On a mounted file system,
programs remove a directory one file at a time, so use -r. It brings back what the last operation
removed there, and merges that into the existing directories.

Missing parent directories come back with their owners and permissions. You can also name a path
inside a removed directory, or write NUMBER:PATH to choose that directory by its number.

Examples:
  # Restore a file or directory to its original path
  gabion trash restore /photos
  # Restore entry 12 under another name
  gabion trash restore 12 --to /photos-old
  # Undo an `rm -r` on a mount
  gabion trash restore -r /photos
  # Undo a `gabion sync` that has replaced and removed files
  gabion trash restore -r --force /photos")]
pub(crate) struct TrashRestore {
    /// Entries to restore, given by number or by original path
    #[arg(value_name = "WHAT", required = true, value_parser = restorable)]
    pub(crate) what: Vec<TrashRef>,
    /// Restore to this path instead; if it is a directory, restore into it
    #[arg(long, value_name = "PATH", value_parser = remote_path)]
    pub(crate) to: Option<FsPath>,
    /// Create missing parent directories
    #[arg(short, long)]
    pub(crate) parents: bool,
    /// Undo the last operation that removed something at or below the path; implies --parents
    #[arg(short, long)]
    pub(crate) recursive: bool,
    /// With -r, restore the most recent removal of every path, whichever operation made it
    #[arg(long, requires = "recursive", conflicts_with = "at")]
    pub(crate) all: bool,
    /// Replace what has the path now, which goes to the trash; with -r, also undo replacements
    #[arg(short, long)]
    pub(crate) force: bool,
    /// With -r, restore all that was removed since TIME, which is local unless it has an offset, and choose the first such removal
    /// of each path
    #[arg(long, value_name = "TIME", value_parser = past_time, requires = "recursive")]
    pub(crate) at: Option<i64>,
    #[command(flatten)]
    pub(crate) restoring: super::Restoring,
}

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  # Empty the trash, after asking for confirmation
  gabion trash empty
  # Delete two entries without confirmation
  gabion trash empty -f 12 13")]
pub(crate) struct TrashEmpty {
    /// Entries to delete, given by number or by original path [default: all entries]
    #[arg(value_name = "WHAT", value_parser = trash_ref)]
    pub(crate) what: Vec<TrashRef>,
    /// Do not ask for confirmation
    #[arg(short, long, visible_alias = "yes")]
    pub(crate) force: bool,
}

/// Something in the trash, or `NUMBER:PATH` for a path inside a directory there.
fn restorable(text: &str) -> Result<TrashRef, String> {
    match text
        .split_once(':')
        .map(|(number, path)| (number.parse().map(Ino), path))
    {
        Some((Ok(ino), path)) => remote_path(path).map(|path| TrashRef::Through { path, ino }),
        Some((Err(_), _)) | None => trash_ref(text),
    }
}

/// Something in the trash: a number, or the path it was removed from.
fn trash_ref(text: &str) -> Result<TrashRef, String> {
    if let Ok(number) = text.parse() {
        return Ok(TrashRef::Ino(Ino(number)));
    }
    remote_path(text)
        .map(TrashRef::Path)
        .map_err(|why| format!("this is neither a number from `gabion trash list` nor a valid path: {why}"))
}
