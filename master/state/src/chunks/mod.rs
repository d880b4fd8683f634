//! Chunks: allocation, seals, references, replicas, garbage.
//!
//! Every change of a chunk goes through [`store`], which keeps the indexes by chunkserver and by need as [`index`]
//! says.
//!
//! | module | subject |
//! |---|---|
//! | `chunk_lookup` | queries about chunks and their replicas |
//! | [`stripes`] | reads a stripe with its shards, and judges their placement |
//! | `moves` | the record of a replica that is moving to another chunkserver |
//! | `plans` | the work on chunks that the leader plans in the background **[format]** |

pub(crate) mod chunk_lookup;
pub(crate) mod moves;
pub(crate) mod plans;
pub mod stripes;

use gabion_protocol::ids::{ChunkId, Generation, Ino, ReplicaNumber, ServerId, StateTime};
use gabion_protocol::messages::master::Seal;

use crate::migrate::levels::Added;
use crate::store::key::{
    self, Body, Chunk, ChunkKey, ChunkRole, ClockKey, DamageKey, DecodingKey, DegradedKey, DroppingKey, EncodingKey,
    Excess, GarbageKey, InodeKey, Key, KeyOnly, Phase, Replica, ReplicaEntry, ReplicaKey, ReplicaState, ReplicationKey,
    ServerKey, SurplusKey, Value, Wanting,
};
use crate::store::reply::{GrantedChunk, Refusal};
use crate::store::rows::{RowKey, Rows, RowsError};
use crate::store::tx::{ApplyError, Tx};
use crate::store::{assertions, deadlines};

/// Returns how many chunkservers must hold a chunk before its write is acknowledged.
pub(super) fn min_replicas(wanted: u8) -> u8 {
    wanted.min(2)
}

/// Returns the index rows that belong to a chunk.
pub(crate) fn index(chunk: ChunkId, row: &Chunk) -> Vec<(RowKey, Vec<u8>)> {
    let mut rows = Vec::new();
    for Replica { server, number, state } in row.replicas.iter().copied() {
        if state == ReplicaState::Dropping {
            let key = DroppingKey { server, chunk, number };
            rows.push((key.row_key(), KeyOnly.encode()));
        } else {
            let live = state == ReplicaState::Live;
            let held = ReplicaEntry { number, live };
            rows.push((ReplicaKey { server, chunk }.row_key(), held.encode()));
        }
        if row.phase == Phase::Sealed && state == ReplicaState::Copying {
            let key = ReplicationKey { server, chunk, number };
            rows.push((key.row_key(), KeyOnly.encode()));
        }
    }
    let (live, wanted) = (u8::try_from(row.live()).unwrap_or(u8::MAX), row.wanted);
    if row.is_degraded() {
        let live = u8::try_from(row.redundancy()).unwrap_or(u8::MAX);
        rows.push((DegradedKey { live, chunk }.row_key(), Wanting { wanted }.encode()));
    }
    if row.phase == Phase::Sealed && live > wanted {
        rows.push((SurplusKey(chunk).row_key(), Excess { live, wanted }.encode()));
    }
    if let Phase::Garbage { tokens_end } = row.phase
        && (row.kept().next().is_some() || row.role != ChunkRole::Plain)
    {
        rows.push((GarbageKey { tokens_end, chunk }.row_key(), KeyOnly.encode()));
    }
    if row.encoding().is_some() {
        rows.push((EncodingKey(chunk).row_key(), KeyOnly.encode()));
    }
    if row.phase == Phase::Sealed && row.replicas_to_end_decoding().is_some() {
        rows.push((DecodingKey(chunk).row_key(), KeyOnly.encode()));
    }
    rows
}

/// Stores the change of a chunk from `old` to `new`, with its index rows. If `new` is `None`, the chunk is deleted.
pub(crate) fn store(tx: &mut Tx<'_>, id: ChunkId, old: Option<&Chunk>, new: Option<&Chunk>) -> Result<(), RowsError> {
    if cfg!(debug_assertions)
        && let Some(old) = old
    {
        assertions::chunk_transition(id, old, new);
    }
    let before = old.map(|chunk| index(id, chunk)).unwrap_or_default();
    let after = new.map(|chunk| index(id, chunk)).unwrap_or_default();
    for (key, _) in &before {
        if after.iter().all(|(kept, _)| kept != key) {
            tx.set_raw(key.clone(), None);
        }
    }
    for (key, value) in after.into_iter().filter(|row| !before.contains(row)) {
        tx.set_raw(key, Some(value));
    }
    let has_lost_replicas = forget_damage(tx, id, old, new)?;
    moves::end_finished_move(tx, id, old, new, has_lost_replicas)?;
    tx.set(&ChunkKey(id), new);
    Ok(())
}

