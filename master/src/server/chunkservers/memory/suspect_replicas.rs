//! The replicas that readers reported as damaged and that their servers have not read again yet, by server.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use gabion_protocol::ids::{ChunkId, ReplicaNumber, ServerId};
use gabion_protocol::process::monotonic;
use parking_lot::Mutex;

use crate::server::scan_pacer::{ScanPacer, ScanState};
use gabion_raft::store::state_db::View;
use gabion_state::key::DamageKey;
use gabion_state::read;
use gabion_state::rows::{Rows, RowsError};

/// Most orders to re-read a replica in one answer to a heartbeat. A server reads so many small chunks before its next one.
pub(crate) const ORDERS_MAX: usize = 64;
/// Most reports that are kept for one server: the others follow when these are answered.
const KEPT_MAX: usize = 4 * ORDERS_MAX;
/// Rows that are read at a time.
const PAGE: usize = 4096;

/// Replicas, each by its chunk and its number.
type Replicas = Vec<(ChunkId, ReplicaNumber)>;

/// The result of the last scan, and whether another one is running.
#[derive(Debug, Default)]
pub(crate) struct SuspectReplicas(Mutex<Last>);

/// The result of the last scan, and when it ended.
#[derive(Debug, Default)]
struct Last {
    pacer: ScanPacer,
    found: Arc<BTreeMap<ServerId, Replicas>>,
}

impl SuspectReplicas {
    /// Returns the suspect replicas of `server` by the last scan, and whether the caller has to start another one.
    pub(crate) fn known(&self, server: ServerId, now: Duration) -> (Replicas, bool) {
        let mut last = self.0.lock();
        let found = last.found.get(&server).cloned().unwrap_or_default();
        (found, last.pacer.begin(now) == ScanState::Due)
    }

    /// Scans the reports of damage in `view`, and keeps the result.
    pub(crate) fn walk(&self, view: &View) {
        let began = monotonic();
        let sorted = group_by_server(view);
        let mut last = self.0.lock();
        last.pacer.end(began, monotonic());
        match sorted {
            Ok(found) => last.found = Arc::new(found),
            Err(error) => tracing::error!(%error, "cannot read the reports of damaged replicas"),
        }
    }
}

/// Returns the replicas with a report that is not confirmed, by server.
fn group_by_server(rows: &dyn Rows) -> Result<BTreeMap<ServerId, Replicas>, RowsError> {
    let mut found = BTreeMap::<ServerId, Replicas>::new();
    let mut after: Option<DamageKey> = None;
    loop {
        let page = read::damage_reports_after(rows, after.as_ref(), PAGE)?;
        let Some((last, _)) = page.last() else {
            return Ok(found);
        };
        after = Some(last.clone());
        for (key, damage) in page.iter().filter(|(_, damage)| !damage.confirmed) {
            let replicas = found.entry(key.server).or_default();
            if replicas.len() < KEPT_MAX {
                replicas.push((key.chunk, damage.number));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use gabion_protocol::ids::{Timeline, VolumeId};

    use super::*;
    use gabion_state::key::Damage;
    use gabion_state::key::{Key as _, Value as _};
    use gabion_state::rows::MemoryRows;

    fn chunk(counter: u64) -> ChunkId {
        ChunkId {
            volume: VolumeId(0),
            timeline: Timeline(1),
            counter,
        }
    }

    #[test]
    fn unconfirmed_reports_are_sorted_by_server_whatever_lies_between_them() {
        let mut rows = MemoryRows::default();
        for counter in 0..PAGE as u64 + 10 {
            for server in [1, 2] {
                let key = DamageKey {
                    chunk: chunk(counter),
                    server: ServerId(server),
                };
                let damage = Damage {
                    number: ReplicaNumber(counter),
                    confirmed: server == 1 && counter != PAGE as u64 + 5,
                    what: String::new(),
                };
                rows.0.insert(key.encode(), damage.encode());
            }
        }
        let found = group_by_server(&rows).unwrap();
        let last = PAGE as u64 + 5;
        assert_eq!(found[&ServerId(1)], [(chunk(last), ReplicaNumber(last))]);
        assert_eq!(found[&ServerId(2)].len(), KEPT_MAX, "no more than can be ordered soon");
    }

    #[test]
    fn one_walk_at_a_time_and_none_while_fresh() {
        let suspects = SuspectReplicas::default();
        let at = Duration::from_secs;
        assert!(suspects.known(ServerId(1), at(1)).1);
        assert!(!suspects.known(ServerId(1), at(9)).1, "it runs");
        suspects.0.lock().pacer.end(at(8), at(10));
        assert!(!suspects.known(ServerId(1), at(49)).1);
        assert!(suspects.known(ServerId(1), at(50)).1);
    }
}
