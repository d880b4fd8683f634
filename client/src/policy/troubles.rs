//! The chunkservers and hops that have recently failed a client, and how its chains get around them.
//!
//! A suspicion never costs a replica. A chain is shortened only for a chunkserver that has failed, or for broken hops that no order
//! avoids.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use gabion_protocol::ids::ServerId;

use super::placement::writable;

/// How long a trouble is remembered. If it lasts, the leader knows about it by then.
pub(crate) const AVOID_FOR: Duration = Duration::from_secs(10);

/// One step of a chain.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Hop {
    /// The sender, or `None` for this client.
    pub(crate) from: Option<ServerId>,
    pub(crate) to: ServerId,
}

/// What is wrong with a chunkserver.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Trouble {
    /// It has not answered in time, but the cause is not known.
    Late,
    /// Its link is much slower than those of others.
    Slow,
    /// It is down or hung, or it cannot store data.
    Failed,
}

/// What a failure says about a hop.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Evidence {
    /// Other hops are preferred, but this one stays usable.
    Suspected,
    /// A write that began at this time has lost its connection. A firewall may have forgotten it, so a new one gets a chance.
    Interrupted(Instant),
    /// A new connection has failed.
    Broken,
}

#[derive(Debug, Clone, Copy)]
struct HopFailure {
    at: Instant,
    is_broken: bool,
}

/// The recent troubles of one client. Call [`Self::expire`] before each use.
#[derive(Debug, Default)]
pub(crate) struct Troubles {
    servers: BTreeMap<(ServerId, Trouble), Instant>,
    hops: BTreeMap<Hop, HopFailure>,
}

impl Troubles {
    pub(crate) fn is_empty(&self) -> bool {
        self.servers.is_empty() && self.hops.is_empty()
    }

    pub(crate) fn expire(&mut self, now: Instant) {
        self.servers.retain(|_, at| now < *at + AVOID_FOR);
        self.hops.retain(|_, failure| now < failure.at + AVOID_FOR);
    }

    pub(crate) fn record(&mut self, server: ServerId, trouble: Trouble, now: Instant) {
        self.servers.insert((server, trouble), now);
    }

    pub(crate) fn record_hop(&mut self, hop: Hop, evidence: Evidence, now: Instant) {
        let earlier = self.hops.get(&hop);
        let is_broken = earlier.is_some_and(|earlier| earlier.is_broken)
            || match evidence {
                Evidence::Suspected => false,
                // Writes that were in flight together have lost the same connection, and count once.
                Evidence::Interrupted(began) => earlier.is_some_and(|earlier| earlier.at <= began),
                Evidence::Broken => true,
            };
        self.hops.insert(hop, HopFailure { at: now, is_broken });
    }

    /// Records that a chunkserver works for this client. It may still be slow, or cut off from other chunkservers.
    pub(crate) fn clear(&mut self, server: ServerId) {
        self.servers.remove(&(server, Trouble::Late));
        self.servers.remove(&(server, Trouble::Failed));
        self.hops.remove(&Hop { from: None, to: server });
    }

    pub(crate) fn has(&self, server: ServerId, trouble: Trouble) -> bool {
        self.servers.contains_key(&(server, trouble))
    }

    /// Returns whether this client should rather talk to another chunkserver.
    pub(crate) fn is_troubled(&self, server: ServerId) -> bool {
        self.servers.keys().any(|(troubled, _)| *troubled == server) || self.is_hard_to_reach(server)
    }

    /// Returns whether the hop from this client to a chunkserver has failed.
    pub(crate) fn is_hard_to_reach(&self, server: ServerId) -> bool {
        self.hops.contains_key(&Hop { from: None, to: server })
    }

    fn failed(&self) -> BTreeMap<ServerId, Instant> {
        let failed = self
            .servers
            .iter()
            .filter(|((_, trouble), _)| *trouble == Trouble::Failed);
        failed.map(|((server, _), at)| (*server, *at)).collect()
    }

    /// Returns the chunkservers that new chains should do without, each with the time of its latest trouble.
    pub(crate) fn avoided(&self) -> BTreeMap<ServerId, Instant> {
        // The masters treat all of them alike, so with suspects in the list they might choose a failed server instead.
        let mut avoided = self.failed();
        if !avoided.is_empty() {
            return avoided;
        }
        let mut avoid = |server, at: Instant| {
            let latest = avoided.entry(server).or_insert(at);
            *latest = at.max(*latest);
        };
        self.servers.iter().for_each(|((server, _), at)| avoid(*server, *at));
        for (hop, failure) in &self.hops {
            // Either end may be the cause, unless one of them fails with more partners than the other.
            let ends = [hop.from.unwrap_or(hop.to), hop.to].map(|end| (end, self.failing_partners(end)));
            let likely = ends
                .iter()
                .filter(|(_, partners)| *partners == ends[0].1.max(ends[1].1));
            likely.for_each(|(end, _)| avoid(*end, failure.at));
        }
        avoided
    }

    fn failing_partners(&self, server: ServerId) -> usize {
        let both_ways = self
            .hops
            .keys()
            .flat_map(|hop| [(hop.from, Some(hop.to)), (Some(hop.to), hop.from)]);
        both_ways
            .filter(|(end, _)| *end == Some(server))
            .collect::<BTreeSet<_>>()
            .len()
    }

