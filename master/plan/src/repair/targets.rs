//! Finds the servers that may get a repaired replica, without looking at all servers of a large cluster.

use gabion_protocol::ids::ServerId;

use crate::draw::RANKED_MAX;
use crate::placement::{Candidate, Placement, Random, count_racks, racks_of_cluster, wants_new_rack};

/// Number of servers that are drawn besides those that are needed, so that placement has a choice.
const SPARE: usize = 4;
/// Most draws for one chunk.
const DRAWS_MAX: usize = 64;

/// The servers, less the space and streams that a plan has already given away.
pub(super) struct Targets {
    /// In the order of their numbers.
    candidates: Vec<Candidate>,
    /// The indexes of the candidates that may have budget left.
    open: Vec<usize>,
    /// The number of racks in the cluster.
    pub(super) racks: usize,
}

impl Targets {
    /// Returns the `candidates`, which must be in the order of their numbers. Only those that are `open` get replicas.
    pub(super) fn new(candidates: Vec<Candidate>, is_open: impl Fn(&Candidate) -> bool) -> Self {
        let open = (0..candidates.len()).filter(|at| is_open(&candidates[*at]));
        Self {
            open: open.collect(),
            racks: racks_of_cluster(&candidates),
            candidates,
        }
    }

    /// Returns whether no server has budget left.
    pub(super) fn are_all_busy(&self) -> bool {
        self.open.is_empty()
    }

    fn index(&self, server: ServerId) -> Option<usize> {
        self.candidates.binary_search_by_key(&server, |of| of.server).ok()
    }

    pub(super) fn get(&self, server: ServerId) -> Option<&Candidate> {
        self.index(server).map(|at| &self.candidates[at])
    }

    /// Returns open servers that are `suitable` for `request`: a random sample if it needs no compromise, and otherwise all.
    /// The `holders` have the chunk's other replicas.
    pub(super) fn choice(
        &self,
        request: &Placement,
        holders: &[&Candidate],
        suitable: impl Fn(&Candidate) -> bool,
    ) -> Vec<&Candidate> {
        let is_spread = |sample: &Vec<&Candidate>| {
            let racks = count_racks(sample.iter().chain(holders).copied());
            racks >= count_racks(holders.iter().copied()) + usize::from(request.wanted)
                || !wants_new_rack(racks, self.racks)
        };
        let sample = self.sample(request, &suitable).filter(is_spread);
        sample.unwrap_or_else(|| self.all(suitable))
    }

    /// Returns a few open servers that are `suitable` for `request`; `None` if the cluster is small, or such servers are rare.
    pub(super) fn sample(&self, request: &Placement, suitable: impl Fn(&Candidate) -> bool) -> Option<Vec<&Candidate>> {
        if self.open.len() > RANKED_MAX {
            let (mut random, mut sample) = (Random(!request.seed), Vec::<&Candidate>::new());
            for _ in 0..DRAWS_MAX {
                let drawn = &self.candidates[self.open[random.below(self.open.len())]];
                let is_avoided = drawn.is_unreachable
                    || request.avoid.contains(&drawn.server)
                    || request.unsuited.contains(&drawn.server);
                let is_new = sample.iter().all(|of| of.server != drawn.server);
                if is_new && !is_avoided && drawn.has_room(request.chunk_bytes) && suitable(drawn) {
                    sample.push(drawn);
                }
                let is_enough = sample.len() >= usize::from(request.wanted) + SPARE;
                if is_enough && count_racks(sample.iter().copied()) >= self.racks.min(2) {
                    return Some(sample);
                }
            }
        }
        None
    }

    /// Returns all open servers that are `suitable`.
    pub(super) fn all(&self, suitable: impl Fn(&Candidate) -> bool) -> Vec<&Candidate> {
        let open = self.open.iter().map(|at| &self.candidates[*at]);
        open.filter(|candidate| suitable(candidate)).collect()
    }

    /// Records that `server` gets a replica of `length` bytes, and whether it `has_budget` for another one.
    pub(super) fn charge(&mut self, server: ServerId, length: u64, has_budget: bool) {
        let Some(at) = self.index(server) else { return };
        let candidate = &mut self.candidates[at];
        candidate.bytes_free = candidate.bytes_free.saturating_sub(length);
        candidate.streams = candidate.streams.saturating_add(1);
        if !has_budget && let Ok(place) = self.open.binary_search(&at) {
            self.open.remove(place);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;
    use crate::repair::tests::server;

    fn request(seed: u64) -> Placement {
        Placement {
            wanted: 1,
            count: 1,
            chunk_bytes: 10,
            avoid: Vec::new(),
            route: Default::default(),
            unsuited: std::sync::Arc::default(),
            seed,
        }
    }

    #[test]
    fn a_large_cluster_is_sampled() {
        let targets = Targets::new((1..=1000).map(|number| server(number).candidate).collect(), |_| true);
        let looks = Cell::new(0);
        for seed in 0..100 {
            let choice = targets.choice(&request(seed), &[], |_| {
                looks.set(looks.get() + 1);
                true
            });
            assert_eq!(count_racks(choice), 2);
        }
        assert!(looks.get() < 100 * 10, "{looks:?}");
    }

    #[test]
    fn the_only_good_server_is_never_missed() {
        let spoilers: [fn(&mut Candidate); 3] = [
            |other| other.bytes_free = 0,
            |other| other.is_unreachable = true,
            |other| other.rack = "elsewhere".to_owned(),
        ];
        for spoil in spoilers {
            let mut candidates: Vec<_> = (1..=200).map(|number| server(number).candidate).collect();
            candidates[1..].iter_mut().for_each(spoil);
            let mut targets = Targets::new(candidates, |_| true);
            let offers_it = |targets: &Targets, seed| {
                let choice = targets.choice(&request(seed), &[], |_| true);
                choice.iter().any(|of| of.server == ServerId(1))
            };
            assert!((0..20).all(|seed| offers_it(&targets, seed)));
            targets.charge(ServerId(1), 10, false);
            assert!(!offers_it(&targets, 0), "it has no budget left");
        }
    }
}
