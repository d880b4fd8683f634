//! What a leader knows of the replicas that are being made, besides their rows.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use gabion_protocol::ids::{ChunkId, ReplicaNumber, ServerId};
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::rereads::Rereads;
use gabion_plan::cluster_view::{ChunkView, ClusterView};
use gabion_plan::damaged::Retries;
use gabion_plan::repair::{Assigned, Progress};
use gabion_state::key::ReplicationKey;

/// Longest time for making a replica, besides the time that it takes at [`SLOW_BYTES_PER_SECOND`].
const REPLICATION_TIME: Duration = Duration::from_secs(120);
/// The slowest disk or network that is worth a replica, in bytes per second.
const SLOW_BYTES_PER_SECOND: u64 = 1 << 20;
/// How long a server that failed to make a replica of a chunk gets that chunk only if there is no other.
const AVOID: Duration = Duration::from_secs(60);
/// Most failures that are remembered.
const AVOID_MAX: usize = 4096;
/// How long a chunk for which an operator asked is repaired before all others.
const ASKED: Duration = Duration::from_secs(60);
/// Most chunks for which operators may ask at one time.
const ASKED_MAX: usize = 1024;
/// Most replicas that are being repaired in place at one time.
const IN_PLACE_MAX: usize = 64;
/// How long the order to repair a replica in place is repeated if its server reports no result.
const IN_PLACE_TIME: Duration = Duration::from_secs(10 * 60);

/// What a leader keeps in memory of repair, and the signal that starts a round.
#[derive(Debug, Default)]
pub(crate) struct Repairs {
    pub(crate) state: Mutex<RepairState>,
    pub(crate) rereads: Rereads,
    pub(crate) wake: Notify,
    /// Whether chunks are being repaired or searched for: balance and compaction begin nothing then.
    pub(crate) busy: AtomicBool,
    /// The damaged replicas that their servers are to repair in place, each with the time at which the order ends.
    in_place: Mutex<BTreeMap<(ServerId, ChunkId, ReplicaNumber), Duration>>,
}

/// What a leader keeps in memory of repair. A round works on a copy of it.
#[derive(Debug, Clone, Default)]
pub(crate) struct RepairState {
    /// The server that each replica in progress is read from first. Every heartbeat with orders shares it.
    pub(crate) assigned: Arc<Assigned>,
    /// What was assigned since the last round has taken its copy.
    assigned_since: Assigned,
    /// Since when this leader has known each replica in progress.
    since: BTreeMap<(ChunkId, ReplicaNumber), Duration>,
    /// Until when a server is avoided for a chunk.
    avoid: BTreeMap<(ChunkId, ServerId), Duration>,
    /// Until when a chunk is repaired before all others.
    pub(crate) asked: BTreeMap<ChunkId, Duration>,
    /// Chunks for which damaged replicas were recently tried.
    pub(crate) retries: Retries,
    /// The chunks that were removed from `retries` since the last round has taken its copy.
    recovered_since: Vec<ChunkId>,
}

impl Repairs {
    /// Starts a round of repair at once.
    pub(crate) fn wake(&self) {
        self.wake.notify_one();
    }

    /// Lets repair look at `chunk` before all others for a while, and starts a round.
    pub(crate) fn prioritize(&self, chunk: ChunkId, now: Duration) {
        let mut state = self.state.lock();
        if state.asked.len() < ASKED_MAX {
            state.asked.insert(chunk, now + ASKED);
        }
        drop(state);
        self.wake();
    }

    /// Returns whether chunks are being repaired or searched for.
    pub(crate) fn is_busy(&self) -> bool {
        self.busy.load(Ordering::Relaxed)
    }

    /// Returns the chunks and servers for which making a replica failed a while ago.
    pub(crate) fn avoided(&self) -> BTreeSet<(ChunkId, ServerId)> {
        self.state.lock().avoid.keys().copied().collect()
    }

    /// Forgets the expired orders to repair in place, and returns how many more may be given.
    pub(crate) fn in_place_left(&self, now: Duration) -> usize {
        let mut in_place = self.in_place.lock();
        in_place.retain(|_, until| *until > now);
        IN_PLACE_MAX.saturating_sub(in_place.len())
    }

    /// Orders the servers of `replicas` to repair them in place.
    pub(crate) fn begin_in_place(&self, replicas: &[ReplicationKey], now: Duration) {
        let ordered = replicas
            .iter()
            .map(|key| ((key.server, key.chunk, key.number), now + IN_PLACE_TIME));
        self.in_place.lock().extend(ordered);
    }

    /// Returns the replicas that `server` is to repair in place.
    pub(crate) fn in_place_on(&self, server: ServerId) -> Vec<ReplicationKey> {
        let in_place = self.in_place.lock();
        let own = in_place.keys().filter(|(holder, ..)| *holder == server);
        own.map(|&(server, chunk, number)| ReplicationKey { server, chunk, number })
            .collect()
    }

