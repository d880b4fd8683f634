//! Public links, with which a web console lets outsiders download one file.
//!
//! Invariant: a link that has ended never works again. A change of the file's content or of its path advances a counter that never
//! goes back, so it need not know of links. Rights and permissions can return, so the command that takes them away deletes the links.

use std::collections::{BTreeMap, BTreeSet};

use gabion_protocol::access::Right;
use gabion_protocol::ids::Ino;
use gabion_protocol::keys::{Identity, Role, split_delegate};
use gabion_protocol::limits::{ATTRIBUTES_BYTES_MAX, PUBLIC_LINKS_MAX};
use gabion_protocol::messages::encode;
use gabion_protocol::messages::master::{AuditAction, Edit, EditAction, PublicLink, PublicLinkChange, PublicLinkQuery};
use gabion_protocol::path::FsPath;
use gabion_protocol::permissions::{Account, Permissions, SEARCH};

use super::name_pins;
use crate::access::keys::{self, Standing};
use crate::access::paths::Need;
use crate::history::lookup;
use crate::namespace::symlinks::{self, FinalSymlink};
use crate::namespace::totals::Weight;
use crate::namespace::{audit, entries, permissions};
use crate::store::client_command::ClientCommand;
use crate::store::key::{
    self, AccessPolicyKey, AccountPinKey, AttributesKey, Deadline, DentryKey, Inode, InodeKey, Key, KeyOnly,
    MembershipKey, OwnedLinkKey, PassingLinkKey, PublicLinkKey, Revision, StoredLink, TenureKey,
};
use crate::store::refusal::{Refusal, SharedTable};
use crate::store::reply::Outcome;
use crate::store::rows::{Rows, RowsError, changes_of_kind};
use crate::store::tx::{ApplyError, Tx, at_most};

/// How many other links a new one examines, to delete those that have ended. Ids are random, so these are a fair sample.
const SWEPT: usize = 8;

/// Returns all links that work, each with its owner.
///
/// # Errors
/// [`RowsError`] if the store fails or a row is damaged.
pub fn working(rows: &dyn Rows) -> Result<Vec<(Identity, PublicLink)>, RowsError> {
    only_working(rows, all(rows)?)
}

fn only_working(rows: &dyn Rows, links: Vec<StoredLink>) -> Result<Vec<(Identity, PublicLink)>, RowsError> {
    let mut found = Vec::new();
    for stored in links {
        if file_of(rows, &stored)?.is_some() {
            found.push((stored.owner, stored.link));
        }
    }
    Ok(found)
}

/// Returns the links that `query` selects for `asker`, each with its owner.
///
/// # Errors
/// [`RowsError`] if the store fails or a row is damaged.
pub fn find(
    rows: &dyn Rows,
    asker: &Identity,
    query: &PublicLinkQuery,
) -> Result<Vec<(Identity, PublicLink)>, RowsError> {
    let (mut found, after) = match query {
        PublicLinkQuery::Id(id) => (Vec::from_iter(key::get(rows, &PublicLinkKey(*id))?), None),
        PublicLinkQuery::Of { owner, after } => (stored_of(rows, owner)?, *after),
    };
    found.retain(|stored| may_end(asker, &stored.owner) && Some(stored.link.id) > after);
    only_working(rows, found)
}

fn may_end(asker: &Identity, owner: &Identity) -> bool {
    let signs_in = split_delegate(&owner.id).is_some_and(|(issuer, _)| issuer == asker.id);
    asker == owner || asker.role == Role::Operator || (asker.role == Role::Client && signs_in)
}

fn stored_of(rows: &dyn Rows, owner: &Identity) -> Result<Vec<StoredLink>, RowsError> {
    let owned = key::scan_prefix::<OwnedLinkKey>(rows, &OwnedLinkKey::all_of(owner), usize::MAX)?;
    owned
        .iter()
        .map(|(row, _)| key::require(rows, &PublicLinkKey(row.id)))
        .collect()
}

/// Returns [`StoredLink::way`] for as much of `path` as exists.
fn way_to(rows: &dyn Rows, path: &FsPath) -> Result<Vec<(Ino, Revision)>, RowsError> {
    let (mut way, mut directory) = (vec![(Ino::ROOT, Revision(0))], Ino::ROOT);
    for name in path.names() {
        let Some(entry) = key::get(rows, &DentryKey::new(directory, name))? else {
            break;
        };
        directory = entry.ino;
        way.push((entry.ino, entry.since));
    }
    Ok(way)
}

/// Returns the file of a link, unless it has changed or moved, or the link has expired.
fn file_of(rows: &dyn Rows, stored: &StoredLink) -> Result<Option<Inode>, RowsError> {
    let (way, content) = (way_to(rows, &stored.link.path)?, stored.link.content);
    let is_there = way == stored.way && way.last().is_some_and(|(ino, _)| *ino == content.ino);
    if !is_there || stored.expires <= lookup::now(rows)? {
        return Ok(None);
    }
    let inode = key::require(rows, &InodeKey(content.ino))?;
    Ok((inode.file().is_some() && inode.generation == content.generation).then_some(inode))
}

