//! Counts chunks by their live replicas, for the status, off the request path.
//!
//! A new leader reads all chunk rows once. After that it keeps the counts up to date, at a cost that follows what has changed.

mod census;
mod chunk_scan;
mod journal;
mod standing;
mod tally;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use gabion_protocol::ids::{ChunkId, ServerId};
use gabion_protocol::messages::master::{ChunkGroup, ChunkSummary, ErasureSavings, Health};
use gabion_protocol::process::{monotonic, wall_ms};
use parking_lot::Mutex;
use tokio::sync::watch;

use self::census::Census;
use self::journal::Journal;
use self::standing::{Damaged, Standing};
use crate::server::scan_pacer::{ScanPacer, ScanState};
use gabion_raft::fleet;
use gabion_raft::store::state_db::View;
use gabion_state::key::{ChunkKey, Damage, Key as _, Kind, Server, Value as _};
use gabion_state::rows::{Changes, RowsError, changes_of_kind};
use gabion_state::{conditions, read, unlinked};

/// Most files without a name that are counted.
const UNLINKED_MAX: usize = 1_000_000;
/// Most damage reports that are counted.
const DAMAGE_MAX: usize = 1_000_000;

/// The most changes that the leader remembers for its next count.
const JOURNAL_MAX: usize = 1 << 21;
/// The same for another master. Its count is usable if it begins to lead at that moment.
const IDLE_JOURNAL_MAX: usize = 1 << 14;
/// Repair looks at every chunk of a new list of misplaced ones, even if it can move none, and other work waits meanwhile. A list is
/// therefore kept for about twenty times as long as that takes, up to [`MISPLACED_REST_MAX`].
const REST_PER_MISPLACED: Duration = Duration::from_millis(3);
const MISPLACED_REST_MAX: Duration = Duration::from_secs(300);

/// The result of a count.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct ReplicaCounts {
    /// Number of sealed chunks by how many good live replicas they have on servers that are not lost: the index is the number
    /// of replicas.
    pub(crate) replicas: Vec<u64>,
    /// Number of sealed chunks with fewer of them than wanted.
    pub(crate) under_replicated: u64,
    /// Number of reports of damaged replicas.
    pub(crate) damaged: u64,
    /// Bytes of replicas that are being removed, or will be when no client reads them any more.
    pub(crate) reclaimable: u64,
    /// Number of replicas that each server has confirmed to be damaged.
    pub(crate) confirmed_damage: BTreeMap<ServerId, u64>,
    /// What erasure coding saves.
    pub(crate) savings: ErasureSavings,
    /// Number of stripes that are not well spread.
    pub(crate) crowded_stripes: u64,
    /// Number of chunks that have enough replicas, but all in one rack, although there are others.
    pub(crate) in_one_rack: u64,
    /// Some of these chunks, and of the shards that have to move.
    pub(crate) misplaced: Arc<Vec<ChunkId>>,
    /// The monotonic time at which that list was made.
    listed_at: Duration,
    /// The number of chunks that were read for this count, or `None` if all were.
    pub(crate) recounted: Option<usize>,
    /// Number of sealed chunks by their wanted and their good replicas.
    groups: BTreeMap<(u8, u8), u64>,
    /// See [`ChunkSummary::to_repair`].
    to_repair: u64,
    /// The wall clock when the scan began; `None` if there was none.
    counted_at_ms: Option<i64>,
    /// The log index of the rows that were counted.
    index: u64,
}

impl ReplicaCounts {
    /// Returns the counts as an overview has them.
    pub(crate) fn summary(&self) -> ChunkSummary {
        let groups = self
            .groups
            .iter()
            .map(|(&(wanted, good), &chunks)| ChunkGroup { wanted, good, chunks });
        ChunkSummary {
            counted_at_ms: self.counted_at_ms,
            groups: groups.collect(),
            missing: self.replicas.first().copied().unwrap_or(0),
            under_replicated: self.under_replicated,
            to_repair: self.to_repair,
            damaged: self.damaged,
        }
    }
}

