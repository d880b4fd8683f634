//! Lists directories in the same order on every file system.

use std::collections::BTreeMap;
use std::ffi::{CStr, c_int};
use std::sync::{Mutex, MutexGuard};

use libc::{DIR, dirent};

/// The entries of each open directory, and how many of them have been read.
type Listings = BTreeMap<usize, (Vec<dirent>, usize)>;

fn listings() -> MutexGuard<'static, Listings> {
    static LISTINGS: Mutex<Listings> = Mutex::new(BTreeMap::new());
    LISTINGS.lock().expect("a panic ends the process")
}

/// # Safety
/// `directory` must be open.
unsafe fn read_all(directory: *mut DIR) -> Vec<dirent> {
    // SAFETY: A real entry may be shorter than the structure, so only its bytes up to the end of the name are copied.
    let next = || unsafe {
        let real = std::ptr::NonNull::new(readdir::real(directory))?.as_ptr();
        let name = CStr::from_ptr((&raw const (*real).d_name).cast());
        let mut entry: dirent = std::mem::zeroed();
        (&raw mut entry)
            .cast::<u8>()
            .copy_from(real.cast(), std::mem::offset_of!(dirent, d_name) + name.count_bytes());
        Some(entry)
    };
    let mut entries: Vec<_> = std::iter::from_fn(next).collect();
    // Descending, so that code which expects sorted names fails.
    entries.sort_by_key(|entry| std::cmp::Reverse(entry.d_name));
    entries
}

override_libc! {
    fn readdir(directory: *mut DIR) -> *mut dirent {
        let mut listings = listings();
        let (entries, read) = listings.entry(directory.addr()).or_insert_with(|| (read_all(directory), 0));
        *read += 1;
        entries.get_mut(*read - 1).map_or(std::ptr::null_mut(), std::ptr::from_mut)
    }

    fn readdir64(directory: *mut DIR) -> *mut dirent {
        readdir(directory)
    }

    fn closedir(directory: *mut DIR) -> c_int {
        listings().remove(&directory.addr());
        closedir::real(directory)
    }
}
