//! Queries about chunks, their replicas and chunkservers.

use gabion_protocol::ids::{ChunkId, ReplicaId, ServerId};
use gabion_protocol::messages::master::{ChunkInfo, ChunkState};

use crate::store::key::{
    self, Chunk, ChunkKey, Damage, DamageKey, DegradedKey, DroppingKey, Key as _, Phase, ReplicaEntry, ReplicaKey,
    Server, ServerKey,
};
use crate::store::rows::{Rows, RowsError};

/// Chunkservers that a query returns at most: far more than one Raft group serves.
const SERVERS_MAX: usize = 1 << 16;
/// Damage reports about one chunk: one for each server that holds a replica.
const DAMAGE_ROWS_MAX: usize = 64;

/// Returns the damage reports about replicas of `chunk`, each with the chunkserver that holds the replica.
///
/// # Errors
/// [`RowsError`] if the store fails or a row is damaged.
pub fn damaged(rows: &dyn Rows, chunk: ChunkId) -> Result<Vec<(ServerId, Damage)>, RowsError> {
    let reports = key::scan_prefix::<DamageKey>(rows, &DamageKey::prefix(chunk), DAMAGE_ROWS_MAX)?;
    Ok(reports.into_iter().map(|(key, damage)| (key.server, damage)).collect())
}

/// Returns at most `limit` damage reports about replicas of any chunk.
///
/// # Errors
/// [`RowsError`] if the store fails or a row is damaged.
pub fn damage_reports(rows: &dyn Rows, limit: usize) -> Result<Vec<(DamageKey, Damage)>, RowsError> {
    damage_reports_after(rows, None, limit)
}

/// Returns at most `limit` damage reports after `after`, in the order of chunks and servers.
///
/// # Errors
/// [`RowsError`] if the store fails or a row is damaged.
pub fn damage_reports_after(
    rows: &dyn Rows,
    after: Option<&DamageKey>,
    limit: usize,
) -> Result<Vec<(DamageKey, Damage)>, RowsError> {
    key::scan_after(rows, DamageKey::ALL, after, limit)
}

/// Returns the damage report about the replica of `chunk` on `server`, if there is one.
///
/// # Errors
/// [`RowsError`] if the store fails or a row is damaged.
pub fn damage(rows: &dyn Rows, chunk: ChunkId, server: ServerId) -> Result<Option<Damage>, RowsError> {
    key::get(rows, &DamageKey { chunk, server })
}

/// Returns whether `server` itself has reported its replica `number` of `chunk` as damaged.
///
/// # Errors
/// [`RowsError`] if the store fails or a row is damaged.
pub fn is_damaged(rows: &dyn Rows, server: ServerId, (chunk, number): ReplicaId) -> Result<bool, RowsError> {
    Ok(damage(rows, chunk, server)?.is_some_and(|damage| damage.confirmed && damage.number == number))
}

/// Returns the chunk `id`, if it exists.
///
/// # Errors
/// [`RowsError`] if the store fails or a row is damaged.
pub fn chunk(rows: &dyn Rows, id: ChunkId) -> Result<Option<Chunk>, RowsError> {
    key::get(rows, &ChunkKey(id))
}

/// Returns at most `limit` chunks after `after`, in the order of their ids.
///
/// # Errors
/// [`RowsError`] if the store fails or a row is damaged.
pub fn chunks(rows: &dyn Rows, after: Option<ChunkId>, limit: usize) -> Result<Vec<(ChunkId, Chunk)>, RowsError> {
    let found = key::scan_after(rows, ChunkKey::ALL, after.map(ChunkKey).as_ref(), limit)?;
    Ok(found.into_iter().map(|(ChunkKey(id), chunk)| (id, chunk)).collect())
}

