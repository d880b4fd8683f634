//! The C library's functions for files.
//!
//! Syncs, direct writes and uncached reads wait for the disk, and only they can fail with `EIO`. A file is cached as a whole or not
//! at all. Files outside the simulated disks have no latency and no faults.

use std::ffi::{CStr, OsStr, c_char, c_int, c_uint, c_void};
use std::ops::Range;
use std::os::fd::BorrowedFd;
use std::os::unix::ffi::OsStrExt as _;
use std::path::Path;
use std::time::Duration;

use libc::{EAGAIN, EIO, ENOSPC, iovec};
use rustix::fs::FileType;

use super::Faults;
use super::file::{File, PAGE_BYTES};
use super::name_calls::change_names;
use super::state::{Descriptor, Disk, Disks, with_disks};
use crate::calls::sockets::gather;
use crate::{fail, now, outside, random, wait_for_disk};

/// The size and the free space that are reported outside the simulated disks.
const OUTSIDE_BYTES: u64 = 8 << 30;
/// The minor device number of the first disk.
const FIRST_DEVICE: u32 = 1 << 19;

override_libc! {
    #[expect(invalid_runtime_symbol_definitions, reason = "the macro declares variadic arguments as fixed ones")]
    fn open(path: *const c_char, flags: c_int, mode: c_uint) -> c_int {
        // All hosts would share the real one. Without it, they are told apart by their names.
        if as_path(path).ends_with("random/boot_id") {
            return fail(libc::ENOENT);
        }
        // RocksDB's text log describes the real processor and build, so its length would make the free space vary.
        let path = if as_path(path).ends_with("LOG") { c"/dev/null".as_ptr() } else { path };
        open_file(as_path(path), flags, |flags| open::real(path, flags, mode))
    }

    fn open64(path: *const c_char, flags: c_int, mode: c_uint) -> c_int {
        open(path, flags, mode)
    }

    fn openat(directory: c_int, path: *const c_char, flags: c_int, mode: c_uint) -> c_int {
        // Files that are opened this way are not on a simulated disk. An entry may be left over from an earlier use of the number.
        let fd = openat::real(directory, path, flags, mode);
        closed(fd);
        fd
    }

    fn openat64(directory: c_int, path: *const c_char, flags: c_int, mode: c_uint) -> c_int {
        openat(directory, path, flags, mode)
    }

    fn pread(fd: c_int, buffer: *mut c_void, length: usize, offset: i64) -> isize {
        read(fd, || pread::real(fd, buffer, length, offset))
    }

    fn pread64(fd: c_int, buffer: *mut c_void, length: usize, offset: i64) -> isize {
        pread(fd, buffer, length, offset)
    }

    fn preadv64v2(fd: c_int, parts: *const iovec, count: c_int, offset: i64, flags: c_int) -> isize {
        if flags & libc::RWF_NOWAIT != 0 && !is_cached(fd) {
            fail(EAGAIN)
        } else {
            read(fd, || preadv64v2::real(fd, parts, count, offset, 0))
        }
    }

    fn pwrite(fd: c_int, buffer: *const c_void, length: usize, offset: i64) -> isize {
        write_at(fd, offset as u64, length, || pwrite::real(fd, buffer, length, offset))
    }

    fn pwrite64(fd: c_int, buffer: *const c_void, length: usize, offset: i64) -> isize {
        pwrite(fd, buffer, length, offset)
    }

    fn pwritev64(fd: c_int, parts: *const iovec, count: c_int, offset: i64) -> isize {
        let slices = gather(parts, count as usize);
        let length = slices.iter().map(|slice| slice.len()).sum();
        write_at(fd, offset as u64, length, || {
            if slices.iter().flat_map(|slice| slice.iter()).all(|byte| *byte == 0) {
                with_disk(fd, |disk, _| disk.written_zeros += length as u64);
            }
            pwritev64::real(fd, parts, count, offset)
        })
    }

    fn copy_file_range(from: c_int, start: *mut i64, to: c_int, offset: *mut i64, length: usize, flags: c_uint) -> isize {
        // The standard library uses this only to fill a new file.
        let copied = read(from, || copy_file_range::real(from, start, to, offset, length, flags));
        if copied > 0 && let Some(end) = with_file(to, |file| file.length) {
            record_write(to, end..end + copied as u64);
        }
        copied
    }

    fn fsync(fd: c_int) -> c_int {
        sync(fd)
    }

    fn fdatasync(fd: c_int) -> c_int {
        sync(fd)
    }

    fn ftruncate(fd: c_int, length: i64) -> c_int {
        with_file(fd, |file| file.resize(length as u64));
        ftruncate::real(fd, length)
    }

    fn ftruncate64(fd: c_int, length: i64) -> c_int {
        ftruncate(fd, length)
    }

    fn fallocate(fd: c_int, mode: c_int, offset: i64, length: i64) -> c_int {
        // The real file stays sparse. The other modes only optimise, and are ignored.
        let end = offset + length;
        if mode != 0 || rustix::fs::fstat(borrow(fd)).is_ok_and(|stat| stat.st_size >= end) {
            0
        } else if has_space_for(fd, end as u64) {
            ftruncate(fd, end)
        } else {
            fail(ENOSPC)
        }
    }

    fn fallocate64(fd: c_int, mode: c_int, offset: i64, length: i64) -> c_int {
        fallocate(fd, mode, offset, length)
    }

    fn posix_fadvise64(fd: c_int, _offset: i64, _length: i64, advice: c_int) -> c_int {
        with_file(fd, |file| file.is_cached &= advice != libc::POSIX_FADV_DONTNEED);
        0
    }

    /// Resolves nothing, because the real location of the files differs in each run.
    fn realpath(path: *const c_char, buffer: *mut c_char) -> *mut c_char {
        if libc::access(path, libc::F_OK) != 0 {
            std::ptr::null_mut()
        } else if buffer.is_null() {
            libc::strdup(path)
        } else {
            libc::strcpy(buffer, path)
        }
    }

    fn statvfs(path: *const c_char, result: *mut libc::statvfs) -> c_int {
        let (total, free) = space_at(as_path(path));
        let status = statvfs::real(path, result);
        if status == 0 {
            let result = &mut *result;
            (result.f_bsize, result.f_frsize, result.f_blocks) = (PAGE_BYTES, PAGE_BYTES, total / PAGE_BYTES);
            (result.f_bfree, result.f_bavail) = (free / PAGE_BYTES, free / PAGE_BYTES);
            (result.f_files, result.f_ffree, result.f_favail) = (0, 0, 0);
        }
        status
    }

    fn statvfs64(path: *const c_char, result: *mut libc::statvfs) -> c_int {
        statvfs(path, result)
    }

    fn statx(fd: c_int, path: *const c_char, flags: c_int, mask: c_uint, result: *mut libc::statx) -> c_int {
        let status = statx::real(fd, path, flags, mask, result);
        if status == 0 {
            let result = &mut *result;
            result.stx_blocks = result.stx_size.div_ceil(512);
            let path = as_path(path);
            let disk = descriptor(fd).map(|open| open.disk).or_else(|| with_disks(|disks| disks.containing(path)));
            if let Some(disk) = disk {
                (result.stx_dev_major, result.stx_dev_minor) = (0, FIRST_DEVICE + disk as u32);
            }
        }
        status
    }
}

