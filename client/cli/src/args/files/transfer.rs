//! The arguments of the verbs that move files between this machine and the cluster, or compare them.

use std::path::PathBuf;

use clap::Args;
use gabion_protocol::FsPath;
use gabion_protocol::config::Size;
use gabion_protocol::limits::{CHUNK_BYTES_MAX, CHUNK_BYTES_MIN, REPLICAS_MAX};

use super::patterns::{Patterns, with_patterns};
use crate::args::common::{Printing, remote_path};

/// What is moved with the files, and how fast.
#[derive(Debug, Args)]
pub(crate) struct Moving {
    /// Follow symlinks and transfer their targets, instead of the symlinks themselves
    #[arg(short = 'L', long)]
    pub(crate) dereference: bool,
    /// Preserve the mode, owner, group, ACLs, times and user.* extended attributes of files and directories. If any of these
    /// cannot be preserved, the command reports it and exits with code 8
    #[arg(long)]
    pub(crate) preserve: bool,
    /// Limit the bandwidth to RATE bytes per second, for example 10M or 500k
    #[arg(long, value_name = "RATE", value_parser = rate, default_value = "0", hide_default_value = true)]
    pub(crate) bwlimit: Size,
}

/// How many files are on their way.
#[derive(Debug, Args)]
pub(crate) struct Parallel {
    /// Number of files to process in parallel [default: 64 for files of up to 128 KiB, 8 for larger files]
    #[arg(short, long, value_name = "N", value_parser = clap::value_parser!(u8).range(1..=64))]
    pub(crate) jobs: Option<u8>,
}

#[derive(Debug, Args)]
#[command(override_usage = "gabion upload [OPTIONS] <SRC>... <DST>")]
#[command(after_help = with_patterns("\
SRC is a local file, a directory (with -r), or - for standard input. DST is a path on the cluster.
If DST is a directory or ends in a slash, each SRC is uploaded into it and keeps its name. To upload
only the contents of a directory, use `DIR/.` as the source.

Each file appears atomically when its upload is complete. If DST is a symlink, --force replaces the
symlink's target. If SRC itself is a symlink, it is followed. Symlinks inside a directory are
uploaded as symlinks, after all other files.

With --resume, data that was already uploaded is verified instead of being sent again.
You must use the same key as before, and resume within a day. Uploads from a pipe cannot be resumed.", "\
Examples:
  # Upload a file into a directory
  gabion upload report.pdf /reports/
  # Upload a directory as /photos, without its temporary files
  gabion upload -r --exclude '*.tmp' photos /
  # Upload the output of a program
  tar c data | gabion upload - /backup.tar
  # Continue an interrupted upload
  gabion upload --resume disk.img /images/"))]
pub(crate) struct Upload {
    /// One or more local files (use - for standard input), then the destination on the cluster
    #[arg(value_name = "PATH", num_args = 2.., required = true, hide = true)]
    pub(crate) paths: Vec<PathBuf>,
    /// Upload directories and their contents; devices and named pipes in them are reported and skipped
    #[arg(short, long)]
    pub(crate) recursive: bool,
    /// Replace existing files
    #[arg(short, long)]
    pub(crate) force: bool,
    /// Upload a single file only if the destination does not exist when the upload completes; otherwise fail with
    /// PRECONDITION_FAILED (exit code 4)
    #[arg(long, conflicts_with_all = ["force", "recursive", "resume", "if_version"])]
    pub(crate) if_absent: bool,
    /// Replace a single file only if its version, as shown by `gabion stat`, is still VERSION; otherwise fail with
    /// PRECONDITION_FAILED (exit code 4)
    #[arg(long, value_name = "VERSION", conflicts_with_all = ["force", "recursive", "resume"])]
    pub(crate) if_version: Option<gabion_client::FileVersion>,
    /// Create missing parent directories of DST
    #[arg(short, long)]
    pub(crate) parents: bool,
    /// Number of replicas of each chunk [default: the cluster's setting]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u8).range(1..=i64::from(REPLICAS_MAX)))]
    pub(crate) replicas: Option<u8>,
    /// Chunk size, for example 64MiB [default: the cluster's setting]
    #[arg(long, value_name = "SIZE", value_parser = chunk_size)]
    pub(crate) chunk_size: Option<Size>,
    #[command(flatten)]
    pub(crate) patterns: Patterns,
    #[command(flatten)]
    pub(crate) moving: Moving,
    #[command(flatten)]
    pub(crate) parallel: Parallel,
    /// Resume an interrupted upload of the same files
    #[arg(long)]
    pub(crate) resume: bool,
    /// Show what would be uploaded, without uploading anything
    #[arg(short = 'n', long)]
    pub(crate) dry_run: bool,
    #[command(flatten)]
    pub(crate) printing: Printing,
}

