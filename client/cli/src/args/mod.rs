//! The command line: every verb, option and default, and the help a newcomer reads.
//!
//! Which argument is on the cluster follows from the verb, never from what exists where: `upload` takes local
//! sources and a remote target last, `download` takes remote sources and a local target last, everything else takes
//! remote paths. Remote paths are absolute; `gabion:/path` says the same.

pub(crate) mod admin;
pub(crate) mod cache;
mod common;
pub(crate) mod files;
pub(crate) mod history;
pub(crate) mod mirror;
mod sibling;
pub(crate) mod space;
pub(crate) mod top;

use std::path::Path;

use clap::{Args, Parser, Subcommand};
use gabion_client::terminal::Failure;
use gabion_options::ClusterOptions;
use gabion_protocol::{ErrorCode, FsPath};

pub(crate) use admin::chunk::{Chunk, ChunkList, ChunkRepair, ChunkShow};
pub(crate) use admin::disk::{Disk, DiskDrain, DiskList};
pub(crate) use admin::server::{Server, ServerDrain, ServerMaintenance, ServerRemove, ServerShow};
pub(crate) use admin::{Admin, Raft, RaftAdd, RaftRemove, Scrub, ScrubStart, Status, TransferLeader};
use common::octal;
pub(crate) use common::{Printing, PrintingSizes, remote_path};
pub(crate) use files::attributes::{ChangeMode, ChangeOwner, ExtendedAttributes, Ownership, Touch};
pub(crate) use files::change::{Append, Head, SetReplicas, Tail, Truncate};
pub(crate) use files::copy::{Concat, Copy};
pub(crate) use files::find::{EntryType, Find, Tree, with_two_dashes};
pub(crate) use files::links::{MakeLinks, ReadLinks};
pub(crate) use files::transfer::{Check, Download, Sync, Upload};
pub(crate) use history::Restoring;
pub(crate) use history::schedule::{Schedule, period_text};
pub(crate) use history::snapshot::{
    Snapshot, SnapshotCreate, SnapshotDiff, SnapshotList, SnapshotLock, SnapshotRemove, SnapshotRestore, SnapshotState,
};
pub(crate) use history::trash::{Trash, TrashEmpty, TrashList, TrashRestore};
pub(crate) use sibling::{Passed, Serve, Umount};
pub(crate) use space::quota::{Quota, QuotaClear, QuotaGet, QuotaSet};
pub(crate) use space::usage::{Space, Usage};

const AFTER_HELP: &str = "\
Run `gabion COMMAND --help` for the options of a command and more examples.

Paths on the cluster are absolute. Most commands that read or remove files also accept wildcards:
`*` matches any sequence of characters, `?` matches one character, `[0-9]` matches one character in
a range, and `[!0-9]` matches one outside it. Other brackets, as in `report[1].csv`, are
treated as part of the name. Quote the path so that your shell does not expand it, and use `\\` to
escape a wildcard. If a file's name is exactly what you typed, the wildcards are not expanded.

Settings are read from these sources, in order of precedence: the command line, the environment,
~/.config/gabion/config.toml, /etc/gabion/client.toml.

Exit codes:
  0  success                                   6    not authorised
  1  other error                               7    data is damaged or missing
  2  invalid usage                             8    partial success, or too few replicas
  3  not found                                 9    out of space, or quota exceeded
  4  already exists, or precondition failed    130  interrupted
  5  temporarily unavailable

Examples:
  # Upload a directory as /photos
  gabion upload -r photos /
  # List its contents
  gabion list -l /photos
  # Download it into the current directory
  gabion download -r /photos .
  # Move the files that match a pattern to the trash
  gabion rm '/logs/*.old'";

/// Work with the files in a Gabion cluster, and administer the cluster.
#[derive(Debug, Parser)]
#[command(name = "gabion", version, after_help = AFTER_HELP, disable_help_subcommand = true)]
pub(crate) struct Arguments {
    #[command(flatten)]
    pub(crate) connection: Connection,
    #[command(subcommand)]
    pub(crate) verb: Verb,
}

