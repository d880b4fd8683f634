//! What a leader knows of the replicas that are being made, besides their rows.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use gabion_protocol::ids::{ChunkId, ReplicaNumber, ServerId};
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::rereads::Rereads;
use gabion_plan::damaged::Retries;
use gabion_plan::repair::{Assigned, Progress};
use gabion_state::key::ReplicationKey;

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

/// What a leader keeps in memory of repair.
#[derive(Debug, Default)]
pub(crate) struct RepairState {
    /// The server that each replica in progress is read from first. Every heartbeat with orders shares it.
    pub(crate) assigned: Arc<Assigned>,
    /// What was assigned since the last round has taken its copy.
    assigned_since: Assigned,
    /// Until when a server is avoided for a chunk.
    avoid: BTreeMap<(ChunkId, ServerId), Duration>,
    /// Until when a chunk is repaired before all others.
    asked: BTreeMap<ChunkId, Duration>,
    /// Chunks for which damaged replicas were recently tried.
    pub(crate) retries: Retries,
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

    /// Forgets the expired orders to repair in place, and returns how many more may be given. An order counts only while its server
    /// `answers`, so that a dead server does not hold up the others.
    pub(crate) fn in_place_left(&self, now: Duration, answers: impl Fn(ServerId) -> bool) -> usize {
        let mut in_place = self.in_place.lock();
        in_place.retain(|_, until| *until > now);
        IN_PLACE_MAX.saturating_sub(in_place.keys().filter(|(server, ..)| answers(*server)).count())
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
            self.state.lock().retries.forget(chunk);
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
    /// Forgets what has expired at `now`. Returns what a round plans with, and the sources that it is to [put back](Self::put_back).
    pub(crate) fn begin_round(&mut self, now: Duration) -> (Progress, Arc<Assigned>) {
        self.avoid.retain(|_, until| *until > now);
        self.asked.retain(|_, until| *until > now);
        self.retries.advance(now);
        self.assigned_since.clear();
        let progress = Progress {
            retries: self.retries.clone(),
            avoid: self.avoid.keys().copied().collect(),
            asked: self.asked.keys().copied().collect(),
            ..Progress::default()
        };
        (progress, Arc::clone(&self.assigned))
    }

    /// Replaces the sources with those that a round has `assigned`, and adds those that rebalancing has assigned meanwhile.
    pub(crate) fn put_back(&mut self, mut assigned: Assigned) {
        assigned.extend(&self.assigned_since);
        self.assigned = Arc::new(assigned);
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
    fn a_dead_server_holds_up_no_repair_in_place_and_may_still_report_its_own() {
        let (repairs, now, server, number) = (Repairs::default(), Duration::ZERO, ServerId(1), ReplicaNumber(1));
        let chunk = ChunkId {
            volume: VolumeId(0),
            timeline: Timeline(1),
            counter: 1,
        };
        repairs.begin_in_place(&[ReplicationKey { server, chunk, number }], now);
        assert_eq!(repairs.in_place_left(now, |_| true), IN_PLACE_MAX - 1);
        assert_eq!(repairs.in_place_left(now, |other| other != server), IN_PLACE_MAX);
        assert!(repairs.end_in_place(server, chunk, number));
    }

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
            repairs.state.lock().begin_round(Duration::ZERO);
            repairs.record_recovered(std::iter::once(chunk));
            repairs.state.lock().put_back(Assigned::new());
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
        repairs.state.lock().begin_round(Duration::ZERO);
        repairs.assign(chunk, ServerId(2), ServerId(9));
        repairs.state.lock().put_back(Assigned::new());
        assert_eq!(
            *repairs.state.lock().assigned,
            [((chunk, ServerId(2)), ServerId(9))].into()
        );
    }
}