fn has_right(standing: &Standing, right: Right, path: &FsPath) -> bool {
    match standing {
        Standing::Full => true,
        Standing::Confined(rights) => rights.allows(right, path),
        Standing::Revoked => false,
    }
}

fn permissions_of(rows: &dyn Rows, ino: Ino) -> Result<Option<Permissions>, RowsError> {
    let Some(inode) = key::get(rows, &InodeKey(ino))? else {
        return Ok(None);
    };
    let attributes = key::get(rows, &AttributesKey(ino))?.unwrap_or_default();
    Ok(Some(permissions::read(&inode, &attributes)))
}

/// Returns whether modes and ACLs let the owner of a link share its file. Directories above the owner's grants let everybody pass.
fn is_permitted(rows: &dyn Rows, stored: &StoredLink) -> Result<bool, RowsError> {
    let Some(account) = &stored.account else {
        return Ok(true);
    };
    let standing = keys::standing(rows, &stored.owner)?;
    for (depth, &(ino, _)) in stored.way.iter().enumerate() {
        let allows = |found: Permissions| match ino == stored.link.content.ino {
            true => found.allows_sharing(account),
            false => found.allows(account, SEARCH),
        };
        if has_right(&standing, Right::Read, &entries::prefix(&stored.link.path, depth))
            && !permissions_of(rows, ino)?.is_some_and(allows)
        {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Makes `change` for the sender of the command.
pub(crate) fn change(tx: &mut Tx<'_>, change: &PublicLinkChange) -> Result<Outcome, ApplyError> {
    let sender = tx.command.sender().ok_or(Refusal::SenderUnknown)?.key.holder();
    match change {
        PublicLinkChange::Create { link, account } => {
            at_most(encode(change).len(), ATTRIBUTES_BYTES_MAX)?;
            create(tx, sender, link.clone(), account.clone())?;
        }
        PublicLinkChange::End { owner, .. } if !may_end(&sender, owner) => return Err(Refusal::ForeignLinks.into()),
        PublicLinkChange::End { owner, id: None } => end_all(tx, owner)?,
        PublicLinkChange::End { owner, id: Some(id) } => {
            if let Some(stored) = tx.get(&PublicLinkKey(*id))?.filter(|stored| stored.owner == *owner) {
                withdraw(tx, &stored)?;
            }
        }
    }
    Ok(Outcome::Done)
}

fn create(tx: &mut Tx<'_>, owner: Identity, mut link: PublicLink, account: Option<Account>) -> Result<(), ApplyError> {
    link.path = symlinks::walk_writable(tx.rows(), &link.path, FinalSymlink::Keep, Need::WRITE)?.path;
    let (row, way) = (PublicLinkKey(link.id), way_to(tx.rows(), &link.path)?);
    let expires = Deadline::of_lock(tx.client_clocks(), link.until_ms).state;
    let stored = StoredLink {
        link,
        owner,
        account,
        way,
        expires,
    };
    let is_new = tx.get(&row)?.is_none();
    let file = match file_of(tx.rows(), &stored)? {
        Some(file) if is_new && is_permitted(tx.rows(), &stored)? => file,
        _ => return Err(Refusal::PreconditionFailed { found: None }.into()),
    };
    let sample = key::scan_after(tx.rows(), PublicLinkKey::ALL, Some(&row), SWEPT)?;
    sweep(tx, sample.into_iter().map(|(_, other)| other))?;
    let prefix = OwnedLinkKey::all_of(&stored.owner);
    if key::scan_prefix::<OwnedLinkKey>(tx.rows(), &prefix, PUBLIC_LINKS_MAX)?.len() == PUBLIC_LINKS_MAX {
        let own = stored_of(tx.rows(), &stored.owner)?;
        if !sweep(tx, own)? {
            let (table, held) = (SharedTable::PublicLinks, PUBLIC_LINKS_MAX as u64);
            return Err(Refusal::KeyHasTooMany { table, held }.into());
        }
    }
    let (owned, passing) = stored.index_keys();
    tx.put(&row, &stored);
    tx.put(&owned, &KeyOnly);
    passing.for_each(|entry| tx.put(&entry, &KeyOnly));
    Ok(audit::record(
        tx,
        AuditAction::CreateLink,
        (&stored.link.path, None),
        Weight::of_file(&file),
    )?)
}

/// Deletes those of `links` that have ended, and returns whether there were any.
fn sweep(tx: &mut Tx<'_>, links: impl IntoIterator<Item = StoredLink>) -> Result<bool, RowsError> {
    let mut has_deleted = false;
    for stored in links {
        if file_of(tx.rows(), &stored)?.is_none() {
            delete(tx, &stored);
            has_deleted = true;
        }
    }
    Ok(has_deleted)
}

fn delete(tx: &mut Tx<'_>, stored: &StoredLink) {
    let (owned, passing) = stored.index_keys();
    tx.delete(&PublicLinkKey(stored.link.id));
    tx.delete(&owned);
    passing.for_each(|entry| tx.delete(&entry));
}

fn withdraw(tx: &mut Tx<'_>, stored: &StoredLink) -> Result<(), RowsError> {
    delete(tx, stored);
    match file_of(tx.rows(), stored)? {
        Some(file) => audit::record(
            tx,
            AuditAction::WithdrawLink,
            (&stored.link.path, None),
            Weight::of_file(&file),
        ),
        None => Ok(()),
    }
}

/// Ends all links of `owner`.
fn end_all(tx: &mut Tx<'_>, owner: &Identity) -> Result<(), RowsError> {
    stored_of(tx.rows(), owner)?
        .iter()
        .try_for_each(|stored| withdraw(tx, stored))
}

fn all(rows: &dyn Rows) -> Result<Vec<StoredLink>, RowsError> {
    let found = key::scan_prefix::<PublicLinkKey>(rows, PublicLinkKey::ALL, usize::MAX)?;
    Ok(found.into_iter().map(|(_, stored)| stored).collect())
}

/// Ends every link. The masters have been restored, and cannot tell which ones have ended since the backup.
pub(crate) fn forget(tx: &mut Tx<'_>) -> Result<(), RowsError> {
    for stored in all(tx.rows())? {
        delete(tx, &stored);
    }
    Ok(())
}

fn changed<K: Key>(tx: &Tx<'_>) -> impl Iterator<Item = K> {
    changes_of_kind(tx.changes(), K::KIND as u8).filter_map(|(row, _)| K::decode(row))
}

/// Ends the links whose owners have lost their right through the current command. It reads no row unless that has changed a right.
pub(crate) fn follow_rights(tx: &mut Tx<'_>) -> Result<(), RowsError> {
    let mut people = BTreeSet::from_iter(changed::<AccountPinKey>(tx).map(|row| row.0));
    people.extend(changed::<TenureKey>(tx).map(|row| row.0).filter(Identity::is_delegate));
    for person in people {
        // The provider has refused the person, or another account has taken the name.
        if name_pins::since(tx.rows(), &person)? != name_pins::since(tx.base(), &person)? {
            end_all(tx, &person)?;
        }
    }
    let mut affected = Vec::new();
    if tx.changes().contains_key(&AccessPolicyKey.row_key()) {
        affected = all(tx.rows())?;
    }
    for MembershipKey(person) in changed::<MembershipKey>(tx) {
        affected.extend(stored_of(tx.rows(), &person)?);
    }
    let mut by_owner = BTreeMap::<Identity, Vec<StoredLink>>::new();
    for stored in affected {
        by_owner.entry(stored.owner.clone()).or_default().push(stored);
    }
    for (owner, links) in by_owner {
        let standing = keys::standing(tx.rows(), &owner)?;
        for stored in links
            .iter()
            .filter(|stored| !has_right(&standing, Right::Write, &stored.link.path))
        {
            delete(tx, stored);
        }
    }
    Ok(())
}

/// Ends the links whose files `command` has closed to their owners, with a mode, an owner or an ACL.
pub(crate) fn follow_permissions(tx: &mut Tx<'_>, command: &ClientCommand) -> Result<(), RowsError> {
    use ClientCommand as Is;
    use EditAction::{Restore, Revive, Update, UpdateTarget, Version};
    let is_plain = matches!(
        command,
        Is::SetAttributes { .. } | Is::ChangeAttributes { .. } | Is::Link(_) | Is::Mirror(_)
    );
    let may_close = |edit: &Edit| {
        matches!(
            edit.action,
            Update | UpdateTarget | Restore { .. } | Revive { .. } | Version(_)
        )
    };
    if !(tx.is_upgraded() && (is_plain || command.edits().any(may_close))) {
        return Ok(());
    }
    let mut inodes = BTreeSet::from_iter(changed::<InodeKey>(tx).map(|row| row.0));
    inodes.extend(changed::<AttributesKey>(tx).map(|row| row.0));
    let mut affected = BTreeSet::new();
    for ino in inodes {
        let old = permissions_of(tx.base(), ino)?;
        if old.is_some() && old != permissions_of(tx.rows(), ino)? {
            let passing = key::scan_prefix::<PassingLinkKey>(tx.rows(), &PassingLinkKey::prefix(ino), usize::MAX)?;
            affected.extend(passing.into_iter().map(|(row, _)| row.id));
        }
    }
    for id in affected {
        let stored = tx.require(&PublicLinkKey(id))?;
        if !is_permitted(tx.rows(), &stored)? {
            delete(tx, &stored);
        }
    }
    Ok(())
}
