//! Compaction: a file that was written in small pieces gets one large chunk in the place of many small ones.
//!
//! The life of a compaction: [`begin`] records a run of extents as they are in a [`Compaction`] row and opens a chunk,
//! whose replicas have rows before any chunkserver creates a file. The servers write them from the small chunks.
//! [`exchange`] seals the chunk and puts it into the file, if the file still has exactly those extents there;
//! [`give_up`] makes it garbage. A new leader continues from the rows.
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

use gabion_protocol::ids::{ChunkId, Ino, StateTime};
use gabion_protocol::limits::{CHUNK_BYTES_MAX, COMPACTION_INPUTS_MAX, COMPACTIONS_MAX};
use gabion_protocol::messages::master::Seal;

use crate::state::commands::reply::{Outcome, Refusal};
use crate::state::key::{
    self, Body, ChunkKey, Compaction, CompactionKey, Content, Extent, ExtentKey, Fragmented, FragmentedKey, InodeKey,
    InputExtent, Key as _,
};
use crate::state::namespace::names;
use crate::state::replication::chunks;
use crate::state::rows::{Rows, RowsError};
use crate::state::tx::{ApplyError, Tx, at_most};

pub use crate::state::commands::plans::{CompactionPlan, CompactionStep};

/// Extents that a file must have at least to be compacted: with fewer, reads are fast enough.
pub const RUN_MIN: usize = 8;

/// Carries out a step that the leader proposed.
pub(in crate::state) fn run(tx: &mut Tx<'_>, step: &CompactionStep) -> Result<Outcome, ApplyError> {
    match step {
        CompactionStep::Begin(plan) => begin(tx, plan)?,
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
    if content.extents < RUN_MIN as u64 || !seals.iter().any(is_small) {
        return Ok(());
    }
    let changed = tx.now();
    let noted = tx.get(&FragmentedKey(file))?;
    if noted.is_none_or(|row| row.changed != changed) {
        tx.put(&FragmentedKey(file), &Fragmented { changed });
    }
    Ok(())
}

/// Records the extents of `plan` and opens the chunk that is to replace them.
fn begin(tx: &mut Tx<'_>, plan: &CompactionPlan) -> Result<(), ApplyError> {
    let file = plan.file;
    at_most(under_way(tx.rows())?.len() + 1, COMPACTIONS_MAX)?;
    let content = names::reachable(tx, file)?;
    let changed = Refusal::ExtentsChanged { file };
    let pieces = pieces(tx.rows(), file, plan.from, plan.to)?.ok_or_else(|| changed.clone())?;
    let row = Compaction {
        file,
        offset: plan.from,
        pieces,
    };
    if row.pieces.len() < 2 || row.length() > content.chunk_bytes.min(CHUNK_BYTES_MAX) {
        return Err(changed.into());
    }
    let granted = chunks::open(tx, file, content.replicas, &plan.targets)?;
    chunks::check_enough_servers(granted.replicas.len(), content.replicas)?;
    tx.put(&CompactionKey(granted.chunk), &row);
    Ok(())
}

/// Returns the extents between the offsets `from` and `to`, or `None` if they do not fill that range exactly or are too
/// many.
fn pieces(rows: &dyn Rows, file: Ino, from: u64, to: u64) -> Result<Option<Vec<InputExtent>>, RowsError> {
    let at = |offset| ExtentKey::at(file, offset).encode();
    let found = key::scan::<ExtentKey>(rows, &at(from), &at(to), COMPACTION_INPUTS_MAX + 1)?;
    let mut next = from;
    for (key, extent) in &found {
        if key.offset != next {
            return Ok(None);
        }
        next = key.offset.saturating_add(extent.length);
    }
    let fits = next == to && found.len() <= COMPACTION_INPUTS_MAX;
    Ok(fits.then(|| found.iter().map(|(_, extent)| InputExtent::from(extent)).collect()))
}

/// Returns whether the file still has exactly the extents that the compaction `row` is to replace.
///
/// # Errors
/// [`RowsError`] if the store fails or a row is damaged.
pub fn is_current(rows: &dyn Rows, row: &Compaction) -> Result<bool, RowsError> {
    Ok(pieces(rows, row.file, row.offset, row.end())?.as_ref() == Some(&row.pieces))
}

/// Seals a large chunk of which all replicas are written, and puts it into its file in place of the small ones.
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
    if !is_current(tx.rows(), &row)? {
        return Err(Refusal::ExtentsChanged { file: row.file }.into());
    }
    let mut offset = row.offset;
    for piece in &row.pieces {
        tx.delete(&ExtentKey::at(row.file, offset));
        chunks::remove_reference(tx, piece.chunk)?;
        offset = offset.saturating_add(piece.length);
    }
    chunks::seal(tx, seal, row.file)?;
    tx.put(&ExtentKey::at(row.file, row.offset), &Extent::whole(seal, tx.moment()));
    tx.delete(&CompactionKey(chunk));
    // Read again: removing references may have changed the inode's count of degraded chunks.
    let mut inode = tx.require(&InodeKey(row.file))?;
    if let Body::File(content) = &mut inode.body {
        content.extents = content.extents.saturating_sub(row.pieces.len() as u64 - 1);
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

/// Returns the compactions under way, each with its large chunk.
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
