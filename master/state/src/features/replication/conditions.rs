//! Admin states of chunkservers: which are drained, in maintenance or removed.
//!
//! A server in service has no row, so that all this costs nothing where it is not used. *Draining* changes no replica
//! by itself: the server's replicas do not count as good ones, repair makes others, and then they are dropped as
//! surplus. *Maintenance* is a promise that a silent server comes back; state time ends it. *Removing* deletes the
//! server's rows in bounded steps, because a server that never comes back cannot report what it dropped.
//!
//! Invariants:
//! * a removed server's row is deleted last, after all rows of its replicas, so that no chunk names a server that is
//!   not registered;
//! * a step of a removal deletes the row of a live replica only if as many as are wanted, without reports of damage,
//!   are on servers that stay. A replica that is still needed keeps the server's row, and the removal can be undone
//!   until that row is deleted;
//! * the numbers of servers only grow: a number below the counter that has no row was removed, unless a restore has
//!   skipped it.

use std::collections::BTreeMap;

use gabion_protocol::ids::{ChunkId, ServerId};
use gabion_protocol::keys::FIRST_ROOT;
use gabion_protocol::limits::MAINTENANCE_MS_MAX;
use gabion_protocol::messages::master::AdminStateChange;

use super::inventory;
use crate::chunks::{self, chunk_lookup};
use crate::store::key::{
    self, Chunk, ChunkKey, Condition, ConditionKey, CountersKey, Key as _, Phase, ReplicaState, ServerKey,
    ServerNameKey,
};
use crate::store::reply::{Outcome, Refusal};
use crate::store::restored;
use crate::store::rows::{Rows, RowsError};
use crate::store::tx::{ApplyError, Tx};

/// Admin states that are read at once: as many as there can be servers.
const CONDITIONS_MAX: usize = 1 << 16;

/// Changes the admin state of `server`.
pub(crate) fn set(tx: &mut Tx<'_>, server: ServerId, change: AdminStateChange) -> Result<Outcome, ApplyError> {
    if tx.get(&ServerKey(server))?.is_none() {
        return Err(absent(tx, server)?.into());
    }
    let condition = match change {
        AdminStateChange::Serve => {
            tx.delete(&ConditionKey(server));
            return Ok(Outcome::Done);
        }
        AdminStateChange::Drain => Condition::Draining,
        AdminStateChange::Maintain { for_ms } if (1..=MAINTENANCE_MS_MAX).contains(&for_ms) => Condition::Maintenance {
            until: tx.now().plus(for_ms),
        },
        AdminStateChange::Maintain { for_ms } => return Err(Refusal::MaintenanceTime { asked: for_ms }.into()),
        AdminStateChange::Remove => Condition::Removing { after: None },
    };
    tx.put(&ConditionKey(server), &condition);
    Ok(Outcome::Done)
}

/// Returns the refusal for a `server` that has no row: it was removed, or never registered here.
pub(super) fn absent(tx: &Tx<'_>, server: ServerId) -> Result<Refusal, RowsError> {
    Ok(if was_removed(tx.rows(), server)? {
        Refusal::ServerRemoved { server }
    } else {
        Refusal::ServerUnknown { server }
    })
}

/// Returns whether `server` was removed, or is being removed.
///
/// # Errors
/// [`RowsError`] if the store fails or a row is damaged.
pub fn was_removed(rows: &dyn Rows, server: ServerId) -> Result<bool, RowsError> {
    if key::get(rows, &ServerKey(server))?.is_some() {
        return Ok(matches!(of(rows, server)?, Some(Condition::Removing { .. })));
    }
    let next = key::get(rows, &CountersKey)?.map_or(0, |counters| counters.server);
    Ok(server.0 > 0 && server.0 < next && !restored::may_have_joined(rows, server)?)
}

/// Ends maintenance whose time is over, and continues each removal by about `limit` rows. Returns whether more can be
/// done at once.
pub fn advance_removals(tx: &mut Tx<'_>, limit: usize) -> Result<bool, RowsError> {
    let mut more = false;
    for (server, condition) in all(tx.rows())? {
        match condition {
            Condition::Maintenance { until } if until <= tx.now() => tx.delete(&ConditionKey(server)),
            Condition::Maintenance { .. } | Condition::Draining => {}
            Condition::Removing { after } => more |= forget(tx, server, after, limit)?,
        }
    }
    Ok(more)
}