/// # Safety
/// `path` must be a C string that outlives the result.
pub(super) unsafe fn as_path<'a>(path: *const c_char) -> &'a Path {
    // SAFETY: The caller guarantees it.
    Path::new(OsStr::from_bytes(unsafe { CStr::from_ptr(path) }.to_bytes()))
}

fn borrow<'a>(fd: c_int) -> BorrowedFd<'a> {
    // SAFETY: This module borrows a descriptor only during a call to which its owner has passed it.
    unsafe { BorrowedFd::borrow_raw(fd) }
}

fn descriptor(fd: c_int) -> Option<Descriptor> {
    with_disks(|disks| disks.descriptors.get(&fd).copied())
}

/// Runs `work` with the disk and the inode number of `fd`, if it is on a simulated disk.
fn with_disk<T>(fd: c_int, work: impl FnOnce(&mut Disk, u64) -> T) -> Option<T> {
    with_disks(|disks| {
        let open = disks.descriptors.get(&fd)?;
        Some(work(&mut disks.mounted[open.disk], open.inode))
    })
}

fn with_file<T>(fd: c_int, work: impl FnOnce(&mut File) -> T) -> Option<T> {
    with_disk(fd, |disk, inode| disk.files.get_mut(&inode).map(work)).flatten()
}

fn is_cached(fd: c_int) -> bool {
    with_file(fd, |file| file.is_cached).unwrap_or(true)
}

fn has_space_for(fd: c_int, length: u64) -> bool {
    with_disk(fd, |disk, inode| disk.has_space_for(inode, length)).unwrap_or(true)
}

/// Returns the size and the free space of the disk that contains `path`.
fn space_at(path: &Path) -> (u64, u64) {
    with_disks(|disks| match disks.containing(path) {
        Some(disk) => (disks.mounted[disk].capacity, disks.mounted[disk].free_bytes()),
        None => (OUTSIDE_BYTES, OUTSIDE_BYTES),
    })
}

