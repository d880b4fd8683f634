//! Holds drops back until the replicas that stay have been re-read. Those may have damage that nobody has found yet, and the replica
//! that is to go may hold the only intact copy of those blocks.

use std::collections::BTreeMap;
use std::time::Duration;

use gabion_protocol::ids::{ChunkId, ReplicaId, ReplicaNumber, ServerId};
use parking_lot::Mutex;

use gabion_plan::repair::Plan;
use gabion_state::key::ReplicationKey;

/// Most chunks that are being re-read at one time. Further ones keep their replicas until it is their turn.
const CHUNKS_MAX: usize = 512;
/// How long a chunk is remembered, whether or not its replicas have been re-read by then.
const REMEMBERED: Duration = Duration::from_secs(300);
/// How long a new copy counts as verified.
const COPY_TRUSTED: Duration = Duration::from_secs(60);

/// The chunks whose replicas are being re-read, or have just been.
#[derive(Debug, Default)]
pub(crate) struct Rereads {
    chunks: Mutex<BTreeMap<ChunkId, Reread>>,
    /// The new copies, and until when each counts as verified.
    copies: Mutex<BTreeMap<ReplicaId, Duration>>,
}

#[derive(Debug)]
struct Reread {
    unread: Vec<ReplicationKey>,
    intact: Vec<ReplicaNumber>,
    until: Duration,
}

impl Rereads {
    /// Returns the chunks that the next plan must cover.
    pub(crate) fn chunks(&self) -> Vec<ChunkId> {
        self.chunks.lock().keys().copied().collect()
    }

    /// Removes the drops from `plan` whose other replicas have not all proved intact, and has those replicas re-read.
    pub(crate) fn hold_back(&self, plan: &mut Plan, now: Duration) {
        let (mut chunks, mut copies) = (self.chunks.lock(), self.copies.lock());
        copies.retain(|_, until| *until > now);
        chunks.retain(|chunk, reread| reread.until > now && plan.rereads.contains_key(chunk));
        plan.drops.retain(|drop| {
            let Some(staying) = plan.rereads.get(&drop.chunk) else {
                return true;
            };
            let is_new = |key: &ReplicationKey| copies.contains_key(&(key.chunk, key.number));
            if plan.replaceable.contains(&drop.chunk) && staying.iter().any(is_new) {
                return true;
            }
            if chunks.len() >= CHUNKS_MAX && !chunks.contains_key(&drop.chunk) {
                return false;
            }
            let reread = chunks.entry(drop.chunk).or_insert_with(|| Reread {
                unread: Vec::new(),
                intact: Vec::new(),
                until: now + REMEMBERED,
            });
            reread.unread.clone_from(staying);
            reread.unread.retain(|key| !reread.intact.contains(&key.number));
            reread.unread.is_empty()
        });
    }

    /// Returns the replicas that `server` is to re-read.
    pub(crate) fn on(&self, server: ServerId) -> Vec<ReplicaId> {
        let chunks = self.chunks.lock();
        let own = chunks
            .values()
            .flat_map(|reread| &reread.unread)
            .filter(|key| key.server == server);
        own.map(|key| (key.chunk, key.number)).collect()
    }

    /// Records that `replica` has just been copied, which has verified it.
    pub(crate) fn record_copy(&self, replica: ReplicaId, now: Duration) {
        self.copies.lock().insert(replica, now + COPY_TRUSTED);
    }

    /// Records that a replica has proved intact, and returns whether a drop was waiting only for that.
    pub(crate) fn found_intact(&self, chunk: ChunkId, number: ReplicaNumber) -> bool {
        self.chunks.lock().get_mut(&chunk).is_some_and(|reread| {
            reread.intact.push(number);
            reread.unread.retain(|key| key.number != number);
            reread.unread.is_empty()
        })
    }
}
