//! What salvage asks before it plans: which chunks are lost, and what is left of the files that they were written for.

use gabion_protocol::ids::{ChunkId, Ino};
use gabion_protocol::limits::BATCH_ROWS_MAX;
use gabion_protocol::messages::master::{ChunkLookup, ChunkStanding, KnownInode, SalvagedExtent};
use gabion_protocol::path::FsPath;

use crate::history::lookup::path_of;
use crate::store::key::{self, Chunk, ChunkKey, ClusterKey, ExtentKey, ForgottenIdsKey, InodeKey, Phase};
use crate::store::rows::{Rows, RowsError};

/// Returns whether `chunk` was allocated before the masters last lost metadata. In a cluster that has never lost any,
/// no chunk was.
fn predates_loss(rows: &dyn Rows, chunk: ChunkId) -> Result<bool, RowsError> {
    let forgotten = key::get(rows, &ForgottenIdsKey)?;
    Ok(is_of_earlier_timeline(rows, chunk)?
        || forgotten.is_some_and(|ids| ids.timeline == chunk.timeline && chunk.counter < ids.to))
}

fn is_of_earlier_timeline(rows: &dyn Rows, chunk: ChunkId) -> Result<bool, RowsError> {
    Ok(chunk.timeline < key::require(rows, &ClusterKey)?.timeline)
}

/// Returns whether salvage may adopt the chunk `id`, whose row is `row`.
pub(super) fn is_lost(rows: &dyn Rows, id: ChunkId, row: Option<&Chunk>) -> Result<bool, RowsError> {
    match row {
        None => {
            let is_forgotten = key::get(rows, &ForgottenIdsKey)?.is_some_and(|ids| ids.holds(id));
            Ok(is_forgotten || is_of_earlier_timeline(rows, id)?)
        }
        // The masters gave the chunk up without seeing its seal, which may be part of what they have lost.
        Some(row) if matches!(row.phase, Phase::Garbage { .. }) && row.length == 0 => {
            Ok(row.kept().next().is_some() && predates_loss(rows, id)?)
        }
        Some(_) => Ok(false),
    }
}

/// Returns whether `owner` is a file with a path, and the same file that `chunk` was written for.
fn is_file_known(rows: &dyn Rows, chunk: ChunkId, owner: Ino) -> Result<bool, RowsError> {
    let is_file = key::get(rows, &InodeKey(owner))?.is_some_and(|inode| inode.file().is_some());
    if !is_file || path_of(rows, owner)?.is_none() {
        return Ok(false);
    }
    if is_of_earlier_timeline(rows, chunk)? {
        return Ok(true);
    }
    // Masters that were put back from an older copy issue inode numbers again. Only an old chunk proves that a file is old.
    let (from, to) = ExtentKey::range_from(owner, 0);
    let first = key::scan::<ExtentKey>(rows, &from, &to, 1)?.pop();
    let both = first.zip(key::get(rows, &ForgottenIdsKey)?);
    Ok(both.is_some_and(|((_, extent), ids)| (extent.chunk.timeline, extent.chunk.counter) < (ids.timeline, ids.from)))
}

/// Returns what the rows say about the chunk `id`, which a chunkserver holds for the file `owner`.
///
/// # Errors
/// [`RowsError`] if the store fails or a row is damaged.
pub fn chunk(rows: &dyn Rows, id: ChunkId, owner: Ino) -> Result<ChunkLookup, RowsError> {
    if !predates_loss(rows, id)? {
        return Ok(ChunkLookup {
            standing: ChunkStanding::Settled,
            is_file_known: false,
        });
    }
    let (row, is_file_known) = (key::get(rows, &ChunkKey(id))?, is_file_known(rows, id, owner)?);
    let standing = match &row {
        _ if is_lost(rows, id, row.as_ref())? => ChunkStanding::Lost,
        Some(row) if row.phase == Phase::Open => ChunkStanding::Open,
        // An adopted chunk belongs to the salvaged file, which has a new inode.
        Some(row) if row.has_data() && (row.owner != owner || !is_file_known) => ChunkStanding::Detached {
            length: row.length,
            crc: row.crc,
        },
        Some(_) | None => ChunkStanding::Settled,
    };
    Ok(ChunkLookup {
        standing,
        is_file_known,
    })
}

/// Returns the inode `ino` with its extents from the offset `from` on; `None` if it has no path.
///
/// # Errors
/// [`RowsError`] if the store fails or a row is damaged.
pub fn inode(rows: &dyn Rows, ino: Ino, from: u64) -> Result<Option<KnownInode>, RowsError> {
    let path = path_of(rows, ino)?.and_then(|path| FsPath::parse(&path).ok());
    let Some((path, inode)) = path.zip(key::get(rows, &InodeKey(ino))?) else {
        return Ok(None);
    };
    let (from, to) = ExtentKey::range_from(ino, from);
    let mut page = key::scan::<ExtentKey>(rows, &from, &to, BATCH_ROWS_MAX + 1)?;
    let next = page.get(BATCH_ROWS_MAX).map(|(key, _)| key.offset);
    page.truncate(BATCH_ROWS_MAX);
    let mut extents = Vec::with_capacity(page.len());
    for (key, extent) in page {
        let salvaged = SalvagedExtent {
            offset: key.offset,
            length: extent.length,
            chunk: extent.chunk,
            chunk_offset: extent.chunk_offset,
        };
        extents.push((salvaged, predates_loss(rows, extent.chunk)?));
    }
    let (length, replicas) = inode.file().map_or((0, 0), |file| (file.length, file.replicas));
    Ok(Some(KnownInode {
        path,
        length,
        replicas,
        extents,
        next,
    }))
}