// Not of an upload, where -p has always been --parents.
#[derive(Debug, Args)]
#[command(
    mut_arg("preserve", |preserve| preserve.short('p')),
    override_usage = "gabion download [OPTIONS] <SRC>... <DST>"
)]
#[command(after_help = with_patterns("\
SRC is a file on the cluster, or a directory (with -r). DST is a local path, or - for standard
output. If DST is a directory or ends in a slash, each SRC is downloaded into it and keeps its name.
To download only the contents of a directory, use `DIR/.` as the source.

A file gets its final name only when it is complete and verified. If DST is a symlink, --force
replaces the symlink's target. If DST is a pipe or a device, data is written to it as it arrives.
Symlinks inside a directory are downloaded as symlinks, after all other files. The command never
follows symlinks inside DST when it writes files.

With --resume, data that was already downloaded is verified instead of being transferred again. If a
download with --resume fails, the partial file is kept for the next attempt.", "\
Examples:
  # Download a file into the current directory
  gabion download /reports/report.pdf .
  # Download a directory, preserving modes, owners and times
  gabion download -rp /photos .
  # Extract an archive without saving it first
  gabion download /backup.tar - | tar x"))]
pub(crate) struct Download {
    /// One or more files on the cluster, then the local destination (use - for standard output)
    #[arg(value_name = "PATH", num_args = 2.., required = true, hide = true)]
    pub(crate) paths: Vec<PathBuf>,
    /// Download directories and their contents
    #[arg(short, long)]
    pub(crate) recursive: bool,
    /// Replace existing local files
    #[arg(short, long)]
    pub(crate) force: bool,
    /// Flush new files and their names to the local disk (fsync); a file that replaces another is always flushed first
    #[arg(long)]
    pub(crate) sync: bool,
    /// Resume an interrupted download of the same files
    #[arg(long)]
    pub(crate) resume: bool,
    #[command(flatten)]
    pub(crate) patterns: Patterns,
    #[command(flatten)]
    pub(crate) moving: Moving,
    #[command(flatten)]
    pub(crate) parallel: Parallel,
    /// Show what would be downloaded, without downloading anything
    #[arg(short = 'n', long)]
    pub(crate) dry_run: bool,
    #[command(flatten)]
    pub(crate) printing: Printing,
}

#[derive(Debug, Args)]
#[command(mut_arg("preserve", |preserve| preserve.short('p')))]
#[command(after_help = with_patterns("\
SRC and DST are directories. Exactly one of them must be on the cluster; write that one as
gabion:/path. The contents of SRC are copied directly into DST, not into a subdirectory of it.

Only files that differ in size or content are transferred. To compare them, the command reads the
local file and asks the masters for the remote file's hash. When a file on the cluster is
replaced, its old content goes to the trash. Symlinks are copied as symlinks. Excluded files
are never transferred, compared or removed. Without --archive, neither are devices and pipes.

With --delete, entries that are not in SRC are removed from DST. Entries on the cluster go to the
trash, but local entries are deleted permanently. If any file could not be listed, compared or
transferred, nothing is removed.

While versioning is enabled, files become old versions instead of going to the trash.", "\
Examples:
  # Upload new and changed files
  gabion sync photos gabion:/photos
  # Download new and changed files
  gabion sync gabion:/photos photos
  # Copy a tree with its owners, ACLs and hard links
  gabion sync --archive photos gabion:/photos
  # Preview the changes that would make the cluster's copy an exact mirror
  gabion sync --delete --dry-run photos gabion:/photos"))]
