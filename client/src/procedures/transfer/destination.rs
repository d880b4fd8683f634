//! Where the bytes of a download go if the user named the target.
//!
//! As with any program that opens a path to write to it, symlinks are followed, even if their target does not exist
//! yet. Devices, pipes and open descriptors (`/dev/stdout`) take the bytes as they come. This does not apply to names
//! below a target: they come from the cluster, and a symlink that another user has put there could lead the bytes
//! anywhere.

use std::ffi::OsStr;
use std::fs::File;
use std::io;
use std::os::fd::AsFd as _;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::FileTypeExt as _;
use std::path::{Path, PathBuf};

use rustix::fs::{CWD, FileType, Mode, OFlags, Stat, fstat, openat, readlinkat, stat};
use rustix::io::Errno;
use rustix::process::{PidfdFlags, PidfdGetfdFlags, geteuid, getpid, pidfd_getfd, pidfd_open};
use tokio::io::AsyncWriteExt as _;

use crate::local::blocking::on_disk_thread;
use crate::{Error, ErrorCode, FileReader};

/// Most symlinks that are followed, the same number as in Linux.
const LINKS_MAX: usize = 40;
/// The descriptors of this process: symlinks that only the kernel can follow.
const DESCRIPTORS: &str = "/proc/self/fd";
/// Mode bits of a directory in which every user may create files and remove only their own.
const SHARED_DIRECTORY: u32 = 0o1002;

/// A place that takes the bytes of a download.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Destination {
    /// The path of a file, which may not exist yet.
    File(PathBuf),
    /// A device, pipe or descriptor that takes bytes one after the other.
    Stream(Stream),
}

/// A device, a pipe, or a descriptor that this process was given.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Stream {
    path: PathBuf,
    /// The number of the descriptor, if it is one.
    descriptor: Option<i32>,
    /// Whether writing replaces what is there. Only block devices hold something that can be replaced: what went
    /// through a pipe or to a terminal before stays as it was, and the file of a descriptor was opened by the calling
    /// program. So only for block devices does the user have to allow that.
    pub(crate) replaces: bool,
}

impl Destination {
    /// Follows the symlinks at `named` and returns what they lead to.
    ///
    /// # Errors
    /// [`Error`] if they lead in a circle, to a directory or to a socket, or if another user could have made one of
    /// them.
    pub(crate) fn of(named: &Path) -> Result<Self, Error> {
        let cannot = |error: Errno| Error::file("write", named.display(), &error.into());
        let mut at = named.to_owned();
        for _ in 0..=LINKS_MAX {
            let flags = OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC;
            // An open descriptor, so that the type that is checked and the target that is read belong to the same file,
            // even if names change meanwhile.
            let here = match openat(CWD, &at, flags, Mode::empty()) {
                Err(Errno::NOENT) => return Ok(Self::File(at)),
                opened => opened.map_err(cannot)?,
            };
            let found = fstat(&here).map_err(cannot)?;
            let stream = |descriptor, replaces| {
                Ok(Self::Stream(Stream {
                    path: at.clone(),
                    descriptor,
                    replaces,
                }))
            };
            match FileType::from_raw_mode(found.st_mode) {
                FileType::Symlink => {}
                FileType::Directory => return Err(cannot(Errno::ISDIR)),
                FileType::CharacterDevice | FileType::Fifo => return stream(None, false),
                FileType::BlockDevice => return stream(None, true),
                FileType::Socket => return Err(socket(named)),
                FileType::RegularFile | FileType::Unknown => return Ok(Self::File(at)),
            }
            if let Some(number) = descriptor(&at) {
                return stream(Some(number), false);
            }
            let directory = match at.parent() {
                Some(parent) if !parent.as_os_str().is_empty() => parent,
                _ => Path::new("."),
            };
            if is_strangers(&found, &stat(directory).map_err(cannot)?, geteuid().as_raw()) {
                return Err(strangers(named, &at));
            }
            let leads_to = readlinkat(&here, "", Vec::new()).map_err(cannot)?;
            at = at.with_file_name("").join(OsStr::from_bytes(leads_to.as_bytes()));
        }
        Err(cannot(Errno::LOOP))
    }
}

