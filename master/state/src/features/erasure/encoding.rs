//! From replicas to a stripe.
//!
//! [`begin`] opens the shards, so that their rows exist before any chunkserver creates a file. The replicas stay untouched until
//! [`commit`], which the leader proposes once a chunkserver has proven the stripe by decoding it. [`commit`] checks again whatever
//! the rows can show, because the plan may be minutes old by then.

use gabion_protocol::checksum;
use gabion_protocol::erasure::Layout;
use gabion_protocol::ids::{ChunkId, ServerId};
use gabion_protocol::messages::master::SHARD_GENERATION;

use super::step::EncodingPlan;
use crate::chunks::plans::CreatedReplica;
use crate::chunks::{self, chunk_lookup, stripes};
use crate::features::policies;
use crate::features::replication::conditions;
use crate::store::key::{Chunk, ChunkKey, ChunkRole, Phase, ReplicaState, ServerKey, Stripe, StripeState};
use crate::store::reply::Refusal;
use crate::store::restored;
use crate::store::rows::RowsError;
use crate::store::tx::{ApplyError, Tx};

/// Gives the chunk of `plan` a stripe of open shards.
pub(super) fn begin(tx: &mut Tx<'_>, plan: &EncodingPlan) -> Result<(), ApplyError> {
    let id = plan.chunk;
    let old = sealed(tx, id)?;
    let is_current = policies::of(tx.rows(), plan.directory)? == Some((plan.directory, plan.policy));
    let layout = Layout::new(plan.policy.scheme, old.length).filter(|_| is_current && old.role == ChunkRole::Plain);
    let mut stripe = Stripe {
        layout: layout.ok_or(Refusal::NotEncodable { chunk: id })?,
        state: StripeState::Encoding,
        shards: Vec::new(),
        ignores_racks: plan.policy.ignores_racks,
    };
    check_safe(tx, id, &old, &stripe, &plan.targets)?;
    for (index, target) in (0..).zip(&plan.targets) {
        let (shard, replicas) = tx.next_chunk(&[*target])?;
        let row = Chunk {
            phase: Phase::Open,
            generation: SHARD_GENERATION,
            length: 0,
            crc: 0,
            references: 0,
            wanted: 1,
            owner: old.owner,
            replicas,
            role: ChunkRole::Shard { of: id, index },
        };
        chunks::store(tx, shard, None, Some(&row))?;
        stripe.shards.push(Some(shard));
    }
    let mut new = old.clone();
    new.role = ChunkRole::Striped(stripe);
    Ok(chunks::change(tx, id, &old, Some(&new))?)
}

fn sealed(tx: &Tx<'_>, id: ChunkId) -> Result<Chunk, ApplyError> {
    let found = tx.get(&ChunkKey(id))?.filter(|chunk| chunk.phase == Phase::Sealed);
    Ok(found.ok_or(Refusal::ChunkNotSealed { chunk: id })?)
}

/// Refuses a stripe on `targets` unless it protects the chunk at least as well as the chunk's replicas should.
fn check_safe(tx: &Tx<'_>, id: ChunkId, row: &Chunk, stripe: &Stripe, targets: &[ServerId]) -> Result<(), ApplyError> {
    let scheme = stripe.layout.scheme();
    // Nothing may be deleted during a restore, because the operator may have to repeat it from a better source.
    if targets.len() != scheme.shards() || row.wanted > stripe.equivalent_replicas() || restored::is_open(tx.rows())? {
        return Err(Refusal::NotEncodable { chunk: id }.into());
    }
    for (index, &server) in targets.iter().enumerate() {
        let is_registered = tx.get(&ServerKey(server))?.is_some_and(|row| !row.retired);
        if !is_registered || conditions::of(tx.rows(), server)?.is_some() || targets[..index].contains(&server) {
            return Err(Refusal::ReplicaTarget { chunk: id, server }.into());
        }
    }
    let holders = row.replicas_in(ReplicaState::Live).map(|replica| replica.server);
    if !stripe.ignores_racks && stripes::breaks_rack_rule(tx.rows(), scheme, targets, holders)? {
        return Err(Refusal::NotEncodable { chunk: id }.into());
    }
    Ok(())
}

