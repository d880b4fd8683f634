//! Binds each grant to the directory that was granted, and suspends it while that directory is not at the granted path.
//!
//! The command that moves a directory does this work, and stores the result with the key's grants. A check of rights therefore reads no
//! further row. The command's changed rows show what has moved, so no command can forget the grants.
//!
//! Invariant: after the upgrade, each grant below the root has a [`Binding`], and is suspended unless that admits what is at its path.

use std::collections::BTreeSet;

use gabion_protocol::access::{Rights, history_of, history_path};
use gabion_protocol::ids::Ino;
use gabion_protocol::keys::{Delegate, Identity, Role, guest_home, split_delegate};
use gabion_protocol::path::FsPath;

use super::gaps::Gaps;
use super::guest_grants::is_decided_elsewhere;
use super::{delegates, keys, s3_buckets};
use crate::history::lookup;
use crate::store::key::{
    self, AccessPolicyKey, Binding, Dentry, DentryKey, GrantedPathKey, Inode, InodeKey, Key as _, KeyRestriction,
    KeyRestrictionKey, Kind,
};
use crate::store::rows::{Rows, RowsError, changes_of_kind};
use crate::store::tx::Tx;

/// The most inodes that a binding remembers **[format]**. Each restore from a snapshot adds one.
const INODES_MAX: usize = 16;

/// Returns the directory that a grant on `path` would cover now.
pub(crate) fn present(rows: &dyn Rows, path: &FsPath) -> Result<Option<Ino>, RowsError> {
    Ok(present_since(rows, path)?.map(|(directory, _)| directory))
}

/// As [`present`], with the revision at which that directory has got its path.
pub(super) fn present_since(rows: &dyn Rows, path: &FsPath) -> Result<Option<(Ino, u64)>, RowsError> {
    let (mut directory, mut since, owner) = (Ino::ROOT, 0, history_of(path));
    for name in owner.as_ref().unwrap_or(path).names() {
        match key::get(rows, &DentryKey::new(directory, name))? {
            Some(dentry) if dentry.directory => (directory, since) = (dentry.ino, dentry.since.0.max(since)),
            Some(_) | None => return Ok(None),
        }
    }
    Ok(Some((directory, since)))
}

/// Returns the inodes that the directory at `path` has had, as far as the working grants on that path know them.
pub(crate) fn inodes(rows: &dyn Rows, path: &FsPath) -> Result<BTreeSet<Ino>, RowsError> {
    let granted = key::get(rows, &GrantedPathKey::of(path))?.unwrap_or_default().0;
    let (directory, mut found) = (present(rows, path)?, BTreeSet::new());
    for binding in granted.values().filter(|binding| binding.admits(directory)) {
        if let Binding::Bound { inodes } = binding {
            found.extend(inodes.iter().copied());
        }
    }
    Ok(found)
}

/// Returns the granted paths that another directory could take.
pub(crate) fn bound_paths(restriction: &KeyRestriction) -> BTreeSet<FsPath> {
    let paths = restriction.grants.iter().flatten().map(|grant| &grant.path);
    paths.filter(|path| !path.is_root()).cloned().collect()
}

/// Stores the `new` restrictions of `holder`. Each grant that is new, or no longer marked as suspended, is bound to what is at its path.
pub(crate) fn store(tx: &mut Tx<'_>, holder: &Identity, mut new: KeyRestriction) -> Result<(), RowsError> {
    if tx.is_upgraded() {
        let old = keys::restriction(tx.rows(), holder)?;
        let (before, after) = (bound_paths(&old), bound_paths(&new));
        new.suspended.retain(|path| after.contains(path));
        for path in before.difference(&after) {
            Gaps::of(path, &holder.id).forget(tx)?;
            bind(tx, path, holder, None)?;
        }
        for path in &after {
            if !before.contains(path) || old.suspended.contains(path) && !new.suspended.contains(path) {
                let binding = new_binding(tx, path, &holder.id)?;
                bind(tx, path, holder, Some(binding))?;
            }
        }
    }
    let row = KeyRestrictionKey(holder.clone());
    match new == KeyRestriction::default() {
        true => tx.remove(&row).map(drop)?,
        false => tx.put(&row, &new),
    }
    Ok(())
}

