//! Which schemes fit a cluster, and which chunkservers get the shards of a new stripe.
//!
//! Each shard gets a chunkserver of its own. If the cluster has several racks, no rack gets more shards than the stripe can lose:
//! replicas survive the loss of a rack, and encoding must not take that away unless the policy says so.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use gabion_protocol::erasure::Scheme;
use gabion_protocol::ids::ServerId;
use gabion_protocol::messages::master::AdminState;

use crate::cluster_view::ClusterView;
use crate::placement::Candidate;

/// How many chunkservers there are in each rack.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Racks {
    servers: Vec<usize>,
    /// Whether the cluster has more than one rack, including racks that are down.
    is_several: bool,
}

fn sizes<'a>(servers: impl Iterator<Item = &'a Candidate>) -> Vec<usize> {
    let mut sizes = BTreeMap::<&str, usize>::new();
    servers.for_each(|server| *sizes.entry(&server.rack).or_default() += 1);
    sizes.into_values().collect()
}

impl Racks {
    /// Counts the chunkservers that belong to the cluster and are not leaving it, whether or not they are running.
    #[must_use]
    pub fn registered(fleet: &ClusterView) -> Self {
        let stays = |server: &&Candidate| {
            !server.retired && !matches!(server.condition, AdminState::Draining | AdminState::Removing)
        };
        let servers = sizes(fleet.candidates().filter(stays));
        let is_several = servers.len() > 1;
        Self { servers, is_several }
    }

    /// Counts only the chunkservers `chosen`.
    #[must_use]
    pub fn among<'a>(fleet: &ClusterView, chosen: impl Iterator<Item = &'a Candidate>) -> Self {
        Self {
            servers: sizes(chosen),
            ..Self::registered(fleet)
        }
    }

    /// Returns the number of chunkservers.
    #[must_use]
    pub fn servers(&self) -> usize {
        self.servers.iter().sum()
    }

    /// Returns the number of racks.
    #[must_use]
    pub fn racks(&self) -> usize {
        self.servers.len()
    }

    /// Returns how many shards of a stripe one rack may hold.
    #[must_use]
    pub fn limit(&self, scheme: Scheme, ignores_racks: bool) -> usize {
        match self.is_several && !ignores_racks {
            true => scheme.parity(),
            false => usize::MAX,
        }
    }

    /// Returns whether a stripe of `scheme` can be placed.
    #[must_use]
    pub fn fits(&self, scheme: Scheme, ignores_racks: bool) -> bool {
        let limit = self.limit(scheme, ignores_racks);
        self.servers.iter().map(|servers| limit.min(*servers)).sum::<usize>() >= scheme.shards()
    }

    /// Returns the widest of the usual schemes that fits. One that leaves a spare chunkserver for rebuilding is preferred.
    #[must_use]
    pub fn best_scheme(&self, ignores_racks: bool) -> Option<Scheme> {
        let fitting = || {
            Scheme::USUAL
                .into_iter()
                .filter(|scheme| self.fits(*scheme, ignores_racks))
        };
        let with_spare = fitting().find(|scheme| scheme.shards() < self.servers());
        with_spare.or_else(|| fitting().next())
    }
}

/// Returns a chunkserver for each shard of a stripe, or `None` if `candidates` are too few. At most `rack_limit` are in one rack.
///
/// Servers are drawn at random, in proportion to their free space. Parity goes to the servers in `holders` where possible, because
/// building it takes the whole chunk, which they can read locally.
#[must_use]
pub fn place(
    scheme: Scheme,
    rack_limit: usize,
    candidates: &[&Candidate],
    holders: &[ServerId],
    seed: u64,
) -> Option<Vec<ServerId>> {
    let mut drawn = candidates.to_vec();
    drawn.sort_by_cached_key(|candidate| std::cmp::Reverse(score(candidate, seed)));
    let (mut in_rack, mut chosen) = (BTreeMap::<&str, usize>::new(), Vec::new());
    let local = drawn.iter().filter(|candidate| holders.contains(&candidate.server));
    for candidate in local.take(scheme.parity()).chain(&drawn) {
        let shards = in_rack.entry(&candidate.rack).or_default();
        if chosen.len() < scheme.shards() && *shards < rack_limit && !chosen.contains(&candidate.server) {
            *shards += 1;
            chosen.push(candidate.server);
        }
    }
    // The parity shards are the last ones.
    chosen.reverse();
    (chosen.len() == scheme.shards()).then_some(chosen)
}

/// Returns a random score. The chance of having the highest one is proportional to the server's free space.
fn score(candidate: &Candidate, seed: u64) -> u64 {
    let mut hasher = DefaultHasher::new();
    (seed, candidate.server.0).hash(&mut hasher);
    let uniform = ((hasher.finish() >> 12) as f64 + 0.5) / (1_u64 << 52) as f64;
    // Numbers that are not negative have the order of their bits.
    (candidate.bytes_free as f64 / -uniform.ln()).to_bits()
}
