//! Unlinked files and directories that clients may still read.
//!
//! A client that reads a file has tokens for its chunks, which are valid for a short time ([`read_token_ms`]); then it
//! asks the masters again, by the file's inode. So an unlinked file stays whole for as long as a client that reads it
//! needs to come back, and once more each time one does ([`extend`]). When the file is handed to `reclaim`, which
//! deletes it, no client has a token for it, and its chunks are dropped at once.
//!
//! When chunkservers lack space it need not wait: [`reclaim_early`] frees what has waited longest, and files that a
//! client is known to read only if it is told so. A client that reads such a file gets an error, and never other bytes:
//! no number of a chunk or replica is used twice.
//!
//! A client that removes a file which it has open may keep it open ([`keep_open`]): then the file can be written, too, and
//! is never freed early, because its bytes may be all that a running program has. A mount also claims it, because
//! other clients' writes would be deleted with the file, and must therefore fail.
//!
//! A file with hard links can lose its last path while removed directories still have entries for it. It is then kept open in the
//! same way, but becomes an unlinked inode only when `reclaim` removes the last of those entries.
//!
//! In logs of feature level 1, unlinked inodes are reclaimed at once, and garbage chunks wait for tokens
//! that are valid for long.
//!
//! Invariant: an unlinked inode is whole, unless it is in the index of `reclaim` and due.

use gabion_protocol::access::Right;
use gabion_protocol::ids::{Ino, StateTime};
use gabion_protocol::limits::{DEPTH_MAX, KEEP_OPEN_MS, READ_GRACE_MS};
use gabion_protocol::path::FsPath;

use super::totals::Weight;
use crate::access::inodes;
use crate::chunks;
use crate::history::{lookup, trail};
use crate::migrate::levels::Added;
use crate::store::deadlines::{self, TICK_ROWS_MAX};
use crate::store::key::{
    self, Body, ClockKey, DentryKey, ExtentKey, FormerPathKey, HistoryKey, Inode, InodeKey, KeptOpen, KeptOpenKey, Key,
    KeyOnly, Parent, Readers, ReadersKey, ReclaimKey, ReclaimProgressKey, Settings, TrashKey, TreeCopyKey, Unlinked,
    UnlinkedKey,
};
use crate::store::reply::Outcome;
use crate::store::rows::{Rows, RowsError};
use crate::store::tx::Tx;

pub use crate::store::deadlines::read_token_ms;

/// The most inodes that one search examines, whether it looks for files without readers or for holes.
const SCANNED_MAX: usize = 10 * TICK_ROWS_MAX;

/// Returns how long an unlinked file stays for a client that asked for it, in milliseconds: until its tokens have
/// expired, and then long enough for a client that reads slowly.
fn stay_ms(settings: &Settings) -> u64 {
    read_token_ms(settings) + grace_ms(settings)
}

/// Returns the part of [`stay_ms`] that follows the expiry of the tokens.
fn grace_ms(settings: &Settings) -> u64 {
    read_token_ms(settings).min(READ_GRACE_MS)
}

/// Keeps an inode that has just lost its last name, or cannot be restored any more, for clients that read it. `path` is
/// that name, unless it was in a removed directory. Returns whether the inode is kept; if not, the caller passes it to `reclaim`.
pub(crate) fn keep(tx: &mut Tx<'_>, ino: Ino, inode: &Inode, path: Option<&FsPath>) -> Result<bool, RowsError> {
    let settings = tx.world.cluster.settings;
    let replicas = match &inode.body {
        _ if tx.predates(Added::UnlinkedReaders) => return Ok(false),
        Body::File(content) => content.replicas,
        Body::Directory => settings.replicas,
        Body::Link { .. } | Body::Upload(_) => return Ok(false),
    };
    let deadline = tx.now().plus(stay_ms(&settings));
    let is_open = match inode.posix.was_linked {
        true => is_kept_open(tx.rows(), ino, tx.now())?,
        // Only the command that unlinks such a file can begin to keep it open, so the store need not be asked.
        false => matches!(tx.changes().get(&KeptOpenKey(ino).row_key()), Some(Some(_))),
    };
    let bytes = match is_open {
        true => 0,
        false => {
            stop_keeping_linked(tx, ino, inode)?;
            match Weight::of(tx.rows(), ino, inode)?.bytes {
                0 => return Ok(false),
                bytes => bytes.saturating_mul(replicas.into()),
            }
        }
    };
    tx.put(&UnlinkedKey { deadline, ino }, &Unlinked { bytes });
    if let Some(path) = path {
        inodes::remember_path(tx, ino, path, is_open)?;
    }
    Ok(true)
}

