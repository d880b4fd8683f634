//! The replicas that were dropped recently: the tokens of their writers may still be valid.

use std::collections::{HashSet, VecDeque};
use std::time::{Duration, Instant};

use gabion_protocol::limits::TOKEN_MS;
use gabion_protocol::{ChunkId, ReplicaNumber};

/// How long a drop is remembered: until every token issued before it has expired, and a minute more for clocks that differ.
const DROPPED_KEPT: Duration = Duration::from_millis(TOKEN_MS + 60_000);
/// Most drops remembered (some 20 MiB); beyond them the oldest is forgotten.
const DROPPED_MAX: usize = 1 << 18;

/// Replicas dropped recently, in the order of their drops.
#[derive(Debug, Default)]
pub(in crate::storage) struct Dropped {
    replicas: HashSet<(ChunkId, ReplicaNumber)>,
    order: VecDeque<(Instant, (ChunkId, ReplicaNumber))>,
}

impl Dropped {
    /// Returns whether the replica was dropped recently.
    pub(in crate::storage) fn contains(&self, replica: (ChunkId, ReplicaNumber)) -> bool {
        self.replicas.contains(&replica)
    }

    /// Adds a replica that is being dropped at `now`.
    pub(in crate::storage) fn insert(&mut self, replica: (ChunkId, ReplicaNumber), now: Instant) {
        let expired = |at: Instant| now.duration_since(at) > DROPPED_KEPT;
        while let Some((at, oldest)) = self.order.front().copied() {
            if !expired(at) && self.order.len() < DROPPED_MAX {
                break;
            }
            self.order.pop_front();
            self.replicas.remove(&oldest);
        }
        if self.replicas.insert(replica) {
            self.order.push_back((now, replica));
        }
    }
}
