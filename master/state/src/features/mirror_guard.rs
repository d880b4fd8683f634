//! Protects mirrors from all other commands. It checks the rows that a command has changed, so no command can forget it.

use std::collections::BTreeSet;

use gabion_protocol::ids::Ino;
use gabion_protocol::messages::master::mirrors::{MIRRORS_MAX, MirrorRole};

use crate::history::{self, inode_of, lookup};
use crate::migrate::levels::Added;
use crate::store::key::{
    self, Attributes, AttributesKey, Body, Inode, InodeKey, Key as _, Kind, MirrorKey, ReadOnlyTrees, ReadOnlyTreesKey,
    Revision, S3BucketKey, SnapshotKey, TakeoverKey,
};
use crate::store::reply::MirrorRefusal;
use crate::store::rows::{Rows, RowsError, changes_of_kind};
use crate::store::tx::{ApplyError, Tx};

/// Returns the directories that mirrors keep read-only.
pub(crate) fn read_only_trees(rows: &dyn Rows) -> Result<BTreeSet<Ino>, RowsError> {
    Ok(key::get(rows, &ReadOnlyTreesKey)?.unwrap_or_default().0)
}

/// Makes all sources read-only after a restore of the masters. Their peers may have been promoted since the rows were written.
pub(crate) fn demote_all(tx: &mut Tx<'_>) -> Result<(), RowsError> {
    for (end, mut row) in key::scan_prefix::<MirrorKey>(tx.rows(), MirrorKey::ALL, MIRRORS_MAX)? {
        if row.state.role == MirrorRole::Source {
            (row.state.role, row.notes.are_both_writable) = (MirrorRole::Demoted, false);
            tx.put(&end, &row);
            let mut trees = read_only_trees(tx.rows())?;
            trees.insert(end.root);
            tx.put(&ReadOnlyTreesKey, &ReadOnlyTrees(trees));
        }
    }
    Ok(())
}

/// Returns whether one of `inodes` is one of the directories `trees`, or has a name below one.
pub(super) fn any_within(rows: &dyn Rows, inodes: Vec<Ino>, trees: &BTreeSet<Ino>) -> Result<bool, RowsError> {
    any_within_as_of(rows, inodes, trees, None)
}

/// Does the same as of the revision `at`, at which `trees` must have a snapshot.
pub(crate) fn any_within_as_of(
    rows: &dyn Rows,
    mut inodes: Vec<Ino>,
    trees: &BTreeSet<Ino>,
    at: Option<Revision>,
) -> Result<bool, RowsError> {
    let mut seen = BTreeSet::new();
    while let Some(ino) = inodes.pop() {
        if trees.contains(&ino) {
            return Ok(true);
        }
        if seen.insert(ino)
            && let Some(inode) = history::get(rows, &InodeKey(ino), at)?
        {
            inodes.extend(inode.names().map(|name| name.ino));
        }
    }
    Ok(false)
}

/// Returns whether a mirror keeps the inode `ino` read-only.
pub(crate) fn is_read_only(rows: &dyn Rows, ino: Ino) -> Result<bool, RowsError> {
    let trees = read_only_trees(rows)?;
    Ok(!trees.is_empty() && any_within(rows, vec![ino], &trees)?)
}

/// Returns whether a mirror keeps `directory` or a directory below it read-only.
pub(crate) fn has_read_only_part(rows: &dyn Rows, directory: Ino) -> Result<bool, RowsError> {
    let trees = Vec::from_iter(read_only_trees(rows)?);
    Ok(is_read_only(rows, directory)? || any_within(rows, trees, &[directory].into())?)
}

/// Refuses to put `directory` under versioning if an end of a mirror is in it. A target's rounds would fail, and a source could not
/// switch. If `directory` `is_top` of the versioned tree, it may be a source itself.
pub(crate) fn refuse_versions_above(tx: &Tx<'_>, directory: Ino, is_top: bool) -> Result<(), ApplyError> {
    if !tx.is_upgraded() {
        return Ok(());
    }
    let mut ends = Vec::from_iter(read_only_trees(tx.rows())?);
    for (end, _) in key::scan_prefix::<MirrorKey>(tx.rows(), MirrorKey::ALL, MIRRORS_MAX)? {
        // A source inside a target cannot switch anyway, and must not stop that target's rounds.
        let is_exempt = (is_top && end.root == directory) || is_read_only(tx.rows(), end.root)?;
        if !is_exempt {
            ends.push(end.root);
        }
    }
    match any_within(tx.rows(), ends, &[directory].into())? {
        true => Err(MirrorRefusal::InVersioned.into()),
        false => Ok(()),
    }
}