/// Returns the descriptor of this process that `path` stands for, if it is one.
fn descriptor(path: &Path) -> Option<i32> {
    let number = path.file_name()?.to_str()?.parse().ok()?;
    let directory = path.parent()?.canonicalize().ok()?;
    (directory == Path::new(DESCRIPTORS).canonicalize().ok()?).then_some(number)
}

/// Whether the kernel would not follow `link` for `user` either (`fs.protected_symlinks`): any user can put a symlink
/// into `/tmp` where another user is expected to write a file.
fn is_strangers(link: &Stat, directory: &Stat, user: u32) -> bool {
    directory.st_mode & SHARED_DIRECTORY == SHARED_DIRECTORY && ![user, directory.st_uid].contains(&link.st_uid)
}

fn strangers(named: &Path, link: &Path) -> Error {
    let through = format!(
        "{} through the symlink {}, which belongs to another user and is in a world-writable directory",
        named.display(),
        link.display()
    );
    Error::file("write", through, &io::ErrorKind::PermissionDenied.into())
}

fn socket(named: &Path) -> Error {
    Error::refused(
        ErrorCode::Exists,
        format!(
            "cannot write {}: it is a socket, which cannot be opened as a file",
            named.display()
        ),
        "use `-` as the destination to write to standard output, and pipe the data to a program that connects to the \
         socket",
    )
}

impl Stream {
    /// Writes the whole file to the stream and calls `progress` with the number of bytes written so far. Each byte is
    /// verified before it is written, but only at the end is it known whether the whole file is what its writer stored.
    /// With `sync`, what can be on a disk is there afterwards.
    pub(crate) async fn write(
        &self,
        reader: &FileReader,
        sync: bool,
        progress: impl Fn(u64) + Send + Sync,
    ) -> Result<(), Error> {
        let to = self.clone();
        // Opening a pipe blocks until another process reads from it.
        let file = on_disk_thread(move || to.open().map_err(|error| to.failed(&error))).await?;
        let found = file.metadata().map_err(|error| self.failed(&error))?.file_type();
        let mut file = tokio::fs::File::from_std(file);
        let mut stream = reader.stream();
        let mut written = 0;
        while let Some(bytes) = stream.next().await? {
            file.write_all(&bytes).await.map_err(|error| self.failed(&error))?;
            written += bytes.len() as u64;
            progress(written);
        }
        file.flush().await.map_err(|error| self.failed(&error))?;
        // A disk reports most errors only when it is synced.
        if found.is_block_device() || sync && found.is_file() {
            file.sync_all().await.map_err(|error| self.failed(&error))?;
        }
        Ok(())
    }

    fn open(&self) -> io::Result<File> {
        match self.descriptor {
            None => File::options().write(true).open(&self.path),
            // Duplicated and not opened again: what other programs write through the same descriptor before and after
            // stays in its place.
            Some(1) => Ok(io::stdout().as_fd().try_clone_to_owned()?.into()),
            Some(2) => Ok(io::stderr().as_fd().try_clone_to_owned()?.into()),
            Some(number) => {
                let process = pidfd_open(getpid(), PidfdFlags::empty());
                match process.and_then(|process| pidfd_getfd(process, number, PidfdGetfdFlags::empty())) {
                    Ok(descriptor) => Ok(descriptor.into()),
                    // Old kernels do not support this, and containers may not be allowed to. For everything but
                    // sockets, opening the path is nearly the same.
                    Err(_) => File::options().append(true).open(&self.path),
                }
            }
        }
    }

