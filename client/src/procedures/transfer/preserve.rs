//! `--preserve`: transfers mode, owner, group, ACLs, times and extended attributes with the files, as `cp -p` does.
//!
//! The cluster stores owners and groups by name, and a machine that fetches files looks up its own numbers for them.
//! Users without a name are stored by number. Only extended attributes of users (`user.…`) are transferred: the others
//! belong to a machine.
//!
//! Invariants: whatever could not be preserved is reported by name. A set-user-id bit is restored only together with
//! the owner. A file that cannot get its ACL gets a mode that allows nobody more.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use futures_util::StreamExt as _;
use gabion_protocol::limits::ATTRIBUTES_BYTES_MAX;
use gabion_protocol::permissions::{ACL_ATTRIBUTES, LINUX_ACCESS_ACL, LINUX_DEFAULT_ACL, Permissions};
use rustix::fs::{AtFlags, CWD, Gid, Mode, Uid, XattrFlags, chownat};

use super::conditional::Current;
use super::context::Context;
use super::destination::Destination;
use super::exact_time;
use crate::connections::masters::verbatim;
use crate::local::acls;
use crate::local::blocking::on_disk_thread;
use crate::local::pinned_path::PinnedPath;
use crate::local::user_names::UserNames;
use crate::procedures::tree::listing::Node;
use crate::procedures::tree::local;
use crate::procedures::tree::place::{Place, Route};
use crate::{AttributeChange, AttributeUpdate, Attributes, Client, Entry, Error, ErrorCode, FsPath};

/// Files that are processed at the same time: each takes a few round trips to the masters.
const AT_ONCE: usize = 32;
/// Prefix of extended attributes that belong to users, and not to a machine.
const OF_USERS: &str = "user.";
/// All permission bits.
const BITS: u32 = 0o7777;
/// Those of them that give the rights of the owner or group.
const SET_ID_BITS: u32 = 0o6000;

/// The metadata of a file, directory or symlink, on either side.
#[derive(Debug, Clone)]
struct FileMetadata {
    is_link: bool,
    /// The mode as the cluster stores it, which is narrowed if there is an ACL.
    mode: u32,
    /// Nanoseconds since 1970.
    modified: i128,
    /// Owner, group and extended attributes; of a local file only those that are transferred.
    attributes: Attributes,
}

impl FileMetadata {
    fn of_remote(entry: &Entry, attributes: Attributes) -> Self {
        Self {
            is_link: entry.target().is_some(),
            mode: entry.mode,
            modified: exact_time::known(entry.modified_ms, &attributes),
            attributes,
        }
    }

    fn of_local(path: &Path, is_link: bool, people: &UserNames, losses: &mut Vec<String>) -> Result<Self, Error> {
        let found = match is_link {
            true => std::fs::symlink_metadata(path),
            false => std::fs::metadata(path),
        };
        let found = found.map_err(|error| Error::file("read", path.display(), &error))?;
        let (mut permissions, mut extended) = (Permissions::default(), Vec::new());
        permissions.set_mode(found.mode() & BITS);
        if !found.is_symlink() {
            let read = |name| {
                acls::read(path, name, people).map_err(|error| Error::file("read the ACL of", path.display(), &error))
            };
            if let Some(acl) = read(LINUX_ACCESS_ACL)? {
                permissions.set_acl(acl);
            }
            if found.is_dir() {
                permissions.default_acl = read(LINUX_DEFAULT_ACL)?;
            }
            extended = local_attributes(path, losses);
            let acls = permissions.attributes().into_iter();
            extended.extend(acls.filter_map(|(name, value)| Some((name.to_owned(), value?))));
        }
        Ok(Self {
            is_link: found.is_symlink(),
            mode: permissions.stored_mode(),
            modified: i128::from(found.mtime()) * 1_000_000_000 + i128::from(found.mtime_nsec()),
            attributes: Attributes {
                owner: people.users.name(found.uid()),
                group: people.groups.name(found.gid()),
                extended,
            },
        })
    }

    /// Returns the attributes that a file on the cluster gets which has the attributes `there`. Those that are not
    /// transferred stay, but for the exact time: that of an earlier content could belong to the same millisecond.
    fn attributes_beside(&self, there: &Attributes) -> Attributes {
        let stays = |name: &str| {
            !name.starts_with(OF_USERS) && name != exact_time::ATTRIBUTE && !ACL_ATTRIBUTES.contains(&name)
        };
        let staying = there.extended.iter().filter(|(name, _)| stays(name)).cloned();
        let mut wanted = self.attributes.clone();
        wanted.extended.extend(staying);
        if exact_time::cut_to_millis(self.modified) != self.modified {
            let exact = (exact_time::ATTRIBUTE.to_owned(), self.modified.to_string().into_bytes());
            wanted.extended.push(exact);
        }
        wanted
    }
}

