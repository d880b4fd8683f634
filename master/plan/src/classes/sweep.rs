//! Finds the replicas that are in the wrong class. A pass has three stages, and reads a bounded number of rows in each round:
//!
//! 1. It walks the directories that have a policy, and marks the chunks that any file wants on SSDs.
//! 2. Where SSDs are short of space, it selects their oldest chunks that neither this pass nor the previous one has marked. That
//!    covers snapshots, the trash and files without a policy. A single pass could miss a directory that is renamed meanwhile.
//! 3. It decides for each misplaced replica whether it moves within its server, moves to another one, or has no place.
//!
//! Nothing moves before all policies have been walked, so two policies cannot pull a shared chunk back and forth.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use gabion_protocol::StorageClass::{Hdd, Ssd};
use gabion_protocol::StoragePolicy;
use gabion_protocol::ids::{ChunkId, ServerId};
use gabion_protocol::limits::{SMALL_CHUNK_BYTES, STORAGE_POLICIES_MAX};

use super::chunk_set::ChunkSet;
use super::moves;
use super::view::ClassView;
use super::wishes::for_each_part;
use crate::cluster_view::ClusterView;
use crate::search::chunk_view;
use gabion_state::key::{Chunk, Extent, Phase, ReplicaState};
use gabion_state::policies::walk::{self, FileFacts, Position, Tree, Visitor};
use gabion_state::policies::{self, Applied};
use gabion_state::read;
use gabion_state::rows::{Rows, RowsError};

/// The entries, extents and chunks that one round visits.
const ROUND_ROWS: usize = 4096;
/// The shortest rest between two passes. It lets the chunkservers report the effect of the last one.
const REST_MIN: Duration = Duration::from_secs(3);
/// The rest for each row of a pass, so that a large tree takes little of the leader's time.
const REST_PER_ROW: Duration = Duration::from_millis(2);
/// Unwanted chunks leave a server's SSDs until this percentage is free. It exceeds the margin, so that new chunks find room.
const FREE_PERCENT: u64 = 25;

/// The result of a pass.
#[derive(Debug, Default)]
pub struct Outcome {
    /// The large chunks that some live file wants on SSDs. All other chunks below move to hard disks.
    pub wanted_on_ssd: Arc<ChunkSet>,
    /// The replicas that each server can move between its own disks.
    pub local: BTreeMap<ServerId, ChunkSet>,
    /// The chunks with a replica that must move to another server.
    pub remote: ChunkSet,
    /// The bytes of the replicas for which their class has no room.
    pub stuck_bytes: u64,
}

/// The state of the scan between rounds.
#[derive(Debug, Default)]
pub struct Sweep {
    /// The policies with which the latest pass began.
    policies: Vec<Applied<StoragePolicy>>,
    pass: Option<Pass>,
    /// The marks of the previous pass.
    previous: Option<Arc<ChunkSet>>,
    rests_until: Duration,
}

impl Sweep {
    /// Returns whether a pass is in progress.
    #[must_use]
    pub fn is_scanning(&self) -> bool {
        self.pass.is_some()
    }

    /// Continues the scan at the monotonic time `now`, and returns the outcome if a pass ends. A changed policy cuts a rest short.
    ///
    /// # Errors
    /// [`RowsError`] if the rows cannot be read.
    pub fn round(
        &mut self,
        rows: &dyn Rows,
        fleet: &ClusterView,
        now: Duration,
        wall_ms: i64,
    ) -> Result<Option<Outcome>, RowsError> {
        let policies = policies::page(rows, None, STORAGE_POLICIES_MAX)?;
        let mut pass = match self.pass.take() {
            Some(pass) => pass,
            None if now < self.rests_until && policies == self.policies => return Ok(None),
            None => {
                self.policies.clone_from(&policies);
                Pass::new(policies, &fleet.classes)
            }
        };
        let mut budget = ROUND_ROWS;
        pass.mark(rows, &fleet.classes, wall_ms, &mut budget)?;
        if let Some(previous) = &self.previous {
            pass.evict(rows, &fleet.classes, previous, &mut budget)?;
        }
        pass.route(rows, fleet, &mut budget)?;
        pass.rest += REST_PER_ROW * (ROUND_ROWS - budget) as u32;
        if budget == 0 {
            self.pass = Some(pass);
            return Ok(None);
        }
        // The first pass of a leader evicts nothing, so the second one must not wait long.
        let is_first = self.previous.replace(Arc::clone(&pass.outcome.wanted_on_ssd)).is_none();
        self.rests_until = now + if is_first { REST_MIN } else { pass.rest.max(REST_MIN) };
        Ok(Some(pass.outcome))
    }
}

/// A pass in progress. Each stage runs until it is complete or the budget is used up.
#[derive(Debug, Default)]
struct Pass {
    /// The directories that have yet to be walked, and the position in the last of them.
    directories: Vec<Applied<StoragePolicy>>,
    position: Position,
    /// The servers whose SSDs are short of space.
    shortages: Vec<Shortage>,
    /// The chunks that may have a replica in the wrong class.
    suspects: ChunkSet,
    outcome: Outcome,
    rest: Duration,
}

