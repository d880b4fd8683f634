//! Repair for chunks whose replicas are all in one rack. That happens while the other racks are down, full or slow, and when a
//! server changes its rack. Such a chunk gets one more replica in another rack. The rule for surplus replicas then drops one from
//! the crowded rack.
//!
//! Pure: rows and the state of the fleet are arguments.

use gabion_protocol::ids::ServerId;

use super::cluster_view::{Assessment, ChunkView, ClusterView, ServerAvailability};
use super::placement::Candidate;
use gabion_state::key::ReplicaState;

impl ClusterView {
    /// Corrects `seen` for a chunk that has enough replicas, but only in one rack: a replica in another rack is then missing, and
    /// is not needless while it is being made.
    pub(super) fn ask_for_second_rack(&self, view: &ChunkView, seen: &mut Assessment) {
        let (chunk, wanted) = (&view.chunk, usize::from(view.chunk.wanted));
        if !self.has_several_racks || wanted < 2 || seen.present.len() != wanted || view.stripe.is_some() {
            return;
        }
        let rack = self.rack(seen.present[0]);
        let is_elsewhere = |server: ServerId| self.rack(server) != rack;
        let mut live = chunk.replicas_in(ReplicaState::Live).map(|replica| replica.server);
        // A replica on a silent server may come back, and a damaged or leaving one is dropped first.
        let is_spread = live.any(|server| is_elsewhere(server) && self.standing(server) != ServerAvailability::Gone);
        if is_spread || !seen.damaged.is_empty() || !seen.leaving.is_empty() {
            return;
        }
        let can_take = |taker: &Candidate| {
            let has_row = chunk.replicas.iter().any(|replica| replica.server == taker.server);
            is_elsewhere(taker.server) && taker.has_room(chunk.length) && !taker.is_unreachable && !has_row
        };
        if seen.copying.iter().any(|replica| is_elsewhere(replica.server)) {
            seen.needless = seen.needless.min(seen.copying.len() - 1);
        } else if seen.copying.is_empty() && self.takers().any(can_take) {
            seen.missing = 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster_view::Server;
    use crate::repair::tests::{POLICY, server, silent, view};
    use crate::repair::{Plan, Progress, plan};
    use ReplicaState::{Copying, Live};

    /// Plans for a chunk on the servers 1, 3 and 5, which share a rack with 7. `other` is the only server of the second rack.
    fn planned(other: Server, on_other: Option<ReplicaState>, seed: u64) -> Plan {
        let mut replicas = vec![(1, Live), (3, Live), (5, Live)];
        replicas.extend(on_other.map(|state| (2, state)));
        let fleet = ClusterView::new(vec![server(1), other, server(3), server(5), server(7)], POLICY);
        plan(&fleet, &[view(3, &replicas)], &Progress::default(), seed)
    }

    #[test]
    fn a_replica_moves_to_the_second_rack_and_stays_there() {
        for seed in 0..20 {
            assert_eq!(planned(server(2), None, seed).adds[0].targets, [ServerId(2)]);
            assert!(planned(server(2), Some(Copying), seed).is_empty());
            assert_ne!(planned(server(2), Some(Live), seed).drops[0].server, ServerId(2));
        }
    }

    #[test]
    fn nothing_moves_while_the_second_rack_cannot_take_it() {
        let mut full = server(2);
        full.candidate.bytes_free = 0;
        for other in [full, silent(2, 3), silent(2, 60)] {
            assert!(planned(other, None, 7).is_empty());
        }
    }
}
