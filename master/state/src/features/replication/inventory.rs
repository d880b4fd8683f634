//! Unknown replicas: chunkservers hold them, and no row names them.
//!
//! The life of an unknown replica: [`quarantine_unknown`] records it, with a time until which nothing happens to it;
//! [`expire`] orders it dropped when that is over; [`forget_dropped`] deletes its row when its server has removed it.
//! Nothing else ever removes a replica without a chunk row, and every decision is in the log.
//!
//! A replica is *unknown* only if its chunk was allocated in this timeline, its number was issued, and no row names it:
//! then it was dropped long ago, because a replica has a row from before it is created until it is gone, and numbers
//! are never issued twice. If its chunk or number was never issued as far as the rows know, it is *forgotten*: the
//! masters lost their latest state, and nothing may be removed because of that. Forgotten ids are recorded
//! ([`advance_id_counters`]), because masters that lost state go on counting: sooner or later they would take such
//! replicas for old ones, or order them dropped when they mean new ones with the same numbers. Replicas from
//! before a restore are forgotten until an operator finishes it, and unknown from then on.
//!
//! Invariants: no chunk row names a replica that has an unknown row; a server's count is the number of its unknown
//! rows; while a server is stopped, none of its unknown replicas is ordered dropped.

use gabion_protocol::ids::{ChunkId, ReplicaNumber, ServerId, StateTime, VolumeId};
use gabion_protocol::limits::BATCH_ROWS_MAX;

use crate::chunks::chunk_lookup;
use crate::store::assertions::deduct;
use crate::store::key::{
    self, ChunkKey, ClusterKey, CountersKey, DamageKey, DroppingKey, ForgottenIds, ForgottenIdsKey, Key as _, KeyOnly,
    ReplicaKey, ReplicaState, ServerKey, Unknown, UnknownKey, UnknownStats, UnknownStatsKey,
};
use crate::store::reply::{Outcome, Refusal};
use crate::store::restored;
use crate::store::rows::{Rows, RowsError};
use crate::store::tx::{ApplyError, Tx, at_most};

/// Unknown replicas that a server may have, however few it holds in all: a small server that was down while some of its
/// replicas were dropped needs no operator. It is low enough that little is lost if the masters are wrong.
pub const UNKNOWN_ALWAYS: u64 = 10;
/// One of so many replicas of a server may be unknown.
const UNKNOWN_SHARE: u64 = 100;
/// How many numbers may be missing between the masters' counters and what chunkservers hold: years of work. More cannot
/// be true.
const TAIL_MAX: u64 = 1 << 40;
/// Servers with unknown replicas that one tick checks.
const DOUBTS_MAX: usize = 1000;

/// Returns how many of a server's replicas may be unknown at once, if it holds `replicas` in all.
#[must_use]
pub fn unknown_limit(replicas: u64) -> u64 {
    UNKNOWN_ALWAYS.max(replicas / UNKNOWN_SHARE)
}

/// What the rows say about a replica that a chunkserver holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReplicaLookup {
    /// A chunk names the replica, which is in this state.
    Known(ReplicaState),
    /// The replica is unknown, and quarantined already.
    SetAside,
    /// No row names the replica, though its ids were issued: it was dropped long ago.
    Unknown,
    /// Its ids were never issued as far as the rows know: the masters lost their latest state.
    Forgotten,
}

/// Returns what the rows say about the replica `number` of `chunk` that `server` holds.
///
/// # Errors
/// [`RowsError`] if the store fails or a row is damaged.
pub fn standing(
    rows: &dyn Rows,
    server: ServerId,
    chunk: ChunkId,
    number: ReplicaNumber,
) -> Result<ReplicaLookup, RowsError> {
    let key = UnknownKey { server, chunk, number };
    if let Some(state) = row_of(rows, &key)? {
        return Ok(ReplicaLookup::Known(state));
    }
    if key::get(rows, &key)?.is_some() {
        return Ok(ReplicaLookup::SetAside);
    }
    let counters = key::require(rows, &CountersKey)?;
    let given_out = !is_beyond(rows, chunk)? && number.0 < counters.replica && number.0 > 0;
    let tail = key::get(rows, &ForgottenIdsKey)?;
    let lost = tail.is_some_and(|tail| tail.holds(chunk) || tail.holds_number(number));
    Ok(if (given_out && !lost) || restored::is_given_up(rows, chunk)? {
        ReplicaLookup::Unknown
    } else {
        ReplicaLookup::Forgotten
    })
}