/// Does one step of removing `server`. Returns whether the walk over its replicas has more to check.
fn forget(tx: &mut Tx<'_>, server: ServerId, after: Option<ChunkId>, limit: usize) -> Result<bool, RowsError> {
    // First, so that the drop orders that remain are about replicas that chunks name.
    let unknown = inventory::forget(tx, server, limit)?;
    let drops = chunk_lookup::drop_orders(tx.rows(), server, limit)?;
    for (chunk, number) in &drops {
        chunks::dropped(tx, server, *chunk, *number)?;
    }
    let page = chunk_lookup::held(tx.rows(), server, after, limit)?;
    for (chunk, _) in &page {
        forget_replica(tx, server, *chunk)?;
    }
    let after = page.last().map(|(chunk, _)| *chunk).filter(|_| page.len() == limit);
    let left = unknown == limit
        || !chunk_lookup::held(tx.rows(), server, None, 1)?.is_empty()
        || !chunk_lookup::drop_orders(tx.rows(), server, 1)?.is_empty();
    if left {
        tx.put(&ConditionKey(server), &Condition::Removing { after });
        return Ok(after.is_some() || drops.len() == limit || unknown == limit);
    }
    let row = tx.require(&ServerKey(server))?;
    let name = ServerNameKey(row.name);
    if tx.get(&name)?.is_some_and(|named| named.server == server) {
        tx.delete(&name);
    }
    tx.delete(&ServerKey(server));
    crate::cluster::roots::set_for_server(tx, server, FIRST_ROOT)?;
    tx.delete(&ConditionKey(server));
    restored::record_removal(tx, server)?;
    Ok(false)
}

/// Deletes the row of the replica that `server` has of a sealed chunk, if the chunk has enough others. Replicas of
/// chunks that are being written go when the upload ends, and those of garbage when the last token has expired.
fn forget_replica(tx: &mut Tx<'_>, server: ServerId, id: ChunkId) -> Result<(), RowsError> {
    let old = tx.require(&ChunkKey(id))?;
    if old.phase != Phase::Sealed {
        return Ok(());
    }
    if old.replica_on(server, ReplicaState::Live).is_some() {
        let others = other_good_replicas(tx.rows(), id, &old, server)?;
        if count_unretired(tx.rows(), &others)? < usize::from(old.wanted).max(1) {
            return Ok(());
        }
    }
    let mut new = old.clone();
    new.replicas
        .retain(|replica| replica.server != server || replica.state == ReplicaState::Dropping);
    chunks::change(tx, id, &old, Some(&new))
}

/// Returns the servers, except `server`, that have a live replica of a chunk without reports of damage and are neither
/// drained nor removed: the replicas of those will be gone soon.
pub(crate) fn other_good_replicas(
    rows: &dyn Rows,
    id: ChunkId,
    chunk: &Chunk,
    server: ServerId,
) -> Result<Vec<ServerId>, RowsError> {
    let mut good = Vec::new();
    for other in chunk.replicas_in(ReplicaState::Live).map(|replica| replica.server) {
        if other != server && chunk_lookup::damage(rows, id, other)?.is_none() && !is_leaving(rows, other)? {
            good.push(other);
        }
    }
    Ok(good)
}

/// Returns how many of `servers` are not retired. The replicas of a retired one keep their rows, but may be gone for good.
pub(crate) fn count_unretired(rows: &dyn Rows, servers: &[ServerId]) -> Result<usize, RowsError> {
    let counts = |server: &ServerId| {
        Ok(usize::from(
            key::get(rows, &ServerKey(*server))?.is_some_and(|row| !row.retired),
        ))
    };
    servers.iter().map(counts).sum()
}

/// Returns the admin state of `server`, or `None` if it just serves.
///
/// # Errors
/// [`RowsError`] if the store fails or a row is damaged.
pub fn of(rows: &dyn Rows, server: ServerId) -> Result<Option<Condition>, RowsError> {
    key::get(rows, &ConditionKey(server))
}

/// Returns whether `server` is being drained or removed, so that its replicas will be gone.
///
/// # Errors
/// [`RowsError`] if the store fails or a row is damaged.
pub fn is_leaving(rows: &dyn Rows, server: ServerId) -> Result<bool, RowsError> {
    Ok(match of(rows, server)? {
        Some(Condition::Draining | Condition::Removing { .. }) => true,
        Some(Condition::Maintenance { .. }) | None => false,
    })
}

/// Returns the admin states of all servers that do not just serve.
///
/// # Errors
/// [`RowsError`] if the store fails or a row is damaged.
pub fn all(rows: &dyn Rows) -> Result<BTreeMap<ServerId, Condition>, RowsError> {
    let found = key::scan_prefix::<ConditionKey>(rows, ConditionKey::ALL, CONDITIONS_MAX)?;
    Ok(found
        .into_iter()
        .map(|(ConditionKey(id), condition)| (id, condition))
        .collect())
}
