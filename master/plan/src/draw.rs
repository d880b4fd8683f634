//! Places new chunks in a time that does not depend on the number of chunkservers.
//!
//! [`super::placement`] ranks all servers, and takes the better of two random ones of the best rank. In a large cluster most
//! servers have the best rank, so two of them are found by drawing at random and skipping the others. If that takes too many
//! draws, the caller ranks all servers after all. So this module decides only the easy case, and never makes a compromise.
//!
//! Pure: the random seed comes with the request.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use gabion_protocol::ids::ServerId;

use super::placement::{Candidate, Placement, Random, count_racks, wants_new_rack};

/// Ranking this many servers costs about as much as drawing from them.
pub const RANKED_MAX: usize = 16;
/// Most draws for one replica. If a quarter of the servers is suitable, this fails less than once in a million times.
const DRAWS_MAX: usize = 64;

/// Returns a complete chain for each chunk of `request`, or `None` if all servers must be ranked. `candidate` returns each of
/// the `servers` by its index, and they are in so many `racks`.
pub fn draw(
    request: &Placement,
    servers: usize,
    racks: usize,
    candidate: impl Fn(usize) -> Candidate,
) -> Option<Vec<Vec<ServerId>>> {
    if servers <= RANKED_MAX {
        return None;
    }
    let (avoid, mut random) = (BTreeSet::from_iter(&request.avoid), Random(request.seed));
    // The number of replicas that this request has put on each server counts as load, so that the next go elsewhere.
    let mut placed = BTreeMap::<ServerId, u32>::new();
    let mut chains = Vec::with_capacity(request.count);
    for _ in 0..request.count {
        let mut chain: Vec<Candidate> = Vec::new();
        while chain.len() < usize::from(request.wanted) {
            let drawn = (0..DRAWS_MAX).map(|_| {
                let mut drawn = candidate(random.below(servers));
                let replicas = placed.get(&drawn.server).copied().unwrap_or(0);
                let bytes = request.chunk_bytes.saturating_mul(replicas.into());
                drawn.bytes_free = drawn.bytes_free.saturating_sub(bytes);
                drawn.streams = drawn.streams.saturating_add(replicas);
                drawn
            });
            let leaves_racks = wants_new_rack(count_racks(&chain), racks);
            let mut suitable = drawn.filter(|drawn| {
                let is_too_close = leaves_racks && chain.iter().any(|taken| taken.rack == drawn.rack);
                let is_avoided = drawn.is_unreachable
                    || avoid.contains(&drawn.server)
                    || request.unsuited.contains(&drawn.server)
                    || request.route.to(drawn.server).is_some()
                    || chain
                        .iter()
                        .any(|taken| request.route.between(taken.server, drawn.server).is_some());
                let is_taken = chain.iter().any(|taken| taken.server == drawn.server);
                drawn.has_room(request.chunk_bytes)
                    && drawn.may_hold(request.wanted)
                    && !(is_too_close || is_avoided || is_taken)
            });
            let (first, second) = (suitable.next()?, suitable.next()?);
            let merit = |of: &Candidate| (Reverse(of.streams), of.bytes_free);
            let better = if merit(&second) > merit(&first) { second } else { first };
            *placed.entry(better.server).or_default() += 1;
            chain.push(better);
        }
        chains.push(chain.iter().map(|member| member.server).collect());
    }
    Some(chains)
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use gabion_protocol::messages::master::{AdminState, Health};
    use proptest::prelude::*;

    use super::*;
    use crate::placement::tests::{CHUNK, any_candidate, candidate, request};

    fn in_rack(index: usize) -> Candidate {
        Candidate {
            rack: format!("r{}", index % 25),
            ..candidate(index as u32)
        }
    }

    #[test]
    fn the_work_does_not_grow_with_the_servers() {
        for servers in [100, 1_000, 1_000_000] {
            let examined = Cell::new(0);
            let counted = |index| {
                examined.set(examined.get() + 1);
                in_rack(index)
            };
            assert_eq!(draw(&request(3, 16), servers, 25, counted).unwrap().len(), 16);
            assert!(examined.get() < 16 * 7, "{} of {servers}", examined.get());
        }
    }

    #[test]
    fn load_spreads() {
        let mut counts = [0; 100];
        for server in draw(&request(3, 1000), 100, 25, in_rack).unwrap().concat() {
            counts[server.0 as usize] += 1;
        }
        assert!(counts.iter().all(|count| (22..=34).contains(count)), "{counts:?}");
    }

    #[test]
    fn compromises_are_left_to_the_ranking() {
        let obstacles: [fn(&mut Candidate); 6] = [
            |server| server.rack = "the same".to_owned(),
            |server| server.is_unreachable = true,
            |server| server.retired = true,
            |server| server.health = Health::Suspect,
            |server| server.condition = AdminState::Draining,
            |server| server.bytes_free = CHUNK - 1,
        ];
        for obstacle in obstacles {
            let hindered = |index| {
                let mut server = in_rack(index);
                obstacle(&mut server);
                server
            };
            assert_eq!(draw(&request(3, 1), 100, 25, hindered), None);
        }
        assert!(draw(&request(3, 1), 100, 1, |index| candidate(index as u32)).is_some());
        assert_eq!(draw(&request(3, 1), RANKED_MAX, 25, in_rack), None);
    }

    proptest! {
        #[test]
        fn every_chain_keeps_the_rules(
            mut servers in proptest::collection::vec(any_candidate(), 17..60),
            wanted in 1u8..5, count in 0usize..6, seed: u64,
            avoid in proptest::collection::vec(0u32..60, 0..10),
        ) {
            for (id, server) in (0..).zip(&mut servers) {
                (server.server, server.is_unconfirmed) = (ServerId(id), id % 7 == 0);
            }
            let avoid: Vec<_> = avoid.into_iter().map(ServerId).collect();
            let request = Placement { avoid, seed, ..request(wanted, count) };
            for chain in draw(&request, servers.len(), 3, |index| servers[index].clone()).into_iter().flatten() {
                let members: Vec<_> = chain.iter().map(|id| &servers[id.0 as usize]).collect();
                prop_assert_eq!(BTreeSet::from_iter(&chain).len(), usize::from(wanted));
                prop_assert!(wanted == 1 || members[0].rack != members[1].rack);
                for member in members {
                    prop_assert!(member.health == Health::Alive && member.disks_ok > 0 && member.bytes_free >= CHUNK);
                    prop_assert!(!request.avoid.contains(&member.server) && (wanted > 1 || !member.is_unconfirmed));
                }
            }
        }
    }
}
