//! Takes in the replicas that repair and balance made between a backup and its restore.
//!
//! The restored rows name the servers that held a chunk at the time of the backup. By now the chunk may be on others, under
//! replica numbers that the rows do not know. Such a replica gets a row, together with an unconfirmed damage report. So its
//! server reads it and compares it with the chunk's checksum before any other replica is dropped because of it.

use gabion_protocol::ids::{ReplicaId, ServerId, Timeline};
use gabion_protocol::limits::BATCH_ROWS_MAX;

use crate::chunks;
use crate::features::replication::repair::REPLICAS_MAX;
use crate::features::replication::servers;
use crate::store::key::{self, ChunkKey, ClusterKey, Phase, Replica, ReplicaState, ServerKey, UnknownKey};
use crate::store::rows::{Rows, RowsError};
use crate::store::tx::{ApplyError, Tx, at_most};

/// Returns whether `server` may get a row for a replica that it holds: the replica is from before the last restore, its chunk is
/// in use, and the server has no other replica of the chunk, or only an older one that this one has replaced.
///
/// Repair may have chosen the server as a target before the replica was found. That attempt is no obstacle: it fails as long as
/// the replica is there, and repair would repeat it for ever.
///
/// # Errors
/// [`RowsError`] if the store fails or a row is damaged.
pub fn is_adoptable(rows: &dyn Rows, server: ServerId, (chunk, number): ReplicaId) -> Result<bool, RowsError> {
    if Timeline::of_number(number.0) >= key::require(rows, &ClusterKey)?.timeline {
        return Ok(false);
    }
    let Some(row) = key::get(rows, &ChunkKey(chunk))?.filter(|row| row.phase == Phase::Sealed) else {
        return Ok(false);
    };
    let is_replaced = |own: &Replica| own.state == ReplicaState::Live && own.number < number;
    let is_later_attempt = |own: &Replica| own.state != ReplicaState::Live && own.number > number;
    let has_place = |other: &Replica| {
        other.number != number && (other.server != server || is_replaced(other) || is_later_attempt(other))
    };
    Ok(row.replicas.len() < REPLICAS_MAX
        && row.replicas.iter().all(has_place)
        && key::get(rows, &ServerKey(server))?.is_some()
        && key::get(rows, &UnknownKey { server, chunk, number })?.is_none())
}

/// Gives each of `replicas` a row, if it [may have one](is_adoptable).
pub(super) fn adopt(tx: &mut Tx<'_>, server: ServerId, replicas: &[ReplicaId]) -> Result<(), ApplyError> {
    at_most(replicas.len(), BATCH_ROWS_MAX)?;
    for &(chunk, number) in replicas {
        if !is_adoptable(tx.rows(), server, (chunk, number))? {
            continue;
        }
        let old = tx.require(&ChunkKey(chunk))?;
        let mut new = old.clone();
        new.replicas
            .retain(|replica| replica.server != server || replica.state != ReplicaState::Live);
        for attempt in new.replicas.iter_mut().filter(|replica| replica.server == server) {
            attempt.state = ReplicaState::Dropping;
        }
        let state = ReplicaState::Live;
        new.replicas.push(Replica { server, number, state });
        // If the backup has the chunk as encoded, it may have been decoded since, and its shards deleted.
        new.start_decoding();
        chunks::change(tx, chunk, &old, Some(&new))?;
        servers::report_damage(tx, chunk, server, number, "made after the backup, and not verified yet")?;
    }
    Ok(())
}