    /// Returns the chunkservers of `granted` to write to, in the best order, and at least `needed` of them. Without troubles, that
    /// is `granted` itself. `is_connected` tells whether the client has a connection to a chunkserver.
    pub(crate) fn arrange(
        &self,
        granted: &[ServerId],
        needed: usize,
        is_connected: impl Fn(ServerId) -> bool,
    ) -> Vec<ServerId> {
        let usable = writable(granted, &self.failed(), needed);
        // A client that cannot reach one chunkserver may not reach others either.
        let is_partly_cut_off = self.hops.keys().any(|hop| hop.from.is_none());
        let from_each_head = usable.iter().filter_map(|head| {
            let (chain, risk) = self.chain_from(*head, &usable)?;
            let is_untried = is_partly_cut_off && !is_connected(*head);
            Some(((Reverse(chain.len()), risk, self.is_troubled(*head), is_untried), chain))
        });
        match from_each_head.min_by_key(|(rank, _)| *rank) {
            Some((_, chain)) if chain.len() >= needed => chain,
            _ => usable,
        }
    }

    /// Builds a chain from `head` by always taking the safest next hop, and returns it with its total risk.
    fn chain_from(&self, head: ServerId, servers: &[ServerId]) -> Option<(Vec<ServerId>, u32)> {
        let (mut chain, mut total) = (vec![head], self.risk(None, head)?);
        loop {
            let left = servers.iter().filter(|server| !chain.contains(server));
            let next = left.filter_map(|server| Some((self.risk(chain.last().copied(), *server)?, *server)));
            let Some((risk, server)) = next.min_by_key(|(risk, _)| *risk) else {
                return Some((chain, total));
            };
            chain.push(server);
            total += risk;
        }
    }

    /// Ranks how likely a hop is to fail. Returns `None` if it is broken.
    fn risk(&self, from: Option<ServerId>, to: ServerId) -> Option<u32> {
        let forward = self.hops.get(&Hop { from, to });
        let backward = from.and_then(|from| {
            self.hops.get(&Hop {
                from: Some(to),
                to: from,
            })
        });
        match (forward, backward) {
            (Some(failure), _) | (_, Some(failure)) if failure.is_broken => None,
            (None, None) => Some(0),
            (Some(_), _) => Some(1),
            // This direction has a connection of its own, which may be dead without having been replaced yet.
            (None, Some(_)) => Some(2),
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Returns the hop between two numbers, of which 0 is the client.
    fn hop(from: u32, to: u32) -> Hop {
        Hop {
            from: (from > 0).then_some(ServerId(from)),
            to: ServerId(to),
        }
    }

    fn arranged(troubles: &Troubles, granted: &[u32]) -> Vec<u32> {
        let granted: Vec<_> = granted.iter().copied().map(ServerId).collect();
        troubles
            .arrange(&granted, 2, |_| true)
            .iter()
            .map(|server| server.0)
            .collect()
    }

    /// Writes a chunk to `servers`, which are in the masters' order of preference. Returns its replicas and the failed attempts.
    fn write(servers: &[u32], mut fails: impl FnMut(u32, u32) -> bool) -> (usize, u64) {
        let (mut troubles, start) = (Troubles::default(), Instant::now());
        for attempt in 0..9 {
            let mut granted = servers.to_vec();
            granted.sort_by_key(|server| troubles.avoided().contains_key(&ServerId(*server)));
            let chain = arranged(&troubles, &granted[..3]);
            let mut hops = [0].iter().chain(&chain).zip(&chain);
            let Some((from, to)) = hops.find(|(from, to)| fails(**from, **to)) else {
                return (chain.len(), attempt);
            };
            let [began, now] = [attempt, attempt + 1].map(|second| start + Duration::from_secs(second));
            troubles.record_hop(hop(*from, *to), Evidence::Interrupted(began), now);
        }
        panic!("no chain works: {troubles:?}");
    }

    proptest! {
        #[test]
        fn a_writer_gets_around_any_single_fault(
            servers in (3..7u32).prop_flat_map(|count| Just(Vec::from_iter(1..=count)).prop_shuffle()),
            other in prop::sample::select(vec![0u32, 2]),
        ) {
            let (replicas, failures) = write(&servers, |from, to| [(other, 1), (1, other)].contains(&(from, to)));
            prop_assert!(replicas == 3 && failures <= 1, "one link is cut");

            let mut replaced = BTreeSet::new();
            let (replicas, _) = write(&servers, |from, to| (from == 1 || to == 1) && replaced.insert((from, to)));
            prop_assert_eq!(replicas, 3, "a firewall has forgotten the connections of one server");

            let (replicas, failures) = write(&servers, |from, to| from != 0 && (from == 1 || to == 1));
            prop_assert_eq!(replicas, 3.min(servers.len() - 1), "one server is cut off from all others");
            prop_assert!(failures <= [4, 2, 1, 1][servers.len() - 3]);
        }
    }

    #[test]
    fn only_firm_evidence_shortens_a_chain_and_only_for_a_while() {
        let (mut troubles, began) = (Troubles::default(), Instant::now());
        let now = began + Duration::from_secs(1);
        troubles.record(ServerId(1), Trouble::Late, now);
        troubles.record(ServerId(2), Trouble::Slow, now);
        assert_eq!(arranged(&troubles, &[1, 2, 3]), [3, 1, 2]);
        for from in [1, 2, 1, 2] {
            troubles.record_hop(hop(from, 3), Evidence::Interrupted(began), now);
        }
        assert_eq!(arranged(&troubles, &[1, 2, 3]), [1, 2, 3]);
        for from in [1, 2] {
            troubles.record_hop(hop(from, 3), Evidence::Broken, now);
        }
        assert_eq!(arranged(&troubles, &[1, 2, 3]), [1, 2]);
        assert_eq!(arranged(&troubles, &[1, 3]), [1, 3], "one replica is not enough");
        troubles.record(ServerId(4), Trouble::Failed, now);
        assert!(troubles.avoided().into_keys().eq([ServerId(4)]));
        troubles.expire(now + AVOID_FOR);
        assert!(troubles.is_empty());
    }
}