/// Deletes the damage reports about replicas that the chunk has lost. Returns whether it has lost any.
fn forget_damage(tx: &mut Tx<'_>, id: ChunkId, old: Option<&Chunk>, new: Option<&Chunk>) -> Result<bool, RowsError> {
    let mut has_lost_replicas = false;
    for &Replica { server, number, .. } in old.into_iter().flat_map(Chunk::kept) {
        if !new.is_some_and(|new| new.keeps(server, number)) {
            tx.remove(&DamageKey { chunk: id, server })?;
            has_lost_replicas = true;
        }
    }
    Ok(has_lost_replicas)
}

/// Allocates an open chunk for the file `owner`, with a replica on each registered server of `chain`, up to `wanted`.
pub(crate) fn open(tx: &mut Tx<'_>, owner: Ino, wanted: u8, chain: &[ServerId]) -> Result<GrantedChunk, ApplyError> {
    let usable = usable_servers(tx, wanted, chain)?;
    Ok(open_on(tx, owner, wanted, &usable)?)
}

/// Returns the registered servers of `chain`, up to `wanted`. Refuses the command if they are too few.
pub(crate) fn usable_servers(tx: &Tx<'_>, wanted: u8, chain: &[ServerId]) -> Result<Vec<ServerId>, ApplyError> {
    let mut usable: Vec<ServerId> = Vec::new();
    for server in chain {
        let registered = tx.get(&ServerKey(*server))?.is_some_and(|server| !server.retired);
        if registered && !usable.contains(server) && usable.len() < usize::from(wanted) {
            usable.push(*server);
        }
    }
    check_enough_servers(usable.len(), min_replicas(wanted))?;
    Ok(usable)
}

/// As [`open`], on servers that [`usable_servers`] has returned.
pub(crate) fn open_on(tx: &mut Tx<'_>, owner: Ino, wanted: u8, usable: &[ServerId]) -> Result<GrantedChunk, RowsError> {
    let (id, replicas) = tx.next_chunk(usable)?;
    let chunk = Chunk {
        phase: Phase::Open,
        generation: Generation(1),
        length: 0,
        crc: 0,
        references: 0,
        wanted,
        owner,
        replicas,
        role: ChunkRole::Plain,
    };
    store(tx, id, None, Some(&chunk))?;
    Ok(GrantedChunk {
        chunk: id,
        generation: chunk.generation,
        replicas: chunk.replicas.iter().map(|r| (r.server, r.number)).collect(),
    })
}

/// Refuses a new chunk for which fewer chunkservers are `usable` than `needed`.
pub(crate) fn check_enough_servers(usable: usize, needed: u8) -> Result<(), Refusal> {
    match u8::try_from(usable) {
        Ok(usable) if usable < needed => Err(Refusal::TooFewServers { usable, needed }),
        _ => Ok(()),
    }
}

/// Seals an open chunk, for the one extent of the file `owner` that the caller stores next. Returns whether the chunk
/// is degraded.
pub(crate) fn seal(tx: &mut Tx<'_>, seal: &Seal, owner: Ino) -> Result<bool, ApplyError> {
    let id = seal.chunk;
    let old = tx.require(&ChunkKey(id))?;
    if old.phase != Phase::Open {
        return Err(Refusal::ChunkNotOpen { chunk: id }.into());
    }
    if seal.generation != old.generation {
        let generation = old.generation;
        return Err(Refusal::ChunkFenced { chunk: id, generation }.into());
    }
    check_members(&old, seal)?;
    let mut new = old.clone();
    new.phase = Phase::Sealed;
    new.length = seal.length;
    new.crc = seal.crc;
    new.references = 1;
    new.owner = owner;
    for replica in &mut new.replicas {
        replica.state = if seal.members.contains(&replica.server) {
            ReplicaState::Live
        } else {
            ReplicaState::Dropping
        };
    }
    store(tx, id, Some(&old), Some(&new))?;
    Ok(new.is_degraded())
}

/// Refuses a seal unless its members are distinct, hold replicas of the chunk, and are enough to acknowledge the write.
fn check_members(row: &Chunk, seal: &Seal) -> Result<(), Refusal> {
    let chunk = seal.chunk;
    for (i, &server) in seal.members.iter().enumerate() {
        let twice = seal.members[..i].contains(&server);
        if twice || !row.replicas.iter().any(|replica| replica.server == server) {
            return Err(Refusal::SealMember { chunk, server });
        }
    }
    let members = u8::try_from(seal.members.len()).unwrap_or(u8::MAX);
    let needed = min_replicas(row.wanted);
    if members < needed {
        return Err(Refusal::TooFewMembers { chunk, members, needed });
    }
    Ok(())
}

