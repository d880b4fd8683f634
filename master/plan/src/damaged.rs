//! The last resort of repair: the intact blocks of damaged replicas and shards.
//!
//! The masters do not know which blocks are bad, so only an attempt shows whether a chunk can be recovered. An attempt may read the
//! whole chunk in vain, so the pauses between the attempts for a chunk grow.
//!
//! Pure: rows, the state of the fleet and the time are arguments.

use std::collections::BTreeMap;
use std::time::Duration;

use gabion_protocol::ids::ChunkId;

use super::cluster_view::{Assessment, ChunkView, ClusterView, ServerAvailability};
use gabion_state::key::{Chunk, Replica, ReplicaState};

/// The pause after the first attempt for a chunk.
const PAUSE_FIRST: Duration = Duration::from_secs(10);
/// Each further pause is this many times as long.
const PAUSE_FACTOR: u32 = 4;
/// After a pause of at least this length, the chunk is forgotten and makes room for others.
const PAUSE_LAST: Duration = Duration::from_secs(30 * 60);
/// No other chunk is tried while so many are remembered.
const CHUNKS_MAX: usize = 4096;

/// The chunks for which repair has recently fallen back on damaged replicas. Times are monotonic.
#[derive(Debug, Clone, Default)]
pub struct Retries {
    /// For each chunk, the end and the length of its pause.
    pauses: BTreeMap<ChunkId, (Duration, Duration)>,
    now: Duration,
}

impl Retries {
    /// Sets the time, and forgets the chunks that need not be remembered any longer.
    pub fn advance(&mut self, now: Duration) {
        self.now = now;
        self.pauses.retain(|_, (end, pause)| match *pause < PAUSE_LAST {
            true => now < *end + PAUSE_LAST,
            false => now < *end,
        });
    }

    /// Returns whether an attempt for `chunk` may begin.
    #[must_use]
    pub fn allows(&self, chunk: ChunkId) -> bool {
        let pause = self.pauses.get(&chunk);
        pause.map_or(self.pauses.len() < CHUNKS_MAX, |(end, _)| *end <= self.now)
    }

    /// Records that an attempt for `chunk` begins.
    pub fn begin(&mut self, chunk: ChunkId) {
        let before = self.pauses.get(&chunk);
        let pause = before.map_or(PAUSE_FIRST, |(_, pause)| *pause * PAUSE_FACTOR);
        self.pauses.insert(chunk, (self.now + pause, pause));
    }

    /// Forgets `chunk` because an attempt has succeeded.
    pub fn forget(&mut self, chunk: ChunkId) {
        self.pauses.remove(&chunk);
    }
}

impl ClusterView {
    /// Returns whether a replica of the chunk can only be made with the help of damaged replicas or shards, and enough of them are
    /// on responding servers to try.
    #[must_use]
    pub fn needs_damaged_sources(&self, view: &ChunkView) -> bool {
        let is_reachable = |chunk: &Chunk| {
            let mut live = chunk.replicas_in(ReplicaState::Live);
            live.any(|replica| self.answers(replica.server))
        };
        let has_enough_shards = view.stripe.as_deref().is_some_and(|stripe| {
            let reachable = stripe.shards.iter().filter(|shard| is_reachable(&shard.chunk));
            reachable.count() >= stripe.scheme().data()
        });
        let may_succeed = has_enough_shards || (!view.damaged.is_empty() && is_reachable(&view.chunk));
        may_succeed && self.sources(view).is_empty() && self.decoding_sources(view).is_empty()
    }

    /// Returns the damaged replicas that should be repaired in place if no server can take a new one. A replica that may be on a failed
    /// disk waits while the chunk has two others, because the disk may come back. A shard is not repaired in place: it is rebuilt beside
    /// another shard.
    pub(super) fn repairable_in_place(&self, view: &ChunkView, seen: &Assessment) -> Vec<Replica> {
        let is_short = seen.present.len() < usize::from(view.chunk.wanted) && seen.copying.is_empty();
        let can_wait = seen.present.len() >= 2;
        let is_repairable = |replica: &&Replica| {
            let server = replica.server;
            seen.damaged.contains(&server)
                && self.standing(server) == ServerAvailability::Present
                && self.answers(server)
                && !(can_wait && self.failed_disks.contains(&server))
        };
        let live = view.chunk.replicas_in(ReplicaState::Live);
        let wanted = live.filter(|_| is_short && view.stripe.is_none());
        wanted.filter(is_repairable).copied().collect()
    }
}

