//! Passes the permissions of a local file on to the one that replaces it.

use std::fs::{File, Metadata};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, fchown};
use std::path::Path;

use gabion_protocol::permissions::{
    Destination, Intent, LINUX_ACCESS_ACL, Lost, NewEntry, NewMode, Permissions, STICKY, decide,
};
use rustix::fs::{XattrFlags, fgetxattr, fremovexattr, fsetxattr};
use rustix::process::geteuid;

use super::acls;
use super::user_names::UserNames;

/// The mode of a file that has yet to get its permissions.
pub(crate) const PRIVATE_FILE: u32 = 0o600;

/// Returns the metadata of `path` if it is a file that passes its permissions on. Only a regular file does that, and not one that another
/// user has put into a directory such as `/tmp`. Linux protects `cp` from such a file too (`fs.protected_regular`).
pub(crate) fn regular_file(path: &Path) -> Option<Metadata> {
    let found = path.symlink_metadata().ok().filter(Metadata::is_file)?;
    let directory = path.with_file_name(".").metadata().ok()?;
    let is_shared = directory.mode() & STICKY != 0 && directory.mode() & 0o022 != 0;
    let is_trusted = [geteuid().as_raw(), directory.uid()].contains(&found.uid());
    (is_trusted || !is_shared).then_some(found)
}

/// Gives the private `file` the owner, group, mode and ACLs of the file at `replaced`, as if that had been overwritten in place.
/// Whatever this process or the file system cannot set makes `file` more private, and is no error.
pub(crate) fn take_over(file: &File, replaced: &Path) {
    let (Some(old), numbers) = (regular_file(replaced), UserNames::default()) else {
        return;
    };
    let mut former = Permissions::of_mode(old.mode() & 0o7777);
    match acls::read(replaced, LINUX_ACCESS_ACL, &numbers) {
        Ok(Some(acl)) => former.set_acl(acl),
        Ok(None) => {}
        Err(_) => return,
    }
    let foreign = acls::foreign(replaced);
    let copy_foreign = || {
        foreign
            .iter()
            .all(|(name, value)| fsetxattr(file, *name, value, XattrFlags::empty()).is_ok())
    };
    let has_group = file.metadata().is_ok_and(|new| new.gid() == old.gid());
    let lost = Lost {
        group: !has_group && fchown(file, None, Some(old.gid())).is_err(),
        foreign_acl: !copy_foreign(),
        ..Lost::default()
    };
    let asked = NewMode::create(NewEntry::File, 0);
    let kept = decide(Intent::New(asked, Destination::Over(&former)), NewEntry::File);
    let kept = decide(Intent::Preserve(&kept, lost), NewEntry::File);
    // The new file may have inherited an ACL from its directory.
    let has_no_acl = fgetxattr(file, LINUX_ACCESS_ACL, &mut [0_u8; 0][..]).is_err_and(acls::is_absent);
    if has_no_acl || fremovexattr(file, LINUX_ACCESS_ACL).is_ok() {
        let _ = file.set_permissions(std::fs::Permissions::from_mode(kept.stored_mode()));
        if let Some(Ok(value)) = kept.acl().map(|acl| acl.to_linux(|_, number| number.parse())) {
            let _ = fsetxattr(file, LINUX_ACCESS_ACL, &value, XattrFlags::empty());
        }
        // An NFS server rewrites its ACL when the mode changes.
        copy_foreign();
    }
    let _ = fchown(file, Some(old.uid()), None);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn another_user_cannot_claim_a_download_in_a_shared_directory() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("file");
        let file = File::create(&path).unwrap();
        // Only root can give a file away.
        let is_foreign = fchown(&file, Some(54_321), None).is_ok();
        assert!(regular_file(&path).is_some());
        std::fs::set_permissions(directory.path(), std::fs::Permissions::from_mode(0o1777)).unwrap();
        assert_eq!(regular_file(&path).is_none(), is_foreign);
    }
}
