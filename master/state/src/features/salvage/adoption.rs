//! Makes the row of a lost chunk from the replicas that salvage has found.

use gabion_protocol::ids::{Ino, ReplicaNumber, ServerId};
use gabion_protocol::limits::CHUNK_BYTES_MAX;
use gabion_protocol::messages::master::FoundChunk;

use super::lookup;
use crate::features::replication::inventory;
use crate::store::key::{Chunk, ChunkKey, ChunkRole, CountersKey, Phase, Replica, ReplicaState, ServerKey, UnknownKey};
use crate::store::reply::Refusal;
use crate::store::tx::{ApplyError, Tx, at_most};

/// Returns the present row of a lost chunk, if it has one, and its row as a sealed chunk of `file` without references. The caller must
/// store the latter, because the quarantine of its replicas ends here.
pub(super) fn rows(
    tx: &mut Tx<'_>,
    found: &FoundChunk,
    file: Ino,
    wanted: u8,
) -> Result<(Option<Chunk>, Chunk), ApplyError> {
    let FoundChunk { chunk, length, .. } = *found;
    let old = tx.get(&ChunkKey(chunk))?;
    if !lookup::is_lost(tx.rows(), chunk, old.as_ref())? {
        return Err(Refusal::NotSalvageable { chunk }.into());
    }
    if !(1..=CHUNK_BYTES_MAX).contains(&length) {
        return Err(Refusal::SealLength { chunk, length }.into());
    }
    at_most(found.replicas.len(), usize::from(u8::MAX))?;
    // Replicas that were being written and that nobody has found stay as they are: repair completes them.
    let mut row = Chunk {
        phase: Phase::Sealed,
        generation: found.generation,
        length,
        crc: found.crc,
        references: 0,
        wanted,
        owner: file,
        replicas: old.as_ref().map(|old| old.replicas.clone()).unwrap_or_default(),
        role: ChunkRole::Plain,
    };
    for &(server, number) in &found.replicas {
        if may_become_live(tx, &row, server, number)? && inventory::release(tx, &UnknownKey { server, chunk, number })?
        {
            make_live(&mut row, server, number);
        }
    }
    Ok((old, row))
}

/// Returns whether the replica `number` on `server` may count for the chunk `row`.
fn may_become_live(tx: &Tx<'_>, row: &Chunk, server: ServerId, number: ReplicaNumber) -> Result<bool, ApplyError> {
    let is_registered = tx.get(&ServerKey(server))?.is_some_and(|server| !server.retired);
    // A number that can still be issued could end up in an order to drop another replica.
    let is_issued = number.0 < tx.require(&CountersKey)?.replica;
    let is_dropping = row.replica_state(server, number) == Some(ReplicaState::Dropping);
    Ok(is_registered && is_issued && !is_dropping && row.replica_on(server, ReplicaState::Live).is_none())
}

/// Makes the replica `number` the one that `server` holds of the chunk `row`.
fn make_live(row: &mut Chunk, server: ServerId, number: ReplicaNumber) {
    row.replicas
        .retain(|replica| (replica.server, replica.number) != (server, number));
    // A server keeps one replica of a chunk, so any other that the row names there was replaced by this one.
    for replaced in row.replicas.iter_mut().filter(|replica| replica.server == server) {
        replaced.state = ReplicaState::Dropping;
    }
    let state = ReplicaState::Live;
    row.replicas.push(Replica { server, number, state });
}
