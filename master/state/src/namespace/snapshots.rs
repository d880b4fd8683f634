//! Snapshots: what a directory held at a revision, recorded under a name in one small log entry.
//!
//! A snapshot is a name, a directory and a revision; nothing is copied. Before a value changes, it is stored in history
//! (`history::preserve`), from where the snapshot reads it (`history::read`). A snapshot belongs to the directory
//! itself: it moves with the directory, and is read at `DIRECTORY/.snapshot/NAME/…`.
//!
//! A directory that has snapshots, or holds one that has, cannot be removed, because its snapshots could not be reached
//! and would still take space. HDFS has the same rule; the user removes the snapshots first, or keeps the directory.
//!
//! Copies that take several steps keep a revision in the same way (`tree_copies`, `file_copies`).
//!
//! Invariants: the snapshot references are exactly those of the snapshots and the copies in progress, in the order of
//! their revisions; what only a removed snapshot saw stays in history no longer than pruning takes.

use gabion_protocol::access::{Reach, Right};
use gabion_protocol::ids::Ino;
use gabion_protocol::limits::{SNAPSHOT_DIRECTORY, SNAPSHOTS_MAX};
use gabion_protocol::messages::master::{AuditAction, Entry, SnapshotAfter, SnapshotInfo, SnapshotPage};
use gabion_protocol::path::FsPath;

use super::names;
use super::symlinks::{self, FinalSymlink, PathEnd, ResolvedPath};
use super::totals::Weight;
use crate::access::audit;
use crate::access::paths::{self, Need};
use crate::commands::client_command::rules;
use crate::commands::command::ClientCommand;
use crate::commands::reply::{Outcome, Refusal};
use crate::history::preserve;
use crate::history::{self, SnapshotScope};
use crate::key::{
    self, HistoryKey, Inode, InodeKey, Key, Pruning, PruningKey, Revision, Snapshot, SnapshotKey, SnapshotRef,
    SnapshotRefsKey, TotalKey,
};
use crate::lookup;
use crate::replication::chunks;
use crate::rows::{Rows, RowsError};
use crate::tx::{ApplyError, Tx};

/// What creating or removing a snapshot needs. It is more than `write`, so that a stolen key cannot destroy the snapshots too.
const MANAGE: Need = Need::Entry(Right::Manage);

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
        Ok(if self.is_bare { paths::bare(entry) } else { entry })
    }
}

/// What a path leads to, live or in a snapshot.
#[expect(clippy::large_enum_variant, reason = "nearly every path leads to an entry")]
pub(crate) enum ResolvedEntry {
    /// A file, directory or symlink: live, or as of a revision.
    Entry(Place),
    /// The virtual directory that lists the snapshots of the directory `root`.
    List { root: Ino },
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
        PathEnd::Snapshots { root } => Ok(ResolvedEntry::List { root }),
        PathEnd::Missing(path) => Err(Refusal::NotFound { path }.into()),
        PathEnd::Blocked(path) => Err(Refusal::NotDirectory { path }.into()),
    }
}

/// Returns the path at which the snapshot `name` of a directory is read.
fn place(directory: &FsPath, name: &str) -> Result<FsPath, Refusal> {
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
    let snapshot = Snapshot {
        moment: add_snapshot_ref(tx, row.root, None)?.moment,
        created_ms: wall_ms,
    };
    tx.put(&row, &snapshot);
    let info = info(tx.rows(), &row, snapshot)?;
    Ok(Outcome::Snapshot(info))
}

/// Removes a snapshot. What only it saw is deleted from history in steps.
pub(crate) fn remove(tx: &mut Tx<'_>, path: &FsPath, name: &str) -> Result<Outcome, ApplyError> {
    let path = &symlinks::resolve_writable(tx.rows(), path, FinalSymlink::Follow, MANAGE)?;
    let shown = place(path, name)?;
    let row = SnapshotKey {
        root: names::find(tx.rows(), path)?.ino,
        name: name.to_owned(),
    };
    let Some(snapshot) = tx.get(&row)? else {
        return Err(Refusal::NotFound { path: shown }.into());
    };
    let total = history::require(tx.rows(), &TotalKey(row.root), Some(snapshot.moment))?;
    audit::record(
        tx,
        AuditAction::RemoveSnapshot,
        (&shown, None),
        Weight::of_directory(&total),
    )?;
    tx.delete(&row);
    let pin = SnapshotRef {
        moment: snapshot.moment,
        root: row.root,
    };
    remove_snapshot_ref(tx, pin)?;
    Ok(Outcome::Done)
}

/// Adds a snapshot reference, which keeps what the directory `root` holds after this command; or, if `at` is the
/// revision of a snapshot, a second one for that snapshot. Refuses it if there are as many as are possible.
pub(crate) fn add_snapshot_ref(tx: &mut Tx<'_>, root: Ino, at: Option<Revision>) -> Result<SnapshotRef, ApplyError> {
    let mut pins = preserve::pins(tx.rows())?;
    if pins.live.len() >= SNAPSHOTS_MAX {
        return Err(Refusal::TooManySnapshots.into());
    }
    let moment = tx.moment();
    let (place, pin) = match pins.live.iter().position(|pin| Some(pin.moment) == at) {
        Some(place) => (place, pins.live[place]),
        None => (pins.live.len(), SnapshotRef { moment, root }),
    };
    pins.live.insert(place, pin);
    tx.put(&SnapshotRefsKey, &pins);
    Ok(pin)
}