    /// Ends the order to repair a replica in place, and returns whether there was one.
    pub(crate) fn end_in_place(&self, server: ServerId, chunk: ChunkId, number: ReplicaNumber) -> bool {
        self.in_place.lock().remove(&(server, chunk, number)).is_some()
    }

    /// Records that each of `chunks` has a replica that is known to be intact, so that it no longer holds up the last resort of
    /// repair for other chunks.
    pub(crate) fn record_recovered(&self, chunks: impl Iterator<Item = ChunkId>) {
        for chunk in chunks {
            let mut state = self.state.lock();
            if state.retries.forget(chunk) {
                state.recovered_since.push(chunk);
            }
        }
    }

    /// Has the replica of `chunk` that `target` makes read from `source` first.
    pub(crate) fn assign(&self, chunk: ChunkId, target: ServerId, source: ServerId) {
        let mut state = self.state.lock();
        Arc::make_mut(&mut state.assigned).insert((chunk, target), source);
        state.assigned_since.insert((chunk, target), source);
    }
}

impl RepairState {
    /// Returns the replicas in progress according to this round's rows, and forgets all others.
    pub(crate) fn count_in_progress(&mut self, fleet: &ClusterView, chunks: &[ChunkView], now: Duration) -> Progress {
        self.avoid.retain(|_, until| *until > now);
        self.retries.advance(now);
        let mut progress = Progress {
            retries: self.retries.clone(),
            avoid: self.avoid.keys().copied().collect(),
            asked: self.asked.keys().copied().collect(),
            ..Progress::default()
        };
        let under_way = progress.take_stock(fleet, chunks, Arc::make_mut(&mut self.assigned));
        self.since.retain(|copy, _| under_way.contains_key(copy));
        let mut overdue = BTreeSet::new();
        for (copy, length) in under_way {
            let since = *self.since.entry(copy).or_insert(now);
            let most = REPLICATION_TIME + Duration::from_secs(length / SLOW_BYTES_PER_SECOND);
            if now.saturating_sub(since) > most {
                overdue.insert(copy);
            }
        }
        progress.overdue = overdue;
        progress
    }

    /// Returns a copy for a round to work on, and to [put back](Self::put_back).
    pub(crate) fn copy_for_round(&mut self) -> Self {
        self.assigned_since.clear();
        self.recovered_since.clear();
        self.clone()
    }

    /// Replaces this by the copy that a round has worked on, and adds what came in meanwhile.
    /// What has expired at `now` goes.
    pub(crate) fn put_back(&mut self, worked_on: Self, now: Duration) {
        let came = std::mem::replace(self, worked_on);
        Arc::make_mut(&mut self.assigned).extend(came.assigned_since);
        for chunk in came.recovered_since {
            self.retries.forget(chunk);
        }
        self.avoid
            .extend(came.avoid.into_iter().filter(|(_, until)| *until > now));
        self.asked
            .extend(came.asked.into_iter().filter(|(_, until)| *until > now));
    }

    /// Avoids `server` for `chunk` for a while, because it failed to make a replica.
    pub(crate) fn avoid(&mut self, chunk: ChunkId, server: ServerId, now: Duration) {
        if self.avoid.len() < AVOID_MAX {
            self.avoid.insert((chunk, server), now + AVOID);
        }
    }
}

#[cfg(test)]
mod tests {
    use gabion_protocol::ids::{Timeline, VolumeId};

    use super::*;

    #[test]
    fn recovered_chunks_never_hold_up_others_even_if_they_are_reported_during_a_round() {
        let repairs = Repairs::default();
        for counter in 0..10_000 {
            let chunk = ChunkId {
                volume: VolumeId(0),
                timeline: Timeline(1),
                counter,
            };
            assert!(repairs.state.lock().retries.allows(chunk), "chunk {counter}");
            repairs.state.lock().retries.begin(chunk);
            let round = repairs.state.lock().copy_for_round();
            repairs.record_recovered(std::iter::once(chunk));
            repairs.state.lock().put_back(round, Duration::ZERO);
        }
    }

    #[test]
    fn a_source_that_balance_assigns_during_a_round_is_kept() {
        let chunk = ChunkId {
            volume: VolumeId(0),
            timeline: Timeline(1),
            counter: 1,
        };
        let repairs = Repairs::default();
        repairs.assign(chunk, ServerId(1), ServerId(9));
        let mut round = repairs.state.lock().copy_for_round();
        round.assigned = Arc::default();
        repairs.assign(chunk, ServerId(2), ServerId(9));
        repairs.state.lock().put_back(round, Duration::ZERO);
        assert_eq!(
            *repairs.state.lock().assigned,
            [((chunk, ServerId(2)), ServerId(9))].into()
        );
    }
}
