//! The orders to create replicas and to repair them in place. They are sent with the answers to heartbeats.

use gabion_protocol::erasure::PROXY;
use gabion_protocol::ids::ServerId;
use gabion_protocol::limits::{REPLICATE_ORDERS_MAX, REPLICATION_SOURCES_MAX};
use gabion_protocol::messages::master::{Order, Replica, ReplicateOrder};

use crate::server::access::{OrderAccess, Signer, with_accesses};
use gabion_plan::repair::Assigned;
use gabion_plan::search::{REPLICATIONS_MAX, chunk_view};
use gabion_state::key::{self, ReplicaState, ReplicationKey};
use gabion_state::repair::replications_on;
use gabion_state::rows::{Rows, RowsError};
use gabion_state::{balance, read};

/// Returns the replicas to order next. While a server has something to repair, it gets no orders for replicas that are only
/// moved to it: it forgets those it has not begun, and they are ordered again later.
fn urgent_first(rows: &dyn Rows, keys: Vec<ReplicationKey>) -> Result<Vec<ReplicationKey>, RowsError> {
    let (mut repairs, mut moves) = (Vec::new(), Vec::new());
    for key in keys {
        let is_move = balance::of(rows, key.chunk)?.is_some_and(|row| row.target_replica == key.number);
        if is_move { &mut moves } else { &mut repairs }.push(key);
    }
    let mut first = if repairs.is_empty() { moves } else { repairs };
    first.truncate(REPLICATE_ORDERS_MAX);
    Ok(first)
}

/// Returns the orders to make replicas on a chunkserver, each with the chunkservers to read from and the tokens for that. Each
/// replica is read from the server `assigned` to it first. If the server's copies are `known`, they are looked up instead of
/// scanned for. The damaged replicas listed in `in_place` get the same kind of order.
///
/// # Errors
/// [`RowsError`] if the rows cannot be read.
pub(in crate::server) fn replicate_orders(
    rows: &dyn Rows,
    access: &OrderAccess,
    assigned: &Assigned,
    known: Option<&[ReplicationKey]>,
    in_place: &[ReplicationKey],
) -> Result<Vec<Order>, RowsError> {
    let if_stored = |key: &ReplicationKey| key::get(rows, key).map(|row| row.map(|_| key.clone())).transpose();
    let keys = match known {
        Some(known) => known.iter().filter_map(if_stored).collect::<Result<_, _>>()?,
        None => replications_on(rows, access.target, REPLICATIONS_MAX)?,
    };
    let mut keys = urgent_first(rows, keys)?;
    for key in in_place {
        // A replica that has been dropped meanwhile must not be created again.
        let state = read::chunk(rows, key.chunk)?.and_then(|chunk| chunk.replica_state(key.server, key.number));
        keys.extend((state == Some(ReplicaState::Live)).then(|| key.clone()));
    }
    if keys.is_empty() {
        return Ok(Vec::new());
    }
    let mut signer = access.signer(rows)?;
    let mut found = Vec::with_capacity(keys.len());
    for key in keys {
        let first = assigned.get(&(key.chunk, access.target));
        found.extend(replicate_order(rows, &key, access, &mut signer, first)?);
    }
    let accesses = signer.accesses();
    let orders = found.into_iter().map(|(mut order, sources)| {
        order.sources = with_accesses(sources, &accesses);
        Order::Replicate(order)
    });
    Ok(orders.collect())
}

/// Returns the order for the replica `key`, and separately its sources. Healthy servers come first, and `first` before others like
/// it. If the chunk has a stripe or is a shard, the target follows them as its own proxy, which tells it to decode the bytes.
/// Damaged replicas are sources only if no healthy one is left, or if the order is to repair a replica in place.
fn replicate_order(
    rows: &dyn Rows,
    key: &ReplicationKey,
    access: &OrderAccess,
    signer: &mut Signer<'_>,
    first: Option<&ServerId>,
) -> Result<Option<(ReplicateOrder, Vec<Replica>)>, RowsError> {
    let Some(view) = chunk_view(rows, key.chunk)? else {
        return Ok(None);
    };
    let mut sources = access.sources(&view, signer)?;
    sources.retain(|source| !source.is_proxy());
    sources.sort_by_key(|source| (!source.healthy, Some(&source.server) != first));
    let healthy = sources.iter().take_while(|source| source.healthy).count();
    // The only healthy source of a repair in place may have bad blocks that nobody has found yet.
    let is_in_place = view.damaged.contains(&access.target);
    // Decoding reads the damaged replicas of a shard anyway.
    if (healthy == 0 || is_in_place) && !view.damaged.is_empty() && !view.chunk.is_shard() {
        sources = signer.replicas_of(view.id, &view.chunk, &[])?;
        sources.sort_by_key(|source| (!source.healthy, view.damaged.contains(&source.server)));
    }
    sources.retain(|source| source.server != access.target);
    if view.stripe.is_some() {
        let at = healthy.min(REPLICATION_SOURCES_MAX - 1).min(sources.len());
        sources.splice(at..at, signer.readable(view.id, &view.chunk, (access.target, PROXY))?);
    }
    let order = ReplicateOrder {
        chunk: key.chunk,
        generation: view.chunk.generation,
        replica: key.number,
        length: view.chunk.length,
        crc: view.chunk.crc,
        sources: Vec::new(),
    };
    Ok(Some((order, sources)))
}
