//! Gives downloaded files their names.
//!
//! Until a download is complete and verified, its file has no name at all where the file system supports that: however
//! the process ends, the kernel removes what has been written. Elsewhere the file has a hidden name beside the target.
//!
//! Invariants: the target's name leads to what it led to before, or to the whole new file. For a name that was taken
//! this holds after a crash of the machine too: the bytes are on the disk no later than the name. A file that replaces another is
//! private until it has got that file's permissions.

use std::fs::{File, OpenOptions};
use std::io;
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::{OpenOptionsExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::{Arc, LazyLock};

use gabion_protocol::permissions::{NewEntry, NewMode, Permissions};
use gabion_protocol::{Action, ErrorCode, WireError};
use rustix::fs::{AtFlags, CWD, OFlags, RenameFlags, linkat, renameat_with};
use rustix::io::Errno;

use super::options::DownloadOptions;
use crate::Error;
use crate::base::random;
use crate::local::permissions::{self, PRIVATE_FILE};
use crate::local::pinned_path::PinnedPath;

/// Directory in which the kernel shows the descriptors of this process. Through it a file without a name gets one.
const DESCRIPTORS: &str = "/proc/self/fd";

/// Returns an error if no download may replace `target`, or if `options` do not allow it: before the first byte moves.
pub(super) fn check_target(target: &PinnedPath, options: DownloadOptions) -> Result<(), Error> {
    check_replaceable(target)?;
    if !options.replace && is_taken(target) {
        return Err(cannot_write(target, &io::ErrorKind::AlreadyExists.into()));
    }
    Ok(())
}

/// Returns the mode with which the download of a file that has the mode `source` is created. The system applies the umask or a default ACL.
pub(super) fn first_mode(target: &Path, source: u32, options: DownloadOptions) -> u32 {
    if !options.preserves && permissions::regular_file(target).is_some() {
        return PRIVATE_FILE;
    }
    NewMode::copy(&Permissions::of_mode(options.mode.unwrap_or(source)), NewEntry::File, 0).mode
}

/// Returns the error of a download to `target` that failed on this machine.
pub(super) fn cannot_write(target: &PinnedPath, error: &io::Error) -> Error {
    Error::local(format!("cannot write {}", target.display()), error)
}

/// Whether there is anything at `target`, including a symlink that leads to nothing.
pub(super) fn is_taken(target: &Path) -> bool {
    target.symlink_metadata().is_ok()
}

/// Returns an error if `target` is something that a file must not replace: a device or a pipe would be lost, and a
/// directory cannot be replaced. Symlinks are followed, for the sake of `/dev/stdout`.
fn check_replaceable(target: &PinnedPath) -> Result<(), Error> {
    let found = match std::fs::metadata(target) {
        Ok(found) if !found.is_file() => found,
        _ => return Ok(()),
    };
    let (code, what, help) = if found.is_dir() {
        (
            ErrorCode::IsDirectory,
            "a directory",
            "move the directory out of the way, or choose another destination",
        )
    } else {
        let help = "choose another destination, or use `-` to write to standard output";
        (ErrorCode::Exists, "a device, pipe or socket", help)
    };
    let message = format!(
        "cannot write {}: it is {what}, and cannot be overwritten by a download",
        target.display()
    );
    Err(WireError::new(code, message).action(Action::GiveUp).help(help).into())
}

/// Gives the complete `file`, whose name is `from`, the name `target`.
pub(super) fn place(file: &File, from: &Path, target: &Path, options: DownloadOptions) -> io::Result<()> {
    prepare(file, target, options)?;
    rename(from, target, options)?;
    if options.sync {
        sync_directory(target)?;
    }
    Ok(())
}

/// Gives `file` the permissions of the file that it replaces, and syncs what has to be on the disk before it becomes `target`. A crash
/// soon after may leave a new name with an empty file, but never one that was taken before. ext4 and btrfs begin to write at such a
/// rename, but do not wait for it: a power cut left ext4 with zeros under a name that had been another file's.
fn prepare(file: &File, target: &Path, options: DownloadOptions) -> io::Result<()> {
    let replaces = options.replace && is_taken(target);
    if replaces && !options.preserves {
        permissions::take_over(file, target);
    }
    if replaces || options.sync {
        file.sync_all()?;
    }
    Ok(())
}

fn sync_directory(target: &Path) -> io::Result<()> {
    File::open(directory_of(target))?.sync_all()
}

fn directory_of(target: &Path) -> &Path {
    let directory = target.parent().filter(|parent| !parent.as_os_str().is_empty());
    directory.unwrap_or_else(|| Path::new("."))
}

/// Renames a file, and replaces what is at `to` only if `options` allow it.
fn rename(from: &Path, to: &Path, options: DownloadOptions) -> io::Result<()> {
    if options.replace {
        return std::fs::rename(from, to);
    }
    match renameat_with(CWD, from, CWD, to, RenameFlags::NOREPLACE) {
        // The file system does not support this. A hard link does not replace anything either, but not every file
        // system has them.
        Err(Errno::INVAL | Errno::NOSYS | Errno::OPNOTSUPP) => {
            std::fs::hard_link(from, to)?;
            std::fs::remove_file(from)
        }
        renamed => Ok(renamed?),
    }
}

/// A file that is removed unless it gets its name.
#[derive(Debug)]
pub(super) struct Unplaced {
    pub(super) file: Arc<File>,
    /// Its name until then, if it has one.
    hidden: Option<Hidden>,
}

impl Unplaced {
    /// Creates an empty file in the directory of `target`, with the permission bits of `mode` that the umask leaves.
    pub(super) fn beside(target: &Path, mode: u32) -> io::Result<Self> {
        // The reason does not matter: if it is more than missing support for such files, a hidden one fails for it too.
        Self::nameless(target, mode).or_else(|_| Self::hidden(target, mode))
    }

    fn nameless(target: &Path, mode: u32) -> io::Result<Self> {
        static CAN_BE_NAMED: LazyLock<bool> = LazyLock::new(|| Path::new(DESCRIPTORS).exists());
        if !*CAN_BE_NAMED {
            return Err(io::ErrorKind::Unsupported.into());
        }
        let flags = i32::try_from(OFlags::TMPFILE.bits()).map_err(io::Error::other)?;
        let mut options = OpenOptions::new();
        // Readable too, because its content may have to be copied to get a name.
        options.read(true).write(true).custom_flags(flags);
        Ok(Self {
            file: Arc::new(options.mode(mode).open(directory_of(target))?),
            hidden: None,
        })
    }

    fn hidden(target: &Path, mode: u32) -> io::Result<Self> {
        let hidden = Hidden::beside(target)?;
        let file = create(&hidden.0, mode)?;
        Ok(Self {
            file: Arc::new(file),
            hidden: Some(hidden),
        })
    }

    /// Gives the file, which is complete, its name.
    ///
    /// # Errors
    /// [`io::ErrorKind::AlreadyExists`] if the name is taken and `options` do not allow to replace that.
    pub(super) fn take_name(self, target: &Path, options: DownloadOptions) -> io::Result<()> {
        if let Some(hidden) = &self.hidden {
            return place(&self.file, &hidden.0, target, options);
        }
        // While the file has no name: this may take long, and if the process is killed, nothing is left.
        let was_taken = is_taken(target);
        prepare(&self.file, target, options)?;
        match link(&self.file, target) {
            Ok(()) => {}
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists && !options.replace => return Err(error),
            Err(_) => {
                if !was_taken {
                    // Another program may just have taken the name.
                    prepare(&self.file, target, options)?;
                }
                let hidden = Hidden::beside(target)?;
                self.take_hidden_name(&hidden.0, target, options)?;
                rename(&hidden.0, target, options)?;
            }
        }
        if options.sync {
            // Some file systems log a new name with the file, not with the directory.
            self.file.sync_all()?;
            sync_directory(target)?;
        }
        Ok(())
    }

    /// Makes the file appear at `path`, where nothing is, on its way to `target`.
    fn take_hidden_name(&self, path: &Path, target: &Path, options: DownloadOptions) -> io::Result<()> {
        if link(&self.file, path).is_ok() {
            return Ok(());
        }
        // A file system may support files without a name but no hard links, and a rule of the system may forbid these.
        // A copy may always get a name.
        let mode = self.file.metadata()?.permissions().mode();
        let mut copy = create(path, first_mode(target, mode, options))?;
        io::copy(&mut &*self.file, &mut copy)?;
        prepare(&copy, target, options)
    }
}

/// Gives a file without a name the name `to`, which must not be taken.
fn link(file: &File, to: &Path) -> io::Result<()> {
    let from = format!("{DESCRIPTORS}/{}", file.as_raw_fd());
    Ok(linkat(CWD, from, CWD, to, AtFlags::SYMLINK_FOLLOW)?)
}

fn create(path: &Path, mode: u32) -> io::Result<File> {
    let mut options = OpenOptions::new();
    options.write(true).create_new(true).mode(mode).open(path)
}

/// A name that is removed when this is dropped, unless the file has got another one by then.
#[derive(Debug)]
struct Hidden(PathBuf);

impl Hidden {
    /// Returns a name beside `target` that no other process has, and that is short enough even if the name of `target`
    /// is as long as possible.
    fn beside(target: &Path) -> io::Result<Self> {
        let name = target.file_name().ok_or(io::ErrorKind::InvalidInput)?;
        let shown: String = name.to_string_lossy().chars().take(48).collect();
        let path = target.with_file_name(format!(".{shown}.{:016x}.gabion", random()));
        Ok(Self(path))
    }
}

impl Drop for Hidden {
    fn drop(&mut self) {
        // Usually there is nothing left under this name. If there is, it cannot be helped.
        let _ = std::fs::remove_file(&self.0);
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::{FileExt as _, MetadataExt as _};

    use super::*;

    /// Files by their names in order, with what they hold.
    fn files(directory: &Path) -> Vec<(String, String)> {
        let found = std::fs::read_dir(directory).unwrap().map(|entry| entry.unwrap());
        let read = |path: PathBuf| std::fs::read_to_string(path).unwrap();
        let mut files: Vec<_> = found
            .map(|entry| (entry.file_name().into_string().unwrap(), read(entry.path())))
            .collect();
        files.sort();
        files
    }

    type Make = fn(&Path, u32) -> io::Result<Unplaced>;

    /// Both ways do the same: what differs is only what a kill leaves.
    #[test]
    fn a_file_takes_a_free_name_and_replaces_another_only_if_it_may() {
        let ways: [Make; 2] = [Unplaced::beside, Unplaced::hidden];
        for (way, make) in ways.into_iter().enumerate() {
            for sync in [false, true] {
                let directory = tempfile::tempdir().unwrap();
                let target = directory.path().join("a");
                let options = DownloadOptions::default().sync(sync);
                let write = |text: &str, options| {
                    let unplaced = make(&target, first_mode(&target, 0o4640, options)).unwrap();
                    unplaced.file.write_all_at(text.as_bytes(), 0).unwrap();
                    unplaced.take_name(&target, options)
                };
                let holds = |text: &str| assert_eq!(files(directory.path()), [("a".to_owned(), text.to_owned())]);
                write("one", options).unwrap();
                holds("one");
                assert_eq!(target.metadata().unwrap().mode() & 0o7777, 0o640, "way {way}");
                let refused = write("two", options).unwrap_err();
                assert_eq!(refused.kind(), io::ErrorKind::AlreadyExists, "way {way}");
                holds("one");
                std::fs::set_permissions(&target, std::fs::Permissions::from_mode(0o4710)).unwrap();
                write("three", options.replace(true)).unwrap();
                holds("three");
                assert_eq!(target.metadata().unwrap().mode() & 0o7777, 0o710, "way {way}");
                std::fs::remove_file(&target).unwrap();
                write("four", options.replace(true)).unwrap();
                holds("four");
            }
        }
    }

    #[test]
    fn a_file_that_takes_no_name_leaves_nothing() {
        let directory = tempfile::tempdir().unwrap();
        let target = directory.path().join("a");
        // Not every file system has such files.
        let nameless = Unplaced::nameless(&target, 0o644);
        if let Ok(unplaced) = &nameless {
            unplaced.file.write_all_at(b"lost", 0).unwrap();
        }
        assert_eq!(files(directory.path()), [], "nor is there anything to leave");
        let hidden = Unplaced::hidden(&target, 0o644).unwrap();
        assert_eq!(files(directory.path()).len(), 1);
        drop((nameless, hidden));
        assert_eq!(files(directory.path()), []);
    }

    #[test]
    fn where_links_are_forbidden_a_copy_takes_the_name() {
        let directory = tempfile::tempdir().unwrap();
        let target = directory.path().join("a");
        // A file that was linked and removed again cannot be linked any more.
        let file = File::options()
            .read(true)
            .write(true)
            .create_new(true)
            .open(&target)
            .unwrap();
        std::fs::remove_file(&target).unwrap();
        file.write_all_at(b"whole", 0).unwrap();
        assert!(link(&file, &target).is_err());
        let unplaced = Unplaced {
            file: Arc::new(file),
            hidden: None,
        };
        unplaced.take_name(&target, DownloadOptions::default()).unwrap();
        assert_eq!(files(directory.path()), [("a".to_owned(), "whole".to_owned())]);
    }
}
