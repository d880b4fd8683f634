//! What the kernel has in memory of a disk's files: reading from there without waiting for the disk, loading ranges, and dropping
//! files.

use std::fs::File;
use std::io::IoSliceMut;
use std::num::NonZeroU64;
use std::ops::Range;

use bytes::Bytes;
use gabion_protocol::buffer::Pool;
use gabion_protocol::limits::{BLOCK_BYTES, PACKET_BYTES};
use rustix::fs::Advice;
use rustix::io::ReadWriteFlags;

/// Ranges up to this length are copied from the page cache at once if they are there: one call to read and one to send, against
/// two to check and two to send. For longer ones, sending without a copy is cheaper.
const COPY_BYTES_MAX: usize = 16 << 10;
/// The kernel silently shortens advice to the device's largest request or its read-ahead, which is this by default.
const ADVICE_BYTES: u64 = 128 << 10;

/// Asks the kernel to read `range` with as few requests as possible, without waiting for the data.
pub(in crate::storage) fn request_pages(file: &File, range: Range<u64>) {
    for start in range.clone().step_by(ADVICE_BYTES as usize) {
        // If the advice is ignored, the pages are read when they are needed.
        let _ = rustix::fs::fadvise(file, start, NonZeroU64::new(range.end - start), Advice::WillNeed);
    }
}

/// Works like [`load_into_page_cache`] for a file without the kernel's read-ahead.
///
/// A drive serves the nearest request first, so it may work through a long queue backwards and lose a rotation each time. The first
/// request therefore goes alone, and is too short to be split. It positions the head, and then two packets are in flight.
pub(super) fn load_in_order(file: &File, nowhere: &File, from: u64, to: u64) -> Result<(), (u64, std::io::Error)> {
    let packet = |start: u64| start..to.min(start + PACKET_BYTES as u64);
    let rest = to.min(from + ADVICE_BYTES);
    request_pages(file, from..rest);
    load_into_page_cache(file, nowhere, from, rest)?;
    request_pages(file, packet(rest));
    for current in (rest..to).step_by(PACKET_BYTES).map(packet) {
        request_pages(file, packet(current.end));
        load_into_page_cache(file, nowhere, current.start, current.end)?;
    }
    Ok(())
}

/// Returns a short range if all of it is in the page cache; `None` otherwise.
pub(in crate::storage) fn copied(file: &File, from: u64, len: usize, pool: &Pool) -> Option<Bytes> {
    (len <= COPY_BYTES_MAX).then(|| cached(file, from, len, pool)).flatten()
}

/// Returns a range of any length if all of it is in the page cache; `None` otherwise.
pub(super) fn cached(file: &File, from: u64, len: usize, pool: &Pool) -> Option<Bytes> {
    let mut buffer = pool.take(len);
    let into = &mut [IoSliceMut::new(buffer.as_mut())];
    let read = rustix::io::preadv2(file, into, from, ReadWriteFlags::NOWAIT);
    matches!(read, Ok(read) if read == len).then(|| buffer.freeze())
}

/// Returns whether every block between `from` and `to` is in the page cache, judged by one byte of each.
pub(super) fn is_warm(file: &File, from: u64, to: u64) -> bool {
    let mut byte = [0];
    // The last byte too: a file cut within its last block must not get as far as the socket.
    (from..to).step_by(BLOCK_BYTES).chain([to - 1]).all(|at| {
        let read = rustix::io::preadv2(file, &mut [IoSliceMut::new(&mut byte)], at, ReadWriteFlags::NOWAIT);
        matches!(read, Ok(1))
    })
}

/// Reads the range from `from` to `to` into the page cache; an error says at which offset it failed.
///
/// Every byte is requested: a sector that cannot be read is found here and not when the range is sent, which could only end the
/// connection. The data goes into `nowhere`, `/dev/null`: the kernel hands pages over to it and copies nothing.
pub(super) fn load_into_page_cache(
    file: &File,
    nowhere: &File,
    from: u64,
    to: u64,
) -> Result<(), (u64, std::io::Error)> {
    let mut at = from;
    while at < to {
        let left = (to - at) as usize;
        match rustix::io::retry_on_intr(|| rustix::fs::sendfile(nowhere, file, Some(&mut at), left)) {
            Ok(0) => return Err((at, std::io::ErrorKind::UnexpectedEof.into())),
            Ok(_) => {}
            Err(e) => return Err((at, e.into())),
        }
    }
    Ok(())
}

/// Asks the kernel to drop the file's clean pages from the cache, so that the next read goes to the disk.
pub(in crate::storage) fn drop_cache(file: &File) {
    // This is advice: if the kernel keeps the pages, the check is weaker, not wrong.
    let _ = rustix::fs::fadvise(file, 0, None, Advice::DontNeed);
}

/// Runs `read`, during which the kernel caches only those pages of `file` that are requested. The cache is dropped first,
/// because a page that was read ahead earlier would start the next read-ahead.
pub(in crate::storage) fn without_read_ahead<T>(file: &File, read: impl FnOnce() -> T) -> T {
    drop_cache(file);
    let _ = rustix::fs::fadvise(file, 0, None, Advice::Random);
    let result = read();
    let _ = rustix::fs::fadvise(file, 0, None, Advice::Normal);
    result
}