/// Stores the change of a chunk, and updates the number of degraded chunks in its file's inode.
pub(crate) fn change(tx: &mut Tx<'_>, id: ChunkId, old: &Chunk, new: Option<&Chunk>) -> Result<(), RowsError> {
    store(tx, id, Some(old), new)?;
    let is_degraded = new.is_some_and(Chunk::is_degraded);
    if old.is_degraded() == is_degraded {
        return Ok(());
    }
    let Some(mut inode) = tx.get(&InodeKey(old.owner))? else {
        return Ok(());
    };
    let content = match &mut inode.body {
        Body::File(content) => content,
        Body::Upload(upload) => &mut upload.content,
        Body::Directory | Body::Link { .. } => return Ok(()),
    };
    content.degraded = if is_degraded {
        content.degraded.saturating_add(1)
    } else {
        content.degraded.saturating_sub(1)
    };
    tx.put(&InodeKey(old.owner), &inode);
    Ok(())
}

/// Adds a reference to a chunk. No index row depends on references, so that only the chunk's own row is written.
///
/// If the same command has removed the chunk's last extent, and a snapshot still sees that, the chunk is not garbage
/// after all.
pub(crate) fn add_reference(tx: &mut Tx<'_>, id: ChunkId) -> Result<(), RowsError> {
    let old = tx.require(&ChunkKey(id))?;
    let mut new = old.clone();
    new.references = old
        .references
        .checked_add(1)
        .ok_or_else(|| key::corrupt(&ChunkKey(id).encode(), "its reference count has overflowed"))?;
    if let Phase::Garbage { .. } = old.phase {
        new.phase = Phase::Sealed;
        return change(tx, id, &old, Some(&new));
    }
    tx.put(&ChunkKey(id), &new);
    Ok(())
}

/// Which clients may still use a chunk that becomes garbage: its replicas wait for them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Users {
    /// All that have a token, to read or to write.
    Any,
    /// Those that read the file to which it belonged.
    Readers,
    /// No client.
    None,
}

/// Removes a reference. A chunk without references becomes garbage, and its replicas wait for clients that read the
/// file.
pub(crate) fn remove_reference(tx: &mut Tx<'_>, id: ChunkId) -> Result<(), RowsError> {
    release_for(tx, id, Users::Readers)
}

/// Removes a reference as [`remove_reference`] does, from a file that no client reads any more.
pub(crate) fn reclaim(tx: &mut Tx<'_>, id: ChunkId) -> Result<(), RowsError> {
    release_for(tx, id, Users::None)
}

/// Removes a reference. If it was the last one, the chunk becomes garbage that waits for `users`.
fn release_for(tx: &mut Tx<'_>, id: ChunkId, users: Users) -> Result<(), RowsError> {
    let old = tx.require(&ChunkKey(id))?;
    let mut new = old.clone();
    new.references = old.references.checked_sub(1).ok_or_else(|| {
        key::corrupt(
            &ChunkKey(id).encode(),
            "an extent refers to it, but its reference count is zero",
        )
    })?;
    if new.references == 0 {
        return mark_garbage(tx, id, &old, users);
    }
    store(tx, id, Some(&old), Some(&new))
}

/// Gives up an open chunk that its writer does not write to any more, or never had a writer.
pub(crate) fn abandon(tx: &mut Tx<'_>, id: ChunkId) -> Result<(), RowsError> {
    let old = tx.require(&ChunkKey(id))?;
    mark_garbage(tx, id, &old, Users::Readers)
}

/// Gives up an open chunk whose writer does not know that, and may write for as long as its token is valid.
pub(crate) fn fence(tx: &mut Tx<'_>, id: ChunkId) -> Result<(), RowsError> {
    let old = tx.require(&ChunkKey(id))?;
    mark_garbage(tx, id, &old, Users::Any)
}

/// Makes a chunk garbage. Its replicas stay until no client has a valid token for them: a client that writes with one
/// could create the file of a dropped replica again. They wait only for the
/// clients that may still use the chunk.
fn mark_garbage(tx: &mut Tx<'_>, id: ChunkId, old: &Chunk, users: Users) -> Result<(), RowsError> {
    debug_assert!(old.references <= 1, "other extents still refer to chunk {id}: {old:?}");
    let settings = tx.world.cluster.settings;
    let wait_ms = match users {
        _ if tx.predates(Added::UnlinkedReaders) => settings.token_ms,
        // At least one millisecond, so that the replicas are never dropped within this command: only at its end is it
        // known whether a snapshot still sees the chunk (see `add_reference`), which must not have lost its replicas by
        // then.
        Users::Any => settings.token_ms.max(1),
        Users::Readers => deadlines::read_token_ms(&settings).max(1),
        Users::None => 1,
    };
    let mut new = old.clone();
    new.references = 0;
    if new.is_shard() {
        new.role = ChunkRole::Plain;
    }
    new.phase = Phase::Garbage {
        tokens_end: tx.now().plus(wait_ms),
    };
    store_or_remove(tx, id, old, new)
}

