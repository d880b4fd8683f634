//! What the kernel has in memory of a disk's files: reading from there without waiting for the disk, loading ranges, and dropping
//! files.

use std::fs::File;
use std::io::IoSliceMut;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use bytes::Bytes;
use gabion_protocol::buffer::Pool;
use gabion_protocol::limits::BLOCK_BYTES;
use rustix::fs::Advice;
use rustix::io::ReadWriteFlags;

/// Ranges up to this length are copied from the page cache at once if they are there: one call to read and one to send, against
/// two to check and two to send. For longer ones, sending without a copy is cheaper.
const COPY_BYTES_MAX: usize = 16 << 10;
/// Bytes loaded into the page cache beyond a cold read: the rest of a sequential reader's next requests.
pub(super) const READ_AHEAD_BYTES: u64 = 4 << 20;
/// The least read-ahead with which a rotating disk does not mostly seek. For a file that is read in order, the kernel keeps up to
/// two requests of twice this size in flight.
const ROTATING_READ_AHEAD_KIB: u64 = 512;
/// The same for a device that does not seek. This is the kernel's default.
const SOLID_STATE_READ_AHEAD_KIB: u64 = 128;

/// Returns whether the kernel's own read-ahead is enough on the device that holds `dir`.
pub(in crate::storage) fn kernel_reads_ahead(dir: &Path) -> bool {
    let Ok(meta) = std::fs::metadata(dir) else {
        return false;
    };
    let (major, minor) = (rustix::fs::major(meta.dev()), rustix::fs::minor(meta.dev()));
    let device = Path::new("/sys/dev/block").join(format!("{major}:{minor}"));
    let setting = |name: &str| {
        // A partition has the queue of its disk.
        ["queue", "../queue"].into_iter().find_map(|queue| {
            let text = std::fs::read_to_string(device.join(queue).join(name)).ok()?;
            text.trim().parse::<u64>().ok()
        })
    };
    let enough_kib = match setting("rotational") {
        Some(0) => SOLID_STATE_READ_AHEAD_KIB,
        _ => ROTATING_READ_AHEAD_KIB,
    };
    setting("read_ahead_kb").is_some_and(|kib| kib >= enough_kib)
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
