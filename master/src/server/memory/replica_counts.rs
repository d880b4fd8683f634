//! Counts chunks by their live replicas, for the status: a scan of all chunk rows, off the request path.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use gabion_protocol::ids::{ChunkId, ServerId};
use gabion_protocol::messages::master::{ChunkGroup, ChunkSummary, Health};
use gabion_protocol::process::{monotonic, wall_ms};
use parking_lot::Mutex;
use tokio::sync::watch;

use super::scan_pacer::{ScanPacer, ScanState};
use crate::fleet;
use crate::state::key::{Chunk, Condition, Phase, Replica, ReplicaState};
use crate::state::rows::{Rows, RowsError};
use crate::state::{conditions, read, unlinked};
use crate::store::state_db::View;

/// Chunk rows that are read at a time.
const PAGE: usize = 4096;
/// Most files without a name that are counted.
const UNLINKED_MAX: usize = 1_000_000;
/// Most damage reports that are counted.
const DAMAGE_MAX: usize = 1_000_000;

/// Replicas that their own servers call damaged.
type Damaged = BTreeSet<(ChunkId, ServerId)>;

/// The result of a scan.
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
    /// Number of sealed chunks by their wanted and their good replicas.
    groups: BTreeMap<(u8, u8), u64>,
    /// See [`ChunkSummary::to_repair`].
    to_repair: u64,
    /// The wall clock when the scan began; `None` if there was none.
    counted_at_ms: Option<i64>,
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
}

impl ReplicaCounter {
    /// Returns the counts of the last scan if they are fresh, else those of a new one over `view`. If that takes longer than
    /// `wait`, it returns the older counts.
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
            tokio::task::spawn_blocking(move || counter.walk(&view, &fleet));
        }
        if scan != ScanState::Fresh {
            // The scan takes too long: the older counts are returned, which are empty before the first scan has ended.
            let _ = tokio::time::timeout(wait, count.changed()).await;
        }
        Arc::clone(&count.borrow())
    }

    /// Returns the counts of the last scan, however old they are.
    pub(crate) fn last(&self) -> Arc<ReplicaCounts> {
        Arc::clone(&self.count.borrow())
    }

    /// Scans `view`, and publishes the result.
    fn walk(&self, view: &View, fleet: &fleet::FleetView) {
        let began = monotonic();
        let counted = count_replicas(view, fleet, began);
        // Locked until the result is published: a request must neither wait for a scan that is over, nor take the former
        // result for this one's.
        let mut pacer = self.pacer.lock();
        pacer.end(began, monotonic());
        match counted {
            Ok(count) => {
                self.count.send_replace(Arc::new(count));
            }
            Err(error) => tracing::error!(%error, "cannot count chunks"),
        }
    }
}

/// Counts the chunks in `rows`. A server is judged by its heartbeats at the monotonic time `now`.
fn count_replicas(rows: &dyn Rows, fleet: &fleet::FleetView, now: Duration) -> Result<ReplicaCounts, RowsError> {
    let mut serving = BTreeSet::new();
    for (id, server) in read::servers(rows)? {
        if !server.retired && fleet.health(id, server.incarnation, now) != Health::Lost {
            serving.insert(id);
        }
    }
    let reports = read::damage_reports(rows, DAMAGE_MAX)?;
    let confirmed = reports.iter().filter(|(_, damage)| damage.confirmed);
    let damaged: Damaged = confirmed.map(|(key, _)| (key.chunk, key.server)).collect();
    let mut count = ReplicaCounts {
        damaged: reports.len() as u64,
        reclaimable: unlinked::bytes(rows, UNLINKED_MAX)?,
        counted_at_ms: Some(wall_ms()),
        ..ReplicaCounts::default()
    };
    for (_, server) in &damaged {
        *count.confirmed_damage.entry(*server).or_default() += 1;
    }
    let conditions = conditions::all(rows)?;
    let is_away =
        |server| !serving.contains(&server) && matches!(conditions.get(&server), Some(Condition::Maintenance { .. }));
    let mut after = None;
    loop {
        let page = read::chunks(rows, after, PAGE)?;
        let Some((last, _)) = page.last() else { break };
        after = Some(*last);
        for (id, chunk) in &page {
            let good = |server: ServerId| serving.contains(&server) && !damaged.contains(&(*id, server));
            add(&mut count, chunk, good, is_away);
        }
    }
    Ok(count)
}

/// Adds `chunk` to the counts; `good` tells whether the replica on a server is one to count, and `is_away` whether
/// the server is silent in maintenance, so that repair waits for it.
fn add(count: &mut ReplicaCounts, chunk: &Chunk, good: impl Fn(ServerId) -> bool, is_away: impl Fn(ServerId) -> bool) {
    let is_garbage = matches!(chunk.phase, Phase::Garbage { .. });
    let goes = |replica: &&Replica| is_garbage || replica.state == ReplicaState::Dropping;
    let replicas = chunk.replicas.iter().filter(goes).count() as u64;
    count.reclaimable = count.reclaimable.saturating_add(chunk.length.saturating_mul(replicas));
    if chunk.phase != Phase::Sealed {
        return;
    }
    let live = chunk.replicas_in(ReplicaState::Live);
    let replicas = live.clone().filter(|replica| good(replica.server)).count();
    if count.replicas.len() <= replicas {
        count.replicas.resize(replicas + 1, 0);
    }
    count.replicas[replicas] += 1;
    *count
        .groups
        .entry((chunk.wanted, u8::try_from(replicas).unwrap_or(u8::MAX)))
        .or_default() += 1;
    if replicas < usize::from(chunk.wanted) {
        count.under_replicated += 1;
        let away = live.filter(|replica| is_away(replica.server)).count();
        count.to_repair += u64::from(replicas > 0 && replicas + away < usize::from(chunk.wanted));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use gabion_protocol::ids::{Generation, Ino, ReplicaNumber, StateTime};

    fn chunk(phase: Phase, servers: &[u32]) -> Chunk {
        Chunk {
            phase,
            generation: Generation(1),
            length: 1,
            crc: 0,
            references: 1,
            wanted: 3,
            owner: Ino(2),
            replicas: servers
                .iter()
                .map(|server| Replica {
                    server: ServerId(*server),
                    number: ReplicaNumber(1),
                    state: ReplicaState::Live,
                })
                .collect(),
        }
    }

    #[test]
    fn replicas_on_lost_servers_do_not_count() {
        let serving = |server: ServerId| (1..=3).contains(&server.0);
        let mut count = ReplicaCounts::default();
        let is_away = |server: ServerId| server.0 == 8;
        add(&mut count, &chunk(Phase::Sealed, &[1, 2, 3]), serving, is_away);
        add(&mut count, &chunk(Phase::Sealed, &[1, 2, 9]), serving, is_away);
        add(&mut count, &chunk(Phase::Sealed, &[9]), serving, is_away);
        add(&mut count, &chunk(Phase::Open, &[1]), serving, is_away);
        assert_eq!(count.replicas, [1, 0, 1, 1]);
        assert_eq!(count.under_replicated, 2);
        assert_eq!(count.reclaimable, 0);
        let tokens_end = StateTime(5);
        add(
            &mut count,
            &chunk(Phase::Garbage { tokens_end }, &[1, 9]),
            serving,
            is_away,
        );
        assert_eq!((count.reclaimable, count.under_replicated), (2, 2));
        add(&mut count, &chunk(Phase::Sealed, &[1, 2, 8]), serving, is_away);
        assert_eq!((count.under_replicated, count.to_repair), (3, 1));
    }
}