/// Returns whether `chunk` was never allocated as far as the rows know: it is of another timeline, or above the highest
/// of this one.
///
/// # Errors
/// [`RowsError`] if the store fails or a row is damaged.
pub fn is_beyond(rows: &dyn Rows, chunk: ChunkId) -> Result<bool, RowsError> {
    let timeline = key::require(rows, &ClusterKey)?.timeline;
    let counters = key::require(rows, &CountersKey)?;
    // The highest chunk of earlier timelines is not known, so none of their chunks counts as allocated.
    let ours = chunk.volume == VolumeId(0) && chunk.timeline == timeline;
    Ok(!ours || chunk.counter == 0 || chunk.counter >= counters.chunk)
}

/// Returns the number that the next replica will get; no replica has it yet, nor a higher one.
///
/// # Errors
/// [`RowsError`] if the store fails or a row is damaged.
pub fn next_number(rows: &dyn Rows) -> Result<ReplicaNumber, RowsError> {
    // Before the cluster is initialised there is no replica.
    let counters = key::get(rows, &CountersKey)?;
    Ok(ReplicaNumber(counters.map_or(0, |counters| counters.replica)))
}

/// Returns the state of a replica if its chunk's row names it.
fn row_of(rows: &dyn Rows, replica: &UnknownKey) -> Result<Option<ReplicaState>, RowsError> {
    let chunk = key::get(rows, &ChunkKey(replica.chunk))?;
    Ok(chunk.and_then(|chunk| chunk.replica_state(replica.server, replica.number)))
}

/// Returns the number of the replica of `chunk` that `server` should be able to serve, as the replica digests count it:
/// a live one that the server itself has not reported as damaged. `None` if there is none.
///
/// # Errors
/// [`RowsError`] if the store fails or a row is damaged.
pub fn expected(rows: &dyn Rows, server: ServerId, chunk: ChunkId) -> Result<Option<ReplicaNumber>, RowsError> {
    let held = key::get(rows, &ReplicaKey { server, chunk })?;
    let Some(live) = held.filter(|held| held.live) else {
        return Ok(None);
    };
    let damaged = chunk_lookup::is_damaged(rows, server, (chunk, live.number))?;
    Ok((!damaged).then_some(live.number))
}

/// Returns the summary of a server's unknown replicas; `None` if it has none.
///
/// # Errors
/// [`RowsError`] if the store fails or a row is damaged.
pub fn doubt(rows: &dyn Rows, server: ServerId) -> Result<Option<UnknownStats>, RowsError> {
    key::get(rows, &UnknownStatsKey(server))
}

/// Quarantines those of `replicas` that are unknown, for `keep_ms` of state time. If `server`, which holds `held`
/// replicas in all, then has more unknown ones than [`unknown_limit`] allows, it is stopped: nothing is dropped until
/// an operator accepts it.
pub(crate) fn quarantine_unknown(
    tx: &mut Tx<'_>,
    server: ServerId,
    held: u64,
    keep_ms: u64,
    replicas: &[(ChunkId, ReplicaNumber)],
) -> Result<Outcome, ApplyError> {
    at_most(replicas.len(), BATCH_ROWS_MAX)?;
    if tx.get(&ServerKey(server))?.is_none() {
        return Err(Refusal::ServerUnknown { server }.into());
    }
    let until = tx.now().plus(keep_ms);
    let mut doubt = tx.get(&UnknownStatsKey(server))?.unwrap_or(UnknownStats {
        unknown: 0,
        stopped: false,
        accepted: false,
        next: until,
        walked: None,
    });
    if doubt.stopped {
        return Ok(Outcome::Done);
    }
    let before = doubt.unknown;
    for (chunk, number) in replicas.iter().copied() {
        if standing(tx.rows(), server, chunk, number)? == ReplicaLookup::Unknown {
            tx.put(&UnknownKey { server, chunk, number }, &Unknown::Kept { until });
            doubt.unknown += 1;
        }
    }
    if doubt.unknown > before {
        doubt.stopped = !doubt.accepted && doubt.unknown > unknown_limit(held);
        doubt.next = doubt.next.min(until);
        tx.put(&UnknownStatsKey(server), &doubt);
    }
    Ok(Outcome::Done)
}

