//! Looks up groups of any size. The C library returns a group with all of its members, and `nix` gives up at 1 MiB.

#![allow(unsafe_code, reason = "there is no safe call that takes a larger buffer")]

use std::ffi::{CStr, CString, c_char, c_int};
use std::mem::MaybeUninit;

use nix::errno::Errno;
use nix::libc::{getgrgid_r, getgrnam_r, group};

const BUFFER_BYTES_MIN: usize = 16 << 10;
/// This is enough for millions of members.
const BUFFER_BYTES_MAX: usize = 1 << 28;

/// A group without its members.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Group {
    pub(super) name: String,
    pub(super) number: u32,
}

pub(super) fn by_number(number: u32) -> nix::Result<Option<Group>> {
    // SAFETY: The function gets valid pointers and the real length of the buffer, and fills the entry as `look_up` requires.
    unsafe { look_up(|entry, buffer, found| getgrgid_r(number, entry, buffer.as_mut_ptr(), buffer.len(), found)) }
}

pub(super) fn by_name(name: &str) -> nix::Result<Option<Group>> {
    let Ok(name) = CString::new(name) else {
        return Ok(None);
    };
    // SAFETY: As above. The name ends with a zero, and outlives the call.
    unsafe {
        look_up(|entry, buffer, found| getgrnam_r(name.as_ptr(), entry, buffer.as_mut_ptr(), buffer.len(), found))
    }
}

/// Repeats `call` with a larger buffer until the group fits.
///
/// # Safety
/// If `call` returns 0, its last argument must be null or point to a group whose name is a C string that lives as long as the buffer.
unsafe fn look_up(call: impl Fn(*mut group, &mut [c_char], &mut *mut group) -> c_int) -> nix::Result<Option<Group>> {
    let mut bytes = BUFFER_BYTES_MIN;
    loop {
        let (mut entry, mut buffer, mut found) = (MaybeUninit::uninit(), vec![0; bytes], std::ptr::null_mut());
        match call(entry.as_mut_ptr(), &mut buffer, &mut found) {
            0 if found.is_null() => return Ok(None),
            0 => {
                // SAFETY: The caller guarantees that both pointers are valid, and the buffer still exists.
                let (name, number) = unsafe { (CStr::from_ptr((*found).gr_name), (*found).gr_gid) };
                let name = name.to_string_lossy().into_owned();
                return Ok(Some(Group { name, number }));
            }
            nix::libc::ERANGE if bytes < BUFFER_BYTES_MAX => bytes *= 4,
            error => return Err(Errno::from_raw(error)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_group_is_found_even_if_its_members_take_many_megabytes() {
        let root = by_number(0).unwrap().unwrap();
        assert_eq!(by_name(&root.name).unwrap().as_ref(), Some(&root));
        assert_eq!(by_name("no such group"), Ok(None));
        for (needed, expected) in [(20 << 20, Ok(Some(root))), (usize::MAX, Err(Errno::ERANGE))] {
            // SAFETY: Only `getgrgid_r` returns 0, and it gets valid pointers and the real length of the buffer.
            let found = unsafe {
                look_up(|entry, buffer, found| match buffer.len() < needed {
                    true => nix::libc::ERANGE,
                    false => getgrgid_r(0, entry, buffer.as_mut_ptr(), buffer.len(), found),
                })
            };
            assert_eq!(found, expected);
        }
    }
}