/// The result of the last scan, and whether another one is running.
#[derive(Debug, Default)]
pub(crate) struct ReplicaCounter {
    pacer: Mutex<ScanPacer>,
    count: watch::Sender<Arc<ReplicaCounts>>,
    /// A log index that includes all known losses of replicas.
    last_loss: AtomicU64,
    basis: Mutex<Basis>,
}

impl ReplicaCounter {
    /// Returns the counts of the last scan if they are fresh, else those of a new one over `view`. If that takes longer than
    /// `wait`, it returns the older counts. It does not wait at all if the scan is expected to take much longer.
    pub(crate) async fn count(
        self: &Arc<Self>,
        view: View,
        fleet: &fleet::FleetView,
        now: Duration,
        wait: Duration,
    ) -> Arc<ReplicaCounts> {
        let mut count = self.count.subscribe();
        let scan = self.pacer.lock().begin(now);
        if scan == ScanState::Due {
            let (counter, fleet) = (Arc::clone(self), fleet.clone());
            tokio::task::spawn_blocking(move || counter.walk(view, &fleet));
        }
        if scan != ScanState::Fresh && self.expected_duration() <= 2 * wait {
            // The scan takes too long: the older counts are returned, which are empty before the first scan has ended.
            let _ = tokio::time::timeout(wait, count.changed()).await;
        }
        Arc::clone(&count.borrow())
    }

    /// Returns the counts of the last scan, however old they are.
    pub(crate) fn last(&self) -> Arc<ReplicaCounts> {
        Arc::clone(&self.count.borrow())
    }

    /// Takes note of the `changes` of the log entry `index`, and returns whether they record a loss: a damaged or missing
    /// replica, or a chunkserver that was replaced. Every master does this, so it does not matter which one leads later.
    pub(crate) fn observe(&self, changes: &Changes, index: u64) -> bool {
        let chunks = changes_of_kind(changes, Kind::Chunk as u8).filter_map(|(key, _)| Some(ChunkKey::decode(key)?.0));
        let mut basis = self.basis.lock();
        let limit = if basis.is_wanted { JOURNAL_MAX } else { IDLE_JOURNAL_MAX };
        basis.journal.record(index, chunks, limit);
        drop(basis);

        let written = |kind: Kind| changes_of_kind(changes, kind as u8).filter_map(|(_, value)| value.as_ref());
        // A replica that is only suspected still counts, so a new count would show the same.
        let is_loss = written(Kind::Damage).any(|row| Damage::decode(row).is_ok_and(|row| row.confirmed))
            || written(Kind::Server).any(|row| Server::decode(row).is_ok_and(|row| row.retired));
        if is_loss {
            self.last_loss.fetch_max(index, Ordering::AcqRel);
            self.outdate();
        }
        is_loss
    }

    /// Returns whether replicas were lost that `counts` still include.
    pub(crate) fn has_loss_after(&self, counts: &ReplicaCounts) -> bool {
        counts.index < self.last_loss.load(Ordering::Acquire)
    }

    /// Notes that the chunkservers or their replicas have changed, so that the chunks are counted again soon.
    pub(crate) fn outdate(&self) {
        self.pacer.lock().outdate();
    }

    /// See [`ScanPacer::expected_duration`].
    pub(crate) fn expected_duration(&self) -> Duration {
        self.pacer.lock().expected_duration(monotonic())
    }

    /// Keeps each count as the basis of the next one, until the result is dropped. The caller must ask for counts regularly, because
    /// the last one keeps old rows on the disk.
    pub(super) fn follow(self: &Arc<Self>) -> Following {
        self.basis.lock().is_wanted = true;
        self.outdate();
        Following(Arc::clone(self))
    }

    /// Counts the chunks in `view`, and publishes the result.
    fn walk(&self, view: View, fleet: &fleet::FleetView) {
        let began = monotonic();
        let counted = self.count_replicas(view, fleet, began);
        // Locked until the result is published: a request must neither wait for a count that is over, nor take the former
        // result for this one's.
        let mut pacer = self.pacer.lock();
        pacer.end(began, monotonic());
        match counted {
            Ok((counts, census)) => {
                if self.basis.lock().keep(census) {
                    pacer.expect_update();
                }
                self.count.send_replace(Arc::new(counts));
            }
            Err(error) => tracing::error!(%error, "cannot count chunks"),
        }
        // The view was taken before the count began, and may lack a loss that was recorded in between.
        if self.has_loss_after(&self.last()) {
            pacer.outdate();
        }
    }

