//! Leaves holes in files that are written through standard output.

use std::io::stdout;

use rustix::fs::{FileType, OFlags, SeekFrom, fcntl_getfl, fstat, ftruncate, seek, tell};
use rustix::io;

/// Moves `bytes` forward without writing, and returns whether it did. That is possible only at the end of a regular file,
/// where the gap reads as zeros, and not if the file was opened for appending.
pub(super) fn leave_hole(bytes: u64) -> io::Result<bool> {
    let (found, at) = (fstat(stdout())?, tell(stdout())?);
    let is_possible = FileType::from_raw_mode(found.st_mode).is_file()
        && at >= found.st_size.unsigned_abs()
        && !fcntl_getfl(stdout())?.contains(OFlags::APPEND);
    if is_possible {
        seek(stdout(), SeekFrom::Start(at.saturating_add(bytes)))?;
    }
    Ok(is_possible)
}

/// Sets the length of a file that ends with a hole.
pub(super) fn end_with_hole() -> io::Result<()> {
    ftruncate(stdout(), tell(stdout())?)
}