/// Keeps a file that this command unlinks open from this moment on.
pub(crate) fn keep_open(tx: &mut Tx<'_>, file: Ino) {
    let (until, claimed_by) = (tx.now().plus(KEEP_OPEN_MS), tx.command.claimant());
    tx.put(&KeptOpenKey(file), &KeptOpen { until, claimed_by });
}

/// Keeps a new file open that has no name. It counts as being at `path`.
///
/// Its row in the index of unlinked inodes has the same deadline as its [`KeptOpen`]. That is how [`take_unnamed`] finds the row.
pub(crate) fn keep_unnamed(tx: &mut Tx<'_>, ino: Ino, path: &FsPath) -> Result<(), RowsError> {
    let deadline = tx.now().plus(KEEP_OPEN_MS);
    keep_open(tx, ino);
    tx.put(&UnlinkedKey { deadline, ino }, &Unlinked { bytes: 0 });
    inodes::remember_path(tx, ino, path, true)
}

/// Stops keeping a file from [`keep_unnamed`], which is about to get a name. Returns `false` if `ino` is no such file.
pub(crate) fn take_unnamed(tx: &mut Tx<'_>, ino: Ino) -> Result<bool, RowsError> {
    let is_taken = is_kept_open(tx.rows(), ino, tx.now())? && remove_unnamed_row(tx, ino)?;
    if is_taken {
        stop_keeping(tx, ino)?;
    }
    Ok(is_taken)
}

/// Deletes the index row of a file from [`keep_unnamed`], and returns whether there was one.
fn remove_unnamed_row(tx: &mut Tx<'_>, ino: Ino) -> Result<bool, RowsError> {
    match tx.get(&KeptOpenKey(ino))?.filter(|_| !tx.predates(Added::Posix)) {
        Some(KeptOpen { until: deadline, .. }) => tx.remove(&UnlinkedKey { deadline, ino }),
        None => Ok(false),
    }
}

/// Keeps a file that is kept open for `ms` from this moment on.
pub(crate) fn renew(tx: &mut Tx<'_>, ino: Ino, ms: u64) -> Result<(), RowsError> {
    let until = tx.now().plus(ms);
    if remove_unnamed_row(tx, ino)? {
        // Tokens for a file that is given up may still be valid.
        let deadline = match ms {
            0 => tx.now().plus(stay_ms(&tx.world.cluster.settings)),
            _ => until,
        };
        tx.put(&UnlinkedKey { deadline, ino }, &Unlinked { bytes: 0 });
    }
    let kept = tx.require(&KeptOpenKey(ino))?;
    tx.put(&KeptOpenKey(ino), &KeptOpen { until, ..kept });
    Ok(())
}

/// Returns whether `file` is kept open, and no other client than the sender of the command has claimed it.
pub(crate) fn is_open_to_sender(tx: &Tx<'_>, file: Ino) -> Result<bool, RowsError> {
    let is_sender = |id| tx.command.client.is_none_or(|client| client.session.client() == id);
    let kept = tx.get(&KeptOpenKey(file))?;
    Ok(kept.is_some_and(|kept| kept.until > tx.now() && kept.claimed_by.is_none_or(is_sender)))
}

/// Deletes the rows that keep an inode for the clients that use it.
fn stop_keeping(tx: &mut Tx<'_>, ino: Ino) -> Result<(), RowsError> {
    tx.remove(&ReadersKey(ino))?;
    tx.remove(&KeptOpenKey(ino))?;
    tx.remove(&FormerPathKey(ino))?;
    Ok(())
}

