//! Scans the directories that have a policy, and plans which of their chunks to encode next.
//!
//! A round reads a bounded number of rows, and the policies take turns. A scan waits at a chunk for as long as the chunkservers are
//! busy with earlier ones. It passes over a chunk that is unhealthy or has no place, and finds it again in the next pass.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use gabion_protocol::StorageClass;
use gabion_protocol::erasure::Layout;
use gabion_protocol::ids::{ChunkId, Ino, ServerId};
use gabion_protocol::limits::{ENCODINGS_MAX, ERASURE_POLICIES_MAX};

use super::eligibility::{has_rested, layout};
use super::placement::{Racks, place};
use crate::classes::wishes::{self, EVENTUALLY};
use crate::cluster_view::ClusterView;
use crate::placement::Candidate;
use crate::verified_replicas::VerifiedReplicas;
use gabion_state::erasure::EncodingPlan;
use gabion_state::erasure::stripes::StripeRows;
use gabion_state::key::{Chunk, ChunkRole, ErasurePolicy, Extent, ReplicaState};
use gabion_state::policies::walk::{self, FileFacts, Position, Tree, Visitor};
use gabion_state::policies::{self, Applied};
use gabion_state::read;
use gabion_state::rows::{Rows, RowsError};

/// Entries and extents that one round visits: some tens of milliseconds.
const ROUND_ROWS: usize = 4096;
/// Shards that one chunkserver builds at a time. It runs no more than this in parallel.
const SHARDS_PER_SERVER_MAX: usize = 8;
/// Bytes that stay free for clients on a chunkserver besides its new shard.
const ROOM_LEFT: u64 = 64 << 20;
/// After a pass, its policy rests for a quarter of the time that files must be unchanged, but within these bounds.
const REST: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(600));
/// It also rests this long for each entry or extent of the pass, so that a large tree takes under 1 % of the leader's time.
const REST_PER_ROW: Duration = Duration::from_millis(2);
/// The wait before a chunk is tried again after a failure. It doubles with each further failure, up to the second bound.
const BACKOFF: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(3600));
/// Most chunks whose failures are remembered.
const FAILURES_MAX: usize = 4096;

/// The positions of the scans.
#[derive(Debug, Default)]
pub struct Sweep {
    passes: BTreeMap<Ino, Pass>,
    /// The directory that was scanned last.
    last: Option<Ino>,
    /// For each chunk whose encoding has failed: until when it is left alone, and how long that wait is.
    failures: BTreeMap<ChunkId, (Duration, Duration)>,
}

/// The scan of one directory.
#[derive(Debug)]
struct Pass {
    policy: ErasurePolicy,
    position: Position,
    rows: u32,
    /// The monotonic time before which the scan does not continue.
    rests_until: Duration,
}

/// What a round takes into account.
#[derive(Debug)]
pub struct SweepInput<'a> {
    /// The chunkservers.
    pub fleet: &'a ClusterView,
    /// The stripes that are being built.
    pub under_way: &'a [StripeRows],
    /// Monotonic time.
    pub now: Duration,
    /// The wall clock, in milliseconds since 1970.
    pub wall_ms: i64,
    /// The random seed for placement.
    pub seed: u64,
}

impl Pass {
    fn new(policy: ErasurePolicy, rests_until: Duration) -> Self {
        Self {
            policy,
            position: Position::default(),
            rows: 0,
            rests_until,
        }
    }

    fn rest(&self) -> Duration {
        let usual = (Duration::from_millis(self.policy.after_ms) / 4).clamp(REST.0, REST.1);
        usual.max(REST_PER_ROW * self.rows)
    }
}

