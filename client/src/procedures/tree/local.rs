//! Local files: names that come from the cluster, modification times, and reading in the background.
//!
//! Invariants: no name from the cluster leads out of the directory that the user has named. Nothing is written through
//! a symlink below that directory, whoever has created it.

use std::fs::File;
use std::io::{self, Read as _};
use std::os::unix::fs::{DirBuilderExt as _, FileExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};

use bytes::Bytes;
use gabion_protocol::limits::{PACKET_BYTES, SNAPSHOT_DIRECTORY};
use gabion_protocol::path::check_name;
use rustix::fs::{AtFlags, CWD, Timespec, Timestamps, UTIME_OMIT, utimensat};
use tokio::sync::mpsc;

use crate::local::pinned_path::PinnedPath;
use crate::{Error, ErrorCode};

/// Buffers that are read ahead of the network: enough to hide a pause of the disk, 4 MiB for each file.
const READ_AHEAD: usize = 4;

/// Returns a function that converts the error of an `action` on `path`.
pub(crate) fn cannot<'a>(action: &'a str, path: &'a Path) -> impl Fn(io::Error) -> Error + Copy + 'a {
    move |error| Error::file(action, path.display(), &error)
}

/// Returns the path of `name`, which came from the cluster, in the local directory `directory`.
pub(crate) fn below(directory: &Path, name: &str) -> Result<PathBuf, Error> {
    if name.is_empty() || name.contains('/') || check_name(name).is_err() {
        return Err(Error::refused(
            ErrorCode::InvalidPath,
            format!(
                "the cluster returned the name {name:?}, which could refer to a path outside {}",
                directory.display()
            ),
            "rename it on the cluster, or download it separately under another name",
        ));
    }
    Ok(directory.join(name))
}

/// Returns a local name or path as text, as it has to be to be on the cluster.
pub(crate) fn text(path: &Path) -> Result<&str, Error> {
    path.to_str().ok_or_else(|| {
        Error::refused(
            ErrorCode::InvalidPath,
            format!("cannot store {path:?} on the cluster: its name is not valid UTF-8"),
            "use `gabion sync --archive`, or rename it, for example with `convmv -t utf8`",
        )
    })
}

/// Returns the failure for a local entry with the name under which the cluster shows snapshots.
pub(crate) fn reserved(path: &impl std::fmt::Display) -> Error {
    Error::refused(
        ErrorCode::InvalidPath,
        // A list of failures shows only the message, so that names the option.
        format!(
            "cannot store {path} on the cluster: the name is reserved; skip it with --exclude {SNAPSHOT_DIRECTORY}"
        ),
        "to keep its contents, upload it under another name",
    )
}

/// Creates the directory `path` with what the umask leaves of `mode`, or uses an existing one. A symlink is an error: what is fetched through it would end
/// up outside of the target.
pub(crate) fn make_directory(path: &PinnedPath, mode: u32) -> Result<(), Error> {
    match std::fs::DirBuilder::new().mode(mode).create(path) {
        Ok(()) => Ok(()),
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => path.require_directory(),
        Err(error) => Err(Error::file("create the directory", path.display(), &error)),
    }
}

/// Creates the symlink `path`. With `replace`, an existing file or symlink is replaced, but never a directory. Without it, a
/// symlink with the same target is no error.
pub(crate) fn make_link(path: &PinnedPath, target: impl AsRef<Path>, replace: bool) -> Result<(), Error> {
    let (cannot, target) = (cannot("create the symlink", path.shown()), target.as_ref());
    match std::os::unix::fs::symlink(target, path) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
        made => return made.map_err(cannot),
    }
    let found = std::fs::symlink_metadata(path).map_err(cannot)?;
    if !replace && std::fs::read_link(path).is_ok_and(|there| there == target) {
        return Ok(());
    }
    if found.is_dir() {
        return Err(Error::refused(
            ErrorCode::IsDirectory,
            format!(
                "cannot create the symlink {}: a directory with that name exists",
                path.display()
            ),
            "move the directory out of the way, or choose another destination",
        ));
    }
    if !replace {
        return Err(exists(path.shown()));
    }
    put_in_place(path, |beside| std::os::unix::fs::symlink(target, beside)).map_err(cannot)
}

