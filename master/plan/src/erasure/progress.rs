//! Decides whether a new stripe may replace the replicas of its chunk.
//!
//! It may only if every shard was built, the stripe has passed its check, and each chunkserver has been present without a gap since
//! before it built its shard. Whenever that is in doubt, the stripe is abandoned. That costs only the work, because the replicas
//! are untouched. Masters that run on an older copy of their state cannot know that, so a stripe stays until a replica is verified.

use std::collections::{BTreeMap, BTreeSet};

use gabion_protocol::ids::{ChunkId, ServerId};

use crate::cluster_view::{ChunkView, ClusterView, Leaving, ServerAvailability};
use crate::compaction::ReplicaResult;
use gabion_state::erasure::stripes::{Shard, StripeRows};
use gabion_state::key::{Phase, Replica};
use gabion_state::repair::CreatedReplica;

/// What chunkservers have reported about uncommitted stripes. Each report is kept with its sender, so that no server can speak for
/// another.
#[derive(Debug, Clone, Default)]
pub struct Reports {
    /// The result of building each shard.
    pub built: BTreeMap<(ChunkId, ServerId), ReplicaResult>,
    /// The checks, by the first shard of their stripe: `None` if the check passed, and otherwise why it failed.
    pub checked: BTreeMap<(ChunkId, ServerId), Option<String>>,
}

/// What to do with an uncommitted stripe.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Decision {
    /// Nothing yet.
    Wait,
    /// Replace the replicas with these shards.
    Commit(Vec<CreatedReplica>),
    /// Abandon the stripe for this reason.
    Abort(&'static str),
    /// Abandon the stripe, because its check has failed for this reason.
    Reject(String),
}

/// Returns the only replica of an uncommitted shard.
#[must_use]
pub fn target(shard: &Shard) -> Option<Replica> {
    shard.chunk.replicas.first().copied()
}

/// Returns the first shard of a stripe and its chunkserver, which is the one that checks the stripe. It has computed no parity, so
/// a fault in one server's arithmetic cannot confirm itself.
#[must_use]
pub fn checker(stripe: &StripeRows) -> Option<(ChunkId, ServerId)> {
    let first = stripe.shards.first()?;
    Some((first.id, target(first)?.server))
}

impl Reports {
    /// Returns the result of building `shard`, if its chunkserver has reported one.
    #[must_use]
    pub fn of(&self, shard: &Shard) -> Option<ReplicaResult> {
        self.built.get(&(shard.id, target(shard)?.server)).copied()
    }

    /// Returns all shards of `stripe` as they were built; `None` while one is missing.
    #[must_use]
    pub fn all_built(&self, stripe: &StripeRows) -> Option<Vec<CreatedReplica>> {
        let built = |shard: &Shard| match self.of(shard)? {
            ReplicaResult::Made { length, crc } => Some(CreatedReplica {
                chunk: shard.id,
                number: target(shard)?.number,
                length,
                crc,
            }),
            ReplicaResult::Failed => None,
        };
        stripe.shards.iter().map(built).collect()
    }

    /// Forgets the reports about all stripes but `under_way`.
    pub fn keep_only(&mut self, under_way: &[StripeRows]) {
        let kept: BTreeSet<_> = under_way.iter().flat_map(|rows| rows.stripe.ids()).collect();
        self.built.retain(|(shard, _), _| kept.contains(shard));
        self.checked.retain(|(shard, _), _| kept.contains(shard));
    }
}

/// Decides about an uncommitted stripe. `leaving` are the replicas on disks that are failing or being drained.
#[must_use]
pub fn decide(fleet: &ClusterView, stripe: &StripeRows, reports: &Reports, leaving: &Leaving) -> Decision {
    if stripe.chunk.phase != Phase::Sealed {
        return Decision::Abort("the chunk was deleted");
    }
    for shard in &stripe.shards {
        if !target(shard).is_some_and(|replica| is_reliable(fleet, &replica)) {
            return Decision::Abort("a chunkserver went away or restarted, or the leader changed");
        }
        if !shard.reported.is_empty() || leaving.contains_key(&shard.id) {
            return Decision::Abort("a shard is damaged or on a failing disk");
        }
        if reports.of(shard) == Some(ReplicaResult::Failed) {
            return Decision::Abort("a chunkserver could not build its shard");
        }
    }
    let check = checker(stripe).and_then(|checker| reports.checked.get(&checker));
    match (reports.all_built(stripe), check) {
        (Some(shards), Some(None)) => Decision::Commit(shards),
        (_, Some(Some(why))) => Decision::Reject(why.clone()),
        (None, _) | (_, None) => Decision::Wait,
    }
}

/// Returns whether the shards of the uncommitted stripe of `chunk` may be deleted. The stripe may have been committed in a part of
/// the log that these masters have lost, and is then the only copy of the data.
#[must_use]
pub fn may_abandon(fleet: &ClusterView, chunk: &ChunkView) -> bool {
    chunk.chunk.phase != Phase::Sealed || fleet.verified_holders(chunk).next().is_some()
}

/// Returns whether the server of `replica` has been present ever since the replica was allocated.
fn is_reliable(fleet: &ClusterView, replica: &Replica) -> bool {
    let known = fleet.servers.get(&replica.server);
    fleet.standing(replica.server) == ServerAvailability::Present
        && fleet.is_steady(replica.server)
        && known.is_some_and(|known| known.verified_replicas.is_new(replica.number))
}
