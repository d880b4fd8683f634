//! Compaction: copies extents of a file into one new chunk, so that small chunks and mostly overwritten ones can be deleted.
//!
//! [`gather`] records the extents in a [`Compaction`] row and opens a chunk, whose replicas have rows before any chunkserver
//! creates a file. The servers write the replicas from the old chunks. [`exchange`] then seals the chunk, and points the file
//! to it wherever the file still has the recorded bytes. [`give_up`] makes it garbage instead. A new leader continues from the
//! rows.
//!
//! A compaction changes where bytes are stored, and nothing else: length, checksum, version, times, quotas and totals
//! stay, and write leases do not matter. The old extents go as with an overwrite: a snapshot keeps those that it sees,
//! and a chunk becomes garbage with the last extent that names it, and waits until the tokens of its readers have
//! expired.
//!
//! Invariants:
//! * a file gets a large chunk only when all replicas that it wants are written, with the length and CRC that follow
//!   from the small chunks;
//! * each [`Compaction`] row has its open chunk, and is deleted when that is sealed or given up;
//! * a [`Fragmented`] row belongs to a file that exists.

mod replacements;

use gabion_protocol::ids::{ChunkId, Ino, ServerId, StateTime};
use gabion_protocol::limits::{CHUNK_BYTES_MAX, COMPACTION_INPUTS_MAX, COMPACTIONS_MAX};
use gabion_protocol::messages::master::Seal;

use crate::chunks;
use crate::history::slot::Slot;
use crate::history::{SnapshotScope, lookup};
use crate::migrate::levels::Added;
use crate::namespace::names;
use crate::store::assertions::deduct;
use crate::store::key::{
    self, Body, ChunkKey, Compaction, CompactionKey, Content, Extent, ExtentKey, Fragmented, FragmentedKey, Gathered,
    InodeKey, InputExtent, Key as _, Revision,
};
use crate::store::reply::{Outcome, Refusal};
use crate::store::rows::{Rows, RowsError};
use crate::store::tx::{ApplyError, Tx, at_most};

pub use crate::chunks::plans::{CompactionPlan, CompactionStep, GatherPlan};

/// The fewest adjacent extents that are worth merging. With fewer, reads are fast enough.
pub const RUN_MIN: usize = 8;

/// Carries out a step that the leader proposed.
pub(crate) fn run(tx: &mut Tx<'_>, step: &CompactionStep) -> Result<Outcome, ApplyError> {
    match step {
        CompactionStep::Begin(plan) => begin(tx, plan)?,
        CompactionStep::Gather { plan, begun_us } => gather(tx, plan, *begun_us)?,
        CompactionStep::Commit { seal } => exchange(tx, seal)?,
        CompactionStep::Abort { chunk } => give_up(tx, *chunk)?,
        CompactionStep::MarkFileDone { file, changed } => settle(tx, *file, *changed)?,
    }
    Ok(Outcome::Done)
}

/// Records that `file` may consist of small chunks, if it has at least [`RUN_MIN`] extents and one of `seals`, which
/// were just put into it, is small.
pub(super) fn mark_fragmented(tx: &mut Tx<'_>, file: Ino, content: &Content, seals: &[Seal]) -> Result<(), RowsError> {
    let is_small = |seal: &Seal| seal.length <= content.chunk_bytes / 2;
    if content.extents >= RUN_MIN as u64 && seals.iter().any(is_small) {
        mark(tx, file)?;
    }
    Ok(())
}

/// Records that `file` has just lost bytes, if the chunks that it still uses may hold some of them.
pub(super) fn mark_overwritten(tx: &mut Tx<'_>, file: Ino, content: &Content) -> Result<(), RowsError> {
    if may_have_waste(content) && !tx.predates(Added::Gather) {
        mark(tx, file)?;
    }
    Ok(())
}

/// Returns whether compaction should look for unused bytes in the chunks of a file. A file keeps a known checksum until a
/// part of it is overwritten or cut off.
#[must_use]
pub fn may_have_waste(content: &Content) -> bool {
    content.crc.is_none() && content.extents > 0
}

