//! Repair: background replicas of sealed chunks, and dropping replicas that are surplus or damaged.
//!
//! The life of a background replica: [`add`] writes its row (state Copying, a new number) before any chunkserver
//! creates a file. [`made`] makes it live once its server has it on disk and has compared it with the masters' length
//! and CRC; [`give_up`] has it dropped instead. [`drop_surplus`] has a live replica dropped. The rest is as for every
//! replica (`chunks`): the server's drop order follows from the row, and the row goes when the server has removed the
//! replica.
//!
//! Invariants:
//! * a plan names all replicas of its chunk; if they have changed by now, the chunk stays as it is and the leader plans
//!   anew, so that two leaders, or one that repeats itself, never repair the same thing twice;
//! * a chunkserver gets a replica only if it has no row of the chunk at all, not even one that is being dropped: its
//!   disk has one place for a chunk;
//! * no decision here leaves fewer good replicas than wanted. A replica that its own server reports as damaged is not a
//!   good one: it may be dropped, to free its place for a good one, as soon as the others are enough to acknowledge a
//!   write, or if the chunk can still be decoded from its stripe.
//!
//! Replicas on a chunkserver that is drained or removed may be sources, but do not count as good ones (`conditions`).
//!
//! The state does not know which chunkservers are alive, because that is not in the log: the planners take it into
//! account.

use std::collections::BTreeSet;

use gabion_protocol::ids::{ChunkId, ReplicaNumber, ServerId};
use gabion_protocol::limits::BATCH_ROWS_MAX;

use super::conditions;
use crate::chunks::{self, chunk_lookup, min_replicas, stripes};
use crate::migrate::levels::Added;
use crate::store::key::{self, Chunk, ChunkKey, Key as _, Phase, Replica, ReplicaState, ReplicationKey, ServerKey};
use crate::store::reply::{Outcome, Refusal};
use crate::store::rows::{Rows, RowsError};
use crate::store::tx::{ApplyError, Tx, at_most};

pub use crate::chunks::plans::{CreatedReplica, ReplicaDrop, ReplicationPlan};

/// Chunks to which one command adds replicas, or whose replicas it drops: with all their rows they fit into a log
/// entry.
pub const REPAIR_BATCH_MAX: usize = 100;
/// Replicas that a chunk may have in any state: those on lost servers stay, and the chunk's row must remain small.
pub const REPLICAS_MAX: usize = 40;

/// Adds replicas in state Copying as planned. Chunks that changed since the plan stay as they are, and the outcome
/// names them.
pub(crate) fn add(tx: &mut Tx<'_>, plans: &[ReplicationPlan]) -> Result<Outcome, ApplyError> {
    at_most(plans.len(), REPAIR_BATCH_MAX)?;
    let plans = plans.iter().map(|plan| (plan.chunk, plan));
    each_chunk(tx, plans, |tx, plan| {
        let old = addable(tx, plan.chunk, &plan.planned, &plan.targets)?;
        let mut new = old.clone();
        for server in &plan.targets {
            new.replicas.push(tx.next_replica(*server)?);
        }
        Ok(chunks::change(tx, plan.chunk, &old, Some(&new))?)
    })
}

/// Carries out each of `plans`, which come with the chunk that they are about. `step` must refuse a plan before it
/// changes anything; the outcome names the chunks of refused plans.
pub(crate) fn each_chunk<'b, P>(
    tx: &mut Tx<'b>,
    plans: impl Iterator<Item = (ChunkId, P)>,
    mut step: impl FnMut(&mut Tx<'b>, P) -> Result<(), ApplyError>,
) -> Result<Outcome, ApplyError> {
    let mut refused = Vec::new();
    for (chunk, plan) in plans {
        match step(tx, plan) {
            Ok(()) => {}
            Err(ApplyError::Refused(refusal)) => refused.push((chunk, refusal)),
            Err(stop) => return Err(stop),
        }
    }
    Ok(Outcome::Repaired { refused })
}

/// Returns the chunk of a plan if every one of `targets` may get a replica of it. Refuses the plan otherwise.
pub(super) fn addable(
    tx: &Tx<'_>,
    chunk: ChunkId,
    planned: &[Replica],
    targets: &[ServerId],
) -> Result<Chunk, ApplyError> {
    let old = as_planned(tx, chunk, planned)?;
    if old.is_encoded() {
        return Err(Refusal::ReplicasChanged { chunk }.into());
    }
    at_most(old.replicas.len() + targets.len(), REPLICAS_MAX)?;
    let mut taken: BTreeSet<ServerId> = old.replicas.iter().map(|replica| replica.server).collect();
    for server in targets.iter().copied() {
        let registered = tx.get(&ServerKey(server))?.is_some_and(|row| !row.retired);
        let serves = registered && conditions::of(tx.rows(), server)?.is_none();
        if !serves || !taken.insert(server) {
            return Err(Refusal::ReplicaTarget { chunk, server }.into());
        }
    }
    Ok(old)
}

/// Returns the chunk `id` if it is sealed and has exactly the `planned` replicas. Refuses the plan otherwise.
pub(crate) fn as_planned(tx: &Tx<'_>, id: ChunkId, planned: &[Replica]) -> Result<Chunk, ApplyError> {
    match tx.get(&ChunkKey(id))? {
        Some(chunk) if chunk.phase == Phase::Sealed && chunk.replicas == planned => Ok(chunk),
        Some(chunk) if chunk.phase == Phase::Sealed => Err(Refusal::ReplicasChanged { chunk: id }.into()),
        Some(_) | None => Err(Refusal::ChunkNotSealed { chunk: id }.into()),
    }
}