/// Refuses to begin a write to or below the inode `ino` that [`check`] would refuse at its end.
pub(crate) fn require_writable(rows: &dyn Rows, ino: Ino) -> Result<(), ApplyError> {
    match is_read_only(rows, ino)? {
        true => Err(MirrorRefusal::ReadOnly.into()),
        false => Ok(()),
    }
}

/// Refuses to give `directory` a lock, versions or a mirror if it belongs to a rehearsal, because those would outlast its end.
pub(crate) fn refuse_in_rehearsal(rows: &dyn Rows, directory: Ino) -> Result<(), ApplyError> {
    let all = key::scan_prefix::<TakeoverKey>(rows, TakeoverKey::ALL, usize::MAX)?.into_iter();
    let tops = BTreeSet::from_iter(all.filter_map(|(_, takeover)| Some(takeover.rehearsal?.top)));
    match !tops.is_empty() && any_within(rows, vec![directory], &tops)? {
        true => Err(MirrorRefusal::InRehearsal.into()),
        false => Ok(()),
    }
}

/// Refuses a command that has changed a read-only tree, or has removed a snapshot that a mirror needs.
pub(crate) fn check(tx: &Tx<'_>) -> Result<(), ApplyError> {
    let before = tx.base();
    for (row, _) in changes_of_kind(tx.changes(), Kind::Snapshot as u8).filter(|(_, value)| value.is_none()) {
        let SnapshotKey { root, name } = key::decode(row)?;
        if lookup::mirrors_at(before, root)?.any(|row| row.state.snapshots().any(|needed| needed.name == name)) {
            return Err(MirrorRefusal::SnapshotNeeded.into());
        }
    }
    let trees = read_only_trees(before)?;
    if trees.is_empty() {
        return Ok(());
    }
    let owners = |kind: Kind| changes_of_kind(tx.changes(), kind as u8).filter_map(|(row, _)| inode_of(row));
    let mut changed: Vec<Ino> = [Kind::Dentry, Kind::Extent].into_iter().flat_map(owners).collect();
    let mut only_hidden = BTreeSet::new();
    let mut buckets = BTreeSet::new();
    for (row, _) in changes_of_kind(tx.changes(), Kind::S3Bucket as u8) {
        let row: S3BucketKey = key::decode(row)?;
        buckets.extend(tx.get(&row)?.and_then(|bucket| bucket.directory));
    }
    for ino in BTreeSet::from_iter(owners(Kind::Attributes).chain(buckets.iter().copied())) {
        match has_changed_only_hidden(tx, ino, buckets.contains(&ino))? {
            true => drop(only_hidden.insert(ino)),
            false => changed.push(ino),
        }
    }
    for row in owners(Kind::Inode).map(InodeKey) {
        let mirrored = |inode| {
            let mut inode = without_health(inode);
            inode.changed_ms.take_if(|_| only_hidden.contains(&row.0));
            inode
        };
        if key::get(before, &row)?.map(mirrored) != tx.get(&row)?.map(mirrored) {
            changed.push(row.0);
        }
    }
    match any_within(before, changed, &trees)? {
        true => Err(MirrorRefusal::ReadOnly.into()),
        false => Ok(()),
    }
}

/// Returns whether the command has changed the hidden attributes of `ino` or its row as a bucket, and no other attributes. No round copies
/// these, so they belong to the target's own site, which needs them to serve the copy through S3.
fn has_changed_only_hidden(tx: &Tx<'_>, ino: Ino, has_changed_row: bool) -> Result<bool, RowsError> {
    let [old, new] =
        [key::get(tx.base(), &AttributesKey(ino))?, tx.get(&AttributesKey(ino))?].map(|attributes| Attributes {
            since: Revision::default(),
            ..attributes.unwrap_or_default()
        });
    Ok(
        !tx.predates(Added::Takeover)
            && (has_changed_row || old != new)
            && old.without_hidden() == new.without_hidden(),
    )
}

/// Clears the count of degraded chunks, which also changes through a copy that shares them.
fn without_health(mut inode: Inode) -> Inode {
    inode.since = Revision::default();
    if let Body::File(content) = &mut inode.body {
        content.degraded = 0;
    }
    inode
}