/// Takes the stripe away from the chunk `id`, whose row is `old`. The shards become garbage, and wait for their readers.
pub(crate) fn remove_stripe(tx: &mut Tx<'_>, id: ChunkId, old: &Chunk) -> Result<(), RowsError> {
    let mut new = old.clone();
    if let ChunkRole::Striped(stripe) = std::mem::take(&mut new.role) {
        stripe.ids().try_for_each(|shard| abandon(tx, shard))?;
    }
    store_or_remove(tx, id, old, new)
}

/// Stores the change of a chunk, or deletes the chunk if it is garbage with neither replicas nor a stripe.
fn store_or_remove(tx: &mut Tx<'_>, id: ChunkId, old: &Chunk, new: Chunk) -> Result<(), RowsError> {
    let gone = matches!(new.phase, Phase::Garbage { .. }) && new.replicas.is_empty() && new.role == ChunkRole::Plain;
    change(tx, id, old, (!gone).then_some(&new))
}

/// Orders all replicas of garbage chunks dropped for which no token is valid any more, of at most `limit` chunks.
/// Returns whether more are due.
pub(crate) fn drop_garbage(tx: &mut Tx<'_>, swept: &mut StateTime, limit: usize) -> Result<bool, RowsError> {
    let (due, more) = deadlines::due::<GarbageKey>(tx, swept, limit)?;
    for GarbageKey { chunk, .. } in due {
        drop_replicas(tx, chunk)?;
    }
    Ok(more)
}

/// Orders replicas of garbage chunks dropped though tokens for them may be valid, the oldest first, until `bytes` are
/// freed or `limit` chunks are dropped. Returns the freed bytes, and whether there may be more.
pub(crate) fn drop_early(tx: &mut Tx<'_>, bytes: u64, limit: usize) -> Result<(u64, bool), RowsError> {
    let waiting = waiting(tx.rows(), limit)?;
    let mut freed = 0u64;
    for GarbageKey { chunk, .. } in &waiting {
        if freed >= bytes {
            return Ok((freed, false));
        }
        freed = freed.saturating_add(drop_replicas(tx, *chunk)?);
    }
    Ok((freed, waiting.len() == limit))
}

/// Returns at most `limit` garbage chunks that wait until tokens have expired, the oldest first.
pub(crate) fn waiting(rows: &dyn Rows, limit: usize) -> Result<Vec<GarbageKey>, RowsError> {
    let clock = key::get(rows, &ClockKey)?.unwrap_or_default();
    // No row lies before this time, and stepping over deleted rows takes time.
    let from = GarbageKey::prefix(clock.swept.garbage);
    let found = key::scan::<GarbageKey>(rows, &from, &key::prefix_end(GarbageKey::ALL), limit)?;
    Ok(found.into_iter().map(|(row, _)| row).collect())
}

/// Orders all replicas and shards of a garbage chunk dropped. Returns their bytes. The shards are not released any earlier, because
/// a snapshot or salvage can still revive the chunk until then.
fn drop_replicas(tx: &mut Tx<'_>, id: ChunkId) -> Result<u64, RowsError> {
    let old = tx.require(&ChunkKey(id))?;
    debug_assert!(
        matches!(old.phase, Phase::Garbage { .. }),
        "chunk {id} is in use: {old:?}"
    );
    let mut new = old.clone();
    for replica in &mut new.replicas {
        replica.state = ReplicaState::Dropping;
    }
    let mut bytes = old.length.saturating_mul(old.replicas.len() as u64);
    if let ChunkRole::Striped(stripe) = std::mem::take(&mut new.role) {
        for shard in stripe.ids() {
            abandon(tx, shard)?;
            bytes = bytes.saturating_add(drop_replicas(tx, shard)?);
        }
    }
    store_or_remove(tx, id, &old, new)?;
    Ok(bytes)
}

/// Deletes the row of a replica that `server` has removed. Ignores replicas that were not ordered dropped.
pub(crate) fn dropped(tx: &mut Tx<'_>, server: ServerId, id: ChunkId, number: ReplicaNumber) -> Result<(), RowsError> {
    let Some(old) = tx.get(&ChunkKey(id))? else {
        return Ok(());
    };
    if old.replica_state(server, number) != Some(ReplicaState::Dropping) {
        return Ok(());
    }
    let mut new = old.clone();
    new.replicas.retain(|replica| replica.number != number);
    store_or_remove(tx, id, &old, new)
}