impl Sweep {
    /// Returns the chunks to encode next, and whether the round has stopped only because it has read enough rows.
    ///
    /// # Errors
    /// [`RowsError`] if the rows cannot be read.
    pub fn round(&mut self, rows: &dyn Rows, input: &SweepInput<'_>) -> Result<(Vec<EncodingPlan>, bool), RowsError> {
        let mut all = policies::page(rows, None, ERASURE_POLICIES_MAX)?;
        let current: BTreeMap<Ino, ErasurePolicy> = all.iter().copied().collect();
        self.passes
            .retain(|directory, pass| current.get(directory) == Some(&pass.policy));
        let first = all.partition_point(|(directory, _)| Some(*directory) <= self.last);
        all.rotate_left(first);

        let (mut round, mut budget) = (Round::new(rows, input, &self.failures), ROUND_ROWS);
        for (ino, policy) in all {
            let pass = self.passes.entry(ino).or_insert_with(|| Pass::new(policy, input.now));
            // A directory in the trash has no path.
            if input.now < pass.rests_until || read::path_of(rows, ino)?.is_none() {
                continue;
            }
            self.last = Some(ino);
            let tree = Tree {
                ino,
                is_directory: true,
                at: None,
                policy: Some((ino, policy)),
            };
            let before = budget;
            let stop = walk::step(rows, tree, &pass.position, &mut budget, &mut round)?;
            pass.rows = pass.rows.saturating_add((before - budget) as u32);
            match stop {
                Some(position) => {
                    pass.position = position;
                    break;
                }
                None => *pass = Pass::new(policy, input.now + pass.rest()),
            }
        }
        Ok((round.plans, budget == 0))
    }

    /// Leaves `chunk` alone for a while, because its encoding has failed.
    pub fn avoid(&mut self, chunk: ChunkId, now: Duration) {
        self.failures.retain(|_, (until, _)| now < *until + BACKOFF.1);
        if self.failures.len() >= FAILURES_MAX {
            self.failures.pop_first();
        }
        let last = self.failures.get(&chunk);
        let wait = last.map_or(BACKOFF.0, |(_, wait)| (*wait * 2).min(BACKOFF.1));
        self.failures.insert(chunk, (now + wait, wait));
    }
}

/// One round in progress.
struct Round<'a> {
    rows: &'a dyn Rows,
    input: &'a SweepInput<'a>,
    failures: &'a BTreeMap<ChunkId, (Duration, Duration)>,
    /// The chunkservers that may get shards.
    takers: Vec<&'a Candidate>,
    racks: Racks,
    /// The number and the bytes of the shards that each of them is building.
    building: BTreeMap<ServerId, (usize, u64)>,
    /// The chunks that are being encoded, and their bytes.
    chunks: BTreeSet<ChunkId>,
    bytes: u64,
    plans: Vec<EncodingPlan>,
}

impl<'a> Round<'a> {
    fn new(
        rows: &'a dyn Rows,
        input: &'a SweepInput<'a>,
        failures: &'a BTreeMap<ChunkId, (Duration, Duration)>,
    ) -> Self {
        let fleet = input.fleet;
        // A shard counts only if it is made within the server session, which begins with the server's first inventory report.
        let has_session = |server| {
            let known = fleet.servers.get(&server);
            known.is_some_and(|known| known.verified_replicas != VerifiedReplicas::default())
        };
        let is_ready = |taker: &&Candidate| fleet.is_steady(taker.server) && has_session(taker.server);
        let takers: Vec<_> = fleet.takers().filter(is_ready).collect();
        let mut round = Self {
            rows,
            input,
            failures,
            racks: Racks::among(fleet, takers.iter().copied()),
            takers,
            building: BTreeMap::new(),
            chunks: BTreeSet::new(),
            bytes: 0,
            plans: Vec::new(),
        };
        for stripe in input.under_way {
            let targets = stripe.shards.iter().flat_map(|shard| &shard.chunk.replicas);
            round.charge(stripe.id, stripe.stripe.layout, targets.map(|replica| replica.server));
        }
        round
    }

    fn charge(&mut self, chunk: ChunkId, layout: Layout, targets: impl Iterator<Item = ServerId>) {
        self.chunks.insert(chunk);
        self.bytes += layout.length();
        for target in targets {
            let (shards, bytes) = self.building.entry(target).or_default();
            (*shards, *bytes) = (*shards + 1, *bytes + layout.shard_bytes());
        }
    }

    /// Returns whether the chunk has all its replicas and nothing else is happening to it. Any other chunk is left to repair.
    fn is_healthy(&self, id: ChunkId, chunk: &Chunk) -> Result<bool, RowsError> {
        let fleet = self.input.fleet;
        let steady = chunk
            .replicas_in(ReplicaState::Live)
            .filter(|replica| fleet.is_steady(replica.server));
        Ok(steady.count() >= usize::from(chunk.wanted)
            && chunk.replicas_in(ReplicaState::Copying).next().is_none()
            && read::damaged(self.rows, id)?.is_empty())
    }

