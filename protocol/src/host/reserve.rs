//! The reserve: a file of allocated blocks, whose space a server releases to recover from a full disk.
//!
//! Space that a server merely leaves free is there only until something else takes it, such as a log file or another
//! process. The space of this file is available even when there is not enough for a deletion: the server removes the
//! file to use it, and creates it again when the disk has space.

use std::fs::{File, OpenOptions};
use std::io::{ErrorKind, Write as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use rustix::fs::{FallocateFlags, fallocate};

/// The name of the file in the directory.
const FILE_NAME: &str = "reserve";
/// Bytes written at a time where the file system cannot allocate blocks.
const PIECE_BYTES: usize = 1 << 20;

/// The reserve of one directory.
#[derive(Debug)]
pub struct Reserve {
    dir: PathBuf,
    path: PathBuf,
    bytes: u64,
}

impl Reserve {
    /// Returns the reserve of `bytes` bytes in `dir`; 0 means that there is none. It removes a file of another size and
    /// creates none.
    #[must_use]
    pub fn new(dir: &Path, bytes: u64) -> Self {
        let reserve = Self {
            dir: dir.to_owned(),
            path: dir.join(FILE_NAME),
            bytes,
        };
        if reserve.path.exists() && !reserve.holds_all() {
            reserve.release();
        }
        reserve
    }

    /// Returns whether nothing is left to create: the whole reserve is allocated, or none is configured.
    #[must_use]
    pub fn is_held(&self) -> bool {
        self.bytes == 0 || self.holds_all()
    }

    /// Returns the bytes that the reserve takes from the file system at this time.
    #[must_use]
    pub fn held(&self) -> u64 {
        if self.holds_all() { self.bytes } else { 0 }
    }

    /// Returns whether the file has its full size in allocated blocks.
    fn holds_all(&self) -> bool {
        let whole =
            |data: std::fs::Metadata| data.len() == self.bytes && data.blocks().saturating_mul(512) >= self.bytes;
        self.bytes > 0 && std::fs::metadata(&self.path).is_ok_and(whole)
    }

    /// Removes the file, so that its space can be used.
    pub fn release(&self) {
        let path = self.path.display();
        match std::fs::remove_file(&self.path) {
            Ok(()) => {
                tracing::warn!(
                    %path, bytes = self.bytes,
                    "deleted the file that reserves emergency disk space, so that the space can be used"
                );
            }
            Err(error) if error.kind() == ErrorKind::NotFound => {}
            Err(error) => tracing::error!(%path, %error, "cannot delete the file that reserves emergency disk space"),
        }
    }

    /// Creates the file durably, unless it is held already. If there is not enough space for all of it, no file is
    /// left.
    pub fn make(&self) {
        if self.is_held() {
            return;
        }
        if let Err(error) = self.try_make() {
            tracing::warn!(
                path = %self.path.display(), %error,
                "cannot yet create the file that reserves emergency disk space"
            );
            self.release();
        }
    }

    fn try_make(&self) -> std::io::Result<()> {
        let mut file = OpenOptions::new()
            .write(true)
            .create(true)
            .truncate(true)
            .open(&self.path)?;
        let allocated = rustix::io::retry_on_intr(|| fallocate(&file, FallocateFlags::empty(), 0, self.bytes));
        match allocated {
            Err(rustix::io::Errno::OPNOTSUPP) => self.fill(&mut file)?,
            Err(error) => return Err(error.into()),
            // Some file systems report success and allocate nothing.
            Ok(()) if !self.holds_all() => self.fill(&mut file)?,
            Ok(()) => {}
        }
        file.sync_all()?;
        File::open(&self.dir)?.sync_all()
    }

    /// Writes random bytes, which no file system can leave out or compress.
    fn fill(&self, file: &mut File) -> std::io::Result<()> {
        let mut piece = vec![0; PIECE_BYTES];
        let mut left = self.bytes;
        while left > 0 {
            getrandom::fill(&mut piece).map_err(std::io::Error::other)?;
            let count = usize::try_from(left).map_or(PIECE_BYTES, |left| left.min(PIECE_BYTES));
            file.write_all(&piece[..count])?;
            left -= count as u64;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reserve_is_of_real_blocks_and_comes_and_goes() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join(FILE_NAME);
        let blocks = || std::fs::metadata(&path).unwrap().blocks() * 512;
        let reserve = Reserve::new(dir.path(), 3 << 20);
        assert!(!path.exists() && !reserve.is_held() && reserve.held() == 0);
        reserve.make();
        assert!(blocks() >= 3 << 20, "it must not be sparse");
        assert!(reserve.is_held() && reserve.held() == 3 << 20);
        assert!(Reserve::new(dir.path(), 3 << 20).is_held(), "found by the next start");
        reserve.release();
        assert!(!path.exists() && !reserve.is_held());
        // One that is not whole is none.
        File::create(&path).unwrap().set_len(3 << 20).unwrap();
        assert!(!reserve.is_held());
        reserve.make();
        assert!(reserve.is_held());
        assert!(!Reserve::new(dir.path(), 1 << 20).is_held());
        assert!(!path.exists(), "another size is made anew");
        let none = Reserve::new(dir.path(), 0);
        none.make();
        assert!(!path.exists() && none.is_held() && none.held() == 0);
    }

    #[test]
    fn where_blocks_cannot_be_allocated_they_are_written() {
        let dir = tempfile::tempdir().unwrap();
        let reserve = Reserve::new(dir.path(), (1 << 20) + 5);
        let mut file = File::create(&reserve.path).unwrap();
        reserve.fill(&mut file).unwrap();
        file.sync_all().unwrap();
        assert!(reserve.is_held());
    }
}