fn mark(tx: &mut Tx<'_>, file: Ino) -> Result<(), RowsError> {
    let changed = tx.now();
    if tx.get(&FragmentedKey(file))?.is_none_or(|row| row.changed != changed) {
        tx.put(&FragmentedKey(file), &Fragmented { changed });
    }
    Ok(())
}

/// Begins to compact the run of `plan`, which must consist of whole, adjacent extents. Only old logs contain this step.
fn begin(tx: &mut Tx<'_>, plan: &CompactionPlan) -> Result<(), ApplyError> {
    let file = plan.file;
    let content = admit(tx, file)?;
    let changed = Refusal::ExtentsChanged { file };
    let pieces = pieces(tx.rows(), file, plan.from, plan.to)?.ok_or_else(|| changed.clone())?;
    let row = Compaction {
        file,
        offset: plan.from,
        pieces,
        gathered: None,
    };
    if row.pieces.len() < 2 || row.length() > bytes_max(&content) {
        return Err(changed.into());
    }
    open(tx, &row, &content, &plan.targets)
}

/// Begins to compact the extents that lie within the ranges of `plan`. The file may have changed since the plan was made, so
/// this takes whichever extents are there, as far as they fit into one chunk.
fn gather(tx: &mut Tx<'_>, plan: &GatherPlan, begun_us: u64) -> Result<(), ApplyError> {
    let file = plan.file;
    at_most(plan.ranges.len(), COMPACTION_INPUTS_MAX)?;
    let content = admit(tx, file)?;
    let (mut offset, mut pieces, mut gaps) = (None, Vec::new(), Vec::new());
    let (mut end, mut room) = (0, bytes_max(&content));
    for range in &plan.ranges {
        let limit = COMPACTION_INPUTS_MAX - pieces.len();
        for (start, extent) in extents_between(tx.rows(), file, range.start.max(end), range.end, limit)? {
            if extent.length <= room.min(range.end - start) {
                gaps.push(if offset.is_some() { start - end } else { 0 });
                pieces.push(InputExtent::from(&extent));
                offset.get_or_insert(start);
                (end, room) = (start + extent.length, room - extent.length);
            }
        }
    }
    let row = Compaction {
        file,
        offset: offset.ok_or(Refusal::ExtentsChanged { file })?,
        pieces,
        gathered: Some(Gathered { gaps, begun_us }),
    };
    open(tx, &row, &content, &plan.targets)
}

/// Returns the content of `file`, if another compaction of it may begin.
fn admit(tx: &mut Tx<'_>, file: Ino) -> Result<Content, ApplyError> {
    at_most(under_way(tx.rows())?.len() + 1, COMPACTIONS_MAX)?;
    names::reachable(tx, file)
}

/// Returns the length of the longest chunk that compaction may create for a file.
#[must_use]
pub fn bytes_max(content: &Content) -> u64 {
    content.chunk_bytes.min(CHUNK_BYTES_MAX)
}

/// Stores `row`, and opens its chunk on `targets`.
fn open(tx: &mut Tx<'_>, row: &Compaction, content: &Content, targets: &[ServerId]) -> Result<(), ApplyError> {
    let granted = chunks::open(tx, row.file, content.replicas, targets)?;
    chunks::check_enough_servers(granted.replicas.len(), content.replicas)?;
    tx.put(&CompactionKey(granted.chunk), row);
    Ok(())
}

/// Returns at most `limit` extents of `file` that begin at the offset `from` or later, and before `to`.
fn extents_between(
    rows: &dyn Rows,
    file: Ino,
    from: u64,
    to: u64,
    limit: usize,
) -> Result<Vec<(u64, Extent)>, RowsError> {
    if from >= to || limit == 0 {
        return Ok(Vec::new());
    }
    let at = |offset| ExtentKey::at(file, offset).encode();
    let found = key::scan::<ExtentKey>(rows, &at(from), &at(to), limit)?;
    Ok(found.into_iter().map(|(key, extent)| (key.offset, extent)).collect())
}

/// Returns the extents between the offsets `from` and `to`, or `None` if they do not fill that range exactly or are too
/// many.
fn pieces(rows: &dyn Rows, file: Ino, from: u64, to: u64) -> Result<Option<Vec<InputExtent>>, RowsError> {
    let found = extents_between(rows, file, from, to, COMPACTION_INPUTS_MAX + 1)?;
    let mut next = from;
    for (offset, extent) in &found {
        if *offset != next {
            return Ok(None);
        }
        next = offset.saturating_add(extent.length);
    }
    let fits = next == to && found.len() <= COMPACTION_INPUTS_MAX;
    Ok(fits.then(|| found.iter().map(|(_, extent)| InputExtent::from(extent)).collect()))
}