/// Returns what a client is told about a chunk.
#[must_use]
pub fn chunk_info(id: ChunkId, chunk: &Chunk) -> ChunkInfo {
    ChunkInfo {
        chunk: id,
        state: match chunk.phase {
            Phase::Open => ChunkState::Open,
            Phase::Sealed => ChunkState::Sealed,
            Phase::Garbage { .. } => ChunkState::Garbage,
        },
        generation: chunk.generation,
        length: chunk.length,
        crc: chunk.crc,
        references: chunk.references,
        wanted: chunk.wanted,
        replicas: chunk
            .replicas
            .iter()
            .map(|replica| (replica.server, replica.number, replica.state))
            .collect(),
    }
}

/// Returns at most `limit` sealed chunks with fewer live replicas than wanted; those with the fewest come first.
///
/// # Errors
/// [`RowsError`] if the store fails or a row is damaged.
pub fn degraded(rows: &dyn Rows, limit: usize) -> Result<Vec<DegradedKey>, RowsError> {
    let found = key::scan_prefix::<DegradedKey>(rows, DegradedKey::ALL, limit)?;
    Ok(found.into_iter().map(|(key, _)| key).collect())
}

/// Returns all registered chunkservers, with retired ones.
///
/// # Errors
/// [`RowsError`] if the store fails or a row is damaged.
pub fn servers(rows: &dyn Rows) -> Result<Vec<(ServerId, Server)>, RowsError> {
    let found = key::scan_prefix::<ServerKey>(rows, ServerKey::ALL, SERVERS_MAX)?;
    Ok(found.into_iter().map(|(ServerKey(id), server)| (id, server)).collect())
}

/// Returns the chunkserver `id`, if it is registered.
///
/// # Errors
/// [`RowsError`] if the store fails or a row is damaged.
pub fn server(rows: &dyn Rows, id: ServerId) -> Result<Option<Server>, RowsError> {
    key::get(rows, &ServerKey(id))
}

/// Returns at most `limit` replicas that `server` is ordered to remove.
///
/// # Errors
/// [`RowsError`] if the store fails or a row is damaged.
pub fn drop_orders(rows: &dyn Rows, server: ServerId, limit: usize) -> Result<Vec<ReplicaId>, RowsError> {
    drop_orders_after(rows, server, None, limit)
}

/// Returns at most `limit` replicas that `server` is ordered to remove: those after `after`, then from the first one up
/// to `after`. A caller that always passes the last replica it got comes to all of them, whether or not the earlier
/// ones were removed.
///
/// # Errors
/// [`RowsError`] if the store fails or a row is damaged.
pub fn drop_orders_in_turn(
    rows: &dyn Rows,
    server: ServerId,
    after: Option<ReplicaId>,
    limit: usize,
) -> Result<Vec<ReplicaId>, RowsError> {
    let mut orders = drop_orders_after(rows, server, after, limit)?;
    if after.is_some() {
        let first = drop_orders(rows, server, limit - orders.len())?;
        orders.extend(first.into_iter().take_while(|order| Some(*order) <= after));
    }
    Ok(orders)
}

/// Returns at most `limit` replicas that `server` is ordered to remove, after `after`.
fn drop_orders_after(
    rows: &dyn Rows,
    server: ServerId,
    after: Option<ReplicaId>,
    limit: usize,
) -> Result<Vec<ReplicaId>, RowsError> {
    let after = after.map(|(chunk, number)| DroppingKey { server, chunk, number });
    let found = key::scan_after(rows, &DroppingKey::prefix(server), after.as_ref(), limit)?;
    Ok(found.into_iter().map(|(key, _)| (key.chunk, key.number)).collect())
}

/// Returns at most `limit` replicas that `server` holds or makes, after the chunk `after`, in the order of chunk ids.
///
/// # Errors
/// [`RowsError`] if the store fails or a row is damaged.
pub fn held(
    rows: &dyn Rows,
    server: ServerId,
    after: Option<ChunkId>,
    limit: usize,
) -> Result<Vec<(ChunkId, ReplicaEntry)>, RowsError> {
    let after = after.map(|chunk| ReplicaKey { server, chunk });
    let found = key::scan_after(rows, &ReplicaKey::prefix(server), after.as_ref(), limit)?;
    Ok(found.into_iter().map(|(key, held)| (key.chunk, held)).collect())
}
