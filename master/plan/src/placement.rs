//! Placement: which chunkservers get the replicas of new chunks.
//!
//! Rules, strongest first: never two replicas on one server; no server that is suspect, lost, retired, drained, in
//! maintenance or full; a chunk's only replica never on an unconfirmed server; at least min(2, wanted) replicas, else
//! nothing is placed; servers that the writer avoids or that are behind a broken path come last; replicas in
//! several racks ([`wants_new_rack`]); no lossy or slow path; room in the chunk's storage class.
//! Among equals, two are drawn at random, and the one
//! with fewer streams, or else more free space, is taken. That spreads the load.
//!
//! The time is linear in the number of servers. [`super::draw`] is a shortcut for large clusters.
//!
//! Pure: the random seed comes with the request.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::sync::Arc;

use gabion_protocol::error::{ErrorCode, WireError};
use gabion_protocol::ids::ServerId;
use gabion_protocol::messages::master::{AdminState, Health};
use gabion_protocol::paths::Fault;

use crate::paths::Route;

/// Why an unconfirmed server gets no chunk with a single replica.
const UNCONFIRMED: &str = "started with empty directories, so it cannot store single-replica files until you \
    remove its old entry with `gabion admin server remove`";

/// From this number of racks on, each replica of a chunk goes to a rack of its own, so that the loss of a rack costs no chunk
/// more than one replica. With fewer racks, that rule would give each of them about as much data, however small it is.
const MANY_RACKS: usize = 6;

/// Returns whether the next replica of a chunk should go to a rack that has none of its replicas. These are in `used` of the
/// cluster's `racks`.
pub(super) fn wants_new_rack(used: usize, racks: usize) -> bool {
    used < racks && (used == 1 || racks >= MANY_RACKS)
}

/// Returns in how many racks `candidates` are.
pub(super) fn count_racks<'a>(candidates: impl IntoIterator<Item = &'a Candidate>) -> usize {
    BTreeSet::from_iter(candidates.into_iter().map(|candidate| &candidate.rack)).len()
}

/// Returns the number of racks in a cluster with these `servers`. A rack counts even while its servers are down or full.
pub(super) fn racks_of_cluster<'a>(servers: impl IntoIterator<Item = &'a Candidate>) -> usize {
    count_racks(servers.into_iter().filter(|server| !server.retired))
}

/// A chunkserver as the planner sees it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Candidate {
    /// The id of the server.
    pub server: ServerId,
    /// Its name, for error messages.
    pub name: String,
    /// Its rack: the servers of one rack fail together.
    pub rack: String,
    /// Bytes free for chunks, without the reserve.
    pub bytes_free: u64,
    /// Number of streams that it has open.
    pub streams: u32,
    /// Whether it is alive: only then it gets replicas.
    pub health: Health,
    /// Number of disks that serve.
    pub disks_ok: u16,
    /// Whether an empty directory has taken its name over, so that it does not serve any more.
    pub retired: bool,
    /// Whether its directories may be the mount points of disks that are not mounted; see [`super::replacements`].
    pub is_unconfirmed: bool,
    /// Whether the leader cannot connect to its advertised address, or several servers cannot. Clients may still be able to.
    pub is_unreachable: bool,
    /// Its admin state.
    pub condition: AdminState,
}

impl Candidate {
    /// Returns whether the server is in service and alive, whatever its disks are like.
    #[must_use]
    pub fn is_serving(&self) -> bool {
        !self.retired && self.condition == AdminState::InService && self.health == Health::Alive
    }

    /// Returns whether the server serves, and has space for a chunk of `bytes`.
    #[must_use]
    pub fn has_room(&self, bytes: u64) -> bool {
        self.is_serving() && self.disks_ok > 0 && self.bytes_free >= bytes
    }

    /// Returns whether the server may be relied on for a chunk that wants `replicas` replicas in all.
    #[must_use]
    pub fn may_hold(&self, replicas: u8) -> bool {
        replicas > 1 || !self.is_unconfirmed
    }
}