#[cfg(test)]
mod tests {
    use gabion_protocol::ids::ServerId;

    use super::*;
    use crate::repair::tests::{POLICY, server, silent, view};
    use crate::repair::{Plan, Progress, plan};

    /// Plans for a chunk on the first three of so many `servers`, of which the first `damaged` have damaged replicas.
    fn planned(servers: u32, damaged: u32, progress: &Progress) -> Plan {
        let mut chunk = view(3, &[1, 2, 3].map(|server| (server, ReplicaState::Live)));
        chunk.damaged = (1..=damaged).map(ServerId).collect();
        chunk.reported = chunk.damaged.clone();
        let fleet = ClusterView::new((1..=servers).map(server).collect(), POLICY);
        plan(&fleet, &[chunk], progress, 7)
    }

    #[test]
    fn damaged_replicas_are_copied_from_or_repaired_in_place_but_never_dropped() {
        let mut progress = Progress {
            in_place_left: 64,
            ..Progress::default()
        };
        let copied = planned(6, 3, &progress);
        assert_eq!((copied.adds[0].targets.len(), copied.in_place.len()), (1, 0));
        for damaged in [2, 3] {
            let repaired = planned(3, damaged, &progress);
            assert_eq!((repaired.in_place.len(), repaired.drops.len()), (damaged as usize, 0));
        }
        assert_eq!(planned(3, 3, &Progress::default()), Plan::default());

        progress.retries.begin(copied.last_resorts[0]);
        for servers in [3, 6] {
            assert_eq!(planned(servers, 3, &progress), Plan::default());
        }
        assert_eq!(
            planned(6, 2, &progress).adds.len(),
            1,
            "an intact source needs no pause"
        );
    }

    #[test]
    fn replicas_are_repaired_in_place_only_if_the_spare_server_cannot_take_a_new_one() {
        let planned_with = |spare, damaged: u32, progress: &Progress| {
            let mut chunk = view(3, &[1, 2, 3].map(|server| (server, ReplicaState::Live)));
            chunk.damaged = (1..=damaged).map(ServerId).collect();
            chunk.reported = chunk.damaged.clone();
            let fleet = ClusterView::new(vec![server(1), server(2), server(3), spare], POLICY);
            let plan = plan(&fleet, &[chunk], progress, 7);
            (plan.adds.len(), plan.in_place.len(), plan.drops.len())
        };
        let mut progress = Progress {
            in_place_left: 64,
            ..Progress::default()
        };
        let mut full = server(4);
        full.candidate.bytes_free = 0;
        for spare in [full, silent(4, 3)] {
            assert_eq!(planned_with(spare.clone(), 3, &progress), (0, 3, 0));
            assert_eq!(planned_with(spare.clone(), 2, &progress), (0, 2, 0));
            assert_eq!(planned_with(spare, 1, &progress), (0, 1, 0));
        }
        assert_eq!(planned_with(server(4), 3, &progress), (1, 0, 0));
        // A server that is only busy is worth waiting for.
        progress.targets.insert(ServerId(4), POLICY.budget.target);
        assert_eq!(planned_with(server(4), 3, &progress), (0, 0, 0));
    }

    #[test]
    fn a_damaged_replica_makes_room_only_after_the_others_have_proved_intact() {
        let plan = planned(3, 1, &Progress::default());
        let reread = plan.rereads[&plan.drops[0].chunk].iter().map(|key| key.server.0);
        assert_eq!((plan.drops[0].server.0, Vec::from_iter(reread)), (1, vec![2, 3]));
    }

    #[test]
    fn a_lost_chunk_is_tried_a_few_times_an_hour() {
        let (mut retries, chunk) = (Retries::default(), ChunkId::from_bytes([1; 14]));
        let mut tried = Vec::new();
        for second in 0..3600 {
            retries.advance(Duration::from_secs(second));
            if retries.allows(chunk) {
                retries.begin(chunk);
                tried.push(second);
            }
        }
        assert_eq!(tried, [0, 10, 50, 210, 850, 3410, 3420, 3460]);
    }
}