/// Returns the extents that the chunk of the compaction `row` would replace at this moment.
fn replaceable(rows: &dyn Rows, row: &Compaction) -> Result<Vec<replacements::Unchanged>, RowsError> {
    if row.gathered.is_none() {
        let end = row.offset.saturating_add(row.length());
        if pieces(rows, row.file, row.offset, end)?.as_ref() != Some(&row.pieces) {
            return Ok(Vec::new());
        }
    }
    let mut current = Vec::new();
    for range in row.ranges() {
        let limit = replacements::EXAMINED_MAX - current.len();
        current.extend(extents_between(rows, row.file, range.start, range.end, limit)?);
    }
    Ok(replacements::unchanged(row, &current))
}

/// Returns whether the chunk of the compaction `row` can still be built, and would replace anything.
///
/// # Errors
/// [`RowsError`] if the store fails or a row is damaged.
pub fn is_current(rows: &dyn Rows, row: &Compaction) -> Result<bool, RowsError> {
    for piece in &row.pieces {
        if key::get(rows, &ChunkKey(piece.chunk))?.is_none() {
            return Ok(false);
        }
    }
    Ok(!replaceable(rows, row)?.is_empty())
}

/// Seals a new chunk of which all replicas are written, and puts it into its file in place of the extents that it has copied.
fn exchange(tx: &mut Tx<'_>, seal: &Seal) -> Result<(), ApplyError> {
    let chunk = seal.chunk;
    let row = tx.get(&CompactionKey(chunk))?.ok_or(Refusal::ChunkNotOpen { chunk })?;
    let content = names::reachable(tx, row.file)?;
    let made = tx.require(&ChunkKey(chunk))?;
    // Comparing numbers is enough: `chunks::seal` below refuses members that are named twice or have no replica of the
    // chunk.
    let all = made.replicas.len() == seal.members.len() && seal.members.len() == usize::from(content.replicas);
    if !all || made.wanted != content.replicas {
        return Err(Refusal::ReplicasChanged { chunk }.into());
    }
    let is_right = seal.length == row.length() && row.crc().is_none_or(|crc| crc == seal.crc);
    if !is_right {
        return Err(Refusal::ReplicaDiffers { chunk }.into());
    }
    let old = replaceable(tx.rows(), &row)?;
    if old.is_empty() {
        return Err(Refusal::ExtentsChanged { file: row.file }.into());
    }
    for unchanged in &old {
        tx.delete(&ExtentKey::at(row.file, unchanged.offset));
        chunks::remove_reference(tx, unchanged.extent.chunk)?;
    }
    chunks::seal(tx, seal, row.file)?;
    let new = replacements::extents(&old, seal, tx.moment());
    for (number, (offset, extent)) in new.iter().enumerate() {
        // The seal has counted the first reference.
        if number > 0 {
            chunks::add_reference(tx, chunk)?;
        }
        tx.put(&ExtentKey::at(row.file, *offset), extent);
    }
    tx.delete(&CompactionKey(chunk));
    // Read again: removing references may have changed the inode's count of degraded chunks.
    let mut inode = tx.require(&InodeKey(row.file))?;
    if let Body::File(content) = &mut inode.body {
        content.extents = deduct(content.extents, (old.len() - new.len()) as u64);
    }
    inode.since = tx.moment();
    tx.put(&InodeKey(row.file), &inode);
    Ok(())
}

/// Gives a compaction up and makes its large chunk garbage. Does nothing if the compaction has ended already.
fn give_up(tx: &mut Tx<'_>, chunk: ChunkId) -> Result<(), RowsError> {
    if tx.remove(&CompactionKey(chunk))? {
        chunks::abandon(tx, chunk)?;
    }
    Ok(())
}