/// Handles replicas that `server` reports as written: one with the length and CRC of its chunk becomes live, another
/// one is dropped. A replica that is not in state Copying stays as it is: the report came late, or twice.
pub(crate) fn made(tx: &mut Tx<'_>, server: ServerId, made: &[CreatedReplica]) -> Result<Outcome, ApplyError> {
    at_most(made.len(), BATCH_ROWS_MAX)?;
    let mut refused = Vec::new();
    for replica in made {
        let chunk = replica.chunk;
        let Some(old) = being_copied(tx, chunk, server, replica.number)? else {
            continue;
        };
        if (old.length, old.crc) == (replica.length, replica.crc) {
            set_state(tx, chunk, &old, replica.number, ReplicaState::Live)?;
        } else {
            set_state(tx, chunk, &old, replica.number, ReplicaState::Dropping)?;
            refused.push((chunk, Refusal::ReplicaDiffers { chunk }));
        }
    }
    Ok(Outcome::Repaired { refused })
}

/// Has background replicas dropped that are still being written.
pub(crate) fn give_up(tx: &mut Tx<'_>, replicas: &[(ChunkId, ServerId, ReplicaNumber)]) -> Result<Outcome, ApplyError> {
    at_most(replicas.len(), BATCH_ROWS_MAX)?;
    for (chunk, server, number) in replicas.iter().copied() {
        if let Some(old) = being_copied(tx, chunk, server, number)? {
            set_state(tx, chunk, &old, number, ReplicaState::Dropping)?;
        }
    }
    Ok(Outcome::Done)
}

/// Returns the chunk `id` if it is sealed and `server` is writing its background replica `number`.
fn being_copied(tx: &Tx<'_>, id: ChunkId, server: ServerId, number: ReplicaNumber) -> Result<Option<Chunk>, RowsError> {
    let sealed = tx.get(&ChunkKey(id))?.filter(|chunk| chunk.phase == Phase::Sealed);
    Ok(sealed.filter(|chunk| chunk.replica_state(server, number) == Some(ReplicaState::Copying)))
}

/// Stores the chunk `old` with its replica number `of` in the state `to`.
fn set_state(tx: &mut Tx<'_>, id: ChunkId, old: &Chunk, of: ReplicaNumber, to: ReplicaState) -> Result<(), RowsError> {
    let mut new = old.clone();
    if let Some(replica) = new.replicas.iter_mut().find(|replica| replica.number == of) {
        replica.state = to;
    }
    chunks::change(tx, id, old, Some(&new))
}

/// Has live replicas dropped that are surplus or damaged. Those that are still needed stay, and the outcome names their
/// chunks.
pub(crate) fn drop_surplus(tx: &mut Tx<'_>, drops: &[ReplicaDrop]) -> Result<Outcome, ApplyError> {
    at_most(drops.len(), REPAIR_BATCH_MAX)?;
    let drops = drops.iter().map(|drop| (drop.chunk, drop));
    each_chunk(tx, drops, drop_replica)
}

/// Has the replica of `plan` dropped, or refuses the plan if the replica is still needed.
fn drop_replica(tx: &mut Tx<'_>, plan: &ReplicaDrop) -> Result<(), ApplyError> {
    let chunk = plan.chunk;
    let old = as_planned(tx, chunk, &plan.planned)?;
    let live = old.replica_on(plan.server, ReplicaState::Live);
    let number = live.ok_or(Refusal::ReplicasChanged { chunk })?;
    // A report that the replica's own server has not confirmed is no reason to drop the replica, but reason enough not
    // to rely on it.
    let needed = match chunk_lookup::damage(tx.rows(), chunk, plan.server)? {
        Some(damage) if damage.confirmed && stripes::is_decodable(tx.rows(), (chunk, &old), |_| true)? => 0,
        Some(damage) if damage.confirmed => min_replicas(old.wanted).max(1),
        Some(_) | None => old.wanted.max(1),
    };
    let others = conditions::other_good_replicas(tx.rows(), chunk, &old, plan.server)?;
    let left = match tx.predates(Added::RetiredServers) {
        true => others.len(),
        false => conditions::count_unretired(tx.rows(), &others)?,
    };
    let left = u8::try_from(left).unwrap_or(u8::MAX);
    if left < needed {
        return Err(Refusal::ReplicasNeeded { chunk, left, needed }.into());
    }
    Ok(set_state(tx, chunk, &old, number, ReplicaState::Dropping)?)
}

/// Returns at most `limit` background replicas that `server` is to make.
///
/// # Errors
/// [`RowsError`] if the store fails or a row is damaged.
pub fn replications_on(rows: &dyn Rows, server: ServerId, limit: usize) -> Result<Vec<ReplicationKey>, RowsError> {
    let found = key::scan_prefix::<ReplicationKey>(rows, &ReplicationKey::prefix(server), limit)?;
    Ok(found.into_iter().map(|(key, _)| key).collect())
}

/// Returns at most `limit` background replicas that are being made, on all chunkservers.
///
/// # Errors
/// [`RowsError`] if the store fails or a row is damaged.
pub fn replications(rows: &dyn Rows, limit: usize) -> Result<Vec<ReplicationKey>, RowsError> {
    let found = key::scan_prefix::<ReplicationKey>(rows, ReplicationKey::ALL, limit)?;
    Ok(found.into_iter().map(|(key, _)| key).collect())
}