pub(crate) struct Sync {
    /// Source: a local directory, or gabion:/path
    #[arg(value_name = "SRC")]
    pub(crate) source: PathBuf,
    /// Destination: gabion:/path, or a local directory
    #[arg(value_name = "DST")]
    pub(crate) target: PathBuf,
    /// Make an exact copy, as `rsync -aHAX` does: with owners, ACLs, extended attributes, hard links, special files and all names
    #[arg(short, long, conflicts_with = "dereference")]
    pub(crate) archive: bool,
    /// Remove entries from DST that do not exist in SRC
    #[arg(long)]
    pub(crate) delete: bool,
    /// Allow --delete to empty DST when SRC contains no files, or only system files such as those in lost+found
    #[arg(short, long, requires = "delete")]
    pub(crate) force: bool,
    /// Assume that files with the same size and modification time are equal, without reading them
    #[arg(long)]
    pub(crate) quick: bool,
    /// Show what would be transferred or removed, without changing anything
    #[arg(short = 'n', long)]
    pub(crate) dry_run: bool,
    #[command(flatten)]
    pub(crate) patterns: Patterns,
    #[command(flatten)]
    pub(crate) moving: Moving,
    #[command(flatten)]
    pub(crate) parallel: Parallel,
    #[command(flatten)]
    pub(crate) printing: Printing,
}

#[derive(Debug, Args)]
#[command(after_help = with_patterns("\
The command reads the local files and compares them with the sizes and hashes that uploads have
recorded. A file without a hash, for example one from a mount or from S3, is downloaded and compared
once. Two symlinks are equal if they have the same target. To always compare byte by byte, use
`gabion-verify tree`.

The exit code is 0 if there are no differences. It is 8 if there are differences, or if some files
could not be compared.", "\
Examples:
  # Check that a directory was uploaded completely
  gabion check photos /photos
  # Ignore temporary files, and print the result as JSON
  gabion check --exclude '*.tmp' -o json photos /photos"))]
pub(crate) struct Check {
    /// Local file or directory
    pub(crate) local: PathBuf,
    /// File or directory on the cluster
    #[arg(value_name = "REMOTE", value_parser = remote_path)]
    pub(crate) remote: FsPath,
    /// Follow symlinks and compare the files that they point to
    #[arg(short = 'L', long)]
    pub(crate) dereference: bool,
    #[command(flatten)]
    pub(crate) patterns: Patterns,
    #[command(flatten)]
    pub(crate) parallel: Parallel,
    #[command(flatten)]
    pub(crate) printing: Printing,
}

/// Parses a number of bytes per second: `500k`, `10M`, or a size as it is written elsewhere.
pub(crate) fn rate(text: &str) -> Result<Size, String> {
    let text = text.trim();
    let units = [(['k', 'K'], "KiB"), (['m', 'M'], "MiB"), (['g', 'G'], "GiB")];
    let short = units
        .iter()
        .find_map(|(letters, unit)| Some(format!("{}{unit}", text.strip_suffix(*letters)?)));
    let parsed = short.as_deref().unwrap_or(text).parse();
    parsed.map_err(|_| "expected bytes per second, for example 10M or 500k".to_owned())
}

fn chunk_size(text: &str) -> Result<Size, String> {
    let size: Size = text.parse()?;
    let (least, most) = (Size(CHUNK_BYTES_MIN), Size(CHUNK_BYTES_MAX));
    if !(least..=most).contains(&size) {
        return Err(format!("the chunk size must be between {least} and {most}"));
    }
    Ok(size)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rates_are_written_as_for_rsync() {
        for (text, bytes) in [
            ("10M", 10 << 20),
            (" 10m\r", 10 << 20),
            ("500k", 500 << 10),
            ("2G", 2 << 30),
            ("1MiB", 1 << 20),
            ("7", 7),
        ] {
            assert_eq!(rate(text), Ok(Size(bytes)), "{text}");
        }
        for text in ["", "M", "fast", "-1", "10Mb", "99999999999G"] {
            assert!(rate(text).unwrap_err().contains("10M"), "{text}");
        }
    }
}
