//! Snapshots: what a directory held at a revision, recorded under a name in one small log entry.
//!
//! A snapshot is a name, a directory and a revision; nothing is copied. Before a value changes, it is stored in history
//! (`history::preserve`), from where the snapshot reads it (`history::read`). A snapshot belongs to the directory
//! itself: it moves with the directory, and is read at `DIRECTORY/.snapshot/NAME/…`. Each directory below it shows its
//! own part of the snapshot in the same way (`snapshot_search`).
//!
//! A directory that has snapshots, or holds one that has, cannot be removed, because its snapshots could not be reached
//! and would still take space. HDFS has the same rule; the user removes the snapshots first, or keeps the directory.
//!
//! Copies that take several steps keep a revision in the same way (`tree_copies`, `file_copies`).
//!
//! Invariants: the pins are exactly those of the snapshots and the copies in progress; a locked snapshot is never removed, and its
//! lock is never shortened.

use gabion_protocol::access::{Reach, Right, history_of};
use gabion_protocol::ids::Ino;
use gabion_protocol::limits::{SNAPSHOT_DIRECTORY, SNAPSHOT_MS_MAX};
use gabion_protocol::messages::master::{AuditAction, Entry, LockEnd, SnapshotInfo};
use gabion_protocol::path::FsPath;

use super::symlinks::{self, FinalSymlink, PathEnd, ResolvedPath};
use super::totals::Weight;
use super::{audit, names};
use crate::access::paths::{self, Need};
use crate::access::room;
use crate::cluster::{events, retention_limit};
use crate::history::pins::{self, Origin};
use crate::history::{self, lookup, trail};
use crate::store::client_command::{ClientCommand, rules};
use crate::store::hooks::Intent;
use crate::store::key::{
    self, Deadline, Inode, InodeKey, Key, Revision, Snapshot, SnapshotAuthorKey, SnapshotDeadlines, SnapshotKey,
    SnapshotRef, TotalKey,
};
use crate::store::refusal::SnapshotRefusal;
use crate::store::reply::{Outcome, Refusal};
use crate::store::rows::{Rows, RowsError};
use crate::store::tx::{ApplyError, Tx};

/// What creating or removing a snapshot needs. It is more than `write`, so that a stolen key cannot destroy the snapshots too.
pub(crate) const MANAGE: Need = Need::Entry(Right::Manage);

/// An inode, live or in a snapshot.
#[derive(Debug, Clone)]
pub struct Place {
    /// The number of the inode.
    pub ino: Ino,
    /// The inode.
    pub inode: Inode,
    /// The revision of the snapshot; `None` for the live inode.
    pub at: Option<Revision>,
    /// Whether the inode is a directory that a confined key sees only as an ancestor of its grants.
    pub is_bare: bool,
}

impl Place {
    /// Returns the inode `ino` as of the revision `at`. It must exist, because other rows refer to it.
    pub(crate) fn read(rows: &dyn Rows, ino: Ino, at: Option<Revision>) -> Result<Self, RowsError> {
        let inode = history::require(rows, &InodeKey(ino), at)?;
        Ok(Self {
            ino,
            inode,
            at,
            is_bare: false,
        })
    }

    /// Returns the same inode as it was found under `name` in `directory`, which matters if it has hard links.
    pub(crate) fn named(mut self, directory: Ino, name: &str) -> Self {
        self.inode.prefer_name(directory, name);
        self
    }

    /// Returns the entry that clients get for the inode, under the name `name`.
    pub fn entry(&self, rows: &dyn Rows, name: &str) -> Result<Entry, RowsError> {
        let entry = lookup::entry_at(rows, name, self.ino, &self.inode, self.at)?;
        match self.is_bare {
            true => paths::bare(rows, entry, self.at.is_none()),
            false => Ok(entry),
        }
    }
}

