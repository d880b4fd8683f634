//! Repair: which chunks get another replica, which replicas in progress are abandoned, which replicas are dropped.
//!
//! Rules:
//! * a replica counts while its server sends heartbeats, or has been silent for too short a time to be lost. It does
//!   not count on a server that is lost, retired or flapping, nor when its own server calls it damaged;
//! * on a server in maintenance a replica counts however long it is silent: the operator has promised that it comes
//!   back. One on a server that is drained, or on a disk that fails, does not count, but others are made from it, and
//!   it is dropped first when they are there;
//! * a chunk with a single replica left does not wait longer than `Policy::urgent` after suspicion for servers that are
//!   silent;
//! * the other chunks wait for a while for servers that have failed together (`hold_back`);
//! * chunks for which an operator asks come first, then those with the fewest present replicas, then the oldest; a
//!   replica that does not fit into a budget does not hold up the ones behind it;
//! * a busy server that has the only replica of a chunk makes one more at a time, so that its other chunks get their second
//!   replica first;
//! * where placement gives each replica a rack of its own, a chunk in two racks waits for a busy server in a third;
//! * a replica in progress is abandoned when its target is lost, it is overdue, or the chunk has enough replicas
//!   without it;
//! * a replica is dropped only if as many as are wanted are present without it, on servers that have been steady for a
//!   while and have proved since they came back that they hold them (`verified_replicas`). A damaged one goes first;
//!   one that is damaged also makes room on its server, if no other server is left;
//! * the replicas that stay may have damage that nobody has found yet, so a drop waits until they have been re-read. The exception is
//!   a replica that a new copy has just replaced, unless that copy is the only one;
//! * a replica that is to take another one's place (`balance`) is needed as long as that one is well and replicas may
//!   be moved, and when it is there the other one goes, unless fewer racks would be left than otherwise. It counts in
//!   no budget here: a move holds up no repair.
//!
//! The rules for shards and for chunks that have a stripe are in `erasure::repair`. Those for chunks without intact replicas are in
//! `damaged`, and those for chunks that lie in one rack are in `racks`.
//!
//! A chunk gets one kind of step at a time: the next plan sees the result. What is planned here names the rows it was
//! planned from, and `state::repair` refuses it if they have changed.
//!
//! Pure: rows, the state of the fleet and the random seed are arguments.

mod targets;

use std::collections::{BTreeMap, BTreeSet};

use gabion_protocol::ids::{ChunkId, ReplicaNumber, ServerId};

use self::targets::Targets;
use super::cluster_view::{Assessment, ChunkView, ClusterView, ServerAvailability};
use super::damaged::Retries;
use super::erasure::repair::ShardRank;
use super::placement::{Candidate, Placement, count_racks, extend, wants_new_rack};
use super::search::REPLICATIONS_MAX;
use gabion_state::erasure::DecodedChunk;
use gabion_state::key::{Phase, Replica, ReplicaState, ReplicationKey};
use gabion_state::repair::{REPLICAS_MAX, ReplicaDrop, ReplicationPlan};

/// Least bytes that a replica counts in a budget: what small ones cost is requests and log entries, not bytes.
const REPLICATION_BYTES_MIN: u64 = 2 << 20;
/// Most replicas that repair has in progress, whatever the budgets allow. A round must be able to read them all, and those of
/// balance too.
const IN_PROGRESS_MAX: usize = REPLICATIONS_MAX / 2;

/// The replicas in progress, and what should be avoided or done first.
#[derive(Debug, Clone, Default)]
pub struct Progress {
    /// Bytes in progress by the server they are read from.
    pub sources: BTreeMap<ServerId, u64>,
    /// Bytes in progress by the server they are written to.
    pub targets: BTreeMap<ServerId, u64>,
    /// Bytes in progress in the whole cluster.
    pub cluster: u64,
    /// Number of replicas that these bytes belong to.
    pub replicas: usize,
    /// Replicas that have been in progress for too long.
    pub overdue: BTreeSet<(ChunkId, ReplicaNumber)>,
    /// Chunks and servers for which making a replica failed a while ago.
    pub avoid: BTreeSet<(ChunkId, ServerId)>,
    /// Chunks for which an operator asked: they are repaired before all others.
    pub asked: BTreeSet<ChunkId>,
    /// Chunks for which damaged replicas were recently tried.
    pub retries: Retries,
    /// How many more replicas may be repaired in place at this time.
    pub in_place_left: usize,
}

