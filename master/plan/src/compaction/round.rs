//! One round of the search for compactions: its budget of rows, the chunkservers that have time, and its results.
//!
//! A compaction begins only if every replica finds a server with free space to spare, and only from chunks that lack no
//! replicas. Compaction takes space for a while, and must not take any that clients or repair need.

use std::collections::{BTreeMap, HashMap};
use std::ops::Range;
use std::time::Duration;

use gabion_protocol::StorageClass;
use gabion_protocol::ids::{ChunkId, Ino, ServerId, StateTime};
use gabion_protocol::limits::{COMPACTIONS_MAX, COMPACTIONS_PER_SERVER_MAX};

use crate::classes::wishes;
use crate::cluster_view::ClusterView;
use crate::placement::{Candidate, Placement, extend, racks_of_cluster, wants_new_rack};
use crate::search::chunk_view;
use gabion_state::compaction::GatherPlan;
use gabion_state::key::{Compaction, Content, Phase};
use gabion_state::rows::{Rows, RowsError};

/// The rows that one round reads, which takes some tens of milliseconds.
const ROUND_ROWS: usize = 8192;
/// The bytes that must stay free for clients on a server, besides the new chunk.
pub(super) const ROOM_LEFT: u64 = 256 << 20;
/// The length up to which a new chunk counts as small.
const SMALL_BYTES: u64 = 4 << 20;
/// The load of a chunk that is not small. Small ones take less time than a round, so a server needs a queue of them.
const LARGE_LOAD: usize = 4;
/// The load at which a server gets no further compaction.
pub(super) const LOAD_MAX: usize = LARGE_LOAD * COMPACTIONS_PER_SERVER_MAX;

/// What a round takes into account.
#[derive(Debug)]
pub struct SweepInput<'a> {
    /// The chunkservers.
    pub fleet: &'a ClusterView,
    /// The compactions in progress.
    pub under_way: &'a [(ChunkId, Compaction)],
    /// The sum of their [`load`] on each server.
    pub building: BTreeMap<ServerId, usize>,
    /// Monotonic time.
    pub now: Duration,
    /// State time.
    pub state_now: StateTime,
    /// The random seed for placement.
    pub seed: u64,
}

/// The result of a round.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Found {
    /// The compactions to begin.
    pub plans: Vec<GatherPlan>,
    /// Files in which nothing is left to compact, and the state time of the last change that this takes into account.
    pub settled: Vec<(Ino, StateTime)>,
    /// Whether the round has stopped at a limit, so that the next one should follow soon.
    pub is_unfinished: bool,
}

/// Returns the load that building a chunk of `length` bytes puts on a server.
#[must_use]
pub fn load(length: u64) -> usize {
    if length <= SMALL_BYTES { 1 } else { LARGE_LOAD }
}

/// The reason why a compaction cannot begin.
#[derive(Debug, derive_more::From)]
pub(super) enum Obstacle {
    /// Other compactions must end first.
    Queue,
    /// Too few servers are available, or they lack space.
    Servers,
    /// The rows cannot be read.
    Rows(RowsError),
}

/// A round in progress.
pub(super) struct Round<'a> {
    pub(super) rows: &'a dyn Rows,
    pub(super) scene: &'a SweepInput<'a>,
    pub(super) rows_left: usize,
    pub(super) found: Found,
    /// Servers that can take another replica, less the space that this round has given away.
    takers: Vec<Candidate>,
    building: BTreeMap<ServerId, usize>,
    sound: HashMap<ChunkId, bool>,
}

impl<'a> Round<'a> {
    pub(super) fn new(rows: &'a dyn Rows, scene: &'a SweepInput<'a>) -> Self {
        Self {
            rows,
            scene,
            rows_left: ROUND_ROWS,
            found: Found::default(),
            takers: scene.fleet.takers().cloned().collect(),
            building: scene.building.clone(),
            sound: HashMap::new(),
        }
    }

