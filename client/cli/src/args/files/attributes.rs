//! The arguments of `gabion chmod`, `gabion chown`, `gabion touch` and `gabion xattr`.

use clap::{ArgAction, Args, Subcommand};
use gabion_client::terminal::time;
use gabion_protocol::FsPath;

use crate::args::common::{Printing, octal, remote_path};

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  # Make a file readable only by its owner and group
  gabion chmod 640 /reports/q3.pdf
  # Change a directory and everything in it
  gabion chmod -R 750 /projects/atlas")]
pub(crate) struct ChangeMode {
    /// Permission bits in octal, for example 644
    #[arg(value_name = "MODE", value_parser = octal)]
    pub(crate) mode: u32,
    /// Files and directories to change
    #[arg(value_name = "PATH", required = true, value_parser = remote_path)]
    pub(crate) paths: Vec<FsPath>,
    /// Change directories and their contents recursively, skipping symlinks
    #[arg(short = 'R', long)]
    pub(crate) recursive: bool,
}

#[derive(Debug, Args)]
#[command(disable_help_flag = true)]
#[command(after_help = "\
You can specify the owner and group as names or as numbers. The cluster stores them but does not use
them for access control. On a mounted file system, however, the local kernel uses them for
permission checks.

Examples:
  # Change the owner and group of a tree
  gabion chown -R ann:staff /home/ann
  # Change only the group
  gabion chown :finance /reports/q3.pdf")]
pub(crate) struct ChangeOwner {
    /// New owner, as USER, USER:GROUP or :GROUP. Write 'USER:' to also clear the group, or '' to clear the owner
    #[arg(value_name = "USER[:GROUP]", value_parser = ownership)]
    pub(crate) owner: Ownership,
    /// Files and directories to change
    #[arg(value_name = "PATH", required = true, value_parser = remote_path)]
    pub(crate) paths: Vec<FsPath>,
    /// Change directories and their contents recursively; symlinks inside them are changed, not followed
    #[arg(short = 'R', long)]
    pub(crate) recursive: bool,
    /// Change the symlink itself, not its target
    #[arg(short = 'h', long)]
    pub(crate) no_dereference: bool,
    /// Print help
    #[arg(long, action = ArgAction::Help)]
    pub(crate) help: Option<bool>,
}

/// A change of owner, group or both.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Ownership {
    pub(crate) owner: Option<String>,
    pub(crate) group: Option<String>,
}

/// As `chown` reads it, but for `USER:`, which takes the group away here: there is no login group to fall back to.
fn ownership(text: &str) -> Result<Ownership, String> {
    let (owner, group) = match text.split_once(':') {
        None => (Some(text), None),
        Some(("", group)) => (None, Some(group)),
        Some((owner, group)) => (Some(owner), Some(group)),
    };
    let (owner, group) = (owner.map(str::to_owned), group.map(str::to_owned));
    Ok(Ownership { owner, group })
}

/// Named as the tools of other systems that have one command for it; its verbs are those of `gabion trash`.
#[derive(Debug, Subcommand)]
pub(crate) enum ExtendedAttributes {
    /// List the names and sizes of a file's extended attributes
    #[command(visible_alias = "ls")]
    List(AttributeList),
    /// Write the raw value of an extended attribute to standard output
    #[command(after_help = "\
Examples:
  # Print the value of an attribute
  gabion xattr get /photos/beach.jpg user.author")]
    Get(AttributeName),
    /// Set an extended attribute
    Set(AttributeSet),
    /// Remove an extended attribute
    #[command(after_help = "\
Examples:
  # Remove an attribute
  gabion xattr rm /photos/beach.jpg user.author")]
    Rm(AttributeName),
}

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  # List a file's extended attributes
  gabion xattr list /photos/beach.jpg")]
pub(crate) struct AttributeList {
    /// File or directory on the cluster
    #[arg(value_name = "PATH", value_parser = remote_path)]
    pub(crate) path: FsPath,
    #[command(flatten)]
    pub(crate) printing: Printing,
}

#[derive(Debug, Args)]
pub(crate) struct AttributeName {
    /// File or directory on the cluster
    #[arg(value_name = "PATH", value_parser = remote_path)]
    pub(crate) path: FsPath,
    /// Name of the attribute
    pub(crate) name: String,
}

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  # Set an attribute
  gabion xattr set /photos/beach.jpg user.author ann
  # Read the value from a local file
  gabion xattr set /photos/beach.jpg user.caption < caption.txt")]
pub(crate) struct AttributeSet {
    /// File or directory on the cluster
    #[arg(value_name = "PATH", value_parser = remote_path)]
    pub(crate) path: FsPath,
    /// Name of the attribute
    pub(crate) name: String,
    /// Value of the attribute [default: read from standard input]
    pub(crate) value: Option<std::ffi::OsString>,
}

#[derive(Debug, Args)]
#[command(disable_help_flag = true)]
#[command(after_help = "\
Examples:
  # Create an empty file, or update an existing file's modification time
  gabion touch /jobs/done
  # Set a specific modification time
  gabion touch -d 2026-11-22T13:04:06Z /reports/q3.pdf")]
pub(crate) struct Touch {
    /// Files and directories to update; if a file or a symlink's target does not exist, an empty file is created
    #[arg(value_name = "PATH", required = true, value_parser = remote_path)]
    pub(crate) paths: Vec<FsPath>,
    /// Accepted for compatibility with touch(1); the modification time is always changed
    #[arg(short)]
    pub(crate) modification: bool,
    /// Do not create missing files
    #[arg(short = 'c', long)]
    pub(crate) no_create: bool,
    /// Change the symlink itself, not its target; implies --no-create
    #[arg(short = 'h', long)]
    pub(crate) no_dereference: bool,
    /// Time to set, for example 2026-11-22T14:04; local time unless you include an offset [default: now]
    #[arg(short, long, value_name = "TIME", value_parser = time::parse)]
    pub(crate) date: Option<i64>,
    /// Print help
    #[arg(long, action = ArgAction::Help)]
    pub(crate) help: Option<bool>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn owners_are_read_as_chown_reads_them() {
        let read = |text| {
            let read = ownership(text).unwrap();
            (read.owner, read.group)
        };
        let some = |text: &str| Some(text.to_owned());
        assert_eq!(read("ann"), (some("ann"), None));
        assert_eq!(read("ann:staff"), (some("ann"), some("staff")));
        assert_eq!(read(":staff"), (None, some("staff")));
        assert_eq!(read("1000:"), (some("1000"), some("")));
        assert_eq!(read(""), (some(""), None));
    }
}
