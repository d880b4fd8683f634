//! The POSIX ACLs of local files.

use std::io;
use std::os::fd::AsFd;
use std::path::Path;

use gabion_protocol::limits::ATTRIBUTES_BYTES_MAX;
use gabion_protocol::permissions::{ACCESS_BITS, Acl, Class, LINUX_ACCESS_ACL};
use rustix::fs::XattrFlags;
use rustix::io::Errno;

use super::user_names::UserNames;

/// Returns the ACL that `get` reads into a buffer. It returns the length if that is empty.
fn read_with(get: impl Fn(&mut [u8]) -> rustix::io::Result<usize>, people: &UserNames) -> io::Result<Option<Acl>> {
    if get(&mut []).is_err_and(is_absent) {
        return Ok(None);
    }
    let mut value = vec![0; ATTRIBUTES_BYTES_MAX];
    let length = get(&mut value)?;
    let acl = Acl::from_linux(&value[..length], |class, id| people.of(class).name(id));
    acl.map(Some).ok_or_else(|| io::Error::other("it is malformed"))
}

fn is_absent(error: Errno) -> bool {
    #[cfg(target_os = "linux")]
    return matches!(error, Errno::NODATA | Errno::NOTSUP);
    #[cfg(not(target_os = "linux"))]
    return matches!(error, Errno::NOATTR | Errno::NOTSUP);
}

/// Returns the ACL in the attribute `name` of `path`.
pub(crate) fn read(path: &Path, name: &str, people: &UserNames) -> io::Result<Option<Acl>> {
    read_with(|value| rustix::fs::getxattr(path, name, value), people)
}

/// Returns the mode for a copy of `file` that has no ACL. The group bits of its own `mode` may be the mask of one.
pub(crate) fn narrowed_mode(file: impl AsFd, mode: u32) -> u32 {
    let get = |value: &mut [u8]| rustix::fs::fgetxattr(&file, LINUX_ACCESS_ACL, value);
    match read_with(get, &UserNames::default()) {
        Ok(None) => mode,
        Ok(Some(acl)) => mode & !ACCESS_BITS | acl.narrowed_mode(),
        Err(_) => mode & !0o077,
    }
}

/// Stores `acl` in the attribute `name` of `path`, which must not be a symlink.
pub(crate) fn write(path: &Path, name: &str, acl: &Acl, people: &UserNames) -> io::Result<()> {
    let value = acl.to_linux(|class, name| {
        let kind = if class == Class::User { "user" } else { "group" };
        let number = people.of(class).number(name);
        number.ok_or_else(|| io::Error::other(format!("the {kind} {name} does not exist on this machine")))
    })?;
    Ok(rustix::fs::lsetxattr(path, name, &value, XattrFlags::empty())?)
}

/// Removes the attribute `name` of `path`, if it has one.
pub(crate) fn remove(path: &Path, name: &str) -> io::Result<()> {
    if rustix::fs::lgetxattr(path, name, &mut [0_u8; 0][..]).is_err_and(is_absent) {
        return Ok(());
    }
    Ok(rustix::fs::lremovexattr(path, name)?)
}