    fn failed(&self, error: &io::Error) -> Error {
        match error.kind() {
            io::ErrorKind::BrokenPipe => Error::closed_pipe(self.path.display()),
            _ => Error::file("write", self.path.display(), error),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    fn file(path: impl Into<PathBuf>) -> Destination {
        Destination::File(path.into())
    }

    #[test]
    fn links_lead_to_files_that_exist_or_do_not() {
        let directory = tempfile::tempdir().unwrap();
        let at = |name: &str| directory.path().join(name);
        std::fs::create_dir(at("d")).unwrap();
        std::fs::write(at("d/f"), "").unwrap();
        for (link, to) in [("one", "d/f"), ("two", "./one"), ("d/up", "../two"), ("new", "d/new")] {
            symlink(to, at(link)).unwrap();
        }
        symlink(at("new"), at("absolute")).unwrap();
        let leads = |name: &str| match Destination::of(&at(name)).unwrap() {
            Destination::File(path) => path.canonicalize().or_else(|_| {
                let parent = path.parent().unwrap().canonicalize()?;
                io::Result::Ok(parent.join(path.file_name().unwrap()))
            }),
            Destination::Stream(stream) => panic!("{stream:?}"),
        };
        let root = directory.path().canonicalize().unwrap();
        for name in ["d/f", "one", "two", "d/up"] {
            assert_eq!(leads(name).unwrap(), root.join("d/f"), "{name}");
        }
        for name in ["d/new", "new", "absolute"] {
            assert_eq!(leads(name).unwrap(), root.join("d/new"), "{name}");
        }
        // What is no link is taken as it was written.
        assert_eq!(Destination::of(&at("d/../d/f")).unwrap(), file(at("d/../d/f")));
        assert_eq!(
            Destination::of(Path::new("no such name")).unwrap(),
            file("no such name")
        );
    }

    #[test]
    fn circles_directories_and_sockets_are_refused() {
        let directory = tempfile::tempdir().unwrap();
        let at = |name: &str| directory.path().join(name);
        symlink("b", at("a")).unwrap();
        symlink("a", at("b")).unwrap();
        symlink(".", at("d")).unwrap();
        let _socket = std::os::unix::net::UnixListener::bind(at("s")).unwrap();
        for (name, words) in [("a", "symbolic links"), ("d", "directory"), ("s", "socket")] {
            let refused = Destination::of(&at(name)).unwrap_err().report();
            assert!(refused.contains(words), "{refused}");
        }
    }

    #[test]
    fn devices_pipes_and_descriptors_are_streams() {
        let stream = |path: &str| match Destination::of(Path::new(path)).unwrap() {
            Destination::Stream(stream) => (stream.descriptor, stream.replaces),
            Destination::File(path) => panic!("{} is no stream", path.display()),
        };
        assert_eq!(stream("/dev/null"), (None, false));
        assert_eq!(stream("/proc/self/fd/0"), (Some(0), false));
        // Systems have these, but some containers do not.
        for (path, number) in [("/dev/stdout", 1), ("/dev/fd/2", 2)] {
            if Path::new(path).symlink_metadata().is_ok() {
                assert_eq!(stream(path), (Some(number), false), "{path}");
            }
        }
    }

    #[test]
    fn a_strangers_link_in_an_open_directory_is_not_followed() {
        const STICKY: u32 = 0o1777;
        let here = stat(".").unwrap();
        let of = |uid, mode| {
            let mut found = here;
            (found.st_uid, found.st_mode) = (uid, mode);
            found
        };
        for (link, directory, mode, is) in [
            (7, 0, STICKY, true),
            (7, 0, 0o777, false),
            (7, 0, 0o1755, false),
            (7, 7, STICKY, false),
            (5, 0, STICKY, false),
        ] {
            let found = is_strangers(&of(link, 0o777), &of(directory, mode), 5);
            assert_eq!(found, is, "{link} in {directory}'s, {mode:o}");
        }
    }
}