/// Removes a snapshot reference, and has history pruned. Other references may keep the same revision.
pub(crate) fn remove_snapshot_ref(tx: &mut Tx<'_>, pin: SnapshotRef) -> Result<(), RowsError> {
    let mut pins = preserve::pins(tx.rows())?;
    if let Some(place) = pins.live.iter().position(|live| *live == pin) {
        pins.live.remove(place);
    }
    if pins.live.is_empty() {
        tx.delete(&SnapshotRefsKey);
    } else {
        tx.put(&SnapshotRefsKey, &pins);
    }
    let begun = tx.get(&PruningKey)?;
    let pruning = Pruning {
        again: begun.is_some(),
        last: begun.map(|begun| begun.last).unwrap_or_default(),
    };
    tx.put(&PruningKey, &pruning);
    Ok(())
}

/// Deletes old values from history that no snapshot sees, checking at most `limit` rows. Returns whether more is to be
/// done.
pub(crate) fn prune(tx: &mut Tx<'_>, limit: usize) -> Result<bool, RowsError> {
    let Some(mut pruning) = tx.get(&PruningKey)? else {
        return Ok(false);
    };
    let pins = preserve::pins(tx.rows())?.live;
    let after = match pruning.last.as_slice() {
        [] => None,
        last => Some(key::decode::<HistoryKey>(last)?),
    };
    let page = key::scan_after(tx.rows(), HistoryKey::ALL, after.as_ref(), limit)?;
    let is_last = page.len() < limit;
    // The walk uses the rows as they were before this command: what the same tick has reclaimed goes into history
    // only at its end, and until then its parents could not be found.
    let mut reach = SnapshotScope::new(tx.base());
    for (row, past) in &page {
        if preserve::is_seen(&mut reach, &pins, &row.key, past.since, Some(row.until))? {
            continue;
        }
        if let Some(chunk) = preserve::chunk_of(&row.key, past)? {
            chunks::remove_reference(tx, chunk)?;
        }
        tx.delete(row);
    }
    match page.last() {
        Some((last, _)) if !is_last => pruning.last = last.encode(),
        // Another snapshot was removed meanwhile, and what only that saw may lie before this place.
        _ if pruning.again => pruning = Pruning::default(),
        _ => {
            tx.delete(&PruningKey);
            return Ok(false);
        }
    }
    tx.put(&PruningKey, &pruning);
    Ok(true)
}

/// Returns the path of a live directory.
fn path_of(rows: &dyn Rows, ino: Ino) -> Result<FsPath, RowsError> {
    let path = lookup::path_of(rows, ino)?.and_then(|path| FsPath::parse(&path).ok());
    path.ok_or_else(|| key::corrupt(&InodeKey(ino).encode(), "it cannot be reached from the root directory"))
}

/// Returns what clients are told about a snapshot.
fn info(rows: &dyn Rows, row: &SnapshotKey, snapshot: Snapshot) -> Result<SnapshotInfo, RowsError> {
    let total = history::require(rows, &TotalKey(row.root), Some(snapshot.moment))?;
    Ok(SnapshotInfo {
        directory: path_of(rows, row.root)?,
        root: row.root,
        name: row.name.clone(),
        moment: snapshot.moment.0,
        created_ms: snapshot.created_ms,
        files: total.files,
        directories: total.directories,
        bytes: total.bytes,
    })
}

/// Returns at most `limit` snapshots after `after`, of the directory `of` or of all, in the order of the directories'
/// inode numbers and of names. A confined key gets only the snapshots of directories that it may read.
pub(crate) fn page(
    rows: &dyn Rows,
    of: Option<&FsPath>,
    after: Option<&SnapshotAfter>,
    limit: usize,
) -> Result<SnapshotPage, ApplyError> {
    let prefix = match of {
        Some(path) => {
            let path = symlinks::walk(rows, path, FinalSymlink::Follow)?.path;
            SnapshotKey::prefix(names::find(rows, &path)?.ino)
        }
        None => SnapshotKey::ALL.to_vec(),
    };
    let after = after.map(|after| SnapshotKey {
        root: after.root,
        name: after.name.clone(),
    });
    let scanned = if rows.rights().is_some() {
        SNAPSHOTS_MAX
    } else {
        limit.saturating_add(1)
    };
    let mut snapshots = Vec::new();
    for (row, snapshot) in key::scan_after(rows, &prefix, after.as_ref(), scanned)? {
        let info = info(rows, &row, snapshot)?;
        if paths::allows(rows, Need::READ, &info.directory) {
            snapshots.push(info);
        }
    }
    let more = key::cut(&mut snapshots, limit);
    Ok(SnapshotPage { snapshots, more })
}