fn open_file(path: &Path, flags: c_int, call: impl FnOnce(c_int) -> c_int) -> c_int {
    let is_new = flags & libc::O_CREAT != 0 && outside(|| !path.exists());
    let call = || call(flags & !libc::O_DIRECT);
    let fd = if is_new {
        change_names(&[(libc::AT_FDCWD, path)], call)
    } else {
        call()
    };
    if fd < 0 {
        return fd;
    }
    with_disks(|disks| {
        // The C library closes some descriptors internally, so an entry may be left over.
        disks.descriptors.remove(&fd);
        let Some(disk) = disks.containing(path) else { return };
        let stat = rustix::fs::fstat(borrow(fd)).expect("the file is open");
        let (inode, length) = (stat.st_ino, stat.st_size as u64);
        let is_file = FileType::from_raw_mode(stat.st_mode) == FileType::RegularFile;
        let open = Descriptor {
            disk,
            inode,
            is_direct: flags & libc::O_DIRECT != 0,
            appends: flags & libc::O_APPEND != 0,
        };
        disks.descriptors.insert(fd, open);
        let disk = &mut disks.mounted[disk];
        if is_file && stat.st_nlink > 0 {
            disk.files
                .entry(inode)
                .or_insert_with(|| File::synced(length))
                .resize(length);
        }
    });
    fd
}

pub(crate) fn closed(fd: c_int) {
    with_disks(|disks| disks.descriptors.remove(&fd));
}

/// Waits for one access to the disk of `fd`, and returns whether it has succeeded.
fn access(fd: c_int, error_percent: fn(Faults) -> u8) -> bool {
    let faults = || with_disk(fd, |disk, _| disk.faults).unwrap_or_default();
    wait_for_disk(Duration::from_micros(random(
        100..2_000 + faults().delay.as_micros() as u64,
    )));
    // A hang can end early.
    while now() < faults().hangs_until {
        wait_for_disk(Duration::from_millis(50));
    }
    random(0..100) >= error_percent(faults()).into()
}

/// Makes the `call` that reads from `fd`.
pub(crate) fn read(fd: c_int, call: impl FnOnce() -> isize) -> isize {
    if !is_cached(fd) {
        if !access(fd, |faults| faults.read_error_percent) {
            return fail(EIO);
        }
        with_file(fd, |file| file.is_cached = true);
    }
    call()
}

/// Makes the `call` that writes `length` bytes at the current position of `fd`.
pub(crate) fn write(fd: c_int, length: usize, call: impl FnOnce() -> isize) -> isize {
    let offset = descriptor(fd).and_then(|open| match open.appends {
        true => with_file(fd, |file| file.length),
        false => rustix::fs::tell(borrow(fd)).ok(),
    });
    match offset {
        Some(offset) => write_at(fd, offset, length, call),
        None => call(),
    }
}

fn write_at(fd: c_int, offset: u64, length: usize, call: impl FnOnce() -> isize) -> isize {
    let is_direct = descriptor(fd).is_some_and(|open| open.is_direct);
    if is_direct && !access(fd, |faults| faults.write_error_percent) {
        return fail(EIO);
    }
    let end = offset + length as u64;
    if !has_space_for(fd, end) {
        return fail(ENOSPC);
    }
    record_write(fd, offset..end);
    with_file(fd, |file| file.is_cached &= !is_direct);
    call()
}

fn record_write(fd: c_int, range: Range<u64>) {
    let call = with_disks(Disks::next_call);
    with_disk(fd, |disk, _| disk.written_bytes += range.end - range.start);
    with_file(fd, |file| file.record_write(call, fd, range));
}

/// Makes durable what was written before this call began.
fn sync(fd: c_int) -> c_int {
    let Some(Descriptor { inode, .. }) = descriptor(fd) else {
        return 0;
    };
    let (call, sync_time) = with_disks(|disks| (disks.next_call(), disks.sync_time));
    let length = with_file(fd, |file| file.length).unwrap_or(0);
    if !sync_time.is_zero() {
        wait_for_disk(sync_time);
    }
    if !access(fd, |faults| faults.write_error_percent) {
        // Linux marks the pages as clean, so a second sync would succeed without storing them. They may have been stored anyway.
        if random(0..4) > 0 {
            with_file(fd, |file| file.lose_dirty_pages(fd).expect("the file is writable"));
        }
        return fail(EIO);
    }
    with_file(fd, |file| file.record_sync(call, length));
    with_disks(|disks| disks.names.sync(inode, call));
    0
}
