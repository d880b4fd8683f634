//! Unknown replicas: no chunk names one of them, and their numbers are counted correctly.

use std::collections::BTreeMap;

use gabion_protocol::ids::{ServerId, StateTime};

use super::{Loaded, Report};
use crate::features::replication::inventory::dropping;
use crate::store::key::{Key as _, KeyOnly, Unknown, UnknownKey, UnknownStatsKey, Value as _};
use crate::store::rows::Row;

impl Loaded {
    /// Returns the drop orders that follow from unknown replicas.
    pub(super) fn unknown_orders(&self) -> impl Iterator<Item = Row> {
        let ordered = self.all().filter(|(_, state)| *state == Unknown::Dropping);
        ordered.map(|(row, _)| (dropping(&row).encode(), KeyOnly.encode()))
    }

    /// Checks that no chunk names an unknown replica, that the counts are right, and that none that is due is skipped.
    pub(super) fn check_inventory(&self, report: &mut Report) {
        let mut counted: BTreeMap<ServerId, u64> = BTreeMap::new();
        let doubts: BTreeMap<_, _> = self.all().map(|(UnknownStatsKey(id), doubt)| (id, doubt)).collect();
        for (UnknownKey { server, chunk, number }, state) in self.all() {
            *counted.entry(server).or_default() += 1;
            let row = self.chunks.get(&chunk);
            if row.is_some_and(|row| row.replica_state(server, number).is_some()) {
                report.find(format!(
                    "replica {number} of chunk {chunk} on chunkserver number {server} is marked as unknown, but the \
                     chunk's metadata lists that replica"
                ));
            }
            let next = doubts.get(&server).map_or(StateTime(u64::MAX), |doubt| {
                let is_ahead = doubt.walked.is_some_and(|walked| (chunk, number) > walked);
                if is_ahead { StateTime(0) } else { doubt.next }
            });
            if matches!(state, Unknown::Kept { until } if next > until) {
                report.find(format!(
                    "chunk {chunk} on chunkserver number {server} has been kept for too long"
                ));
            }
        }
        let stored = doubts.iter().map(|(server, doubt)| (server, &doubt.unknown));
        if !stored.eq(&counted) {
            report.find(format!(
                "a scan finds {counted:?} unknown replicas per chunkserver, but the stored counts are {doubts:?}"
            ));
        }
    }
}