/// What a path leads to, live or in a snapshot.
#[expect(clippy::large_enum_variant, reason = "nearly every path leads to an entry")]
pub(crate) enum ResolvedEntry {
    /// A file, directory or symlink: live, or as of a revision.
    Entry(Place),
    /// The virtual directory at `path`, which lists the snapshots of the directory `root` and of those above it.
    List { root: Ino, path: FsPath },
}

/// Refuses a client's command if it would change something in a snapshot, or create something under the reserved name.
pub(crate) fn check_written(command: &ClientCommand) -> Result<(), Refusal> {
    match rules(command)
        .written
        .into_iter()
        .flatten()
        .find(|path| path.is_in_snapshot())
    {
        Some(path) => Err(Refusal::InSnapshot { path: path.clone() }),
        None => Ok(()),
    }
}

/// Returns what a path that is to be read leads to. Refuses the command if nothing is there.
pub(crate) fn resolve(rows: &dyn Rows, path: &FsPath, last: FinalSymlink) -> Result<ResolvedEntry, ApplyError> {
    resolve_as_of(rows, path, last, None)
}

/// Returns what a path led to at the revision `now`, or leads to in the live tree if that is `None`.
pub(crate) fn resolve_as_of(
    rows: &dyn Rows,
    path: &FsPath,
    last: FinalSymlink,
    now: Option<Revision>,
) -> Result<ResolvedEntry, ApplyError> {
    entry_at_end(
        rows,
        symlinks::walk_as_of(rows, path, last, Need::READ, now)?,
        Reach::Inside,
    )
}

/// Does what [`resolve`] does, and returns an ancestor of a grant as a bare directory.
pub(crate) fn resolve_visible(rows: &dyn Rows, path: &FsPath, last: FinalSymlink) -> Result<ResolvedEntry, ApplyError> {
    let (way, reach) = symlinks::walk_visible(rows, path, last)?;
    entry_at_end(rows, way, reach)
}

/// Returns what a walk has found, or refuses the request if it has found nothing.
fn entry_at_end(rows: &dyn Rows, way: ResolvedPath, reach: Reach) -> Result<ResolvedEntry, ApplyError> {
    match way.end {
        PathEnd::Entry { dentry, at } => Ok(ResolvedEntry::Entry(Place {
            is_bare: reach == Reach::Ancestor,
            ..Place::read(rows, dentry.ino, at)?.named(way.directory, way.path.name().unwrap_or_default())
        })),
        PathEnd::Snapshots { root } => Ok(ResolvedEntry::List { root, path: way.path }),
        PathEnd::Missing(path) => Err(Refusal::NotFound { path }.into()),
        PathEnd::Blocked(path) => Err(Refusal::NotDirectory { path }.into()),
    }
}

/// Returns the path at which the snapshot `name` of a directory is read.
pub(crate) fn place(directory: &FsPath, name: &str) -> Result<FsPath, Refusal> {
    let below = directory.join(SNAPSHOT_DIRECTORY).and_then(|all| all.join(name));
    below.map_err(|_| Refusal::SnapshotName)
}

/// Creates a snapshot of the directory at `path`.
pub(crate) fn create(tx: &mut Tx<'_>, path: &FsPath, name: &str, wall_ms: i64) -> Result<Outcome, ApplyError> {
    // The command line writes a snapshot as path, at sign and name.
    if name == SNAPSHOT_DIRECTORY || name.contains('@') {
        return Err(Refusal::SnapshotName.into());
    }
    let path = &symlinks::resolve_writable(tx.rows(), path, FinalSymlink::Follow, MANAGE)?;
    let shown = place(path, name)?;
    let row = SnapshotKey {
        root: names::find_directory(tx.rows(), path)?,
        name: name.to_owned(),
    };
    if tx.get(&row)?.is_some() {
        return Err(Refusal::Exists { path: shown }.into());
    }
    room::require_for_snapshot(tx)?;
    let snapshot = insert(tx, &row, wall_ms, SnapshotDeadlines::default())?;
    if let Some(author) = trail::author(tx).filter(|_| tx.is_upgraded()) {
        tx.put(&author_key(&row), &author);
    }
    Ok(Outcome::Snapshot(info(tx.rows(), &row, snapshot)?))
}