/// The server that each replica in progress is read from first, by its chunk and its target.
pub type Assigned = BTreeMap<(ChunkId, ServerId), ServerId>;

impl Progress {
    /// Counts the replicas in progress of `chunks`, and assigns each a source: the one it had, or the least busy.
    /// Replicas that are not in progress any more lose theirs. Returns the length of each replica in bytes.
    pub fn take_stock(
        &mut self,
        fleet: &ClusterView,
        chunks: &[ChunkView],
        assigned: &mut Assigned,
    ) -> BTreeMap<(ChunkId, ReplicaNumber), u64> {
        let mut before = std::mem::take(assigned);
        let mut lengths = BTreeMap::new();
        for view in chunks.iter().filter(|view| view.chunk.phase == Phase::Sealed) {
            let length = view.chunk.length;
            let sources: Vec<ServerId> = fleet.sources(view).iter().map(|replica| replica.server).collect();
            for replica in view.chunk.replicas_in(ReplicaState::Copying) {
                lengths.insert((view.id, replica.number), length);
                let is_repair = !view.is_moved_by(replica.number);
                if is_repair {
                    self.charge(view, replica.server, &fleet.decoding_sources(view));
                }
                let had = before
                    .remove(&(view.id, replica.server))
                    .filter(|had| sources.contains(had));
                let used = |of: &ServerId| self.sources.get(of).copied().unwrap_or(0);
                if let Some(from) = had.or_else(|| sources.iter().copied().min_by_key(used)) {
                    if is_repair {
                        *self.sources.entry(from).or_default() += weight(length);
                    }
                    assigned.insert((view.id, replica.server), from);
                }
            }
        }
        lengths
    }

    /// Charges a new replica of the chunk `view` to the cluster, to its `target`, and to the servers whose `shards` are read.
    fn charge(&mut self, view: &ChunkView, target: ServerId, shards: &[ServerId]) {
        *self.targets.entry(target).or_default() += weight(view.chunk.length);
        self.cluster += weight(view.chunk.length);
        self.replicas += 1;
        for source in shards {
            *self.sources.entry(*source).or_default() += weight(shard_bytes(view));
        }
    }
}

/// The changes that are to be proposed.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Plan {
    /// Replicas to add.
    pub adds: Vec<ReplicationPlan>,
    /// The server that each of them is read from first: the one whose budget was charged.
    pub sources: Assigned,
    /// Replicas in progress to abandon.
    pub give_ups: Vec<(ChunkId, ServerId, ReplicaNumber)>,
    /// Replicas to drop.
    pub drops: Vec<ReplicaDrop>,
    /// Chunks that have their replicas back, and whose stripes are to be deleted.
    pub decoded: Vec<DecodedChunk>,
    /// Damaged replicas whose bad blocks are to be rewritten in place. This changes no row.
    pub in_place: Vec<ReplicationKey>,
    /// For some chunks among `drops`, the replicas that must prove intact before the drop is proposed.
    pub rereads: BTreeMap<ChunkId, Vec<ReplicationKey>>,
    /// The chunks that lose a damaged or leaving replica. They need no `rereads` if one of those replicas has just been copied.
    pub replaceable: BTreeSet<ChunkId>,
    /// The chunks among `adds` and `in_place` that rely on damaged replicas.
    pub last_resorts: Vec<ChunkId>,
}

impl Plan {
    /// Returns whether there is nothing to propose.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.adds.is_empty() && self.give_ups.is_empty() && self.drops.is_empty() && self.decoded.is_empty()
    }
}