/// Seals the shards of the chunk `id` as they were `built`, and orders the chunk's replicas dropped.
pub(super) fn commit(tx: &mut Tx<'_>, id: ChunkId, built: &[CreatedReplica]) -> Result<(), ApplyError> {
    let old = sealed(tx, id)?;
    let stripe = old.encoding().ok_or(Refusal::NotEncodable { chunk: id })?;
    // The ids tell this attempt from an earlier one.
    if !stripe.ids().eq(built.iter().map(|shard| shard.chunk)) {
        return Err(Refusal::ReplicasChanged { chunk: id }.into());
    }
    let layout = stripe.layout;
    let data = built.iter().take(layout.scheme().data());
    let has_lengths = (0..)
        .zip(built)
        .all(|(index, shard)| shard.length == layout.shard_length(index));
    if !has_lengths || checksum::joined(data.map(|shard| (Some(shard.crc), shard.length))) != Some(old.crc) {
        return Err(Refusal::ReplicaDiffers { chunk: id }.into());
    }
    let targets = built.iter().map(|shard| seal_shard(tx, shard));
    let targets = targets.collect::<Result<Vec<_>, _>>()?;
    check_safe(tx, id, &old, stripe, &targets)?;
    let mut new = old.clone();
    new.role = ChunkRole::Striped(Stripe {
        state: StripeState::Encoded,
        ..stripe.clone()
    });
    for replica in &mut new.replicas {
        replica.state = ReplicaState::Dropping;
    }
    Ok(chunks::change(tx, id, &old, Some(&new))?)
}

/// Seals a shard that nobody has reported as damaged, and returns its chunkserver.
fn seal_shard(tx: &mut Tx<'_>, built: &CreatedReplica) -> Result<ServerId, ApplyError> {
    let chunk = built.chunk;
    let old = tx.require(&ChunkKey(chunk))?;
    let mut new = old.clone();
    let server = match &mut new.replicas[..] {
        [only] if (only.number, only.state) == (built.number, ReplicaState::Copying) => {
            only.state = ReplicaState::Live;
            only.server
        }
        _ => return Err(Refusal::ReplicasChanged { chunk }.into()),
    };
    if chunk_lookup::damage(tx.rows(), chunk, server)?.is_some() {
        return Err(Refusal::ReplicaDiffers { chunk }.into());
    }
    (new.phase, new.length, new.crc) = (Phase::Sealed, built.length, built.crc);
    chunks::store(tx, chunk, Some(&old), Some(&new))?;
    Ok(server)
}

/// Gives up the stripe of the chunk `id`. Does nothing unless the chunk is being encoded.
pub(super) fn abort(tx: &mut Tx<'_>, id: ChunkId) -> Result<(), RowsError> {
    match tx.get(&ChunkKey(id))? {
        Some(row) if row.encoding().is_some() => chunks::remove_stripe(tx, id, &row),
        _ => Ok(()),
    }
}

/// Deletes the rows of all uncommitted stripes, without ordering their shards dropped. A restore does this, because such a stripe may
/// have been committed after the backup. Salvage then finds its shards like those of any later stripe.
pub(crate) fn forget_all(tx: &mut Tx<'_>) -> Result<(), RowsError> {
    for id in stripes::encodings(tx.rows())? {
        let old = tx.require(&ChunkKey(id))?;
        for shard in old.encoding().into_iter().flat_map(Stripe::ids) {
            let row = tx.require(&ChunkKey(shard))?;
            chunks::store(tx, shard, Some(&row), None)?;
        }
        let mut new = old.clone();
        new.role = ChunkRole::Plain;
        chunks::change(tx, id, &old, Some(&new))?;
    }
    Ok(())
}