/// How to reach the cluster, and how much to print.
#[derive(Debug, Args)]
#[command(next_help_heading = "Common options")]
pub(crate) struct Connection {
    #[command(flatten)]
    pub(crate) cluster: ClusterOptions,
    /// Do not print progress or summaries; errors are still printed
    #[arg(short, long, global = true)]
    pub(crate) quiet: bool,
    /// Write a log to standard error (set RUST_LOG to choose the level)
    #[arg(short, long, global = true)]
    pub(crate) verbose: bool,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Verb {
    /// Upload local files to the cluster
    #[command(visible_alias = "put")]
    Upload(Upload),
    /// Download files from the cluster and verify their checksums
    #[command(visible_alias = "get")]
    Download(Download),
    /// Synchronise a local directory with one on the cluster, in either direction
    Sync(Sync),
    /// Compare local files with files on the cluster by size and checksum
    Check(Check),
    /// List the contents of directories
    #[command(visible_alias = "ls")]
    List(List),
    /// Create directories
    Mkdir(Mkdir),
    /// Show the metadata of files and directories
    Stat(Stat),
    /// Move or rename files and directories
    Mv(Move),
    /// Copy files and directories within the cluster, without duplicating their data
    Cp(Copy),
    /// Join files into a single file, without duplicating their data
    Concat(Concat),
    /// Create symlinks
    Ln(MakeLinks),
    /// Print the targets of symlinks
    Readlink(ReadLinks),
    /// Move files and directories to the trash
    Rm(Remove),
    /// List the earlier states of a file or directory, and how to restore them
    History(history::History),
    /// List, restore or permanently delete the contents of the trash
    #[command(subcommand)]
    Trash(Trash),
    /// Create, schedule, lock, compare, restore and delete snapshots
    #[command(subcommand)]
    Snapshot(Snapshot),
    /// Keep a copy of another cluster's directory, and switch between the two
    #[command(subcommand)]
    Mirror(mirror::Mirror),
    /// Keep, list, restore and lock the old versions of files
    #[command(subcommand)]
    Versions(history::versions::Versions),
    /// Set, show and clear directory quotas
    #[command(subcommand)]
    Quota(Quota),
    /// Save space by erasure-coding files that no longer change
    #[command(subcommand)]
    Ec(space::erasure::Erasure),
    /// Choose which directories are stored on SSDs and which on hard disks
    #[command(subcommand)]
    Storage(space::storage::Storage),
    /// Change the permissions of files and directories
    Chmod(ChangeMode),
    /// Change the owner and group of files and directories
    Chown(ChangeOwner),
    /// Show and change extended attributes
    #[command(subcommand)]
    Xattr(ExtendedAttributes),
    /// Set the modification time of files, or create empty files
    Touch(Touch),
    /// Search for files, directories and symlinks by name, type, size or age
    Find(Find),
    /// Show the contents of a directory as a tree
    Tree(Tree),
    /// Show the total size of files and directories
    Du(Usage),
    /// Show the cluster's used and free space
    Df(Space),
    /// Write files to standard output
    Cat(Cat),
    /// Print the first lines of files
    Head(Head),
    /// Print the last lines of a file, and optionally follow it as it grows
    Tail(Tail),
    /// Append local files or standard input to a file on the cluster
    Append(Append),
    /// Shrink or extend files to a given size
    Truncate(Truncate),
    /// Set the replica count of files
    Setrep(SetReplicas),
    /// Show the checksums of files
    Checksum(Checksum),
    /// List the chunks of files and the chunkservers that store them
    Chunks(Chunks),
    /// Fill, inspect and empty this machine's disk cache
    #[command(subcommand)]
    Cache(cache::Cache),
    /// Mount the cluster, or one of its directories, as a local file system
    #[command(override_usage = "gabion mount [OPTIONS] [DIRECTORY] <MOUNTPOINT>")]
    Mount(Passed),
    /// Unmount a Gabion file system
    #[command(visible_alias = "unmount")]
    Umount(Umount),
    /// Copy a bucket from another S3 store, with all its versions and settings
    #[command(override_usage = "gabion import [OPTIONS] <s3://BUCKET> [NAME]")]
    Import(Passed),
    /// Serve the files through S3, or to web browsers
    #[command(subcommand)]
    Serve(Serve),
    /// Show the name of your key and the directories that it may use
    Whoami(admin::access::Whoami),
    /// Show who loads the cluster, or where the time of a mount goes
    Top(top::Top),
    /// Monitor and administer the cluster
    #[command(subcommand)]
    Admin(Admin),
    /// Print a shell completion script
    #[command(after_help = "\
Examples:
  # Enable completion in bash; add this line to ~/.bashrc
  source <(gabion completions bash)
  # Install completion for fish
  gabion completions fish > ~/.config/fish/completions/gabion.fish")]
    Completions {
        /// Shell to generate the script for
        shell: clap_complete::Shell,
    },
}

impl Verb {
    /// Returns how many bytes per second the command may move; 0 for no limit.
    pub(crate) fn bandwidth(&self) -> u64 {
        match self {
            Self::Upload(upload) => upload.moving.bwlimit.0,
            Self::Download(download) => download.moving.bwlimit.0,
            Self::Sync(sync) => sync.moving.bwlimit.0,
            _ => 0,
        }
    }
}

#[derive(Debug, Args)]
#[command(after_help = "\
If PATH is a symlink to a directory, the directory's contents are listed. With -l or -d, the symlink
itself is listed, unless PATH ends in a slash.

Examples:
  # List the root directory
  gabion list
  # Show details, with the newest files first
  gabion list -lt /reports
  # List a whole tree as JSON, one entry per line
  gabion list -r -o jsonl /photos")]
pub(crate) struct List {
    /// Files and directories to list
    #[arg(value_name = "PATH", default_value = "/", value_parser = slashed_path)]
    pub(crate) paths: Vec<Slashed>,
    /// Also show the mode, number of chunks, chunk size and checksum
    #[arg(short, long)]
    pub(crate) long: bool,
    /// List subdirectories recursively
    #[arg(short, long, visible_short_alias = 'R')]
    pub(crate) recursive: bool,
    /// Sort by modification time, newest first
    #[arg(short = 't', long, conflicts_with = "by_size")]
    pub(crate) by_time: bool,
    /// Sort by size, largest first
    #[arg(short = 'S', long)]
    pub(crate) by_size: bool,
    /// Reverse the sort order
    #[arg(long)]
    pub(crate) reverse: bool,
    /// List directories themselves, not their contents
    #[arg(short, long, conflicts_with = "recursive")]
    pub(crate) directory: bool,
    /// Print only names, one per line
    #[arg(short = '1', long, conflicts_with = "long")]
    pub(crate) names: bool,
    #[command(flatten)]
    pub(crate) printing: PrintingSizes,
}

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  # Create a directory
  gabion mkdir /reports
  # Create a directory and any missing parents
  gabion mkdir -p /projects/atlas/data")]
pub(crate) struct Mkdir {
    /// Directories to create
    #[arg(value_name = "PATH", required = true, value_parser = remote_path)]
    pub(crate) paths: Vec<FsPath>,
    /// Create missing parent directories, and do not fail if a directory already exists
    #[arg(short, long)]
    pub(crate) parents: bool,
    /// Permission bits, in octal; without this option, your umask or a default ACL applies too [default: 755]
    #[arg(short, long, value_name = "OCTAL", value_parser = octal)]
    pub(crate) mode: Option<u32>,
}

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  # Show a file's size, checksum, version and other metadata
  gabion stat /reports/q3.pdf
  # Show the metadata of a symlink's target as JSON
  gabion stat -L -o json /reports/latest.pdf")]
pub(crate) struct Stat {
    /// Files and directories to inspect
    #[arg(value_name = "PATH", required = true, value_parser = remote_path)]
    pub(crate) paths: Vec<FsPath>,
    /// Follow symlinks and show their targets' metadata
    #[arg(short = 'L', long)]
    pub(crate) dereference: bool,
    #[command(flatten)]
    pub(crate) printing: PrintingSizes,
}

#[derive(Debug, Args)]
#[command(override_usage = "gabion mv [OPTIONS] <SRC>... <DST>")]
#[command(after_help = "\
SRC and DST are both on the cluster. If DST is a directory, each SRC is moved into it and keeps its
name.

Examples:
  # Rename a file
  gabion mv /reports/draft.pdf /reports/q3.pdf
  # Move two files into a directory
  gabion mv /reports/q1.pdf /reports/q2.pdf /archive/")]
pub(crate) struct Move {
    /// The sources, followed by the destination
    #[arg(value_name = "PATH", num_args = 2.., required = true, hide = true)]
    pub(crate) paths: Vec<String>,
    /// Replace the destination if it is an existing file
    #[arg(short, long)]
    pub(crate) force: bool,
    /// Skip a source whose destination already exists, without reporting an error
    #[arg(short, long, conflicts_with = "force")]
    pub(crate) no_clobber: bool,
    /// Treat DST as the new name, even if it is a directory
    #[arg(short = 'T', long)]
    pub(crate) no_target_directory: bool,
}

#[derive(Debug, Args)]
#[command(after_help = "\
Removed files and directories stay in the trash for a day by default (the `cluster.trash` setting),
and still take up disk space during that time. `gabion trash list` shows them, and `gabion trash
restore PATH` restores a file or a whole tree in one step.

While versioning is enabled, files become old versions instead of going to the trash.

Examples:
  # Move a file to the trash
  gabion rm /reports/draft.pdf
  # Show which files a pattern would remove
  gabion rm -n '/logs/*.old'
  # Delete a directory permanently
  gabion rm -r --now /scratch")]
pub(crate) struct Remove {
    /// Files and directories to remove
    #[arg(value_name = "PATH", required = true, value_parser = remote_path)]
    pub(crate) paths: Vec<FsPath>,
    /// Remove directories and their contents
    #[arg(short, long)]
    pub(crate) recursive: bool,
    /// Ignore paths that do not exist
    #[arg(short, long)]
    pub(crate) force: bool,
    /// Delete permanently, bypassing the trash
    #[arg(long)]
    pub(crate) now: bool,
    /// Show what would be removed, without removing anything
    #[arg(short = 'n', long)]
    pub(crate) dry_run: bool,
}

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  # Print a file
  gabion cat /notes/todo.txt
  # Search all files that match a pattern
  gabion cat '/logs/*.log' | grep ERROR")]
pub(crate) struct Cat {
    /// Files to print
    #[arg(value_name = "PATH", required = true, value_parser = remote_path)]
    pub(crate) paths: Vec<FsPath>,
}

#[derive(Debug, Args)]
#[command(after_help = "\
The checksum is a CRC-32 of the whole file. If a file was partly overwritten, the masters do not
know its checksum, and you need --deep to compute it.

Examples:
  # Show the checksum that the masters have recorded
  gabion checksum /backups/etc.tar
  # Read the whole file and verify it
  gabion checksum --deep /backups/etc.tar")]
pub(crate) struct Checksum {
    /// Files to show checksums for
    #[arg(value_name = "PATH", required = true, value_parser = remote_path)]
    pub(crate) paths: Vec<FsPath>,
    /// Read each file in full and verify it, instead of only showing the recorded checksum
    #[arg(long)]
    pub(crate) deep: bool,
    #[command(flatten)]
    pub(crate) printing: Printing,
}

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  # Show where a file's replicas are stored
  gabion chunks /backups/etc.tar")]
pub(crate) struct Chunks {
    /// Files to list chunks for
    #[arg(value_name = "PATH", required = true, value_parser = remote_path)]
    pub(crate) paths: Vec<FsPath>,
    #[command(flatten)]
    pub(crate) printing: PrintingSizes,
}

/// A path that may end in a slash, which says that what it leads to is meant.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Slashed {
    pub(crate) path: FsPath,
    pub(crate) slash: bool,
}

