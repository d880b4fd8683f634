//! Writes key, configuration and backup files so that they survive a power failure.
//!
//! Syncing a file stores its content, but not its name. Each function here therefore syncs the file's directory too. A `mode` is
//! the permission bits of what is created, before the umask is applied.

use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, ErrorKind, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::Path;

/// Creates the file `path` with `content`. If the content cannot be written, the incomplete file is removed.
///
/// # Errors
/// [`ErrorKind::AlreadyExists`] if the name is taken, or another error of the operating system.
pub fn create_file(path: &Path, content: &[u8], mode: u32) -> io::Result<()> {
    write(File::options().create_new(true).mode(mode), path, content)?;
    sync_dir(directory_of(path))
}

/// Creates or replaces the file `path` atomically. The content is first written to `PATH.tmp`.
///
/// # Errors
/// The error of the operating system.
pub fn replace_file(path: &Path, content: &[u8], mode: u32) -> io::Result<()> {
    let mut temporary = path.as_os_str().to_owned();
    temporary.push(".tmp");
    let temporary = Path::new(&temporary);
    write(
        File::options().create(true).truncate(true).mode(mode),
        temporary,
        content,
    )?;
    fs::rename(temporary, path)?;
    sync_dir(directory_of(path))
}

/// Creates the directory `path` and its missing parents, unless it exists.
///
/// # Errors
/// The error of the operating system.
pub fn create_dir(path: &Path, mode: u32) -> io::Result<()> {
    let is_missing = |ancestor: &&Path| !ancestor.as_os_str().is_empty() && !ancestor.is_dir();
    let missing: Vec<_> = path.ancestors().take_while(is_missing).collect();
    DirBuilder::new().recursive(true).mode(mode).create(path)?;
    missing
        .into_iter()
        .try_for_each(|created| sync_dir(directory_of(created)))
}

/// Syncs a directory, which makes the creation, renaming and removal of its entries durable.
///
/// A directory that may be written but not read cannot be opened, and some network file systems cannot sync one. Neither is an
/// error, because the caller could do nothing about it.
///
/// # Errors
/// Any other error of the operating system.
pub fn sync_dir(path: &Path) -> io::Result<()> {
    match File::open(path).and_then(|directory| directory.sync_all()) {
        Err(error) if matches!(error.kind(), ErrorKind::PermissionDenied | ErrorKind::InvalidInput) => Ok(()),
        result => result,
    }
}

fn write(options: &mut OpenOptions, path: &Path, content: &[u8]) -> io::Result<()> {
    let mut file = options.write(true).open(path)?;
    let written = file.write_all(content).and_then(|()| file.sync_all());
    if written.is_err() {
        // The first error is the one to report.
        let _ = fs::remove_file(path);
    }
    written
}

fn directory_of(path: &Path) -> &Path {
    let parent = path.parent().filter(|parent| !parent.as_os_str().is_empty());
    parent.unwrap_or_else(|| Path::new("."))
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    #[test]
    fn files_are_private_and_are_replaced_only_on_request() {
        let top = tempfile::tempdir().unwrap();
        let (dir, file) = (top.path().join("a/b"), top.path().join("a/b/key"));
        create_dir(&dir, 0o700).unwrap();
        create_dir(&dir, 0o700).unwrap();
        create_file(&file, b"one", 0o600).unwrap();
        let taken = create_file(&file, b"two", 0o600).unwrap_err();
        assert_eq!(taken.kind(), ErrorKind::AlreadyExists);
        assert_eq!(fs::read(&file).unwrap(), b"one");
        replace_file(&file, b"2", 0o600).unwrap();
        assert_eq!(fs::read(&file).unwrap(), b"2");
        assert_eq!(dir.read_dir().unwrap().count(), 1);
        for path in [&top.path().join("a"), &dir, &file] {
            assert_eq!(path.metadata().unwrap().permissions().mode() & 0o077, 0);
        }
        assert!(create_dir(&file, 0o700).is_err());
    }
}