    /// Counts the chunks in `rows`. A server is judged by its heartbeats at the monotonic time `now`.
    fn count_replicas(
        &self,
        rows: View,
        fleet: &fleet::FleetView,
        now: Duration,
    ) -> Result<(ReplicaCounts, Census), RowsError> {
        let counted_at_ms = Some(wall_ms());
        let mut serving = BTreeMap::new();
        for (id, server) in read::servers(&rows)? {
            if !server.retired && fleet.health(id, server.incarnation, now) != Health::Lost {
                serving.insert(id, fleet.rack(id, &server.rack).to_owned());
            }
        }
        let reports = read::damage_reports(&rows, DAMAGE_MAX)?;
        let confirmed = reports.iter().filter(|(_, damage)| damage.confirmed);
        let damaged: Damaged = confirmed.map(|(key, _)| (key.chunk, key.server)).collect();
        let mut confirmed_damage = BTreeMap::new();
        for (_, server) in &damaged {
            *confirmed_damage.entry(*server).or_default() += 1;
        }
        let standing = Standing::new(&serving, &conditions::all(&rows)?, damaged);
        let index = rows.applied_index()?;
        let basis = self.basis.lock().take(&rows, index);
        let census = match basis {
            Some((last, changed)) => last.update(rows, standing, changed)?,
            None => Census::take(rows, standing)?,
        };
        let (tally, last) = (&census.tally, self.last());
        let rest = MISPLACED_REST_MAX.min(REST_PER_MISPLACED * last.misplaced.len() as u32);
        let (misplaced, listed_at) = match now < last.listed_at + rest {
            true => (Arc::clone(&last.misplaced), last.listed_at),
            false => (Arc::new(tally.misplaced.iter().copied().collect()), now),
        };
        let mut counts = ReplicaCounts {
            damaged: reports.len() as u64,
            reclaimable: tally
                .reclaimable
                .saturating_add(unlinked::bytes(&census.rows, UNLINKED_MAX)?),
            confirmed_damage,
            savings: tally.savings,
            crowded_stripes: tally.crowded_stripes,
            in_one_rack: tally.in_one_rack,
            misplaced,
            listed_at,
            recounted: census.recounted,
            groups: tally.groups.clone(),
            to_repair: tally.to_repair,
            counted_at_ms,
            index,
            ..ReplicaCounts::default()
        };
        for (&(wanted, good), chunks) in &tally.groups {
            let length = counts.replicas.len().max(usize::from(good) + 1);
            counts.replicas.resize(length, 0);
            counts.replicas[usize::from(good)] += chunks;
            counts.under_replicated += if good < wanted { *chunks } else { 0 };
        }
        Ok((counts, census))
    }
}

/// What the next count can start from.
#[derive(Debug, Default)]
struct Basis {
    /// Whether a [`Following`] exists.
    is_wanted: bool,
    census: Option<Census>,
    journal: Journal,
}

impl Basis {
    /// Returns the last census, and the chunks that have changed between it and `rows`, which show the log entry `index`.
    fn take(&mut self, rows: &View, index: u64) -> Option<(Census, Vec<ChunkId>)> {
        let last = self.census.take();
        // A snapshot from another master replaces the store, and its changes are not in the journal.
        let last = last.filter(|last| last.index <= index && last.rows.is_of_same_store(rows));
        let changed = self.journal.take(last.as_ref().map_or(index, |last| last.index), index);
        last.zip(changed)
    }

    /// Keeps `census` if the next count can start from it, and returns whether it does.
    fn keep(&mut self, census: Census) -> bool {
        self.census = Some(census).filter(|census| self.is_wanted && self.journal.reaches_back_to(census.index));
        self.census.is_some()
    }
}

/// See [`ReplicaCounter::follow`].
#[derive(Debug)]
pub(super) struct Following(Arc<ReplicaCounter>);

impl Drop for Following {
    fn drop(&mut self) {
        let mut basis = self.0.basis.lock();
        (basis.is_wanted, basis.census) = (false, None);
    }
}
