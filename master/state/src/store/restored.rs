//! What other commands need to know about the last restore. [`super`] makes and finishes it.

use gabion_protocol::ids::{ChunkId, Ino, ServerId, Timeline, VolumeId};

use super::key::{self, ClusterKey, CountersKey, RestoreKey, TokenTimelineKey};
use super::rows::{Rows, RowsError};
use super::tx::Tx;

/// How many generations each timeline has for a file that is older than the timeline.
const GENERATIONS: u32 = 1 << 24;

/// Returns whether a restore is open. No chunk may be deleted then: what the restored state takes for garbage may belong to a
/// file that was completed after the backup.
///
/// # Errors
/// [`RowsError`] if the store fails or a row is damaged.
pub fn is_open(rows: &dyn Rows) -> Result<bool, RowsError> {
    Ok(key::get(rows, &RestoreKey)?.is_some_and(|restore| restore.is_open))
}

/// Returns the timeline for which tokens and tickets are signed.
///
/// # Errors
/// [`RowsError`] if the store fails or a row is damaged.
pub fn token_timeline(rows: &dyn Rows) -> Result<Timeline, RowsError> {
    Ok(key::get(rows, &TokenTimelineKey)?.map_or(Timeline::FIRST, |row| row.0))
}

/// Returns whether `chunk` is from before the last restore, and an operator has finished that restore.
pub(crate) fn is_given_up(rows: &dyn Rows, chunk: ChunkId) -> Result<bool, RowsError> {
    let is_earlier = chunk.volume == VolumeId(0) && chunk.timeline < key::require(rows, &ClusterKey)?.timeline;
    Ok(is_earlier && key::get(rows, &RestoreKey)?.is_some_and(|restore| !restore.is_open))
}

/// Returns whether `server`, which has no row, may have joined between a backup and its restore.
pub(crate) fn may_have_joined(rows: &dyn Rows, server: ServerId) -> Result<bool, RowsError> {
    let Some(restore) = key::get(rows, &RestoreKey)? else {
        return Ok(false);
    };
    let next = ServerId(key::require(rows, &CountersKey)?.server);
    Ok((restore.first_unknown_server..next).contains(&server) && !restore.removed_servers.contains(&server))
}

/// Records that the row of `server` is deleted, if its number alone would not show that.
pub(crate) fn record_removal(tx: &mut Tx<'_>, server: ServerId) -> Result<(), RowsError> {
    if let Some(mut restore) = tx
        .get(&RestoreKey)?
        .filter(|restore| server >= restore.first_unknown_server)
    {
        restore.removed_servers.insert(server);
        tx.put(&RestoreKey, &restore);
    }
    Ok(())
}

/// Returns the generation from which the next change of `file` counts on, if it has `generation` now.
///
/// Clients may remember versions of the file that a restore has undone, for example as ETags. A new change must not get one of
/// those. So a file from before the restore continues in a range of generations that depends on the timeline.
pub(crate) fn generation_after(tx: &Tx<'_>, file: Ino, generation: u32) -> u32 {
    let timeline = tx.world.cluster.timeline;
    let first = (1 << 31) + timeline.0.wrapping_mul(0x9e37_79b1) % ((1 << 31) - GENERATIONS);
    if Timeline::of_number(file.0) >= timeline || (first..first + GENERATIONS).contains(&generation) {
        generation
    } else {
        first
    }
}