/// A request to place new chunks.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Placement {
    /// Number of replicas of each chunk.
    pub wanted: u8,
    /// Number of chunks.
    pub count: usize,
    /// Largest size of a chunk in bytes.
    pub chunk_bytes: u64,
    /// Servers that the writer found slow or dead: they are taken only if there are too few others.
    pub avoid: Vec<ServerId>,
    /// The bad network paths to avoid.
    pub route: Route,
    /// Servers without room in the chunks' storage class. They are taken only if the others would break a stronger rule.
    pub unsuited: Arc<BTreeSet<ServerId>>,
    /// The random seed.
    pub seed: u64,
}

/// Nothing was placed: fewer servers can take a replica than are needed to acknowledge a write.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PlacementFailure {
    /// Number of servers that can take one.
    pub usable: usize,
    /// Number of servers that are needed.
    pub needed: usize,
    /// Whether there would be enough if those that are full had space for a chunk.
    pub lacks_space: bool,
    /// The names of the other servers, each with the reason.
    pub passed_over: Vec<(String, String)>,
}

impl PlacementFailure {
    /// Returns the error for the client. Its message begins with `cannot`, for example `cannot upload to /a`.
    #[must_use]
    pub fn to_wire(&self, cannot: &str) -> WireError {
        let Self { usable, needed, .. } = self;
        let error = if self.lacks_space {
            let message = format!(
                "{cannot}: not enough chunkservers have free space for a chunk ({usable} available, {needed} required)"
            );
            WireError::new(ErrorCode::NoSpace, message)
                .why("the healthy chunkservers are full")
                .help("delete files and empty the trash, or add chunkservers")
        } else {
            let message = format!(
                "{cannot}: not enough chunkservers can store a replica ({usable} available, {needed} required)"
            );
            WireError::new(ErrorCode::TooFewServers, message)
                .why("a write is acknowledged only after enough chunkservers have stored it")
                .help("start more chunkservers, or request fewer replicas")
        };
        let passed_over = self.passed_over.iter();
        passed_over.fold(error, |error, (name, why)| error.tried(name, why))
    }
}

/// Returns a chain of chunkservers for each chunk of `request`. A chain may have fewer than the wanted replicas, but at
/// least two (one if only one is wanted).
///
/// # Errors
/// [`PlacementFailure`] names every server that was passed over, and why.
pub fn place(request: &Placement, candidates: &[Candidate]) -> Result<Vec<Vec<ServerId>>, PlacementFailure> {
    let mut usable = usable(request, candidates);
    usable.retain(|choice| choice.candidate.may_hold(request.wanted));
    let needed = usize::from(request.wanted).min(2);
    if usable.len() < needed {
        let is_full = |of: &&Candidate| of.is_serving() && of.disks_ok > 0 && of.bytes_free < request.chunk_bytes;
        let passed_over = |of: &Candidate| {
            let unconfirmed = || (!of.may_hold(request.wanted)).then(|| UNCONFIRMED.to_owned());
            let why = obstacle(request, of).or_else(unconfirmed)?;
            Some((format!("{} (number {})", of.name, of.server), why))
        };
        return Err(PlacementFailure {
            usable: usable.len(),
            needed,
            lacks_space: usable.len() + candidates.iter().filter(is_full).count() >= needed,
            passed_over: candidates.iter().filter_map(passed_over).collect(),
        });
    }
    let mut random = Random(request.seed);
    let racks = racks_of_cluster(candidates);
    // What a chunk takes is subtracted from its servers, so that the next one goes elsewhere.
    let chains = (0..request.count).map(|_| grow(request, racks, BTreeSet::new(), &mut usable, &mut random));
    let mut chains = Vec::from_iter(chains);
    chains.iter_mut().for_each(|chain| request.route.arrange(chain));
    Ok(chains)
}

/// Returns up to `request.wanted` servers for more replicas of one chunk: none of `taken`, and in several racks
/// together with `good`, the servers whose replicas stay. There are fewer, or none, if no more can take one. The
/// `candidates` may be a sample of a cluster that has so many `racks`.
#[must_use]
pub fn extend(
    request: &Placement,
    good: &[ServerId],
    taken: &[ServerId],
    candidates: &[Candidate],
    racks: usize,
) -> Vec<ServerId> {
    let mut usable = usable(request, candidates);
    usable.retain(|choice| !taken.contains(&choice.candidate.server));
    for choice in &mut usable {
        // One good path to a replica is enough to copy it.
        let paths = good
            .iter()
            .map(|source| request.route.between(*source, choice.candidate.server));
        choice.fault = choice.fault.max(paths.min().flatten());
    }
    let holders = candidates.iter().filter(|candidate| good.contains(&candidate.server));
    let used = holders.map(|candidate| candidate.rack.as_str()).collect();
    grow(request, racks, used, &mut usable, &mut Random(request.seed))
}