/// Returns the binding for a grant on `path` that `holder` gets now. Whatever had that path earlier counts as another directory, except
/// while a former grant of `holder` worked there.
fn new_binding(tx: &mut Tx<'_>, path: &FsPath, holder: &str) -> Result<Binding, RowsError> {
    let (gaps, present) = (Gaps::of(path, holder), present_since(tx.rows(), path)?);
    match present {
        Some((_, since)) => {
            let granted = tx.get(&GrantedPathKey::of(path))?.unwrap_or_default().0;
            if !matches!(granted.get(holder), Some(Binding::Bound { .. })) {
                gaps.open(tx, 0)?;
            }
            gaps.close(tx, since)?;
        }
        None => gaps.forget(tx)?,
    }
    Ok(Binding::to(present.map(|(directory, _)| directory)))
}

fn bind(tx: &mut Tx<'_>, path: &FsPath, holder: &Identity, binding: Option<Binding>) -> Result<(), RowsError> {
    let row = GrantedPathKey::of(path);
    let mut granted = tx.get(&row)?.unwrap_or_default();
    match binding {
        Some(binding) => granted.0.insert(holder.id.clone(), binding),
        None => granted.0.remove(&holder.id),
    };
    tx.set(&row, (!granted.0.is_empty()).then_some(&granted));
    Ok(())
}

/// Returns the inodes to which the grant of `holder` on `path` is bound, unless it awaits a directory.
pub(crate) fn bound_inodes(rows: &dyn Rows, path: &FsPath, holder: &Identity) -> Result<Option<Vec<Ino>>, RowsError> {
    let mut granted = key::get(rows, &GrantedPathKey::of(path))?.unwrap_or_default().0;
    Ok(match granted.remove(&holder.id) {
        Some(Binding::Bound { inodes }) => Some(inodes),
        _ => None,
    })
}

/// Binds the grant that `holder` has just got on `path` to `inodes`, instead of what is there. A [`review`] must follow.
pub(crate) fn rebind(tx: &mut Tx<'_>, path: &FsPath, holder: &Identity, inodes: Vec<Ino>) -> Result<(), RowsError> {
    let arrived = present_since(tx.rows(), path)?.map_or_else(|| tx.moment().0, |(_, since)| since);
    let gaps = Gaps::of(path, &holder.id);
    gaps.forget(tx)?;
    gaps.open(tx, 0)?;
    gaps.close(tx, arrived)?;
    bind(tx, path, holder, Some(Binding::Bound { inodes }))
}

/// Suspends the grants on the directories below `top`, or `only_histories`, because another site is about to fill those paths.
pub(crate) fn suspend_below(tx: &mut Tx<'_>, top: &FsPath, only_histories: bool) -> Result<(), RowsError> {
    let prefix = GrantedPathKey::of(top).encode();
    for (row, mut granted) in key::scan_prefix::<GrantedPathKey>(tx.rows(), &prefix, usize::MAX)? {
        let path = row.path()?;
        if history_of(&path)
            .or_else(|| (!only_histories).then_some(path))
            .is_some_and(|directory| directory != *top)
        {
            for binding in granted.0.values_mut() {
                if let Binding::Bound { inodes } = binding {
                    inodes.clear();
                }
            }
            tx.put(&row, &granted);
        }
    }
    review(tx, top)
}

/// Binds the grants of the previous release. One that has lost its directory is suspended, because nobody knows which one that was.
pub(crate) fn bind_existing(tx: &mut Tx<'_>) -> Result<(), RowsError> {
    for (KeyRestrictionKey(holder), restriction) in key::scan_prefix(tx.rows(), KeyRestrictionKey::ALL, usize::MAX)? {
        for path in bound_paths(&restriction) {
            let inodes = Vec::from_iter(present(tx.rows(), &path)?);
            bind(tx, &path, &holder, Some(Binding::Bound { inodes }))?;
        }
    }
    review(tx, &FsPath::root())
}

/// Lets the grants of the directory `former` apply to `heir` too, if the command has created that. This concerns only the grants on the
/// path that `place` has, which is one of the two.
pub(crate) fn inherit(tx: &mut Tx<'_>, (former, heir): (Ino, Ino), place: Ino) -> Result<(), RowsError> {
    if !tx.is_upgraded() || key::get(tx.base(), &InodeKey(heir))?.is_some() {
        return Ok(());
    }
    let Some(directory) = lookup::parsed_path_of(tx.rows(), place)? else {
        return Ok(());
    };
    for path in history_path(&directory).ok().into_iter().chain([directory]) {
        let row = GrantedPathKey::of(&path);
        let Some(mut granted) = tx.get(&row)? else {
            continue;
        };
        for binding in granted.0.values_mut() {
            if let Binding::Bound { inodes } = binding
                && inodes.contains(&former)
            {
                // The one that was restored is the most likely to be restored again.
                inodes.retain(|ino| *ino != former);
                inodes.extend([former, heir]);
                inodes.drain(..inodes.len().saturating_sub(INODES_MAX));
            }
        }
        tx.put(&row, &granted);
    }
    Ok(())
}

