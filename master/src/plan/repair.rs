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
//! * chunks for which an operator asks come first, then those with the fewest present replicas, then the oldest; a
//!   replica that does not fit into a [`Budget`] does not hold up the ones behind it;
//! * a replica in progress is abandoned when its target is lost, it is overdue, or the chunk has enough replicas
//!   without it;
//! * a replica is dropped only if as many as are wanted are present without it, on servers that have been steady for a
//!   while and have proved since they came back that they hold them (`verified_replicas`). A damaged one goes first;
//!   one that is damaged also makes room on its server, if no other server is left;
//! * a replica that is to take another one's place (`balance`) is needed as long as that one is well and replicas may
//!   be moved, and when it is there the other one goes, unless fewer racks would be left than otherwise. It counts in
//!   no budget here: a move holds up no repair.
//!
//! A chunk gets one kind of step at a time: the next plan sees the result. What is planned here names the rows it was
//! planned from, and `state::repair` refuses it if they have changed.
//!
//! Pure: rows, the state of the fleet and the random seed are arguments.

use std::collections::{BTreeMap, BTreeSet};

use gabion_protocol::ids::{ChunkId, ReplicaNumber, ServerId};

use super::cluster_view::{Assessment, Budget, ChunkView, ClusterView, ServerAvailability};
use super::placement::{Candidate, Placement, extend};
use crate::state::key::{Phase, ReplicaState};
use crate::state::repair::{REPLICAS_MAX, ReplicaDrop, ReplicationPlan};

/// Least bytes that a replica counts in a budget: what small ones cost is requests and log entries, not bytes.
const REPLICATION_BYTES_MIN: u64 = 2 << 20;

/// The replicas in progress, and what should be avoided or done first.
#[derive(Debug, Clone, Default)]
pub struct Progress {
    /// Bytes in progress by the server they are read from.
    pub sources: BTreeMap<ServerId, u64>,
    /// Bytes in progress by the server they are written to.
    pub targets: BTreeMap<ServerId, u64>,
    /// Bytes in progress in the whole cluster.
    pub cluster: u64,
    /// Replicas that have been in progress for too long.
    pub overdue: BTreeSet<(ChunkId, ReplicaNumber)>,
    /// Chunks and servers for which making a replica failed a while ago.
    pub avoid: BTreeSet<(ChunkId, ServerId)>,
    /// Chunks for which an operator asked: they are repaired before all others.
    pub asked: BTreeSet<ChunkId>,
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
                    *self.targets.entry(replica.server).or_default() += weight(length);
                    self.cluster += weight(length);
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
}

impl Plan {
    /// Returns whether there is nothing to do.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.adds.is_empty() && self.give_ups.is_empty() && self.drops.is_empty()
    }
}

/// Returns how many bytes of a budget a replica of `length` bytes takes.
#[must_use]
pub fn weight(length: u64) -> u64 {
    length.max(REPLICATION_BYTES_MIN)
}

/// Returns what should be done for `chunks`, which may come in any order, and twice. The same `seed` gives the same
/// plan.
#[must_use]
pub fn plan(fleet: &ClusterView, chunks: &[ChunkView], progress: &Progress, seed: u64) -> Plan {
    let mut planner = Planner {
        candidates: fleet.candidates().cloned().collect(),
        fleet,
        progress: progress.clone(),
        seed,
        plan: Plan::default(),
    };
    let assessed = chunks.iter().map(|view| (fleet.assess(view, &progress.overdue), view));
    let mut by_need: Vec<_> = assessed.filter(|(_, view)| view.chunk.phase == Phase::Sealed).collect();
    by_need.sort_by_key(|(seen, view)| (!progress.asked.contains(&view.id), seen.present.len(), view.id));
    by_need.dedup_by_key(|(_, view)| view.id);
    for (seen, view) in by_need {
        planner.consider(view, &seen);
    }
    planner.plan
}

