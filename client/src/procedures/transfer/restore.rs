//! Gives a local entry the mode, owner, group, ACLs, time and extended attributes that it has on the cluster.
//!
//! Invariants: a set-user-id bit is restored only together with the owner. A file that cannot get its group or its ACL gets a
//! mode that allows nobody more.

use std::os::unix::fs::MetadataExt as _;

use gabion_protocol::permissions::{Intent, LINUX_ACCESS_ACL, LINUX_DEFAULT_ACL, Lost, NewEntry, Permissions, decide};
use rustix::fs::{AtFlags, CWD, Gid, Mode, Uid, XattrFlags, chownat};

use crate::Attributes;
use crate::local::acls;
use crate::local::pinned_path::PinnedPath;
use crate::local::user_names::UserNames;
use crate::procedures::tree::local;
use crate::procedures::tree::metadata::{BITS, FileMetadata, Namespaces};

/// The bits of a mode that give the rights of the owner or group.
const SET_ID_BITS: u32 = 0o6000;

/// Gives a local file, directory or symlink the metadata `wanted`.
pub(super) fn restore(
    path: &PinnedPath,
    wanted: &FileMetadata,
    (people, namespaces): (&UserNames, Namespaces),
    losses: &mut Vec<String>,
) {
    let shown = path.display();
    let found = match std::fs::symlink_metadata(path) {
        Ok(found) => found,
        Err(error) if error.kind() == std::io::ErrorKind::PermissionDenied => {
            return losses.push(format!("cannot preserve the attributes of {shown}: {error}"));
        }
        // The file could not be fetched, which was reported already.
        Err(_) => return,
    };
    // Another program has put something else there meanwhile. Its metadata is not changed, and no symlink is followed.
    if found.is_symlink() != wanted.is_link {
        losses.push(format!(
            "cannot preserve the attributes of {shown}: another program replaced it during the download"
        ));
        return;
    }
    let mut lost = set_owner(path, &found, &wanted.attributes, people, losses);
    // A change of the owner removes a file's capabilities, so the attributes come after it.
    set_attributes(path, &found, &wanted.attributes, namespaces, losses);
    if !wanted.is_link {
        let source = Permissions::with_attributes(wanted.mode & BITS, &wanted.attributes);
        if source.windows_acl.is_some() && acls::foreign(path).is_none() {
            lost.foreign_acl = true;
            losses.push(format!(
                "cannot preserve the Windows ACL of {shown}, so only its owner has access"
            ));
        }
        let kind = if found.is_dir() {
            NewEntry::Directory
        } else {
            NewEntry::File
        };
        let kept = decide(Intent::Preserve(&source, lost), kind);
        if lost == Lost::default() && kept.mode() != source.mode() {
            losses.push(format!(
                "cannot preserve the setuid or setgid bit of {shown}: its source has no owner or group"
            ));
        }
        restore_access(path, found.is_dir(), &kept, people, losses);
    }
    local::set_modified_exactly(path, wanted.modified);
}

/// Sets the extended attributes of a local entry, except for its ACLs.
fn set_attributes(
    path: &PinnedPath,
    found: &std::fs::Metadata,
    wanted: &Attributes,
    namespaces: Namespaces,
    losses: &mut Vec<String>,
) {
    // Linux allows no attributes of users on symlinks and special files.
    let fits = |name: &str| found.is_file() || found.is_dir() || !Namespaces::User.includes(name);
    let mut extended = wanted
        .extended
        .iter()
        .filter(|(name, _)| namespaces.includes(name) && fits(name))
        .peekable();
    if extended.peek().is_some() && found.mode() & Mode::WUSR.bits() == 0 {
        // Even the owner needs write permission to set an attribute. If this fails, that failure is reported.
        let _ = path.set_mode((found.mode() & !SET_ID_BITS) | Mode::WUSR.bits());
    }
    for (name, value) in extended {
        if let Err(error) = rustix::fs::lsetxattr(&**path, name, value, XattrFlags::empty()) {
            losses.push(format!(
                "cannot preserve the attribute {name} of {}: {error}",
                path.display()
            ));
        }
    }
}