fn slashed_path(text: &str) -> Result<Slashed, String> {
    let path = remote_path(text)?;
    Ok(Slashed {
        slash: text.ends_with('/') && !path.is_root(),
        path,
    })
}

/// Parses a path on the cluster that stands among local ones. `role` says what it is, `last` what the last argument is.
pub(crate) fn remote_argument(path: &Path, role: &str, last: &str) -> Result<FsPath, Failure> {
    let text = path.to_str().ok_or_else(|| "it is not valid UTF-8".to_owned());
    text.and_then(remote_path).map_err(|why| {
        let what = format!("{:?} cannot be {role}: {why}", path.display().to_string());
        Failure::code(ErrorCode::InvalidPath, what, format!("the last argument is the {last}"))
    })
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;
    use gabion_protocol::config::Size;

    use super::*;

    fn parse(line: &str) -> Result<Arguments, clap::Error> {
        Arguments::try_parse_from(line.split(' '))
    }

    #[test]
    fn the_definition_is_consistent() {
        Arguments::command().debug_assert();
    }

    #[test]
    fn uploads_take_what_cp_takes() {
        let Verb::Upload(upload) = parse("gabion put -rf -j 4 --replicas 2 --chunk-size 1MiB a - b gabion:/c/")
            .unwrap()
            .verb
        else {
            panic!("not an upload");
        };
        assert_eq!(upload.paths.len(), 4);
        assert!(upload.recursive && upload.force && !upload.dry_run);
        assert_eq!(
            (upload.parallel.jobs, upload.replicas, upload.chunk_size),
            (Some(4), Some(2), Some(Size(1 << 20)))
        );
    }

    /// As for `cp`; but -p of an upload, as of `mkdir`, makes directories.
    #[test]
    fn p_keeps_what_is_told_of_files_but_in_uploads() {
        let download = parse("gabion download -rp /a .").unwrap().verb;
        assert!(matches!(download, Verb::Download(download) if download.moving.preserve));
        let sync = parse("gabion sync -p gabion:/a .").unwrap().verb;
        assert!(matches!(sync, Verb::Sync(sync) if sync.moving.preserve));
        let upload = parse("gabion upload -rp a /a").unwrap().verb;
        assert!(matches!(upload, Verb::Upload(upload) if upload.parents && !upload.moving.preserve));
    }

    #[test]
    fn familiar_words_and_letters_work() {
        for line in [
            "gabion get -n /a /b .",
            "gabion download --sync /a -",
            "gabion download -r --resume /a .",
            "gabion download -rp /a .",
            "gabion sync -p gabion:/a .",
            "gabion sync -n --delete --force --quick -j 4 -o jsonl photos gabion:/photos",
            "gabion check -j 4 -o json photos /photos",
            "gabion ls",
            "gabion list -lRt /",
            "gabion list -r -S --reverse --bytes -o json /a /b",
            "gabion ls -1",
            "gabion ls -d /a",
            "gabion mkdir -p -m 700 /a/b",
            "gabion stat -o jsonl /a",
            "gabion mv -f /a /b",
            "gabion mv -n /a /b",
            "gabion rm -rf /a",
            "gabion rm -r --now /a",
            "gabion find /a /b --name x --type f --size +1M --mtime -3 --maxdepth 2 -o jsonl",
            "gabion find / --size -4k -0",
            "gabion tree -L 2 -d /a",
            "gabion chmod -R 640 /a",
            "gabion chown -R ann:staff /a /b",
            "gabion xattr list -o json /a",
            "gabion xattr get /a user.x",
            "gabion xattr set /a user.x 1",
            "gabion xattr set /a user.x",
            "gabion xattr rm /a user.x",
            "gabion touch -m -c -d 2026-11-22T13:04:06Z /a",
            "gabion trash list -l -o json",
            "gabion trash ls",
            "gabion trash restore 12 /a --to /b",
            "gabion trash empty",
            "gabion trash empty -f 12 13",
            "gabion trash empty --yes",
            "gabion cat gabion:/a",
            "gabion cp -rpf /a /b /c/",
            "gabion quota set /a --bytes 10GiB --entries 1000",
            "gabion quota get /a --bytes -o json",
            "gabion quota get",
            "gabion quota clear /a /b",
            "gabion checksum --deep /a",
            "gabion chunks /a",
            "gabion admin status --watch",
            "gabion admin status --watch 1s -o jsonl",
            "gabion admin chunk list --state under -o jsonl",
            "gabion admin chunk show 0-1-7 -o json",
            "gabion admin chunk repair 0-1-7 --apply",
            "gabion admin disk list --server c1 --bytes",
            "gabion admin raft status",
            "gabion admin raft add 4 --raft h:1 --client h:2 --replaces 2 --apply",
            "gabion admin raft remove 2",
            "gabion admin raft transfer-leader --to 3",
            "gabion admin raft snapshot --wait 5m",
            "gabion admin scrub start",
            "gabion admin scrub start /a",
            "gabion admin scrub start --server c1 --server 2",
            "gabion admin scrub status -o json",
            "gabion --masters a:1,b:2 --key-file k --wait 500ms list /",
        ] {
            parse(line).unwrap_or_else(|error| panic!("{line}: {error}"));
        }
    }

    #[test]
    fn mistakes_are_told() {
        for (line, said) in [
            ("gabion", "Usage"),
            ("gabion upload a", "values"),
            ("gabion list a", "must start with /, for example /a"),
            ("gabion list /a/../b", "a `.` or `..` component"),
            ("gabion list -tS", "cannot be used with"),
            ("gabion list -o yaml", "expected table, json or jsonl"),
            (
                "gabion upload --chunk-size 1KiB a /b",
                "must be between 1MiB and 256MiB",
            ),
            ("gabion upload --chunk-size 5 a /b", "the chunk size must be"),
            ("gabion upload --replicas 0 a /b", "1..=10"),
            ("gabion upload -j 0 a /b", "1..=64"),
            ("gabion mkdir -m 999 /a", "octal"),
            ("gabion chmod u+x /a", "octal"),
            ("gabion touch -d tomorrow /a", "a time such as"),
            ("gabion list --wait never", "not a duration"),
            ("gabion cat", "required"),
            ("gabion quota set /a", "required"),
            ("gabion quota set /a --bytes much", "invalid value"),
            (
                "gabion admin chunk list --state bad",
                "expected `under`, `damaged` or `missing`",
            ),
            ("gabion admin scrub start /a --server 1", "cannot be used with"),
            ("gabion admin chunk show x", "invalid value"),
        ] {
            let error = parse(line).unwrap_err();
            assert_eq!(error.exit_code(), 2, "{line}");
            assert!(error.to_string().contains(said), "{line}: {error}");
        }
    }

    #[test]
    fn a_master_is_given_by_number_or_by_name() {
        let raft = |words: String| match parse(&format!("gabion admin raft {words}")).unwrap().verb {
            Verb::Admin(Admin::Raft(raft)) => raft,
            other => panic!("not a Raft command: {other:?}"),
        };
        for id in ["5", "m5", "M5"] {
            let transfer = raft(format!("transfer-leader --to {id}"));
            assert!(matches!(transfer, Raft::TransferLeader(transfer) if transfer.to == Some(5)));
            let remove = raft(format!("remove {id}"));
            assert!(matches!(remove, Raft::Remove(remove) if remove.id == 5));
            let add = raft(format!("add {id} --raft h:1 --client h:2 --replaces {id}"));
            assert!(matches!(add, Raft::Add(add) if add.id == 5 && add.replaces == Some(5)));
        }
        for id in ["m", "mm5", "c5", "5m", "m-5"] {
            let error = parse(&format!("gabion admin raft remove {id}")).unwrap_err();
            assert!(error.to_string().contains("expected a master ID"), "{id}: {error}");
        }
    }

    #[test]
    fn remote_paths_have_two_spellings() {
        assert_eq!(remote_path("gabion:/a//b/").unwrap().as_str(), "/a/b");
        assert_eq!(remote_path("/").unwrap(), FsPath::root());
        assert!(remote_path("gabion:a").is_err());
    }
}
