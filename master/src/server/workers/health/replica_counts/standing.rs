//! Which replicas count at one moment. Apart from its own rows, only this decides how a chunk is counted.

use std::collections::{BTreeMap, BTreeSet};

use gabion_protocol::ids::{ChunkId, ServerId};
use gabion_state::key::Condition;

/// Replicas that their own servers call damaged.
pub(super) type Damaged = BTreeSet<(ChunkId, ServerId)>;

/// What is known about the chunkservers and about damage.
#[derive(Debug, Default)]
pub(super) struct Standing {
    /// The rack of each server whose replicas count. The index is the server's id, because this is asked for every replica.
    racks: Vec<Option<String>>,
    /// The servers that are silent during maintenance, so that repair waits for them.
    away: BTreeSet<ServerId>,
    /// Whether the servers that stay in the cluster are in more than one rack.
    pub(super) has_several_racks: bool,
    pub(super) damaged: Damaged,
}

impl Standing {
    /// `serving` has the racks of the servers that are neither lost nor retired.
    pub(super) fn new(
        serving: &BTreeMap<ServerId, String>,
        conditions: &BTreeMap<ServerId, Condition>,
        damaged: Damaged,
    ) -> Self {
        let is_in_maintenance = |server| matches!(conditions.get(server), Some(Condition::Maintenance { .. }));
        let staying = serving
            .iter()
            .filter(|(server, _)| !conditions.contains_key(server) || is_in_maintenance(*server));
        let silent = conditions.keys().filter(|server| !serving.contains_key(server));
        let ids = 0..serving.last_key_value().map_or(0, |(id, _)| id.0 + 1);
        Self {
            racks: ids.map(|id| serving.get(&ServerId(id)).cloned()).collect(),
            away: silent.filter(|server| is_in_maintenance(*server)).copied().collect(),
            has_several_racks: staying.map(|(_, rack)| rack).collect::<BTreeSet<_>>().len() > 1,
            damaged,
        }
    }

    /// Returns the rack of `server`, if its replicas count.
    pub(super) fn rack(&self, server: ServerId) -> Option<&str> {
        self.racks.get(server.0 as usize)?.as_deref()
    }

    pub(super) fn serves(&self, server: ServerId) -> bool {
        self.rack(server).is_some()
    }

    pub(super) fn is_away(&self, server: ServerId) -> bool {
        self.away.contains(&server)
    }

    /// Returns whether a live replica of `chunk` on `server` counts.
    pub(super) fn is_good(&self, chunk: ChunkId, server: ServerId) -> bool {
        self.serves(server) && !self.damaged.contains(&(chunk, server))
    }

    /// Returns the servers whose replicas count differently than they did `before`.
    pub(super) fn changed_servers(&self, before: &Self) -> BTreeSet<ServerId> {
        let ids = (0..).map(ServerId).take(self.racks.len().max(before.racks.len()));
        ids.filter(|server| self.rack(*server) != before.rack(*server))
            .chain(self.away.symmetric_difference(&before.away).copied())
            .collect()
    }
}
