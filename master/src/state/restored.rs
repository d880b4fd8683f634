//! What other commands need to know about the last restore. [`super::recovery`] makes and finishes it.

use gabion_protocol::ids::{ChunkId, ServerId, VolumeId};

use super::key::{self, ClusterKey, CountersKey, RestoreKey};
use super::rows::{Rows, RowsError};
use super::tx::Tx;

/// Returns whether a restore is open. No chunk may be deleted then: what the restored state takes for garbage may belong to a
/// file that was completed after the backup.
///
/// # Errors
/// [`RowsError`] if the store fails or a row is damaged.
pub fn is_open(rows: &dyn Rows) -> Result<bool, RowsError> {
    Ok(key::get(rows, &RestoreKey)?.is_some_and(|restore| restore.is_open))
}

/// Returns whether `chunk` is from before the last restore, and an operator has finished that restore.
pub(super) fn is_given_up(rows: &dyn Rows, chunk: ChunkId) -> Result<bool, RowsError> {
    let is_earlier = chunk.volume == VolumeId(0) && chunk.timeline < key::require(rows, &ClusterKey)?.timeline;
    Ok(is_earlier && key::get(rows, &RestoreKey)?.is_some_and(|restore| !restore.is_open))
}

/// Returns whether `server`, which has no row, may have joined between a backup and its restore.
pub(super) fn may_have_joined(rows: &dyn Rows, server: ServerId) -> Result<bool, RowsError> {
    let Some(restore) = key::get(rows, &RestoreKey)? else {
        return Ok(false);
    };
    let next = ServerId(key::require(rows, &CountersKey)?.server);
    Ok((restore.first_unknown_server..next).contains(&server) && !restore.removed_servers.contains(&server))
}

/// Records that the row of `server` is deleted, if its number alone would not show that.
pub(super) fn record_removal(tx: &mut Tx<'_>, server: ServerId) -> Result<(), RowsError> {
    if let Some(mut restore) = tx
        .get(&RestoreKey)?
        .filter(|restore| server >= restore.first_unknown_server)
    {
        restore.removed_servers.insert(server);
        tx.put(&RestoreKey, &restore);
    }
    Ok(())
}