/// Keeps the grants and S3 keys that await a directory from taking one that the command has brought back to its old path, at or below `top`.
///
/// Nobody has chosen their holders as its readers, so they are bound to no directory, and [`follow_changes`] suspends them.
pub(crate) fn withhold_restored(tx: &mut Tx<'_>, top: &FsPath) -> Result<(), RowsError> {
    if !tx.is_upgraded() {
        return Ok(());
    }
    if let Some(directory) = present(tx.rows(), top)? {
        s3_buckets::withhold_existing(tx, directory)?;
    }
    let prefix = GrantedPathKey::of(top).encode();
    for (row, mut granted) in key::scan_prefix::<GrantedPathKey>(tx.rows(), &prefix, usize::MAX)? {
        let is_awaited = |(_, binding): &(&String, &mut Binding)| **binding == Binding::Awaited;
        let (path, awaiting) = (row.path()?, Vec::from_iter(granted.0.iter_mut().filter(is_awaited)));
        if !awaiting.is_empty() && present(tx.rows(), &path)?.is_some() {
            for (name, binding) in awaiting {
                *binding = Binding::Bound { inodes: Vec::new() };
                Gaps::of(&path, name).open(tx, 0)?;
            }
            tx.put(&row, &granted);
        }
    }
    Ok(())
}

/// Suspends and resumes the grants whose paths the command has changed. This reads no row unless a directory's inode has changed.
///
/// Returns the directories that have lost their names, each with that name.
pub(crate) fn follow_changes(tx: &mut Tx<'_>) -> Result<Vec<(DentryKey, Ino)>, RowsError> {
    let values = |kind: Kind| changes_of_kind(tx.changes(), kind as u8).map(|(_, value)| value.as_deref());
    // Only a directory has a total.
    let has_changed_directory = values(Kind::Inode).flatten().any(Inode::is_encoded_directory)
        || values(Kind::Total).any(|value| value.is_none());
    if !tx.is_upgraded() || !has_changed_directory {
        return Ok(Vec::new());
    }
    let directory = |dentry: Option<Dentry>| dentry.filter(|dentry| dentry.directory).map(|dentry| dentry.ino);
    let (mut paths, mut departed, mut moved_in) = (Vec::new(), Vec::new(), Vec::new());
    for row in changes_of_kind(tx.changes(), Kind::Dentry as u8).filter_map(|(row, _)| DentryKey::decode(row)) {
        let former = directory(key::get(tx.base(), &row)?);
        // If the parent has lost its path, a change further up has covered this one.
        let arrived = directory(tx.get(&row)?);
        if arrived != former
            && let Some(above) = lookup::parsed_path_of(tx.rows(), row.parent)?
        {
            if let Some(ino) = arrived
                && key::get(tx.base(), &InodeKey(ino))?.is_some()
            {
                moved_in.push(ino);
            }
            paths.extend(above.join(&row.name).ok());
            departed.extend(former.map(|ino| (row, ino)));
        }
    }
    paths.iter().try_for_each(|path| review(tx, path))?;
    moved_in
        .into_iter()
        .try_for_each(|ino| s3_buckets::withhold_existing(tx, ino))?;
    Ok(departed)
}

