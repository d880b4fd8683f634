//! The directory that holds one user's cache.
//!
//! CRCs do not stop deliberate changes, so nobody else may have access to it. It is opened and checked again for each operation, and
//! everything is reached through that descriptor. The user can therefore delete it at any time, and others cannot swap it.

use std::fs::{DirBuilder, File};
use std::io;
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use gabion_protocol::checksum::crc;
use rustix::fs::{AtFlags, Dir, Mode, OFlags};
use rustix::io::Errno;

use super::entry::Key;

/// The number of subdirectories over which the entries are spread.
pub(super) const BUCKETS: u32 = 256;
/// The cache leaves one in this many of its disk's blocks and inodes free.
const FREE_ONE_IN: u64 = 10;

#[derive(Debug)]
pub(super) struct Directory(File);

/// An entry's file, as a listing has found it.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Listed {
    pub(super) used: SystemTime,
    /// Its path in the directory.
    pub(super) path: String,
    pub(super) bytes: u64,
}

/// Returns the path of this user's cache below the configured directory. The number is the version of the format.
pub(super) fn own_path(parent: &Path) -> PathBuf {
    parent.join(format!("gabion-1-{}", rustix::process::geteuid().as_raw()))
}

fn bucket_of(key: &Key) -> String {
    bucket_name(crc(key.name.as_bytes()))
}

fn bucket_name(number: u32) -> String {
    format!("{:02x}", number % BUCKETS)
}

pub(super) fn entry_path(key: &Key) -> String {
    format!("{}/{}", bucket_of(key), key.name)
}

impl Directory {
    pub(super) fn open(parent: &Path) -> io::Result<Self> {
        let (path, flags) = (own_path(parent), OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC);
        let directory = File::from(rustix::fs::open(&path, flags, Mode::empty())?);
        let found = directory.metadata()?;
        if found.uid() != rustix::process::geteuid().as_raw() || found.mode() & 0o077 != 0 {
            let why = format!("{} must belong to you, and have the mode 700", path.display());
            return Err(io::Error::other(why));
        }
        Ok(Self(directory))
    }

    /// Opens the directory, after creating it if necessary.
    pub(super) fn create(parent: &Path) -> io::Result<Self> {
        std::fs::create_dir_all(parent).map_err(|error| match error.kind() {
            io::ErrorKind::AlreadyExists => Errno::NOTDIR.into(),
            _ => error,
        })?;
        // In a Gabion mount, the cache would store its own files over and over.
        #[cfg(target_os = "linux")]
        if rustix::fs::statfs(parent)?.f_type == 0x6573_5546 {
            return Err(io::Error::other("it is on a FUSE file system instead of a local disk"));
        }
        match DirBuilder::new().mode(0o700).create(own_path(parent)) {
            Err(error) if error.kind() != io::ErrorKind::AlreadyExists => Err(error),
            _ => Self::open(parent),
        }
    }

    pub(super) fn open_entry(&self, key: &Key) -> io::Result<File> {
        self.open_file(&entry_path(key), OFlags::RDONLY)
    }

    pub(super) fn create_entry(&self, key: &Key) -> io::Result<File> {
        match rustix::fs::mkdirat(&self.0, bucket_of(key), Mode::RWXU) {
            Ok(()) | Err(Errno::EXIST) => self.create_file(&entry_path(key)),
            Err(errno) => Err(errno.into()),
        }
    }

    /// Opens a file for reading and writing, and creates it if necessary.
    pub(super) fn create_file(&self, path: &str) -> io::Result<File> {
        self.open_file(path, OFlags::RDWR | OFlags::CREATE)
    }

    fn open_file(&self, path: &str, flags: OFlags) -> io::Result<File> {
        Ok(rustix::fs::openat(&self.0, path, flags | OFlags::CLOEXEC, Mode::RUSR | Mode::WUSR)?.into())
    }

    pub(super) fn remove(&self, path: &str) -> io::Result<()> {
        match rustix::fs::unlinkat(&self.0, path, AtFlags::empty()) {
            Ok(()) | Err(Errno::NOENT) => Ok(()),
            Err(errno) => Err(errno.into()),
        }
    }

    pub(super) fn find(&self, path: String) -> io::Result<Option<Listed>> {
        match rustix::fs::statat(&self.0, &path, AtFlags::SYMLINK_NOFOLLOW) {
            Ok(found) => Ok(Some(Listed {
                used: UNIX_EPOCH + Duration::from_secs(found.st_mtime.try_into().unwrap_or(0)),
                bytes: u64::try_from(found.st_blocks).unwrap_or(0) * 512,
                path,
            })),
            Err(Errno::NOENT) => Ok(None),
            Err(errno) => Err(errno.into()),
        }
    }

    /// Returns the entries in one of the buckets.
    pub(super) fn list(&self, bucket: u32) -> io::Result<Vec<Listed>> {
        let (bucket, mut listed) = (bucket_name(bucket), Vec::new());
        let opened = match self.open_file(&bucket, OFlags::DIRECTORY) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(listed),
            opened => opened?,
        };
        for entry in Dir::new(opened)? {
            if let Ok(name) = entry?.file_name().to_str()
                && !name.starts_with('.')
            {
                listed.extend(self.find(format!("{bucket}/{name}"))?);
            }
        }
        Ok(listed)
    }

    /// Returns whether the disk has too few free inodes, or too little free space for `needed` more bytes.
    pub(super) fn is_disk_full(&self, needed: u64) -> io::Result<bool> {
        let disk = rustix::fs::fstatvfs(&self.0)?;
        let free_blocks = disk.f_bavail.saturating_sub(needed / disk.f_frsize.max(1));
        Ok(free_blocks < disk.f_blocks / FREE_ONE_IN || disk.f_favail < disk.f_files / FREE_ONE_IN)
    }
}