/// Returns the changes that turn the attributes `found` into `wanted`.
pub(crate) fn attribute_changes(wanted: Attributes, found: &Attributes) -> Vec<AttributeChange> {
    let mut changes = Vec::new();
    if (&wanted.owner, &wanted.group) != (&found.owner, &found.group) {
        changes.push(AttributeChange::Owner {
            owner: Some(wanted.owner),
            group: Some(wanted.group),
        });
    }
    for (name, _) in &found.extended {
        if !wanted.extended.iter().any(|(kept, _)| kept == name) {
            changes.push(AttributeChange::Remove { name: name.clone() });
        }
    }
    for attribute in wanted.extended {
        if !found.extended.contains(&attribute) {
            let (name, value) = attribute;
            changes.push(AttributeChange::Set { name, value });
        }
    }
    changes
}

/// Returns the extended attributes of users that a local file has. There are none if the file system does not support
/// them.
fn local_attributes(path: &Path, losses: &mut Vec<String>) -> Vec<(String, Vec<u8>)> {
    let mut attributes = Vec::new();
    let mut names = vec![0; ATTRIBUTES_BYTES_MAX];
    let length = rustix::fs::listxattr(path, &mut *names).unwrap_or_else(|error| {
        if error != rustix::io::Errno::NOTSUP {
            losses.push(format!("cannot list the attributes of {}: {error}", path.display()));
        }
        0
    });
    let names = names[..length].split(|byte| *byte == 0);
    for name in names.filter(|name| name.starts_with(OF_USERS.as_bytes())) {
        let Ok(text) = std::str::from_utf8(name) else {
            losses.push(format!(
                "skipped an attribute of {}, because its name is not valid UTF-8",
                path.display()
            ));
            continue;
        };
        let mut value = vec![0; ATTRIBUTES_BYTES_MAX];
        match rustix::fs::getxattr(path, OsStr::from_bytes(name), &mut *value) {
            Ok(length) => {
                value.truncate(length);
                attributes.push((text.to_owned(), value));
            }
            Err(error) => losses.push(format!(
                "cannot read the attribute {text} of {}: {error}",
                path.display()
            )),
        }
    }
    attributes
}

/// Gives the targets of `routes` the metadata of their sources. Each route comes with what its target should be.
/// Returns warnings about the metadata that could not be preserved.
///
/// # Errors
/// [`Error`] if the user has stopped the command, or if the cluster is not available.
pub(super) async fn preserve(
    context: &Context,
    routes: impl Iterator<Item = (Route, Node)> + Send,
) -> Result<Vec<String>, Error> {
    let user_names = UserNames::here();
    let (client, people, root) = (&context.client, &user_names, context.root());
    let mut running = futures_util::stream::iter(routes)
        .map(|(route, expected)| async move {
            let mut losses = Vec::new();
            let done = match (&route.source, &route.target) {
                (Place::Local(local), Place::Cluster(remote)) => {
                    store(context, local, (remote, &expected), people, &mut losses)
                        .await
                        .map(|()| None)
                }
                (Place::Cluster(remote), Place::Local(local)) => match restored_path(root, local) {
                    Some(path) => read_remote(client, remote, path).await.map(Some),
                    None => Ok(None),
                },
                _ => Ok(None),
            };
            (route, done, losses)
        })
        .buffer_unordered(AT_ONCE)
        .boxed();
    let (mut fetched, mut losses) = (Vec::new(), Vec::new());
    while let Some((route, done, found)) = running.next().await {
        losses.extend(found);
        match done {
            Ok(found) => fetched.extend(found),
            Err(failure) if failure.concerns_all() => return Err(failure),
            Err(failure) => losses.push(format!(
                "cannot preserve the attributes of {}: {}",
                route.target,
                failure.line()
            )),
        }
        context.control.check()?;
    }
    // Entries of a directory come before it, so that its own time and mode are set last.
    fetched.sort_by(|(one, _), (other, _)| other.cmp(one));
    drop(running);
    let root = root.to_owned();
    let restoring = on_disk_thread(move || {
        for (path, wanted) in fetched {
            match PinnedPath::below(&root, &path) {
                Ok(path) => restore(&path, &wanted, &user_names, &mut losses),
                Err(failure) => losses.push(failure.line()),
            }
        }
        Ok(losses)
    });
    restoring.await
}

