//! An operator schedules and locks snapshots, and then tries to get rid of them.
//!
//! A schedule takes its snapshot. A locked snapshot and its data last until their time, whatever the wall clocks show.

use std::time::Duration;

use gabion_client::{ErrorCode, LockEnd, Period, ScheduleRule};
use gabion_simulated_kernel as kernel;

use super::snapshots::Snapshot;
use crate::tree::feature::Feature;
use crate::tree::site::{must, top};
use crate::tree::state::Tree;
use crate::workload::{is_accepted, pause};

/// No run lasts this long, but the wall clocks jump much further.
const RULE: ScheduleRule = ScheduleRule {
    period: Period::HOUR,
    keep_ms: 3_600_000,
    locked: true,
};
const SHORT_LOCK_MS: u64 = 2000;

/// The locked snapshots, each with the earliest time at which its lock may end.
#[derive(Default)]
pub(super) struct SnapshotLocks(Vec<(Snapshot, Duration)>);

impl Feature for SnapshotLocks {
    const NAME: &'static str = "locked snapshots";

    async fn step(&mut self, tree: &mut Tree) {
        let (admin, now) = (&tree.site.admin, kernel::now());
        let (snapshot, lock_ms) = match self.0.len() {
            0 => (schedule(tree).await, RULE.keep_ms),
            1 => {
                let snapshot = Snapshot::take(tree).await;
                must(async || {
                    admin
                        .lock_snapshot(&top(), &snapshot.name, LockEnd::AfterMs(SHORT_LOCK_MS))
                        .await
                })
                .await;
                tracing::info!("tree: a snapshot was locked");
                (snapshot, SHORT_LOCK_MS)
            }
            _ => return self.try_to_remove(tree).await,
        };
        self.0.push((snapshot, now + Duration::from_millis(lock_ms)));
        tree.meet(Self::NAME, "");
    }

    async fn check(&mut self, tree: &mut Tree) {
        must(async || tree.site.admin.set_snapshot_schedule(&top(), &[]).await).await;
        self.try_to_remove(tree).await;
        for (snapshot, _) in &self.0 {
            snapshot.verify(tree).await;
        }
    }
}

impl SnapshotLocks {
    async fn try_to_remove(&mut self, tree: &Tree) {
        for (snapshot, end) in std::mem::take(&mut self.0) {
            let name = &snapshot.name;
            if must(async || is_accepted(tree.site.admin.remove_snapshot(&top(), name).await, ErrorCode::ReadOnly))
                .await
            {
                assert!(kernel::now() >= end, "the lock on the snapshot {name} has ended early");
                tracing::info!("tree: the lock of a snapshot has ended");
            } else {
                self.0.push((snapshot, end));
            }
        }
    }
}

/// Sets the schedule, and waits for its first snapshot.
async fn schedule(tree: &Tree) -> Snapshot {
    must(async || tree.site.admin.set_snapshot_schedule(&top(), &[RULE]).await).await;
    loop {
        let all = must(async || tree.site.admin.snapshots(Some(&top())).await).await;
        match all.into_iter().find(|taken| taken.name.starts_with("auto-")) {
            Some(taken) => {
                return Snapshot {
                    name: taken.name,
                    image: tree.image.clone(),
                    since: tree.past.len(),
                };
            }
            None => pause(500).await,
        }
    }
}