/// A plan that is being made, and the budgets that it has left.
struct Planner<'a> {
    fleet: &'a ClusterView,
    /// The servers, less the space and streams that this plan has already given away.
    candidates: Vec<Candidate>,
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
        } else if seen.missing > 0 {
            self.add(view, seen);
        } else if let Some(server) = self.surplus_replica(view, seen) {
            self.drop(view, server);
        }
    }

    /// Plans more replicas of a chunk, or drops a damaged one to make room for a good one.
    fn add(&mut self, view: &ChunkView, seen: &Assessment) {
        let ChunkView { id, chunk, .. } = view;
        let room = REPLICAS_MAX.saturating_sub(chunk.replicas.len());
        let avoided = self.progress.avoid.iter().filter(|(of, _)| of == id);
        let request = Placement {
            wanted: u8::try_from(seen.missing.min(room)).unwrap_or(u8::MAX),
            count: 1,
            chunk_bytes: chunk.length,
            avoid: avoided.map(|(_, server)| *server).collect(),
            seed: self.seed ^ id.counter,
        };
        let mut good = seen.present.clone();
        good.extend(seen.copying.iter().map(|replica| replica.server));
        let taken: Vec<_> = chunk.replicas.iter().map(|replica| replica.server).collect();
        let able = self.candidates.iter().filter(|candidate| {
            fits(
                &self.progress.targets,
                candidate.server,
                chunk.length,
                self.fleet.policy.budget.target,
            ) && self.fleet.standing(candidate.server) == ServerAvailability::Present
                && candidate.may_hold(chunk.wanted)
        });
        let able: Vec<_> = able
            .chain(self.candidates.iter().filter(|of| good.contains(&of.server)))
            .cloned()
            .collect();
        let mut targets = extend(&request, &good, &taken, &able);
        targets.retain(|target| self.begin(view, *target));
        if !targets.is_empty() {
            self.plan.adds.push(ReplicationPlan {
                chunk: *id,
                planned: chunk.replicas.clone(),
                targets,
            });
        } else if self.has_no_other_target(&taken)
            && let Some(server) = self.damaged_replica_to_replace(view, seen)
        {
            self.drop(view, server);
        }
    }

    /// Charges the budgets for a replica of the chunk at `target`; returns `false` if they do not allow it.
    fn begin(&mut self, view: &ChunkView, target: ServerId) -> bool {
        let Budget { source, cluster, .. } = self.fleet.policy.budget;
        let length = view.chunk.length;
        let busy = &self.progress.sources;
        let used = |server: ServerId| busy.get(&server).copied().unwrap_or(0);
        let sources = self.fleet.sources(view).into_iter().map(|replica| replica.server);
        let Some(from) = sources
            .filter(|from| fits(busy, *from, length, source))
            .min_by_key(|from| used(*from))
        else {
            return false;
        };
        if self.progress.cluster > 0 && self.progress.cluster + weight(length) > cluster {
            return false;
        }
        self.plan.sources.insert((view.id, target), from);
        *self.progress.sources.entry(from).or_default() += weight(length);
        *self.progress.targets.entry(target).or_default() += weight(length);
        self.progress.cluster += weight(length);
        if let Some(candidate) = self.candidates.iter_mut().find(|of| of.server == target) {
            candidate.bytes_free = candidate.bytes_free.saturating_sub(length);
            candidate.streams = candidate.streams.saturating_add(1);
        }
        true
    }

    /// Returns whether every server that could hold a replica, now or later, has a row of the chunk already.
    fn has_no_other_target(&self, taken: &[ServerId]) -> bool {
        let mut others = self.fleet.standings().filter(|(server, _)| !taken.contains(server));
        others.all(|(_, is)| matches!(is, ServerAvailability::Gone | ServerAvailability::Leaving))
    }

    /// Returns the server of a damaged replica that can be dropped so that a good one takes its place there.
    fn damaged_replica_to_replace(&self, view: &ChunkView, seen: &Assessment) -> Option<ServerId> {
        let enough = self.fleet.proved(view, seen).count() >= usize::from(view.chunk.wanted).min(2);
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
        let usual = good
            .iter()
            .copied()
            .max_by_key(|of| (neighbours(*of), std::cmp::Reverse(free(*of)), *of))?;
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

/// Returns whether the budget of `server` allows a replica of `length` bytes, given the bytes in progress `used`.
pub(super) fn fits(used: &BTreeMap<ServerId, u64>, server: ServerId, length: u64, budget: u64) -> bool {
    let used = used.get(&server).copied().unwrap_or(0);
    used == 0 || used + weight(length) <= budget
}

#[cfg(test)]
mod tests;