/// Stores the metadata of the file, directory or symlink `local` on the cluster.
async fn store(
    context: &Context,
    local: &Path,
    (remote, expected): (&FsPath, &Node),
    people: &UserNames,
    losses: &mut Vec<String>,
) -> Result<(), Error> {
    let (client, remote) = (&context.client, context.remote_root.locate(remote)?);
    let resolved;
    let mut current = Current::read(client, &remote, expected).await?;
    // A single file may have been stored through a symlink.
    if expected.is_file() && current.entry.target().is_some() && context.remote_root.follows_symlinks() {
        resolved = client.resolve(&remote).await?.0;
        current = Current::read(client, &resolved, expected).await?;
    }
    let there = FileMetadata::of_remote(&current.entry, current.attributes.clone());
    let mut here = FileMetadata::of_local(local, expected.target().is_some(), people, losses)?;
    let is_acl = |name: &str| ACL_ATTRIBUTES.contains(&name);
    if here.attributes.extended.iter().any(|(name, _)| is_acl(name)) && !client.supports_permissions().await? {
        losses.push(format!(
            "cannot preserve the ACL of {remote}: ACLs need feature level 5; see `gabion admin upgrade status`"
        ));
        here.attributes.extended.retain(|(name, _)| !is_acl(name));
    }
    // One at a time, so that an attribute that the cluster refuses does not keep the others from being stored.
    for change in attribute_changes(here.attributes_beside(&there.attributes), &there.attributes) {
        let what = match &change {
            AttributeChange::Set { name, .. } | AttributeChange::Remove { name } if is_acl(name) => "ACL".to_owned(),
            AttributeChange::Set { name, .. } | AttributeChange::Remove { name } => format!("attribute {name}"),
            _ => "owner".to_owned(),
        };
        let update = AttributeUpdate {
            changes: vec![change],
            ..AttributeUpdate::default()
        };
        match current.update(update).await {
            Ok(()) => {}
            Err(failure) if failure.concerns_all() || failure.code() == ErrorCode::Conflict => {
                return Err(failure);
            }
            Err(failure) => losses.push(format!("cannot preserve the {what} of {remote}: {}", failure.line())),
        }
    }
    let update = AttributeUpdate {
        mode: (!here.is_link && here.mode != there.mode).then_some(here.mode),
        modified_ms: (here.modified != there.modified).then(|| exact_time::millis(here.modified)),
        changes: Vec::new(),
    };
    verbatim(current.update(update)).await
}

/// Returns the path that gets the metadata of what was fetched to `target`. Devices and pipes get none: the mode of
/// `/dev/null` must not become that of a file. A symlink to a directory that the user has named is left as it is.
fn restored_path(root: &Path, target: &Path) -> Option<PathBuf> {
    if target != root || root.is_dir() {
        return (target != root || !root.is_symlink()).then(|| target.to_owned());
    }
    match Destination::of(root) {
        Ok(Destination::File(path)) => Some(path),
        // A target that cannot be written was reported when it was tried.
        Ok(Destination::Stream(_)) | Err(_) => None,
    }
}

/// Returns `local` with the metadata that it is to have: of a symlink itself if `local` is one, else of what `remote`
/// leads to.
async fn read_remote(client: &Client, remote: &FsPath, local: PathBuf) -> Result<(PathBuf, FileMetadata), Error> {
    let (path, entry) = match local.is_symlink() {
        true => (remote.clone(), client.stat(remote).await?),
        false => client.resolve(remote).await?,
    };
    let wanted = FileMetadata::of_remote(&entry, client.attributes(&path).await?);
    Ok((local, wanted))
}

/// Gives a local file, directory or symlink the metadata `wanted`.
fn restore(path: &PinnedPath, wanted: &FileMetadata, people: &UserNames, losses: &mut Vec<String>) {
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
    let is_owned = set_owner(path, &found, &wanted.attributes, people, losses);
    if !wanted.is_link {
        let extended = wanted.attributes.extended.iter();
        let mut extended = extended.filter(|(name, _)| name.starts_with(OF_USERS)).peekable();
        if extended.peek().is_some() && found.mode() & Mode::WUSR.bits() == 0 {
            // Even the owner needs write permission to set an attribute. If this fails, that failure is reported.
            let _ = path.set_mode((found.mode() & !SET_ID_BITS) | Mode::WUSR.bits());
        }
        for (name, value) in extended {
            if let Err(error) = rustix::fs::lsetxattr(&**path, name, value, XattrFlags::empty()) {
                losses.push(format!("cannot preserve the attribute {name} of {shown}: {error}"));
            }
        }
        let refused = if is_owned { 0 } else { SET_ID_BITS };
        restore_access(
            path,
            found.is_dir(),
            &Permissions::with_attributes(wanted.mode & BITS & !refused, &wanted.attributes),
            people,
            losses,
        );
    }
    local::set_modified_exactly(path, wanted.modified);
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

/// Sets owner and group of a local file, if the cluster knows them. Returns whether the file has the right ones.
fn set_owner(
    path: &PinnedPath,
    found: &std::fs::Metadata,
    wanted: &Attributes,
    people: &UserNames,
    losses: &mut Vec<String>,
) -> bool {
    let shown = path.display();
    let mut is_owned = true;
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
            is_owned = false;
        }
    }
    is_owned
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
            &people,
            &mut losses,
        );
        let found = file.path().metadata().unwrap();
        assert_eq!(found.mode() & BITS, 0o755, "no set-user-id bit for another owner");
        assert_eq!((found.mtime(), found.mtime_nsec()), (1, 500_000_001));
        assert_eq!(losses.len(), 1, "{losses:?}");
        // An owner that was never recorded is not reported as lost.
        let mut losses = Vec::new();
        restore(
            &PinnedPath::named(file.path()),
            &wanted(0o4700, ""),
            &people,
            &mut losses,
        );
        assert_eq!(file.path().metadata().unwrap().mode() & BITS, 0o4700);
        assert!(losses.is_empty(), "{losses:?}");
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
            &UserNames::default(),
            &mut losses,
        );
        let found = victim.metadata().unwrap();
        assert!(found.mode() & BITS != 0o777 && local::modified_ms(&found) == Some(9_000));
        assert_eq!(losses.len(), 1);
    }
}
