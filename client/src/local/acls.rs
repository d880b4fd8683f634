//! The POSIX ACLs of local files.

use std::io;
use std::os::fd::AsFd;
use std::path::Path;

use gabion_protocol::limits::ATTRIBUTES_BYTES_MAX;
use gabion_protocol::permissions::{ACCESS_BITS, Acl, Class, LINUX_ACCESS_ACL, WINDOWS_ACL};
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

pub(super) fn is_absent(error: Errno) -> bool {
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
    narrowed(|value| rustix::fs::fgetxattr(&file, LINUX_ACCESS_ACL, value), mode)
}

/// Does what [`narrowed_mode`] does for the entry that `path` leads to.
pub(crate) fn narrowed_mode_at(path: &Path, mode: u32) -> u32 {
    narrowed(|value| rustix::fs::getxattr(path, LINUX_ACCESS_ACL, value), mode)
}

fn narrowed(get: impl Fn(&mut [u8]) -> rustix::io::Result<usize>, mode: u32) -> u32 {
    match read_with(get, &UserNames::default()) {
        Ok(None) => mode,
        Ok(Some(acl)) => mode & !ACCESS_BITS | acl.narrowed_mode(),
        Err(_) => mode & !0o077,
    }
}

/// The attribute in which Linux shows the ACL of a file on an NFS 4 server.
pub(crate) const NFS4_ACL: &str = "system.nfs4_acl";

/// Returns the name and the value of an attribute of `path` that can deny access which the mode allows, and is not a POSIX ACL.
pub(crate) fn foreign(path: &Path) -> Option<(&'static str, Vec<u8>)> {
    [WINDOWS_ACL, NFS4_ACL].into_iter().find_map(|name| {
        let mut value = vec![0; rustix::fs::getxattr(path, name, &mut [0_u8; 0][..]).ok()?];
        let length = rustix::fs::getxattr(path, name, &mut value[..]).unwrap_or(0);
        value.truncate(length);
        (name == WINDOWS_ACL || denies_by_name(&value).unwrap_or(true)).then_some((name, value))
    })
}

/// Returns whether an ACL of NFS 4 denies something to a named user or group, or `None` if it is malformed. Every file on such a
/// server has an ACL, but the mode says all that entries such as `OWNER@` do. RFC 7530 defines the format in section 6.2.1.
fn denies_by_name(acl: &[u8]) -> Option<bool> {
    const DENY: u32 = 1;
    let number = |at: usize| Some(u32::from_be_bytes(*acl.get(at..)?.first_chunk()?));
    let mut at = 4;
    for _ in 0..number(0)? {
        let (kind, length) = (number(at)?, number(at + 12)? as usize);
        if kind == DENY && !acl.get(at + 16..)?.get(..length)?.ends_with(b"@") {
            return Some(true);
        }
        at += 16 + length.next_multiple_of(4);
    }
    Some(false)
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_denial_by_name_makes_an_nfs4_acl_say_more_than_the_mode() {
        let acl = |entries: &[(u32, &str)]| {
            let mut bytes = (entries.len() as u32).to_be_bytes().to_vec();
            for (kind, who) in entries {
                bytes.extend([*kind, 0, 1, who.len() as u32].map(u32::to_be_bytes).concat());
                bytes.extend(who.bytes());
                bytes.resize(bytes.len().next_multiple_of(4), 0);
            }
            bytes
        };
        assert_eq!(denies_by_name(&acl(&[(1, "GROUP@"), (0, "ann@lab")])), Some(false));
        assert_eq!(denies_by_name(&acl(&[(0, "EVERYONE@"), (1, "eve@lab")])), Some(true));
        assert_eq!(denies_by_name(&[0, 0, 0, 1]), None);
    }
}
