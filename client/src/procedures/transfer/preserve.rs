//! `--preserve`: transfers mode, owner, group, ACLs, times and extended attributes with the files, as `cp -p` does.
//!
//! The cluster stores owners and groups by name, and a machine that fetches files looks up its own numbers for them.
//! Users without a name are stored by number. Only extended attributes of users (`user.…`) are transferred: the others
//! belong to a machine.
//!
//! Invariant: whatever could not be preserved is reported by name.

use std::path::{Path, PathBuf};

use futures_util::StreamExt as _;
use gabion_protocol::permissions::{ACCESS_BITS, ACL_ATTRIBUTES, SETGID, SETUID};

use super::conditional::Current;
use super::context::Context;
use super::destination::Destination;
use super::exact_time;
use super::restore::restore;
use crate::connections::masters::verbatim;
use crate::local::blocking::on_disk_thread;
use crate::local::pinned_path::PinnedPath;
use crate::local::user_names::UserNames;
use crate::procedures::tree::listing::Node;
use crate::procedures::tree::metadata::{FileMetadata, Namespaces};
use crate::procedures::tree::place::{Place, Route};
use crate::{AttributeChange, AttributeUpdate, Attributes, Client, Entry, Error, ErrorCode, FsPath};

/// Files that are processed at the same time: each takes a few round trips to the masters.
const AT_ONCE: usize = 32;

impl FileMetadata {
    fn of_remote(entry: &Entry, attributes: Attributes) -> Self {
        Self {
            is_link: entry.target().is_some(),
            mode: entry.mode,
            modified: exact_time::known(entry.modified_ms, &attributes),
            attributes,
        }
    }

    /// Returns the attributes that a file on the cluster gets which has the attributes `there`. Those that are not
    /// transferred stay, but for the exact time: that of an earlier content could belong to the same millisecond.
    fn attributes_beside(&self, there: &Attributes) -> Attributes {
        let stays = |name: &str| !Namespaces::User.transfers(name) && name != exact_time::ATTRIBUTE;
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
                Ok(path) => restore(&path, &wanted, (&user_names, Namespaces::User), &mut losses),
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
    let found = match expected.target() {
        Some(_) => std::fs::symlink_metadata(local),
        None => std::fs::metadata(local),
    };
    let found = found.map_err(|error| Error::file("read", local.display(), &error))?;
    let mut here = FileMetadata::of_local(local, &found, (people, Namespaces::User), losses)?;
    let is_acl = |name: &str| ACL_ATTRIBUTES.contains(&name);
    if here.attributes.extended.iter().any(|(name, _)| is_acl(name)) && !client.supports_permissions().await? {
        losses.push(format!(
            "cannot preserve the ACL of {remote}: ACLs need feature level 5; see `gabion admin upgrade status`"
        ));
        here.attributes.extended.retain(|(name, _)| !is_acl(name));
    }
    // A file that stays must not run with the rights of its next owner before it has the mode of its source.
    let has_other_owner =
        (&here.attributes.owner, &here.attributes.group) != (&there.attributes.owner, &there.attributes.group);
    let loses_privileges = has_other_owner && current.entry.is_file() && there.mode & (SETUID | SETGID) != 0;
    if loses_privileges {
        let mode = Some(there.mode & ACCESS_BITS);
        current
            .update(AttributeUpdate {
                mode,
                ..AttributeUpdate::default()
            })
            .await?;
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
        mode: (!here.is_link && (here.mode != there.mode || loses_privileges)).then_some(here.mode),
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
