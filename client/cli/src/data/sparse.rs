//! Leaves holes in files that are written through standard output.

use std::io::Stdout;

use rustix::fs::{OFlags, SeekFrom, fcntl_getfl, fstat, ftruncate, seek};
use rustix::io;

/// Leaves holes in a regular file that is the standard output of this process.
#[derive(Debug)]
pub(crate) struct Holes {
    out: Stdout,
    is_last: bool,
}

impl Holes {
    pub(crate) fn new() -> Self {
        Self {
            out: std::io::stdout(),
            is_last: false,
        }
    }

    /// Moves `bytes` forward without writing, and returns whether it did. That is possible only at the end of a regular
    /// file, where the gap reads as zeros, and not if the file was opened for appending.
    pub(crate) fn leave(&mut self, bytes: u64) -> bool {
        self.is_last = self.try_leave(bytes).unwrap_or(false);
        self.is_last
    }

    fn try_leave(&self, bytes: u64) -> io::Result<bool> {
        if fcntl_getfl(&self.out)?.contains(OFlags::APPEND) {
            return Ok(false);
        }
        let found = fstat(&self.out)?;
        let is_file = rustix::fs::FileType::from_raw_mode(found.st_mode).is_file();
        let at = seek(&self.out, SeekFrom::Current(0))?;
        if !is_file || i64::try_from(at).map_or(true, |at| at < found.st_size) {
            return Ok(false);
        }
        let Ok(bytes) = i64::try_from(bytes) else {
            return Ok(false);
        };
        seek(&self.out, SeekFrom::Current(bytes))?;
        Ok(true)
    }

    /// Notes that bytes were written after the last hole.
    pub(crate) fn written(&mut self) {
        self.is_last = false;
    }

    /// Sets the length of the file if it ends with a hole.
    ///
    /// # Errors
    /// The error of the system if the length cannot be set.
    pub(crate) fn finish(self) -> io::Result<()> {
        if self.is_last {
            ftruncate(&self.out, seek(&self.out, SeekFrom::Current(0))?)?;
        }
        Ok(())
    }
}
