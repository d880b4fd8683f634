//! Local paths that another user cannot redirect with a symlink.
//!
//! The directory that contains the entry stays open, and system calls reach it through `/proc/self/fd`. Unlike the `*at` calls, that
//! also works for extended attributes and `chmod`. Without `/proc`, the directories are only checked once.

use std::fs::{File, Permissions};
use std::io;
use std::ops::Deref;
use std::os::fd::{AsFd, AsRawFd as _};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Display, Path, PathBuf};
use std::sync::{Arc, LazyLock};

use rustix::fs::{CWD, Mode, OFlags, openat};
use rustix::io::Errno;

use crate::{Error, ErrorCode};

const DESCRIPTORS: &str = "/proc/self/fd";

/// The path of a local entry. It dereferences to the path for system calls, which is valid as long as this value lives.
#[derive(Debug, Clone)]
pub(crate) struct PinnedPath {
    shown: PathBuf,
    /// The open directory, and the path of the entry through it.
    pin: Option<(Arc<File>, PathBuf)>,
}

impl PinnedPath {
    /// Returns a path that the user has named. Symlinks among its directories are followed.
    pub(crate) fn named(path: &Path) -> Self {
        let shown = path.to_owned();
        Self { shown, pin: None }
    }

    /// Pins `path` below `root`, which the user has named. Fails if a symlink or a file lies between them.
    pub(crate) fn below(root: &Path, path: &Path) -> Result<Self, Error> {
        let between = path.strip_prefix(root).ok().and_then(Path::parent);
        let (mut at, mut directory) = (root.to_owned(), None::<File>);
        for name in between.into_iter().flatten() {
            at.push(name);
            let opened = match &directory {
                Some(above) => open_entry(above, name.as_ref()),
                None => open_entry(CWD, &at),
            };
            directory = Some(only_directory(opened, &at)?);
        }
        let pin = directory.and_then(|directory| {
            let through = path_of(&directory)?.join(path.file_name()?);
            Some((Arc::new(directory), through))
        });
        Ok(Self {
            pin,
            ..Self::named(path)
        })
    }

    /// Returns the path as the user knows it.
    pub(crate) fn shown(&self) -> &Path {
        &self.shown
    }

    pub(crate) fn display(&self) -> Display<'_> {
        self.shown.display()
    }

    /// Fails unless the entry itself is a directory.
    pub(crate) fn require_directory(&self) -> Result<(), Error> {
        only_directory(open_entry(CWD, self), &self.shown).map(drop)
    }

    /// Sets the permission bits. Unlike `chmod`, this fails if the entry is a symlink.
    pub(crate) fn set_mode(&self, mode: u32) -> io::Result<()> {
        let entry = open_entry(CWD, self)?;
        if entry.metadata()?.is_symlink() {
            return Err(Errno::LOOP.into());
        }
        let path = path_of(&entry).unwrap_or_else(|| self.to_path_buf());
        std::fs::set_permissions(path, Permissions::from_mode(mode))
    }
}

impl Deref for PinnedPath {
    type Target = Path;

    fn deref(&self) -> &Path {
        self.pin.as_ref().map_or(&self.shown, |(_, through)| through).as_path()
    }
}

impl AsRef<Path> for PinnedPath {
    fn as_ref(&self) -> &Path {
        self
    }
}

/// Returns a path that leads to the open `file`, or `None` if `/proc` is not mounted.
fn path_of(file: &File) -> Option<PathBuf> {
    static HAS_PROC: LazyLock<bool> = LazyLock::new(|| Path::new(DESCRIPTORS).exists());
    HAS_PROC.then(|| format!("{DESCRIPTORS}/{}", file.as_raw_fd()).into())
}

/// Opens an entry without following it. That needs no permission on the entry itself.
fn open_entry(directory: impl AsFd, path: &Path) -> io::Result<File> {
    let flags = OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    Ok(openat(directory, path, flags, Mode::empty())?.into())
}

/// Returns the entry that was `opened` at `path`, if it is a directory.
fn only_directory(opened: io::Result<File>, path: &Path) -> Result<File, Error> {
    let cannot = |error: io::Error| Error::file("stat", path.display(), &error);
    let entry = opened.map_err(cannot)?;
    let what = match entry.metadata().map_err(cannot)? {
        found if found.is_dir() => return Ok(entry),
        found if found.is_symlink() => "a symlink, and following it could place files outside the destination",
        _ => "not a directory",
    };
    Err(Error::refused(
        ErrorCode::NotDirectory,
        format!("cannot download into {}: it is {what}", path.display()),
        "move it out of the way, or choose another destination",
    ))
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn a_symlink_that_appears_after_the_check_is_not_followed() {
        let root = tempfile::tempdir().unwrap();
        let at = |name: &str| root.path().join(name);
        let mode = |name: &str| at(name).metadata().unwrap().permissions().mode() & 0o777;
        for directory in ["d/e", "outside/e"] {
            std::fs::create_dir_all(at(directory)).unwrap();
        }
        let [file, link] = ["d/e/f", "d/e/l"].map(|name| PinnedPath::below(root.path(), &at(name)).unwrap());
        std::fs::rename(at("d"), at("moved")).unwrap();
        symlink("outside", at("d")).unwrap();
        std::fs::write(&file, "new").unwrap();
        file.set_mode(0o600).unwrap();
        symlink("f", &link).unwrap();
        link.set_mode(0o777).unwrap_err();
        assert_eq!(
            (at("outside/e").read_dir().unwrap().count(), mode("moved/e/f")),
            (0, 0o600)
        );
        assert_eq!(file.display().to_string(), at("d/e/f").display().to_string());
    }
}