#[derive(Debug)]
struct Shortage {
    server: ServerId,
    /// The bytes that have yet to be selected.
    bytes: u64,
    after: Option<ChunkId>,
}

impl Pass {
    fn new(directories: Vec<Applied<StoragePolicy>>, classes: &ClassView) -> Self {
        let shortages = classes.servers.iter().filter_map(|(&server, reported)| {
            let ssd = reported.space.ssd;
            let bytes = (ssd.bytes_total / 100 * FREE_PERCENT).saturating_sub(ssd.bytes_free);
            (bytes > 0 && classes.space().is_mixed()).then_some(Shortage {
                server,
                bytes,
                after: None,
            })
        });
        Self {
            directories,
            shortages: shortages.collect(),
            ..Self::default()
        }
    }

    fn mark(
        &mut self,
        rows: &dyn Rows,
        classes: &ClassView,
        wall_ms: i64,
        budget: &mut usize,
    ) -> Result<(), RowsError> {
        let (marks, suspects) = (Arc::make_mut(&mut self.outcome.wanted_on_ssd), &mut self.suspects);
        let mut marker = Marker {
            rows,
            classes,
            wall_ms,
            marks,
            suspects,
        };
        while *budget > 0
            && let Some(&(ino, _)) = self.directories.last()
        {
            let tree = Tree {
                ino,
                is_directory: true,
                at: None,
                policy: policies::of(rows, ino)?,
            };
            // A directory in the trash has no path.
            let stop = match read::path_of(rows, ino)?.and(tree.policy) {
                Some(_) => walk::step(rows, tree, &self.position, budget, &mut marker)?,
                None => None,
            };
            if stop.is_none() {
                self.directories.pop();
            }
            self.position = stop.unwrap_or_default();
        }
        Ok(())
    }

    fn evict(
        &mut self,
        rows: &dyn Rows,
        classes: &ClassView,
        previous: &ChunkSet,
        budget: &mut usize,
    ) -> Result<(), RowsError> {
        while *budget > 0
            && let Some(shortage) = self.shortages.last_mut()
        {
            let server = classes.servers.get(&shortage.server).filter(|_| shortage.bytes > 0);
            shortage.after = server.and_then(|server| server.on_ssd.after(shortage.after).next());
            let Some(id) = shortage.after else {
                self.shortages.pop();
                continue;
            };
            *budget -= 1;
            if previous.contains(id) || self.outcome.wanted_on_ssd.contains(id) {
                continue;
            }
            // No walk finds the chunks of an unfinished upload.
            if let Some(chunk) = read::chunk(rows, id)?
                && read::upload(rows, chunk.owner)?.is_none()
            {
                shortage.bytes = shortage.bytes.saturating_sub(chunk.length);
                self.suspects.insert(id);
            }
        }
        Ok(())
    }

    fn route(&mut self, rows: &dyn Rows, fleet: &ClusterView, budget: &mut usize) -> Result<(), RowsError> {
        let outcome = &mut self.outcome;
        while *budget > 0
            && let Some(id) = self.suspects.pop_first()
        {
            *budget -= 1;
            let Some(view) = chunk_view(rows, id)?.filter(|view| view.chunk.phase == Phase::Sealed) else {
                continue;
            };
            let class = if outcome.wanted_on_ssd.contains(id) { Ssd } else { Hdd };
            for server in moves::misplaced(fleet, &view, class) {
                if fleet.classes.has_room(server, class, view.chunk.length) {
                    outcome.local.entry(server).or_default().insert(id);
                } else if view.moving.is_some() || moves::targets(fleet, &view, server, class).next().is_some() {
                    outcome.remote.insert(id);
                } else {
                    outcome.stuck_bytes += view.chunk.length;
                }
            }
        }
        Ok(())
    }
}

struct Marker<'a> {
    rows: &'a dyn Rows,
    classes: &'a ClassView,
    wall_ms: i64,
    marks: &'a mut ChunkSet,
    suspects: &'a mut ChunkSet,
}

impl Visitor<StoragePolicy> for Marker<'_> {
    /// Such a directory has a walk of its own.
    fn enters_other_policies(&self) -> bool {
        false
    }

    fn visit(&mut self, file: &FileFacts<StoragePolicy>, extent: &Extent, chunk: &Chunk) -> Result<bool, RowsError> {
        for_each_part(
            self.rows,
            (file, self.wall_ms),
            (extent.chunk, chunk),
            |id, part, wish| {
                let Some(class) = wish.filter(|_| part.length > SMALL_CHUNK_BYTES) else {
                    return;
                };
                if class == Ssd {
                    self.marks.insert(id);
                }
                let mut replicas = part.replicas_in(ReplicaState::Live);
                if replicas.any(|replica| self.classes.is_outside(replica.server, id, class)) {
                    self.suspects.insert(id);
                }
            },
        )?;
        Ok(true)
    }
}