/// Moves the id counters past the chunk `highest` and the replica `number`, which chunkservers hold though the counters
/// are lower. The ids in between are recorded as forgotten for ever, and none of them is issued again: an order to drop
/// a new replica must never match a forgotten one.
pub(crate) fn advance_id_counters(
    tx: &mut Tx<'_>,
    highest: ChunkId,
    number: ReplicaNumber,
) -> Result<Outcome, RowsError> {
    let (cluster, mut counters) = (tx.world.cluster, tx.require(&CountersKey)?);
    let timeline = cluster.timeline;
    let ours = highest.volume == VolumeId(0) && highest.timeline == timeline;
    let chunks = ours
        .then_some(highest.counter)
        .and_then(|highest| past(counters.chunk, highest));
    let numbers = past(counters.replica, number.0);
    if chunks.is_none() && numbers.is_none() {
        return Ok(Outcome::Done);
    }
    let known = tx.get(&ForgottenIdsKey)?.filter(|tail| tail.timeline == timeline);
    let mut tail = known.unwrap_or(ForgottenIds {
        timeline,
        from: counters.chunk,
        to: counters.chunk,
        number_from: counters.replica,
        number_to: counters.replica,
    });
    if let Some(next) = chunks {
        (tail.to, counters.chunk) = (next, next);
    }
    if let Some(next) = numbers {
        (tail.number_to, counters.replica) = (next, next);
    }
    tx.put(&ForgottenIdsKey, &tail);
    tx.put(&CountersKey, &counters);
    Ok(Outcome::Done)
}

/// Returns the number after `highest` if that is beyond `next`, the next one to be issued; `None` if it is not, or if
/// it is so far beyond that masters cannot have come there: a chunkserver must not be able to use all numbers up.
fn past(next: u64, highest: u64) -> Option<u64> {
    (next..next.saturating_add(TAIL_MAX))
        .contains(&highest)
        .then(|| highest + 1)
}

/// Accepts on an operator's behalf that the unknown replicas of a stopped server are not wanted. They are kept until
/// the time that was set when they were found.
pub(crate) fn accept(tx: &mut Tx<'_>, server: ServerId) -> Result<Outcome, RowsError> {
    // If the server is not stopped, there is nothing to accept, and nothing is accepted in advance.
    if let Some(mut doubt) = tx.get(&UnknownStatsKey(server))?.filter(|doubt| doubt.stopped) {
        doubt.stopped = false;
        doubt.accepted = true;
        tx.put(&UnknownStatsKey(server), &doubt);
    }
    Ok(Outcome::Done)
}

/// Marks damage reports as unconfirmed whose replicas the server itself lists as intact though it had reported them.
/// They are read again, and the replicas count until that is done.
pub(crate) fn reopen_damage_reports(
    tx: &mut Tx<'_>,
    server: ServerId,
    replicas: &[(ChunkId, ReplicaNumber)],
) -> Result<Outcome, ApplyError> {
    at_most(replicas.len(), BATCH_ROWS_MAX)?;
    for (chunk, number) in replicas.iter().copied() {
        let report = DamageKey { chunk, server };
        let known = tx
            .get(&report)?
            .filter(|damage| damage.number == number && damage.confirmed);
        if let Some(mut damage) = known {
            damage.confirmed = false;
            tx.put(&report, &damage);
        }
    }
    Ok(Outcome::Done)
}

/// Orders unknown replicas dropped whose time is over, checking at most `limit` rows. Returns whether more are due.
pub(crate) fn expire(tx: &mut Tx<'_>, limit: usize) -> Result<bool, RowsError> {
    let doubts = key::scan_prefix::<UnknownStatsKey>(tx.rows(), UnknownStatsKey::ALL, DOUBTS_MAX)?;
    let now = tx.now();
    let mut left = limit;
    for (UnknownStatsKey(server), doubt) in doubts {
        let due = doubt.walked.is_some() || doubt.next <= now;
        if doubt.stopped || !due {
            continue;
        }
        if left == 0 {
            return Ok(true);
        }
        left -= walk(tx, server, doubt, left)?;
    }
    Ok(left == 0)
}