/// Sets the mode and the ACLs of a local file or directory.
fn restore_access(
    path: &PinnedPath,
    is_directory: bool,
    wanted: &Permissions,
    people: &UserNames,
    losses: &mut Vec<String>,
) {
    let mut report = |what: &str, result: std::io::Result<()>| {
        losses.extend(
            result
                .err()
                .map(|error| format!("cannot preserve the {what} of {}: {error}", path.display())),
        );
    };
    // The file may have inherited an ACL from its local directory.
    report("ACL", acls::remove(path, LINUX_ACCESS_ACL));
    report("mode", path.set_mode(wanted.stored_mode()));
    if let Some(acl) = wanted.acl() {
        report("ACL", acls::write(path, LINUX_ACCESS_ACL, acl, people));
    }
    match &wanted.default_acl {
        _ if !is_directory => {}
        Some(acl) => report("default ACL", acls::write(path, LINUX_DEFAULT_ACL, acl, people)),
        None => report("default ACL", acls::remove(path, LINUX_DEFAULT_ACL)),
    }
}

/// Sets owner and group of a local file, if the cluster knows them. Returns which of them it has not got.
fn set_owner(
    path: &PinnedPath,
    found: &std::fs::Metadata,
    wanted: &Attributes,
    people: &UserNames,
    losses: &mut Vec<String>,
) -> Lost {
    let shown = path.display();
    let mut lost = Lost::default();
    // One after the other: a user who may not give a file away can often still choose among their own groups.
    for (what, is_group, name, names, present) in [
        ("group", true, &wanted.group, &people.groups, found.gid()),
        ("owner", false, &wanted.owner, &people.users, found.uid()),
    ] {
        let set = match names.number(name) {
            _ if name.is_empty() => continue,
            None => Err("that name does not exist on this machine".to_owned()),
            Some(number) if number == present => continue,
            Some(number) => {
                let uid = (!is_group).then(|| Uid::from_raw(number));
                let gid = is_group.then(|| Gid::from_raw(number));
                chownat(CWD, &**path, uid, gid, AtFlags::SYMLINK_NOFOLLOW).map_err(|error| error.to_string())
            }
        };
        if let Err(why) = set {
            losses.push(format!("cannot preserve the {what} {name} of {shown}: {why}"));
            (lost.owner, lost.group) = (lost.owner || !is_group, lost.group || is_group);
        }
    }
    lost
}

#[cfg(test)]
mod tests {
    use super::*;

    fn wanted(mode: u32, owner: &str) -> FileMetadata {
        FileMetadata {
            is_link: false,
            mode,
            modified: 1_500_000_001,
            attributes: Attributes {
                owner: owner.to_owned(),
                ..Attributes::default()
            },
        }
    }

    #[test]
    fn what_cannot_be_kept_is_reported_and_gives_no_rights() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let people = UserNames::default();
        let mut losses = Vec::new();
        restore(
            &PinnedPath::named(file.path()),
            &wanted(0o4755, "nobody of that name"),
            (&people, Namespaces::User),
            &mut losses,
        );
        let found = file.path().metadata().unwrap();
        assert_eq!(found.mode() & BITS, 0o755, "no set-user-id bit for another owner");
        assert_eq!((found.mtime(), found.mtime_nsec()), (1, 500_000_001));
        assert_eq!(losses.len(), 1, "{losses:?}");
        // A file without an owner must not run with the rights of whoever downloads it.
        let mut losses = Vec::new();
        restore(
            &PinnedPath::named(file.path()),
            &wanted(0o4700, ""),
            (&people, Namespaces::User),
            &mut losses,
        );
        assert_eq!(file.path().metadata().unwrap().mode() & BITS, 0o700);
        assert!(matches!(&losses[..], [loss] if loss.contains("setuid")), "{losses:?}");
    }

    #[test]
    fn nothing_is_set_through_a_link_that_came_between() {
        let root = tempfile::tempdir().unwrap();
        let victim = root.path().join("victim");
        std::fs::write(&victim, "1").unwrap();
        local::set_modified(&victim, 9_000);
        let link = root.path().join("link");
        std::os::unix::fs::symlink(&victim, &link).unwrap();
        let mut losses = Vec::new();
        restore(
            &PinnedPath::named(&link),
            &wanted(0o777, ""),
            (&UserNames::default(), Namespaces::User),
            &mut losses,
        );
        let found = victim.metadata().unwrap();
        assert!(found.mode() & BITS != 0o777 && local::modified_ms(&found) == Some(9_000));
        assert_eq!(losses.len(), 1);
    }
}