/// Compares the grants at and below `top` with the directories that have their paths.
pub(crate) fn review(tx: &mut Tx<'_>, top: &FsPath) -> Result<(), RowsError> {
    let prefix = GrantedPathKey::of(top).encode();
    for (row, old) in key::scan_prefix::<GrantedPathKey>(tx.rows(), &prefix, usize::MAX)? {
        let path = row.path()?;
        let (directory, mut granted) = (present(tx.rows(), &path)?, old.clone());
        for (name, binding) in &mut granted.0 {
            let gaps = Gaps::of(&path, name);
            if is_decided_elsewhere(tx.rows(), name, &path)? {
                gaps.forget(tx)?;
                *binding = Binding::to(directory);
            } else if *binding == Binding::Awaited {
                *binding = new_binding(tx, &path, name)?;
            }
            let (is_suspended, now) = (!binding.admits(directory), tx.moment().0);
            // A history shows all that its path has held, so only an operator can resume it.
            if is_suspended && history_of(&path).is_some() {
                *binding = Binding::Bound { inodes: Vec::new() };
            }
            match is_suspended {
                // An empty path counts too, because a file can take it unnoticed. What has just left it is the granted directory.
                true => gaps.open(tx, now + u64::from(directory.is_none()))?,
                false => gaps.close(tx, now)?,
            }
            set_suspended(tx, name, &path, is_suspended)?;
        }
        if granted != old {
            tx.put(&row, &granted);
        }
    }
    Ok(())
}

/// Returns whether `rights` cover `path` only through grants whose paths belonged to other directories at `revision`.
pub(super) fn was_foreign(rows: &dyn Rows, rights: &Rights, path: &FsPath, revision: u64) -> Result<bool, RowsError> {
    let Some((issuer, _)) = split_delegate(&rights.key) else {
        return has_only_foreign_grants(rows, rights, path, revision);
    };
    // A person's rights have the narrower of their own path and their console's, so they do not show all bindings that count.
    for rights in delegates::required_rights(rows, &rights.key, issuer)? {
        if has_only_foreign_grants(rows, &rights, path, revision)? {
            return Ok(true);
        }
    }
    Ok(false)
}

fn has_only_foreign_grants(rows: &dyn Rows, rights: &Rights, path: &FsPath, revision: u64) -> Result<bool, RowsError> {
    let mut is_covered = false;
    for grant in rights.grants.iter().filter(|grant| grant.path.holds(path)) {
        if !was_away(rows, rights, &grant.path, revision)? {
            return Ok(false);
        }
        is_covered = true;
    }
    Ok(is_covered)
}

/// Returns whether the holder of `rights` has the grant on `path` only for directories that were not there at `revision`.
fn was_away(rows: &dyn Rows, rights: &Rights, path: &FsPath, revision: u64) -> Result<bool, RowsError> {
    let granted = key::get(rows, &GrantedPathKey::of(path))?.unwrap_or_default().0;
    let mut is_held = false;
    for holder in with_groups(rows, &rights.key)? {
        if let Some(binding) = granted.get(&holder.id) {
            if *binding != Binding::Awaited && !Gaps::of(path, &holder.id).include(rows, revision)? {
                return Ok(false);
            }
            is_held = true;
        }
    }
    Ok(is_held)
}

/// Returns the holder of the client key `name`, and the groups whose grants it has.
fn with_groups(rows: &dyn Rows, name: &str) -> Result<Vec<Identity>, RowsError> {
    let (role, id) = (Role::Client, name.to_owned());
    let mut holders = vec![Identity { role, id }];
    if let Some((issuer, _)) = split_delegate(name) {
        let groups = delegates::groups(rows, &holders[0])?;
        holders.extend(groups.iter().filter_map(|group| Delegate::Group(group).of(issuer)));
    }
    Ok(holders)
}

fn set_suspended(tx: &mut Tx<'_>, name: &str, path: &FsPath, is_suspended: bool) -> Result<(), RowsError> {
    let (role, id) = (Role::Client, name.to_owned());
    let row = KeyRestrictionKey(Identity { role, id });
    let mut restriction = tx.require(&row)?;
    let has_changed = match is_suspended {
        true => restriction.suspended.insert(path.clone()),
        false => restriction.suspended.remove(path),
    };
    if has_changed {
        tx.put(&row, &restriction);
        let mut policy = tx.require(&AccessPolicyKey)?;
        policy.version = tx.moment().0;
        tx.put(&AccessPolicyKey, &policy);
    }
    Ok(())
}

/// Returns the suspended grants of `holder`. Until the upgrade is finished, these are the ones that it will suspend.
pub(super) fn suspended(rows: &dyn Rows, holder: &Identity) -> Result<BTreeSet<FsPath>, RowsError> {
    let restriction = keys::restriction(rows, holder)?;
    if lookup::is_upgraded(rows)? || guest_home(&holder.id).is_some() {
        return Ok(restriction.suspended);
    }
    let mut orphaned = BTreeSet::new();
    for path in bound_paths(&restriction) {
        orphaned.extend(present(rows, &path)?.is_none().then_some(path));
    }
    Ok(orphaned)
}