fn author_key(row: &SnapshotKey) -> SnapshotAuthorKey {
    let (root, name) = (row.root, row.name.clone());
    SnapshotAuthorKey { root, name }
}

/// Takes the snapshot `row`, whose name must be free.
pub(crate) fn insert(
    tx: &mut Tx<'_>,
    row: &SnapshotKey,
    created_ms: i64,
    deadlines: SnapshotDeadlines,
) -> Result<Snapshot, ApplyError> {
    let at = last_complete_round(tx.rows(), row.root)?;
    insert_as_of(tx, row, (at, origin(deadlines)), created_ms, deadlines)
}

/// Returns the revision of the last complete round if `root` is a mirror's target in the middle of another. A new snapshot shows
/// that revision.
pub(crate) fn last_complete_round(rows: &dyn Rows, root: Ino) -> Result<Option<Revision>, RowsError> {
    let busy = lookup::mirrors_at(rows, root)?.find(|row| row.state.round.is_some());
    Ok(busy.map(|row| Revision(row.state.base.revision)))
}

/// Takes the snapshot `row` of the live tree, or `at` the revision of another snapshot.
pub(crate) fn insert_as_of(
    tx: &mut Tx<'_>,
    row: &SnapshotKey,
    (at, origin): (Option<Revision>, Origin),
    created_ms: i64,
    deadlines: SnapshotDeadlines,
) -> Result<Snapshot, ApplyError> {
    let moment = pins::add(tx, row.root, at, origin)?.moment;
    let snapshot = Snapshot {
        moment,
        created_ms,
        deadlines,
    };
    tx.put(row, &snapshot);
    Ok(snapshot)
}

fn origin(deadlines: SnapshotDeadlines) -> Origin {
    deadlines.expiry.map_or(Origin::Request, |_| Origin::Schedule)
}

/// Returns a snapshot that the sender may manage, with the path at which it is read.
pub(crate) fn find(rows: &dyn Rows, path: &FsPath, name: &str) -> Result<(SnapshotKey, Snapshot, FsPath), ApplyError> {
    let path = &symlinks::resolve_writable(rows, path, FinalSymlink::Follow, MANAGE)?;
    let shown = place(path, name)?;
    let row = SnapshotKey {
        root: names::find(rows, path)?.ino,
        name: name.to_owned(),
    };
    match key::get(rows, &row)? {
        Some(snapshot) => Ok((row, snapshot, shown)),
        None => Err(Refusal::NotFound { path: shown }.into()),
    }
}

/// Removes a snapshot for a client.
pub(crate) fn remove(tx: &mut Tx<'_>, path: &FsPath, name: &str, wall_ms: i64) -> Result<Outcome, ApplyError> {
    let (row, snapshot, shown) = find(tx.rows(), path, name)?;
    let total = history::require(tx.rows(), &TotalKey(row.root), Some(snapshot.moment))?;
    audit::record(
        tx,
        AuditAction::RemoveSnapshot,
        (&shown, None),
        Weight::of_directory(&total),
    )?;
    delete(tx, &row, snapshot, wall_ms)?;
    Ok(Outcome::Done)
}

/// Deletes a snapshot unless it is locked. No other function may delete one. Its history is pruned later.
pub(crate) fn delete(tx: &mut Tx<'_>, row: &SnapshotKey, snapshot: Snapshot, wall_ms: i64) -> Result<(), ApplyError> {
    let Snapshot { moment, deadlines, .. } = snapshot;
    check_unlocked(&snapshot, tx.clocks(wall_ms))?;
    tx.delete(row);
    tx.remove(&author_key(row))?;
    Ok(pins::remove(
        tx,
        SnapshotRef { moment, root: row.root },
        origin(deadlines),
    )?)
}