/// Continues the walk over a server's unknown replicas. Returns the number of rows that were checked.
fn walk(tx: &mut Tx<'_>, server: ServerId, mut doubt: UnknownStats, limit: usize) -> Result<usize, RowsError> {
    if doubt.walked.is_none() {
        doubt.next = StateTime(u64::MAX);
    }
    let after = doubt.walked.map(|(chunk, number)| UnknownKey { server, chunk, number });
    let page = key::scan_after(tx.rows(), &UnknownKey::prefix(server), after.as_ref(), limit)?;
    for (row, state) in &page {
        match state {
            Unknown::Kept { until } if *until > tx.now() => doubt.next = doubt.next.min(*until),
            Unknown::Kept { .. } if row_of(tx.rows(), row)?.is_some() => {
                tx.delete(row);
                doubt.unknown = deduct(doubt.unknown, 1);
            }
            Unknown::Kept { .. } => {
                tx.put(row, &Unknown::Dropping);
                tx.put(&dropping(row), &KeyOnly);
            }
            Unknown::Dropping => {}
        }
    }
    let last = page.last().filter(|_| page.len() == limit);
    doubt.walked = last.map(|(row, _)| (row.chunk, row.number));
    store(tx, server, &doubt);
    Ok(page.len())
}

/// Ends the quarantine of a replica that a chunk is about to name, if it has one. Returns false if that is too late, because its
/// server was ordered to remove it.
pub(crate) fn release(tx: &mut Tx<'_>, replica: &UnknownKey) -> Result<bool, RowsError> {
    let state = tx.get(replica)?;
    if let Some(Unknown::Kept { .. }) = state {
        tx.delete(replica);
        let mut doubt = tx.require(&UnknownStatsKey(replica.server))?;
        doubt.unknown = deduct(doubt.unknown, 1);
        store(tx, replica.server, &doubt);
    }
    Ok(state != Some(Unknown::Dropping))
}

/// Deletes the row of an unknown replica that `server` has removed as ordered.
pub(crate) fn forget_dropped(
    tx: &mut Tx<'_>,
    server: ServerId,
    chunk: ChunkId,
    number: ReplicaNumber,
) -> Result<(), RowsError> {
    let row = UnknownKey { server, chunk, number };
    if tx.get(&row)? != Some(Unknown::Dropping) {
        return Ok(());
    }
    tx.delete(&row);
    tx.delete(&dropping(&row));
    let mut doubt = tx.require(&UnknownStatsKey(server))?;
    doubt.unknown = deduct(doubt.unknown, 1);
    store(tx, server, &doubt);
    Ok(())
}

/// Deletes at most `limit` unknown rows of a server that is being removed and will never report that the replicas are
/// gone. Returns how many there were.
pub(crate) fn forget(tx: &mut Tx<'_>, server: ServerId, limit: usize) -> Result<usize, RowsError> {
    let page = key::scan_prefix::<UnknownKey>(tx.rows(), &UnknownKey::prefix(server), limit)?;
    let Some(mut doubt) = tx.get(&UnknownStatsKey(server))? else {
        return Ok(0);
    };
    for (row, state) in &page {
        tx.delete(row);
        if *state == Unknown::Dropping {
            tx.delete(&dropping(row));
        }
        doubt.unknown = deduct(doubt.unknown, 1);
    }
    store(tx, server, &doubt);
    Ok(page.len())
}

/// Stores the summary of a server's unknown replicas, or deletes it if there are none.
fn store(tx: &mut Tx<'_>, server: ServerId, doubt: &UnknownStats) {
    tx.set(&UnknownStatsKey(server), (doubt.unknown > 0).then_some(doubt));
}

/// Returns the key of the drop order that belongs to an unknown replica.
pub(crate) fn dropping(row: &UnknownKey) -> DroppingKey {
    let UnknownKey { server, chunk, number } = *row;
    DroppingKey { server, chunk, number }
}