/// Deletes the [`Fragmented`] row of `file`, unless the file has changed after `changed`.
fn settle(tx: &mut Tx<'_>, file: Ino, changed: StateTime) -> Result<(), RowsError> {
    if tx.get(&FragmentedKey(file))?.is_some_and(|row| row.changed == changed) {
        tx.delete(&FragmentedKey(file));
    }
    Ok(())
}

/// Returns the compactions in progress, each with its large chunk.
///
/// # Errors
/// [`RowsError`] if the store fails or a row is damaged.
pub fn under_way(rows: &dyn Rows) -> Result<Vec<(ChunkId, Compaction)>, RowsError> {
    let found = key::scan_prefix::<CompactionKey>(rows, CompactionKey::ALL, COMPACTIONS_MAX)?;
    Ok(found.into_iter().map(|(CompactionKey(id), row)| (id, row)).collect())
}

/// Returns the compaction that `chunk` is made for, if there is one.
///
/// # Errors
/// [`RowsError`] if the store fails or a row is damaged.
pub fn of(rows: &dyn Rows, chunk: ChunkId) -> Result<Option<Compaction>, RowsError> {
    key::get(rows, &CompactionKey(chunk))
}

/// Returns at most `limit` files after `after` that may consist of small chunks, in the order of their inodes.
///
/// # Errors
/// [`RowsError`] if the store fails or a row is damaged.
pub fn fragmented(rows: &dyn Rows, after: Option<Ino>, limit: usize) -> Result<Vec<(Ino, Fragmented)>, RowsError> {
    let found = key::scan_after(rows, FragmentedKey::ALL, after.map(FragmentedKey).as_ref(), limit)?;
    Ok(found.into_iter().map(|(FragmentedKey(ino), row)| (ino, row)).collect())
}

/// Returns the content of `file` if it can be changed; `None` if it is in the trash, unlinked or no file.
///
/// # Errors
/// [`RowsError`] if the store fails or a row is damaged.
pub fn content(rows: &dyn Rows, file: Ino) -> Result<Option<Content>, RowsError> {
    Ok(match key::get(rows, &InodeKey(file))? {
        Some(inode) if names::hangs_under_root(rows, &inode)? => inode.file(),
        Some(_) | None => None,
    })
}

/// Returns at most `limit` extents of `file` that begin at the offset `from` or after it, each with its offset.
///
/// # Errors
/// [`RowsError`] if the store fails or a row is damaged.
pub fn extents(rows: &dyn Rows, file: Ino, from: u64, limit: usize) -> Result<Vec<(u64, Extent)>, RowsError> {
    let (begin, end) = ExtentKey::range_from(file, from);
    let found = key::scan::<ExtentKey>(rows, &begin, &end, limit)?;
    Ok(found.into_iter().map(|(key, extent)| (key.offset, extent)).collect())
}

/// Returns the revision of the newest snapshot that contains `file`. That snapshot uses every extent that is not newer.
///
/// # Errors
/// [`RowsError`] if the store fails or a row is damaged.
pub fn newest_snapshot(rows: &dyn Rows, file: Ino) -> Result<Option<Revision>, RowsError> {
    let newest = SnapshotScope::new(rows)?.newest(file, Revision(0)..Revision::MAX)?;
    Ok(newest.map(|pin| pin.moment))
}

/// Returns the chunk that held the byte at `offset` of `file` in the snapshot of the revision `at`.
///
/// # Errors
/// [`RowsError`] if the store fails or a row is damaged.
pub fn chunk_in_snapshot(rows: &dyn Rows, file: Ino, at: Revision, offset: u64) -> Result<Option<ChunkId>, RowsError> {
    let before = lookup::extent_before(rows, file, Some(at), offset + 1)?;
    let holding = before.filter(|(key, extent)| key.offset + extent.length > offset);
    Ok(holding.map(|(_, extent)| extent.chunk))
}

/// Returns whether `file` is a current version, so that a write may have to copy all its extents in one command.
///
/// # Errors
/// [`RowsError`] if the store fails or a row is damaged.
pub fn is_versioned(rows: &dyn Rows, file: Ino) -> Result<bool, RowsError> {
    let Some(inode) = key::get(rows, &InodeKey(file))? else {
        return Ok(false);
    };
    Ok(Slot::of_names(rows, inode.names())?.is_some_and(|slot| !slot.is_in_archive()))
}