    /// Returns the ranges of `file` that are being compacted or have just been planned, as their ends by their starts.
    pub(super) fn taken(&self, file: Ino) -> BTreeMap<u64, u64> {
        let begun = self.scene.under_way.iter().filter(|(_, row)| row.file == file);
        let planned = self.found.plans.iter().filter(|plan| plan.file == file);
        let ranges = begun.flat_map(|(_, row)| row.ranges());
        let ranges = ranges.chain(planned.flat_map(|plan| plan.ranges.iter().cloned()));
        ranges.map(|range| (range.start, range.end)).collect()
    }

    /// Returns whether a chunk has enough replicas that can be read.
    pub(super) fn is_sound(&mut self, chunk: ChunkId) -> Result<bool, RowsError> {
        if let Some(is_sound) = self.sound.get(&chunk) {
            return Ok(*is_sound);
        }
        self.rows_left = self.rows_left.saturating_sub(1);
        let view = chunk_view(self.rows, chunk)?.filter(|view| view.chunk.phase == Phase::Sealed);
        let fleet = self.scene.fleet;
        let is_sound = view.is_some_and(|view| {
            fleet.sources(&view).len() >= usize::from(view.chunk.wanted.min(2)) || fleet.has_sound_stripe(&view)
        });
        self.sound.insert(chunk, is_sound);
        Ok(is_sound)
    }

    /// Plans to copy `ranges` of `file` into one chunk.
    pub(super) fn plan(&mut self, file: Ino, content: &Content, ranges: &[Range<u64>]) -> Result<(), Obstacle> {
        let length = ranges.iter().map(|range| range.end - range.start).sum();
        let lot = file.0 ^ ranges.first().map_or(0, |range| range.start);
        let others = self.scene.under_way.len() + self.found.plans.len();
        let class = match self.scene.fleet.classes.space().is_mixed() {
            true => wishes::of_owner(self.rows, file, wishes::INITIALLY)?,
            false => StorageClass::default(),
        };
        let Some(targets) = self.targets(content, class, length, lot) else {
            return Err(if others > 0 { Obstacle::Queue } else { Obstacle::Servers });
        };
        let ranges = ranges.to_vec();
        self.found.plans.push(GatherPlan { file, ranges, targets });
        Ok(())
    }

    /// Returns a server for each replica of a large chunk of `length` bytes; `None` if it cannot begin yet.
    fn targets(&mut self, content: &Content, class: StorageClass, length: u64, lot: u64) -> Option<Vec<ServerId>> {
        if self.scene.under_way.len() + self.found.plans.len() >= COMPACTIONS_MAX {
            return None;
        }
        let request = Placement {
            wanted: content.replicas,
            count: 1,
            chunk_bytes: length + ROOM_LEFT,
            avoid: Vec::new(),
            route: self.scene.fleet.route.clone(),
            unsuited: self.scene.fleet.classes.unsuited(class, length, content.replicas),
            seed: self.scene.seed ^ lot,
        };
        let is_able = |of: &&Candidate| of.may_hold(content.replicas) && of.has_room(request.chunk_bytes);
        let has_time = |of: &Candidate| self.building.get(&of.server).copied().unwrap_or(0) < LOAD_MAX;
        let (free, busy): (Vec<_>, Vec<_>) = self.takers.iter().filter(is_able).cloned().partition(has_time);
        let (fleet, racks) = (self.scene.fleet, racks_of_cluster(self.scene.fleet.candidates()));
        let chain = extend(&request, &[], &[], &free, racks);
        // A compaction is never urgent, so it waits for a busy server rather than let its replicas share a rack.
        let used = fleet.count_racks(chain.iter().copied());
        let is_elsewhere = |of: &Candidate| chain.iter().all(|server| fleet.rack(*server) != Some(&of.rack));
        let is_crowded = used < chain.len() && wants_new_rack(used, racks) && busy.iter().any(is_elsewhere);
        if chain.len() < usize::from(content.replicas) || is_crowded {
            return None;
        }
        for server in &chain {
            *self.building.entry(*server).or_default() += load(length);
            if let Some(taker) = self.takers.iter_mut().find(|of| of.server == *server) {
                taker.bytes_free = taker.bytes_free.saturating_sub(length);
            }
        }
        Some(chain)
    }
}