/// Deletes the rows that a file may have from a time when all its names were in removed directories.
pub(crate) fn stop_keeping_linked(tx: &mut Tx<'_>, ino: Ino, inode: &Inode) -> Result<(), RowsError> {
    match inode.posix.was_linked {
        true => stop_keeping(tx, ino),
        false => Ok(()),
    }
}

/// Returns whether `file` is unlinked and a client keeps it open beyond the state time `now`.
pub(crate) fn is_kept_open(rows: &dyn Rows, file: Ino, now: StateTime) -> Result<bool, RowsError> {
    Ok(key::get(rows, &KeptOpenKey(file))?.is_some_and(|kept| kept.until > now))
}

/// Passes unlinked inodes to `reclaim` that no client has asked for in time, at most `limit`. Returns whether more are
/// due.
pub(crate) fn expire(tx: &mut Tx<'_>, swept: &mut StateTime, limit: usize) -> Result<bool, RowsError> {
    let (due, more) = deadlines::due::<UnlinkedKey>(tx, swept, limit)?;
    for row in due {
        let until = match is_kept_open(tx.rows(), row.ino, tx.now())? {
            // Not until its end: the client may give it up at any time.
            true => Some(tx.now().plus(stay_ms(&tx.world.cluster.settings).max(1))),
            false => tx.get(&ReadersKey(row.ino))?.map(|readers| readers.until),
        };
        match until {
            Some(until) if until > tx.now() => {
                let unlinked = tx.require(&row)?;
                tx.delete(&row);
                let later = UnlinkedKey { deadline: until, ..row };
                tx.put(&later, &unlinked);
            }
            Some(_) | None => give_up(tx, row)?,
        }
    }
    Ok(more)
}

/// Has an unlinked inode reclaimed from this moment on.
fn give_up(tx: &mut Tx<'_>, row: UnlinkedKey) -> Result<(), RowsError> {
    let (deadline, ino) = (tx.now(), row.ino);
    tx.delete(&row);
    stop_keeping(tx, ino)?;
    tx.put(&ReclaimKey { deadline, ino }, &KeyOnly);
    Ok(())
}

/// Where the parents of an inode lead.
pub(crate) enum Top {
    /// To the root: the inode has a path.
    Root,
    /// To an inode without a name, which may be the inode itself.
    Unnamed { ino: Ino, is_upload: bool },
    /// Nowhere: the inode is gone, or a directory above it is reclaimed already and it will follow.
    Gone,
}

/// Returns where the parents of `ino` lead.
pub(crate) fn top_of(rows: &dyn Rows, mut ino: Ino) -> Result<Top, RowsError> {
    for _ in 0..=DEPTH_MAX {
        if ino == Ino::ROOT {
            return Ok(Top::Root);
        }
        let Some(inode) = lookup::inode_by_number(rows, ino)? else {
            break;
        };
        if inode.parent.ino == Parent::NOWHERE {
            let is_upload = matches!(inode.body, Body::Upload(_));
            return Ok(Top::Unnamed { ino, is_upload });
        }
        ino = inode.parent.ino;
    }
    Ok(Top::Gone)
}

/// Returns the unlinked inode that `ino` is, or is below of, if it cannot be restored; `None` for all others.
fn lost_top(rows: &dyn Rows, ino: Ino) -> Result<Option<Ino>, RowsError> {
    let Top::Unnamed { ino, is_upload: false } = top_of(rows, ino)? else {
        return Ok(None);
    };
    let is_lost = key::get(rows, &TrashKey(ino))?.is_none() && !is_being_built(rows, ino)?;
    Ok(is_lost.then_some(ino))
}

/// Returns whether `ino` has no name yet because a directory is being copied to it.
fn is_being_built(rows: &dyn Rows, ino: Ino) -> Result<bool, RowsError> {
    let copies = key::scan_prefix::<TreeCopyKey>(rows, TreeCopyKey::ALL, usize::MAX)?;
    Ok(copies.iter().any(|(_, copy)| copy.root == ino))
}

/// Keeps the unlinked file `ino`, which a client reads, for longer. Does nothing for other inodes.
pub(crate) fn extend(tx: &mut Tx<'_>, ino: Ino) -> Result<Outcome, RowsError> {
    if let Some(top) = lost_top(tx.rows(), ino)? {
        let until = tx.now().plus(stay_ms(&tx.world.cluster.settings));
        tx.put(&ReadersKey(top), &Readers { until });
    }
    Ok(Outcome::Done)
}