/// Has `create` make an entry beside `path`, and renames it. There is thus something at `path` at any time.
pub(crate) fn put_in_place(path: &Path, create: impl FnOnce(&Path) -> io::Result<()>) -> io::Result<()> {
    let beside = path.with_file_name(format!(".gabion-link-{:016x}", crate::base::random()));
    create(&beside)?;
    let renamed = std::fs::rename(&beside, path);
    // A rename also leaves its source if both names are links to one file.
    let _ = std::fs::remove_file(&beside);
    renamed
}

/// Returns the failure for a `target` that exists and may not be replaced.
pub(crate) fn exists(target: &Path) -> Error {
    Error::refused(
        ErrorCode::Exists,
        format!("cannot write {}: it already exists", target.display()),
        "use --force to replace it, or choose another name",
    )
}

/// Sets the modification time of a fetched file to that on the cluster.
pub(crate) fn set_modified(path: &Path, millis: i64) {
    set_modified_exactly(path, i128::from(millis) * 1_000_000);
}

/// Sets the modification time of a file in nanoseconds since 1970.
pub(crate) fn set_modified_exactly(path: &Path, nanos: i128) {
    const SECOND: i128 = 1_000_000_000;
    // Both conversions succeed: times on the cluster came from a file system or from milliseconds.
    let modified = Timespec {
        tv_sec: i64::try_from(nanos.div_euclid(SECOND)).unwrap_or_default(),
        tv_nsec: i64::try_from(nanos.rem_euclid(SECOND)).unwrap_or_default(),
    };
    let times = Timestamps {
        last_access: Timespec {
            tv_sec: 0,
            tv_nsec: UTIME_OMIT,
        },
        last_modification: modified,
    };
    // If the file system does not store such a time, that is no failure: the user has asked for the bytes.
    let _ = utimensat(CWD, path, &times, AtFlags::SYMLINK_NOFOLLOW);
}

/// Returns the modification time of a file in milliseconds since 1970, if its file system has one.
pub(crate) fn modified_ms(metadata: &std::fs::Metadata) -> Option<i64> {
    let modified = metadata.modified().ok()?;
    match modified.duration_since(std::time::UNIX_EPOCH) {
        Ok(after) => i64::try_from(after.as_millis()).ok(),
        Err(before) => i64::try_from(before.duration().as_millis()).ok().map(|millis| -millis),
    }
}

/// Returns the permission bits of a local file that the cluster stores.
pub(crate) fn mode_of(found: &std::fs::Metadata) -> u32 {
    use std::os::unix::fs::PermissionsExt as _;
    found.permissions().mode() & 0o777
}

/// Reads `file` to its end on a thread of its own, a few buffers ahead. Dropping the receiver ends that.
pub(crate) fn read_ahead(mut file: File) -> mpsc::Receiver<io::Result<Bytes>> {
    let (sender, receiver) = mpsc::channel(READ_AHEAD);
    tokio::task::spawn_blocking(move || {
        loop {
            let read = read_buffer(&mut file, PACKET_BYTES);
            let failed = read.is_err();
            if read.as_ref().is_ok_and(Bytes::is_empty) || sender.blocking_send(read).is_err() || failed {
                return;
            }
        }
    });
    receiver
}

/// Returns whether the size of a regular file says nothing about its content. Files in `/proc` report 0, and those in `/sys` a
/// whole page.
pub(crate) fn has_false_size(file: &File, found: &std::fs::Metadata) -> bool {
    if found.len() > 0 && found.blocks() > 0 {
        return false;
    }
    // Such a file may return nothing if the buffer is too short for its whole value.
    let read = file.read_at(&mut [0; 4096], found.len().saturating_sub(1));
    let ends_there = read.is_ok_and(|bytes| bytes as u64 == found.len().min(1));
    // An ordinary file may just have changed.
    !ends_there && file.metadata().is_ok_and(|now| now.len() == found.len())
}

/// Reads the next `length` bytes of `file`, or fewer at its end.
pub(crate) fn read_buffer(file: &mut File, length: usize) -> io::Result<Bytes> {
    let mut buffer = Vec::with_capacity(length);
    file.take(length as u64).read_to_end(&mut buffer)?;
    Ok(buffer.into())
}