/// Returns how many bytes of a budget a replica of `length` bytes takes.
#[must_use]
pub fn weight(length: u64) -> u64 {
    length.max(REPLICATION_BYTES_MIN)
}

/// Returns how many bytes are read from each source to decode the chunk `view`.
fn shard_bytes(view: &ChunkView) -> u64 {
    view.stripe.as_ref().map_or(0, |rows| rows.stripe.layout.shard_bytes())
}

/// Returns what should be done for `chunks`, which may come in any order, and twice. The same `seed` gives the same
/// plan.
#[must_use]
pub fn plan(fleet: &ClusterView, chunks: &[ChunkView], progress: &Progress, seed: u64) -> Plan {
    let is_open = |of: &Candidate| {
        fleet.standing(of.server) == ServerAvailability::Present
            && fits(&progress.targets, of.server, 0, fleet.budget_of(of.server).target)
    };
    let mut planner = Planner {
        targets: Targets::new(fleet.candidates().cloned().collect(), is_open),
        fleet,
        progress: progress.clone(),
        seed,
        plan: Plan::default(),
    };
    let assessed = chunks
        .iter()
        .map(|view| (fleet.assess_with_stripe(view, &progress.overdue), view));
    let mut by_need: Vec<_> = assessed.filter(|(_, view)| view.chunk.phase == Phase::Sealed).collect();
    by_need.sort_by_cached_key(|(seen, view)| {
        (
            !progress.asked.contains(&view.id),
            fleet.redundancy(view, seen),
            view.id,
        )
    });
    by_need.dedup_by_key(|(_, view)| view.id);
    for (seen, view) in by_need {
        planner.consider(view, &seen);
    }
    planner.plan
}

/// A plan that is being made, and the budgets that it has left.
struct Planner<'a> {
    fleet: &'a ClusterView,
    targets: Targets,
    progress: Progress,
    seed: u64,
    plan: Plan,
}