/// Refuses the removal of a snapshot that is locked.
pub(crate) fn check_unlocked(snapshot: &Snapshot, now: key::Now) -> Result<(), Refusal> {
    match snapshot.deadlines.lock.map_or(0, |lock| lock.remaining_ms(now)) {
        0 => Ok(()),
        left_ms => Err(Refusal::Snapshot(SnapshotRefusal::Locked { left_ms })),
    }
}

/// Locks a snapshot, or extends its lock.
pub(crate) fn lock(
    tx: &mut Tx<'_>,
    path: &FsPath,
    name: &str,
    end: LockEnd,
    wall_ms: i64,
) -> Result<Outcome, ApplyError> {
    let (row, mut snapshot, _) = find(tx.rows(), path, name)?;
    tx.hooks().may_change(tx, Intent::LockSnapshot(row.root))?;
    let now = tx.clocks(wall_ms);
    let new = match end {
        LockEnd::AfterMs(ms) => Deadline::after(now, ms),
        LockEnd::AtMs(date) => Deadline::at(now, date),
    };
    if !(1..=SNAPSHOT_MS_MAX).contains(&new.remaining_ms(now)) {
        return Err(Refusal::Snapshot(SnapshotRefusal::LockEnd).into());
    }
    let old = snapshot.deadlines.lock.unwrap_or(new);
    if new.wall_ms < old.wall_ms {
        let left_ms = old.remaining_ms(now);
        return Err(Refusal::Snapshot(SnapshotRefusal::Locked { left_ms }).into());
    }
    if snapshot.deadlines.lock.is_none_or(|old| old.wall_ms < new.wall_ms) {
        retention_limit::check(tx, new.remaining_ms(now))?;
    }
    snapshot.deadlines.lock = Some(old.extended_to(Deadline::of_lock(now, new.wall_ms)));
    tx.put(&row, &snapshot);
    let hours = new.remaining_ms(now).div_ceil(3_600_000);
    events::record_for_sender(
        tx,
        &format!("locked a snapshot of inode {} for {hours}h", row.root.0),
        wall_ms,
    )?;
    Ok(Outcome::Done)
}

/// Returns the path of a live directory.
fn path_of(rows: &dyn Rows, ino: Ino) -> Result<FsPath, RowsError> {
    let path = lookup::parsed_path_of(rows, ino)?;
    path.ok_or_else(|| key::corrupt(&InodeKey(ino).encode(), "it cannot be reached from the root directory"))
}

/// Returns what clients are told about a snapshot. For a key that may read only a part of it, the totals are those of that part.
pub(crate) fn info(rows: &dyn Rows, row: &SnapshotKey, snapshot: Snapshot) -> Result<SnapshotInfo, RowsError> {
    let directory = path_of(rows, row.root)?;
    let (at, mut total) = (Some(snapshot.moment), key::Total::default());
    let parts = match rows.rights().filter(|_| !paths::allows(rows, Need::READ, &directory)) {
        Some(rights) => {
            let is_readable = |path: &FsPath| rights.history_reach(path) == Reach::Inside;
            let is_top = |path: &FsPath| {
                path.parent_and_name()
                    .is_some_and(|(above, _)| above == directory || !is_readable(&above))
            };
            let histories = rights.grants.iter().filter_map(|grant| history_of(&grant.path));
            Vec::from_iter(histories.filter(|path| directory.holds(path) && is_readable(path) && is_top(path)))
        }
        None => vec![directory.clone()],
    };
    for part in parts {
        if let Some(top) = lookup::descend(rows, row.root, part.names().skip(directory.names().count()), at)?
            && let Some(own) = history::get(rows, &TotalKey(top), at)?
        {
            total.files += own.files;
            total.directories += own.directories;
            total.bytes += own.bytes;
        }
    }
    Ok(SnapshotInfo {
        directory,
        root: row.root,
        name: row.name.clone(),
        moment: snapshot.moment.0,
        created_ms: snapshot.created_ms,
        files: total.files,
        directories: total.directories,
        bytes: total.bytes,
    })
}