/// A usable server, less what earlier chunks of the request have taken.
#[derive(Debug)]
struct Choice<'a> {
    candidate: &'a Candidate,
    avoided: bool,
    /// The fault on the way to this server, whichever others are chosen.
    fault: Option<Fault>,
    bytes_free: u64,
    streams: u32,
}

/// Returns the servers that can take a replica, each once.
fn usable<'a>(request: &Placement, candidates: &'a [Candidate]) -> Vec<Choice<'a>> {
    let (avoid, mut seen) = (BTreeSet::from_iter(&request.avoid), BTreeSet::new());
    let usable = candidates
        .iter()
        .filter(|of| of.has_room(request.chunk_bytes) && seen.insert(of.server));
    let choice = |candidate: &'a Candidate| Choice {
        candidate,
        avoided: avoid.contains(&candidate.server),
        fault: request
            .route
            .to(candidate.server)
            .max(candidate.is_unreachable.then_some(Fault::Broken)),
        bytes_free: candidate.bytes_free,
        streams: candidate.streams,
    };
    usable.map(choice).collect()
}

/// Returns why a server cannot take a replica; `None` if it can.
fn obstacle(request: &Placement, candidate: &Candidate) -> Option<String> {
    let (free, needed) = (candidate.bytes_free, request.chunk_bytes);
    Some(match candidate.health {
        _ if candidate.retired => "replaced by a chunkserver with the same name and empty directories".to_owned(),
        _ if candidate.condition != AdminState::InService => condition(candidate.condition).to_owned(),
        Health::Suspect => "suspect: has missed heartbeats".to_owned(),
        Health::Lost => "lost: has not sent a heartbeat for a long time, or has never sent one".to_owned(),
        Health::Alive if candidate.disks_ok == 0 => "none of its disks is in service".to_owned(),
        Health::Alive if free < needed => format!("full: {free} bytes free, but a chunk needs up to {needed}"),
        Health::Alive => return None,
    })
}

/// Returns why a server in this admin state gets no replicas.
pub fn condition(condition: AdminState) -> &'static str {
    match condition {
        AdminState::InService => "in service",
        AdminState::Draining => "is being drained",
        AdminState::Maintenance { .. } => "in maintenance",
        AdminState::Removing => "is being removed",
    }
}

/// Returns servers for a chunk that already has replicas in the `used` ones of so many `racks`.
fn grow<'a>(
    request: &Placement,
    racks: usize,
    mut used: BTreeSet<&'a str>,
    usable: &mut [Choice<'a>],
    random: &mut Random,
) -> Vec<ServerId> {
    let mut chain = Vec::<ServerId>::new();
    while chain.len() < usize::from(request.wanted) {
        // The lowest rank is taken first. A server that is likely to fail the write comes after a good one in the same rack,
        // because repair can spread the replicas later.
        let needs_rack = wants_new_rack(used.len(), racks);
        let rank = |of: &Choice<'_>| {
            let hops = chain
                .iter()
                .map(|member| request.route.between(*member, of.candidate.server));
            let fault = hops.fold(of.fault, Ord::max);
            let doubts = u8::from(of.avoided) + u8::from(fault == Some(Fault::Broken));
            (
                doubts,
                needs_rack && used.contains(of.candidate.rack.as_str()),
                fault.filter(|fault| *fault < Fault::Broken),
                request.unsuited.contains(&of.candidate.server),
            )
        };
        let mut best = Vec::from_iter((0..usable.len()).filter(|at| !chain.contains(&usable[*at].candidate.server)));
        let Some(lowest) = best.iter().map(|at| rank(&usable[*at])).min() else {
            break;
        };
        best.retain(|at| rank(&usable[*at]) == lowest);
        let (first, second) = (best[random.below(best.len())], best[random.below(best.len())]);
        let merit = |of: &Choice<'_>| (of.bytes_free >= request.chunk_bytes, Reverse(of.streams), of.bytes_free);
        let is_second_better = merit(&usable[second]) > merit(&usable[first]);
        let next = &mut usable[if is_second_better { second } else { first }];
        used.insert(next.candidate.rack.as_str());
        next.bytes_free = next.bytes_free.saturating_sub(request.chunk_bytes);
        next.streams = next.streams.saturating_add(1);
        chain.push(next.candidate.server);
    }
    chain
}