impl Planner<'_> {
    /// Plans the next step for the chunk `view`, if it needs one.
    fn consider(&mut self, view: &ChunkView, seen: &Assessment) {
        let mut needless = seen.copying.clone();
        // The youngest have made the least progress.
        needless.sort_by_key(|replica| std::cmp::Reverse(replica.number));
        needless.truncate(seen.needless);
        let ended = seen.stuck.iter().chain(&needless);
        let ended: Vec<_> = ended.map(|replica| (view.id, replica.server, replica.number)).collect();
        if !ended.is_empty() {
            self.plan.give_ups.extend(ended);
        } else if self.fleet.is_decoded(view, seen) {
            let (chunk, planned) = (view.id, view.chunk.replicas.clone());
            self.plan.decoded.push(DecodedChunk { chunk, planned });
        } else if let Some(server) = self.fleet.surplus_of_shard(view, seen) {
            self.drop(view, server);
        } else if seen.missing > 0 {
            self.add(view, seen);
        } else if !view.chunk.is_shard()
            && let Some(server) = self.surplus_replica(view, seen)
        {
            let has_moved = view.moving.is_some_and(|row| row.from == server);
            if !has_moved || view.chunk.wanted == 1 {
                self.reread_others(view, seen, server);
            }
            if !seen.present.contains(&server) && view.chunk.wanted > 1 {
                self.plan.replaceable.insert(view.id);
            }
            self.drop(view, server);
        }
    }

    /// Plans more replicas of a chunk, or drops a damaged one to make room for a good one.
    fn add(&mut self, view: &ChunkView, seen: &Assessment) {
        let ChunkView { id, chunk, .. } = view;
        let taken: Vec<_> = chunk.replicas.iter().map(|replica| replica.server).collect();
        // Most chunks of a large repair wait for a budget, which is much cheaper to check than targets are to choose.
        let most = self.most_to_begin(view, seen);
        let can_begin = most > 0 && !self.targets.are_all_busy() && self.affordable_sources(view).is_some();
        let mut targets = if can_begin {
            self.choose(view, seen, &taken, most)
        } else {
            Vec::new()
        };
        targets.retain(|target| self.begin(view, *target));
        if !targets.is_empty() {
            if self.fleet.needs_damaged_sources(view) {
                self.plan.last_resorts.push(*id);
            }
            self.plan.adds.push(ReplicationPlan {
                chunk: *id,
                planned: chunk.replicas.clone(),
                targets,
            });
        } else if self.has_no_other_target(&taken)
            && let Some(server) = self.damaged_replica_to_replace(view, seen)
        {
            if !self.fleet.has_sound_stripe(view) {
                self.reread_others(view, seen, server);
            }
            self.drop(view, server);
        } else {
            self.repair_in_place(view, seen, &taken);
        }
    }

    /// Makes the drop of the replica on `server` wait until the replicas that stay have been re-read.
    fn reread_others(&mut self, view: &ChunkView, seen: &Assessment, server: ServerId) {
        let staying = Vec::from_iter(self.fleet.proved(view, seen).filter(|of| *of != server));
        let others = view.chunk.replicas.iter().filter(|of| staying.contains(&of.server));
        let keys = others.map(|replica| key_of(view, replica)).collect();
        self.plan.rereads.insert(view.id, keys);
    }

    /// Plans to repair the damaged replicas of a chunk in place, if they need it and no server besides those `taken` can store a
    /// new replica at present.
    fn repair_in_place(&mut self, view: &ChunkView, seen: &Assessment, taken: &[ServerId]) {
        let replicas = self.fleet.repairable_in_place(view, seen);
        if replicas.is_empty() || replicas.len() > self.progress.in_place_left || !self.progress.retries.allows(view.id)
        {
            return;
        }
        let is_spare = |of: &Candidate| !taken.contains(&of.server) && of.has_room(view.chunk.length);
        if self.fleet.takers().any(is_spare) {
            return;
        }
        self.progress.in_place_left -= replicas.len();
        self.plan.last_resorts.push(view.id);
        self.plan
            .in_place
            .extend(replicas.iter().map(|replica| key_of(view, replica)));
    }

    /// Returns how many of the missing replicas of a chunk may begin now.
    fn most_to_begin(&self, view: &ChunkView, seen: &Assessment) -> usize {
        if self.fleet.needs_damaged_sources(view) {
            // The first replica shows whether the chunk can be recovered, and the others are copied from it.
            return usize::from(seen.copying.is_empty() && self.progress.retries.allows(view.id));
        }
        let own_bytes = weight(view.chunk.length) * seen.copying.len() as u64;
        let has_other_work = |server| {
            self.progress
                .sources
                .get(server)
                .is_some_and(|bytes| *bytes > own_bytes)
        };
        match &seen.present[..] {
            [only] if seen.leaving.is_empty() && has_other_work(only) => usize::from(seen.copying.is_empty()),
            _ => seen.missing,
        }
    }

    /// Returns servers for at `most` so many replicas of a chunk, of which none is `taken`.
    fn choose(&self, view: &ChunkView, seen: &Assessment, taken: &[ServerId], most: usize) -> Vec<ServerId> {
        let ChunkView { id, chunk, .. } = view;
        let room = REPLICAS_MAX.saturating_sub(chunk.replicas.len());
        let avoided = self
            .progress
            .avoid
            .range((*id, ServerId(0))..=(*id, ServerId(u32::MAX)));
        let mut good = seen.present.clone();
        good.extend(seen.copying.iter().map(|replica| replica.server));
        // Its stripe protects such a chunk, so it can wait for a server in another rack.
        let is_decoding = self.fleet.needs_second_rack(view, &good);
        // A chunk that has enough replicas gets another one only for the sake of a second rack.
        let must_spread = is_decoding || good.len() >= usize::from(chunk.wanted);
        let wanted = if must_spread { 1 } else { most };
        let request = Placement {
            wanted: u8::try_from(wanted.min(room)).unwrap_or(u8::MAX),
            count: 1,
            chunk_bytes: chunk.length,
            avoid: avoided.map(|(_, server)| *server).collect(),
            route: self.fleet.route.clone(),
            unsuited: self
                .fleet
                .classes
                .unsuited(self.fleet.classes.wanted(*id), chunk.length, chunk.wanted),
            seed: self.seed ^ id.counter,
        };
        let is_free = |candidate: &Candidate| {
            let (server, budget) = (candidate.server, self.fleet.budget_of(candidate.server).target);
            !taken.contains(&server) && fits(&self.progress.targets, server, chunk.length, budget)
        };
        let planned = self.planned_for_stripe(view);
        let holders = Vec::from_iter(good.iter().filter_map(|server| self.targets.get(*server)));
        let able = match self.fleet.shard_ranking(view, seen, &planned, &request.avoid) {
            Some(rank) => {
                let is_ideal = |of: &Candidate| is_free(of) && rank(of) == Some(ShardRank::default());
                self.targets.sample(&request, is_ideal).unwrap_or_else(|| {
                    let best = self.fleet.best_ranked(&rank);
                    self.targets.all(|of| best.contains(&of.server) && is_free(of))
                })
            }
            None => {
                let is_elsewhere = |of: &Candidate| holders.iter().all(|holder| holder.rack != of.rack);
                let is_worth_waiting_for = |of: &Candidate| {
                    let is_avoided = of.is_unreachable || request.avoid.contains(&of.server);
                    is_elsewhere(of) && of.has_room(chunk.length) && !is_avoided && !taken.contains(&of.server)
                };
                let used = count_racks(holders.iter().copied());
                let can_wait = used > 1 && wants_new_rack(used, self.targets.racks);
                let must_spread = must_spread || (can_wait && self.fleet.takers().any(is_worth_waiting_for));
                self.targets.choice(&request, &holders, |of| {
                    of.may_hold(chunk.wanted) && is_free(of) && (!must_spread || is_elsewhere(of))
                })
            }
        };
        let known: Vec<_> = able.into_iter().chain(holders).cloned().collect();
        extend(&request, &good, taken, &known, self.targets.racks)
    }

    /// Returns the servers to which this plan already gives shards of the stripe of `view`.
    fn planned_for_stripe(&self, view: &ChunkView) -> Vec<ServerId> {
        let Some(rows) = &view.stripe else {
            return Vec::new();
        };
        let adds = self
            .plan
            .adds
            .iter()
            .filter(|add| rows.stripe.shards.contains(&Some(add.chunk)));
        adds.flat_map(|add| add.targets.iter().copied()).collect()
    }

    /// Returns the server to copy the chunk from, or else the servers to decode it from; `None` if their budgets or the
    /// cluster's do not allow another replica.
    fn affordable_sources(&self, view: &ChunkView) -> Option<(Option<ServerId>, Vec<ServerId>)> {
        let (cluster, length) = (self.fleet.policy.budget.cluster, view.chunk.length);
        let is_spent = self.progress.cluster > 0 && self.progress.cluster + weight(length) > cluster;
        if is_spent || self.progress.replicas >= IN_PROGRESS_MAX {
            return None;
        }
        let busy = &self.progress.sources;
        let used = |server: ServerId| busy.get(&server).copied().unwrap_or(0);
        let can_send = |server, bytes| fits(busy, server, bytes, self.fleet.budget_of(server).source);
        let sources = self.fleet.sources(view).into_iter().map(|replica| replica.server);
        let from = sources
            .filter(|from| can_send(*from, length))
            .min_by_key(|from| used(*from));
        let shards = self.fleet.decoding_sources(view);
        let can_decode = !shards.is_empty() && shards.iter().all(|of| can_send(*of, shard_bytes(view)));
        (from.is_some() || can_decode || self.fleet.needs_damaged_sources(view)).then_some((from, shards))
    }

    /// Charges the budgets for a replica of the chunk at `target`; returns `false` if they do not allow it.
    fn begin(&mut self, view: &ChunkView, target: ServerId) -> bool {
        let Some((from, shards)) = self.affordable_sources(view) else {
            return false;
        };
        let length = view.chunk.length;
        if let Some(from) = from {
            self.plan.sources.insert((view.id, target), from);
            *self.progress.sources.entry(from).or_default() += weight(length);
        }
        self.progress.charge(view, target, &shards);
        let has_budget = fits(&self.progress.targets, target, 0, self.fleet.budget_of(target).target);
        self.targets.charge(target, length, has_budget);
        true
    }

    /// Returns whether every server that could hold a replica, now or later, has a row of the chunk already.
    fn has_no_other_target(&self, taken: &[ServerId]) -> bool {
        let mut others = self.fleet.standings().filter(|(server, _)| !taken.contains(server));
        others.all(|(_, is)| matches!(is, ServerAvailability::Gone | ServerAvailability::Leaving))
    }

    /// Returns the server of a damaged replica that can be dropped so that a good one takes its place there.
    fn damaged_replica_to_replace(&self, view: &ChunkView, seen: &Assessment) -> Option<ServerId> {
        if view.chunk.is_shard() {
            return None;
        }
        let enough = self.fleet.proved(view, seen).count() >= usize::from(view.chunk.wanted).min(2)
            || self.fleet.has_sound_stripe(view);
        let mut damaged = seen.damaged.iter().copied();
        damaged.find(|server| {
            enough && self.fleet.standing(*server) == ServerAvailability::Present && self.fleet.answers(*server)
        })
    }

    /// Returns the server whose replica should be dropped; `None` if all are needed.
    fn surplus_replica(&self, view: &ChunkView, seen: &Assessment) -> Option<ServerId> {
        let wanted = usize::from(view.chunk.wanted);
        let proved = self.fleet.proved(view, seen);
        let good: Vec<ServerId> = proved.filter(|server| self.fleet.is_steady(*server)).collect();
        if good.len() < wanted || !seen.copying.is_empty() {
            return None;
        }
        let mut unwell = seen.damaged.iter().chain(&seen.leaving);
        if let Some(server) = unwell.find(|server| self.fleet.answers(**server)) {
            return Some(*server);
        }
        if good.len() == wanted {
            return None;
        }
        let racks: Vec<&str> = good.iter().filter_map(|of| self.fleet.rack(*of)).collect();
        let neighbours = |of: ServerId| racks.iter().filter(|rack| Some(**rack) == self.fleet.rack(of)).count();
        let free = |of: ServerId| self.fleet.candidate(of).map_or(0, |of| of.bytes_free);
        let class = self.fleet.classes.wanted(view.id).for_length(view.chunk.length);
        let lacks_class = |of: ServerId| self.fleet.classes.lacks(of, class);
        let usual = good
            .iter()
            .copied()
            .max_by_key(|of| (neighbours(*of), lacks_class(*of), std::cmp::Reverse(free(*of)), *of))?;
        let racks_without = |gone| self.fleet.count_racks(good.iter().copied().filter(|of| *of != gone));
        let moved = view.moving.filter(|row| {
            let both = good.contains(&row.from) && good.contains(&row.to);
            both && racks_without(row.from) >= racks_without(usual)
        });
        Some(moved.map_or(usual, |row| row.from))
    }

    fn drop(&mut self, view: &ChunkView, server: ServerId) {
        self.plan.drops.push(ReplicaDrop {
            chunk: view.id,
            planned: view.chunk.replicas.clone(),
            server,
        });
    }
}

fn key_of(view: &ChunkView, replica: &Replica) -> ReplicationKey {
    ReplicationKey {
        server: replica.server,
        chunk: view.id,
        number: replica.number,
    }
}

/// Returns whether the budget of `server` allows a replica of `length` bytes, given the bytes in progress `used`.
pub(super) fn fits(used: &BTreeMap<ServerId, u64>, server: ServerId, length: u64, budget: u64) -> bool {
    let used = used.get(&server).copied().unwrap_or(0);
    used == 0 || used + weight(length) <= budget
}

#[cfg(test)]
mod large_tests;
#[cfg(test)]
pub(super) mod tests;