    /// Returns the servers that have space for a shard. Slow servers, and then those without room in `class`, are left out if the
    /// stripe fits without them. Budgets play no part here, so a stripe waits for good servers that are busy.
    fn best_takers(&self, layout: Layout, policy: ErasurePolicy, class: StorageClass) -> Vec<&'a Candidate> {
        let (fleet, scheme) = (self.input.fleet, layout.scheme());
        let has_space = |taker: &&Candidate| {
            let building = self.building.get(&taker.server).map_or(0, |(_, bytes)| *bytes);
            taker.bytes_free >= building + layout.shard_bytes() + ROOM_LEFT
        };
        let mut takers = Vec::from_iter(self.takers.iter().copied().filter(has_space));
        let mut avoid = |is_bad: &dyn Fn(ServerId) -> bool| {
            let good = Vec::from_iter(takers.iter().copied().filter(|taker| !is_bad(taker.server)));
            if good.len() < takers.len() && Racks::among(fleet, good.iter().copied()).fits(scheme, policy.ignores_racks)
            {
                takers = good;
            }
        };
        let unsuited = fleet
            .classes
            .unsuited(class, layout.shard_bytes(), scheme.shards() as u8);
        avoid(&|server| fleet.is_slow(server));
        avoid(&|server| unsuited.contains(&server));
        takers
    }

    /// Plans the encoding of a chunk if it has a place. Returns false if it has to wait for earlier encodings.
    fn plan(
        &mut self,
        (id, chunk): (ChunkId, &Chunk),
        layout: Layout,
        (directory, policy): Applied<ErasurePolicy>,
        class: StorageClass,
    ) -> bool {
        let (scheme, budget) = (layout.scheme(), self.input.fleet.policy.budget);
        if !self.racks.fits(scheme, policy.ignores_racks) {
            return true;
        }
        let is_over_budget = self.bytes > 0 && self.bytes + layout.length() > budget.cluster;
        if is_over_budget || self.chunks.len() >= ENCODINGS_MAX {
            return false;
        }
        let has_time = |taker: &&Candidate| {
            self.building.get(&taker.server).is_none_or(|(shards, bytes)| {
                let has_budget = bytes + layout.shard_bytes() <= self.input.fleet.budget_of(taker.server).target;
                *shards < SHARDS_PER_SERVER_MAX && has_budget
            })
        };
        let mut able = self.best_takers(layout, policy, class);
        able.retain(has_time);
        let holders: Vec<_> = chunk
            .replicas_in(ReplicaState::Live)
            .map(|replica| replica.server)
            .collect();
        let limit = self.racks.limit(scheme, policy.ignores_racks);
        let seed = self.input.seed ^ id.counter.rotate_left(16);
        let Some(targets) = place(scheme, limit, &able, &holders, seed) else {
            // With nothing in progress, the servers lack space and not time.
            return self.chunks.is_empty();
        };
        self.charge(id, layout, targets.iter().copied());
        self.plans.push(EncodingPlan {
            chunk: id,
            directory,
            policy,
            targets,
        });
        true
    }
}

impl Visitor<ErasurePolicy> for Round<'_> {
    /// Such a directory has a scan of its own.
    fn enters_other_policies(&self) -> bool {
        false
    }

    fn wants(&self, file: &FileFacts<ErasurePolicy>) -> bool {
        has_rested(file, self.input.wall_ms)
    }

    fn visit(&mut self, file: &FileFacts<ErasurePolicy>, extent: &Extent, chunk: &Chunk) -> Result<bool, RowsError> {
        let id = extent.chunk;
        let is_avoided = self.failures.get(&id).is_some_and(|(until, _)| self.input.now < *until);
        if chunk.role != ChunkRole::Plain || is_avoided || self.chunks.contains(&id) {
            return Ok(true);
        }
        match (layout(file, chunk, self.input.wall_ms), file.policy) {
            (Ok(layout), Some(policy)) if self.is_healthy(id, chunk)? => {
                let class = wishes::of_owner(self.rows, chunk.owner, EVENTUALLY)?;
                Ok(self.plan((id, chunk), layout, policy, class))
            }
            _ => Ok(true),
        }
    }
}