/// Frees at least `bytes` of data that waits for readers, if there is so much: garbage chunks first, then unlinked
/// files, the oldest first. Those that a client has asked for since are freed only if `with_readers`. Returns whether
/// there was too much for one command.
pub(crate) fn reclaim_early(tx: &mut Tx<'_>, bytes: u64, with_readers: bool) -> Result<Outcome, RowsError> {
    if crate::store::restored::is_open(tx.rows())? {
        return Ok(Outcome::Ticked {
            now: tx.now(),
            more: false,
        });
    }
    let (mut freed, mut more) = chunks::drop_early(tx, bytes, TICK_ROWS_MAX)?;
    let oldest = oldest(tx.rows(), SCANNED_MAX)?;
    let (is_cut, mut given_up) = (oldest.len() == SCANNED_MAX, 0);
    for (row, unlinked) in oldest {
        if freed >= bytes {
            more = false;
            break;
        }
        if given_up == TICK_ROWS_MAX {
            more = true;
            break;
        }
        if is_kept_open(tx.rows(), row.ino, tx.now())? {
            continue;
        }
        if with_readers || !is_read(tx.rows(), row.ino, tx.now())? {
            give_up(tx, row)?;
            freed = freed.saturating_add(unlinked.bytes);
            given_up += 1;
            more |= is_cut;
        }
    }
    Ok(Outcome::Ticked { now: tx.now(), more })
}

/// Returns at most `limit` unlinked inodes, those that have waited longest for readers first.
fn oldest(rows: &dyn Rows, limit: usize) -> Result<Vec<(UnlinkedKey, Unlinked)>, RowsError> {
    let clock = key::get(rows, &ClockKey)?.unwrap_or_default();
    let first = UnlinkedKey::prefix(clock.swept.trash);
    key::scan(rows, &first, &key::prefix_end(UnlinkedKey::ALL), limit)
}

/// Returns whether a client has asked for an unlinked inode, so that it stays beyond the state time `now`.
fn is_read(rows: &dyn Rows, ino: Ino, now: StateTime) -> Result<bool, RowsError> {
    Ok(key::get(rows, &ReadersKey(ino))?.is_some_and(|readers| readers.until > now))
}

/// Which data waits for readers, and could be freed early.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Waiting {
    /// Whether there is data that no client is known to read.
    pub unread: bool,
    /// Whether there is an unlinked file or directory that a client reads.
    pub read: bool,
}

/// Returns which data waits for readers. Checks a bounded
/// number of rows.
///
/// # Errors
/// [`RowsError`] if the store fails or a row is damaged.
pub fn waiting(rows: &dyn Rows) -> Result<Waiting, RowsError> {
    if crate::store::restored::is_open(rows)? {
        return Ok(Waiting::default());
    }
    let now = lookup::now(rows)?;
    let mut found = Waiting {
        unread: !chunks::waiting(rows, 1)?.is_empty(),
        read: false,
    };
    for (row, _) in oldest(rows, SCANNED_MAX)? {
        if is_kept_open(rows, row.ino, now)? {
            continue;
        }
        match is_read(rows, row.ino, now)? {
            true => found.read = true,
            false => found.unread = true,
        }
        if found.unread {
            break;
        }
    }
    Ok(found)
}

/// Returns how many bytes are freed when the first `limit` unlinked inodes are reclaimed, with all replicas counted. This is an
/// upper bound, because other files may share the chunks, and only a limited number of files is searched for holes.
///
/// # Errors
/// [`RowsError`] if the store fails or a row is damaged.
pub fn bytes(rows: &dyn Rows, limit: usize) -> Result<u64, RowsError> {
    let (mut sum, mut budget) = (0u64, SCANNED_MAX);
    for (UnlinkedKey { ino, .. }, Unlinked { mut bytes }) in oldest(rows, limit)? {
        if bytes > 0 && budget > 0 {
            budget -= 1;
            // The row has the length, multiplied by the number of replicas.
            let length = Weight::of(rows, ino, &key::require(rows, &InodeKey(ino))?)?.bytes;
            let replicas = bytes / length.max(1);
            bytes = bytes.saturating_sub(hole_bytes(rows, ino, &mut budget)?.saturating_mul(replicas));
        }
        sum = sum.saturating_add(bytes);
    }
    Ok(sum)
}

