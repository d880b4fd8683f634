//! Replicas that the leader has re-read before it drops a damaged replica of their chunk to make room. They may have damage that
//! nobody has found yet, and the damaged replica may hold the only intact copy of those blocks.

use std::collections::BTreeMap;
use std::time::Duration;

use gabion_protocol::ids::{ChunkId, ReplicaId, ServerId};
use parking_lot::Mutex;

use gabion_plan::damaged::Rereading;
use gabion_state::key::ReplicationKey;

/// Most chunks that are being re-read at one time. Further ones keep their damaged replicas until it is their turn.
const CHUNKS_MAX: usize = 256;
/// How long a chunk is remembered, whether or not its replicas have been re-read by then.
const REMEMBERED: Duration = Duration::from_secs(60);

/// The chunks whose replicas are being re-read, or have just been.
#[derive(Debug, Default)]
pub(crate) struct Rereads(Mutex<BTreeMap<ChunkId, Reread>>);

#[derive(Debug)]
struct Reread {
    /// The replicas to re-read. It is emptied once one of them has proved intact.
    replicas: Vec<ReplicationKey>,
    until: Duration,
}

impl Rereads {
    /// Forgets old chunks, and returns the others as the planner needs them.
    pub(crate) fn for_round(&self, now: Duration) -> Rereading {
        let mut chunks = self.0.lock();
        chunks.retain(|_, reread| reread.until > now);
        let results = chunks
            .iter()
            .map(|(chunk, reread)| (*chunk, reread.replicas.is_empty()));
        let unproved = chunks.values().filter(|reread| !reread.replicas.is_empty());
        Rereading {
            has_intact_replica: results.collect(),
            room: CHUNKS_MAX.saturating_sub(unproved.count()),
        }
    }

    /// Has `replicas` re-read.
    pub(crate) fn begin(&self, replicas: Vec<ReplicationKey>, now: Duration) {
        let mut chunks = self.0.lock();
        for replica in replicas {
            let new = || Reread {
                replicas: Vec::new(),
                until: now + REMEMBERED,
            };
            chunks.entry(replica.chunk).or_insert_with(new).replicas.push(replica);
        }
    }

    /// Returns the replicas that `server` is to re-read.
    pub(crate) fn on(&self, server: ServerId) -> Vec<ReplicaId> {
        let chunks = self.0.lock();
        let own = chunks
            .values()
            .flat_map(|reread| &reread.replicas)
            .filter(|key| key.server == server);
        own.map(|key| (key.chunk, key.number)).collect()
    }

    /// Records that a replica of `chunk` has proved intact, and returns whether repair was waiting for that.
    pub(crate) fn found_intact(&self, chunk: ChunkId) -> bool {
        let mut chunks = self.0.lock();
        chunks
            .get_mut(&chunk)
            .is_some_and(|reread| !std::mem::take(&mut reread.replicas).is_empty())
    }
}