/// The SplitMix64 generator: enough to spread load, and the same on every machine.
#[derive(Debug)]
pub(super) struct Random(pub(super) u64);

impl Random {
    /// Returns the next random number below `end`.
    pub(super) fn below(&mut self, end: usize) -> usize {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^= z >> 31;
        // The remainder is less than `end`, a usize.
        (z % end.max(1) as u64) as usize
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use proptest::prelude::*;

    pub(crate) const CHUNK: u64 = 64 << 20;

    pub(crate) fn candidate(server: u32) -> Candidate {
        Candidate {
            server: ServerId(server),
            name: format!("c{server}"),
            rack: "a".to_owned(),
            bytes_free: 100 * CHUNK,
            streams: 0,
            health: Health::Alive,
            disks_ok: 1,
            retired: false,
            is_unconfirmed: false,
            is_unreachable: false,
            condition: AdminState::InService,
        }
    }

    pub(crate) fn request(wanted: u8, count: usize) -> Placement {
        Placement {
            wanted,
            count,
            chunk_bytes: CHUNK,
            avoid: Vec::new(),
            route: Route::default(),
            unsuited: Arc::default(),
            seed: 7,
        }
    }

    #[test]
    fn many_racks_each_get_one_replica_and_few_share_the_third() {
        for (racks, fewest) in [(2, 2), (MANY_RACKS as u32 - 1, 2), (MANY_RACKS as u32, 3)] {
            let in_rack = |id: u32| Candidate {
                rack: format!("r{}", id % racks),
                ..candidate(id)
            };
            let mut servers = Vec::from_iter((0..60).map(in_rack));
            // The rule still applies while one of the racks is down.
            let in_last = servers.iter_mut().filter(|server| server.rack == "r5");
            in_last.for_each(|server| server.health = Health::Lost);
            let spread = |chain: &[ServerId]| count_racks(chain.iter().map(|id| &servers[id.0 as usize]));
            let (request, good) = (request(3, 200), [ServerId(0)]);
            let drawn = crate::draw::draw(&request, 60, racks as usize, |at| servers[at].clone());
            let repaired = (0..200).map(|seed| {
                let request = Placement {
                    wanted: 2,
                    seed,
                    ..request.clone()
                };
                [&good[..], &extend(&request, &good, &good, &servers, racks as usize)].concat()
            });
            for chains in [place(&request, &servers).unwrap(), drawn.unwrap(), repaired.collect()] {
                assert_eq!(
                    chains.iter().map(|chain| spread(chain)).min(),
                    Some(fewest),
                    "{racks} racks"
                );
            }
        }
    }

    pub(crate) fn any_candidate() -> impl Strategy<Value = Candidate> {
        (0u32..12, 0usize..3, 0u64..6, 0u32..5, 0u8..6, 0u16..4).prop_map(|(id, rack, room, streams, health, disks)| {
            Candidate {
                rack: ["a", "b", "c"][rack].to_owned(),
                bytes_free: room * CHUNK,
                streams,
                health: match health {
                    0 => Health::Suspect,
                    1 => Health::Lost,
                    _ => Health::Alive,
                },
                disks_ok: disks,
                ..candidate(id)
            }
        })
    }

    proptest! {
        #[test]
        fn every_chain_keeps_the_rules(
            mut candidates in proptest::collection::vec(any_candidate(), 0..12),
            wanted in 1u8..5, count in 0usize..6, seed: u64,
            avoid in proptest::collection::vec(0u32..12, 0..4),
            unsuited in proptest::collection::btree_set((0u32..12).prop_map(ServerId), 0..10),
        ) {
            candidates.sort_by_key(|c| c.server);
            candidates.dedup_by_key(|c| c.server);
            let avoid: Vec<ServerId> = avoid.into_iter().map(ServerId).collect();
            let request = Placement { avoid: avoid.clone(), unsuited: Arc::new(unsuited), seed, ..request(wanted, count) };
            let good: Vec<&Candidate> = candidates
                .iter()
                .filter(|c| c.health == Health::Alive && c.disks_ok > 0 && c.bytes_free >= CHUNK)
                .collect();
            let needed = usize::from(wanted.min(2));
            let placed = place(&request, &candidates);
            prop_assert_eq!(&placed, &place(&request, &candidates), "the same seed gives the same chains");
            match placed {
                Ok(chains) => {
                    prop_assert!(good.len() >= needed);
                    prop_assert_eq!(chains.len(), count);
                    for chain in chains {
                        prop_assert_eq!(chain.len(), usize::from(wanted).min(good.len()));
                        let servers: BTreeSet<_> = chain.iter().collect();
                        prop_assert_eq!(servers.len(), chain.len(), "two replicas on one server");
                        let of = |id: &ServerId| good.iter().find(|c| c.server == *id);
                        prop_assert!(chain.iter().all(|id| of(id).is_some()), "an unfit server");
                        let preferred = good.iter().filter(|c| !avoid.contains(&c.server)).count();
                        let avoided = chain.iter().filter(|id| avoid.contains(id)).count();
                        prop_assert_eq!(avoided, chain.len().saturating_sub(preferred), "avoided come last");
                        let racks = |ids: &mut dyn Iterator<Item = &Candidate>| {
                            ids.map(|c| c.rack.clone()).collect::<BTreeSet<_>>().len()
                        };
                        if avoid.is_empty() && chain.len() > 1 && racks(&mut good.iter().copied()) > 1 {
                            let spread = racks(&mut chain.iter().filter_map(|id| of(id).copied()));
                            prop_assert!(spread > 1, "all replicas in one rack");
                        }
                    }
                }
                Err(failure) => {
                    prop_assert!(good.len() < needed);
                    let error = failure.to_wire("cannot upload to /a");
                    prop_assert_eq!(error.tried.len(), candidates.len() - good.len(), "each server is named");
                }
            }
        }
    }

    #[test]
    fn load_spreads() {
        let candidates: Vec<_> = (1..=10).map(candidate).collect();
        let chains = place(&request(3, 100), &candidates).unwrap();
        let mut counts = [0; 11];
        chains
            .iter()
            .flatten()
            .for_each(|server| counts[server.0 as usize] += 1);
        assert!(counts[1..].iter().all(|n| (20..=40).contains(n)), "{counts:?}");
    }

    #[test]
    fn a_failure_says_whether_space_is_missing() {
        let mut full = candidate(1);
        full.bytes_free = 1;
        let mut lost = candidate(2);
        lost.health = Health::Lost;
        let failure = place(&request(3, 1), &[full.clone(), lost.clone(), candidate(3)]).unwrap_err();
        assert_eq!(failure.to_wire("cannot upload to /a").code, ErrorCode::NoSpace);
        let error = place(&request(3, 1), &[lost, candidate(3)])
            .unwrap_err()
            .to_wire("cannot upload to /a");
        assert_eq!(error.code, ErrorCode::TooFewServers);
        assert_eq!(
            error.message,
            "cannot upload to /a: not enough chunkservers can store a replica (1 available, 2 required)"
        );
        assert_eq!(error.tried[0].what, "c2 (number 2)");
        assert!(
            place(&request(1, 1), &[candidate(3)]).is_ok(),
            "one replica needs one server"
        );
    }

    #[test]
    fn an_unreachable_server_is_the_last_resort() {
        let mut candidates: Vec<_> = (1..=4).map(candidate).collect();
        candidates[0].is_unreachable = true;
        let chains = place(&request(3, 5), &candidates).unwrap();
        assert!(!chains.concat().contains(&ServerId(1)), "{chains:?}");
        assert_eq!(place(&request(4, 1), &candidates).unwrap()[0][3], ServerId(1));
    }

    #[test]
    fn an_unconfirmed_server_gets_no_single_replica() {
        let mut candidates = [candidate(1), candidate(2)];
        candidates[0].is_unconfirmed = true;
        assert_eq!(place(&request(1, 5), &candidates).unwrap().concat(), [ServerId(2); 5]);
        assert_eq!(place(&request(2, 1), &candidates).unwrap()[0].len(), 2);
        let failure = place(&request(1, 1), &candidates[..1]).unwrap_err();
        assert_eq!(failure.passed_over[0].1, UNCONFIRMED);
    }
}