#[cfg(test)]
mod tests {
    use std::path::Component;

    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn no_name_leaves_the_target(name in prop_oneof![any::<String>(), "[./\0a]{0,6}"]) {
            let target = Path::new("/target");
            if let Ok(path) = below(target, &name) {
                let inside: Vec<_> = path.strip_prefix(target).unwrap().components().collect();
                prop_assert_eq!(inside, vec![Component::Normal(name.as_ref())]);
            }
        }
    }

    #[test]
    fn treacherous_names_are_refused() {
        for name in ["", ".", "..", "../x", "a/b", "/etc/passwd", "a\0"] {
            assert_eq!(below(Path::new("t"), name).unwrap_err().exit_code(), 2, "{name:?}");
        }
    }

    #[test]
    fn times_are_kept_to_the_millisecond() {
        let file = tempfile::NamedTempFile::new().unwrap();
        for millis in [1_500, 0, -1, 1_700_000_000_123] {
            set_modified(file.path(), millis);
            assert_eq!(modified_ms(&file.path().metadata().unwrap()), Some(millis));
        }
    }

    #[test]
    fn links_inside_the_target_are_not_followed() {
        let directory = tempfile::tempdir().unwrap();
        let link = PinnedPath::named(&directory.path().join("link"));
        std::os::unix::fs::symlink("/tmp", &link).unwrap();
        assert_eq!(make_directory(&link, 0o777).unwrap_err().exit_code(), 4);
        let plain = PinnedPath::named(&directory.path().join("plain"));
        make_directory(&plain, 0o777).unwrap();
        make_directory(&plain, 0o777).unwrap();
    }

    #[test]
    fn nothing_is_written_through_a_link_on_the_way() {
        let root = tempfile::tempdir().unwrap();
        let outside = tempfile::tempdir().unwrap();
        let at = |name: &str| PinnedPath::named(&root.path().join(name));
        make_directory(&at("d"), 0o777).unwrap();
        make_link(&at("d/l"), outside.path().to_str().unwrap(), false).unwrap();
        PinnedPath::below(root.path(), &at("d/f")).unwrap();
        // At the end it is replaced, not followed.
        PinnedPath::below(root.path(), &at("d/l")).unwrap();
        for through in ["d/l/f", "d/l/x/f"] {
            assert_eq!(PinnedPath::below(root.path(), &at(through)).unwrap_err().exit_code(), 4);
        }
        // What the user named may be one.
        PinnedPath::below(&at("d/l"), &at("d/l/f")).unwrap();
    }

    #[test]
    fn links_replace_files_and_links_only() {
        let root = tempfile::tempdir().unwrap();
        let at = |name: &str| PinnedPath::named(&root.path().join(name));
        make_link(&at("l"), "one", false).unwrap();
        make_link(&at("l"), "one", false).unwrap();
        assert_eq!(make_link(&at("l"), "two", false).unwrap_err().exit_code(), 4);
        make_link(&at("l"), "two", true).unwrap();
        assert_eq!(at("l").read_link().unwrap(), Path::new("two"));
        std::fs::write(at("f"), "1").unwrap();
        make_link(&at("f"), "nowhere", true).unwrap();
        assert_eq!(at("f").read_link().unwrap(), Path::new("nowhere"));
        make_directory(&at("d"), 0o777).unwrap();
        assert_eq!(make_link(&at("d"), "x", true).unwrap_err().exit_code(), 4);
        assert_eq!(
            std::fs::read_dir(root.path()).unwrap().count(),
            3,
            "nothing is left beside"
        );
    }

    #[tokio::test]
    async fn reading_ahead_brings_every_byte_in_order() {
        use std::io::{Seek as _, Write as _};
        let mut file = tempfile::tempfile().unwrap();
        let bytes: Vec<u8> = (0..PACKET_BYTES * 2 + 77).map(|i| (i % 251) as u8).collect();
        file.write_all(&bytes).unwrap();
        file.rewind().unwrap();
        let mut receiver = read_ahead(file);
        let mut read = Vec::new();
        while let Some(part) = receiver.recv().await {
            read.extend_from_slice(&part.unwrap());
        }
        assert!(read == bytes);
    }
}
