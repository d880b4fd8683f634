//! The exclusive lock on a data directory, released by the kernel when the process ends, however it ends.

use std::fs::{File, OpenOptions};
use std::io::{Read as _, Write as _};
use std::path::Path;

use rustix::fs::{FlockOperation, flock};

use crate::storage::error::DiskError;

/// The lock on a data directory, held as long as the directory is in use.
#[derive(Debug)]
pub(crate) struct DirLock {
    file: File,
}

impl Drop for DirLock {
    /// Releases the lock also for a child that was just forked: until it becomes another program it has the file open, too.
    fn drop(&mut self) {
        // Closing the file does the same, only later.
        let _ = flock(&self.file, FlockOperation::Unlock);
    }
}

impl DirLock {
    /// Asks the drive to flush its write cache. The lock file never changes, so syncing it commits no journal.
    pub(super) fn flush_drive(&self) -> std::io::Result<()> {
        self.file.sync_data()
    }

    /// Locks `dir` and writes the process id to its `lock` file.
    ///
    /// # Errors
    /// [`DiskError::Locked`] if another process holds the lock.
    pub(crate) fn acquire(dir: &Path) -> Result<Self, DiskError> {
        let path = dir.join("lock");
        let mut file = OpenOptions::new()
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .open(&path)
            .map_err(|e| DiskError::io("open", &path, e))?;
        match flock(&file, FlockOperation::NonBlockingLockExclusive) {
            Ok(()) => {}
            Err(rustix::io::Errno::WOULDBLOCK) => return Err(locked(dir, &mut file)),
            Err(e) => return Err(DiskError::io("lock", &path, e)),
        }
        // The pid is for people; the lock itself is the kernel's, and a full disk has it without the pid.
        let written = file.set_len(0).and_then(|()| writeln!(file, "{}", std::process::id()));
        match written.map_err(|e| DiskError::io("write", &path, e)) {
            Ok(()) | Err(DiskError::Full { .. }) => Ok(Self { file }),
            Err(error) => Err(error),
        }
    }
}

fn locked(dir: &Path, file: &mut File) -> DiskError {
    let mut text = String::new();
    let holder = match file.read_to_string(&mut text) {
        Ok(_) if text.trim().parse::<u32>().is_ok() => format!("process {}", text.trim()),
        _ => "another process".to_owned(),
    };
    DiskError::Locked {
        dir: dir.to_owned(),
        holder,
    }
}