/// Returns the bytes in the holes of the files at or below `top`. Each directory entry that is read reduces `budget` by one.
fn hole_bytes(rows: &dyn Rows, top: Ino, budget: &mut usize) -> Result<u64, RowsError> {
    let (mut sum, mut unvisited) = (0u64, vec![top]);
    while let Some(ino) = unvisited.pop() {
        match key::require(rows, &InodeKey(ino))?.body {
            Body::File(content) => sum = sum.saturating_add(content.holes),
            Body::Directory if *budget > 0 => {
                let entries = key::scan_prefix::<DentryKey>(rows, &DentryKey::prefix(ino), *budget)?;
                *budget -= entries.len();
                unvisited.extend(entries.iter().map(|(_, entry)| entry.ino));
            }
            Body::Directory | Body::Link { .. } | Body::Upload(_) => {}
        }
    }
    Ok(sum)
}

/// Returns whether a snapshot may show other bytes under the inode `ino` than the live file has.
///
/// # Errors
/// [`RowsError`] if the store fails or a row is damaged.
pub fn has_past_bytes(rows: &dyn Rows, ino: Ino) -> Result<bool, RowsError> {
    let in_history = [HistoryKey::ALL, &ExtentKey::prefix(ino)].concat();
    Ok(!key::scan_prefix::<HistoryKey>(rows, &in_history, 1)?.is_empty())
}

/// A file that a client continues to read after it was unlinked.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OpenFile {
    /// Its inode.
    pub inode: Inode,
    /// Whether [`crate::apply::command::Command::ExtendUnlinked`] must keep the file before a token for it is issued.
    pub needs_extension: bool,
}

/// Returns the file `ino`, with or without a name, if it is whole: of one that is being reclaimed, the missing parts
/// would read as zeros. A confined key must have the right to read it.
///
/// # Errors
/// [`RowsError`] if the store fails or a row is damaged.
pub fn open_file(rows: &dyn Rows, ino: Ino) -> Result<Option<OpenFile>, RowsError> {
    let Some(inode) = lookup::inode_by_number(rows, ino)? else {
        return Ok(None);
    };
    if !matches!(inode.body, Body::File(_)) || key::get(rows, &ReclaimProgressKey(ino))?.is_some() {
        return Ok(None);
    }
    if !inodes::allows(rows, ino, Right::Read)? {
        return Ok(None);
    }
    let needs_extension = match (lost_top(rows, ino)?, lookup::cluster(rows)?) {
        (Some(top), Some(cluster)) => {
            // The client may come back only after its new tokens have expired, so most of the grace period must remain.
            // Requiring all of it would cost a log entry for every request.
            let needed_ms = stay_ms(&cluster.settings) - grace_ms(&cluster.settings) / 4;
            !is_read(rows, top, lookup::now(rows)?.plus(needed_ms))?
        }
        _ => false,
    };
    Ok(Some(OpenFile { inode, needs_extension }))
}

/// Stores an inode that has lost its name, to be reclaimed from `deadline` on.
pub(crate) fn put(tx: &mut Tx<'_>, ino: Ino, inode: Inode, deadline: StateTime) {
    unname(tx, ino, inode);
    tx.put(&ReclaimKey { deadline, ino }, &KeyOnly);
}

/// Stores an inode that has lost its name. The caller must add a row that says when it is reclaimed.
pub(super) fn unname(tx: &mut Tx<'_>, ino: Ino, mut inode: Inode) {
    let since = tx.moment();
    let directory = std::mem::replace(&mut inode.parent.ino, Parent::NOWHERE);
    // It has stayed in its directory until that was reclaimed.
    if directory != Parent::NOWHERE {
        let name = inode.parent.name.clone();
        trail::leave(tx, &mut inode, (directory, &name));
    }
    inode.parent.since = since;
    inode.since = since;
    tx.put(&InodeKey(ino), &inode);
}
