//! Snapshot schedules, over more time than a seed covers.

use std::time::Duration;

use gabion_client::{Period, ScheduleRule};
use gabion_simulated_kernel as kernel;

use super::steps::{heal, mkdir};
use crate::data::replicas::Rows;

use crate::scenarios::data::steps::{DEADLINE, assert_clean, crash_leader, form};
use crate::workload::{path, put};
use crate::{cluster, run};

const LIFETIME: Duration = Duration::from_secs(300);

pub(crate) async fn set_schedule() {
    let rule = ScheduleRule {
        period: Period::Minutes(5),
        keep_ms: LIFETIME.as_millis() as u64,
        locked: true,
    };
    cluster::admin()
        .set_snapshot_schedule(&path("/d"), &[rule])
        .await
        .expect("the schedule is valid");
}

pub(crate) async fn names() -> Vec<String> {
    let snapshots = cluster::admin()
        .snapshots(None)
        .await
        .expect("the snapshots can be listed");
    snapshots.into_iter().map(|snapshot| snapshot.name).collect()
}

pub(crate) fn skip_a_day() {
    cluster::masters()
        .into_iter()
        .for_each(|master| master.shift_wall_clock(86_400_000));
}

pub(super) async fn a_snapshot_expires_on_time_despite_a_failover_and_wrong_clocks() {
    // Fewer heartbeats make the long wait cheaper to simulate.
    form::<3>(&["raft.heartbeat=400ms"]).await;
    mkdir("/d").await;
    put(&cluster::admin(), &path("/d/f"), b"old")
        .await
        .expect("a file can be written");
    let began = kernel::now();
    set_schedule().await;
    run::until("a snapshot is taken", DEADLINE, async || !names().await.is_empty()).await;
    let first = names().await.remove(0);
    cluster::admin().delete(&path("/d/f")).await.expect("the file exists");
    crash_leader().await;
    heal().await;
    skip_a_day();
    run::until("the new leader takes one too", DEADLINE, async || {
        names().await.len() > 1
    })
    .await;
    tokio::time::sleep((began + LIFETIME).saturating_sub(kernel::now())).await;
    assert!(names().await.contains(&first), "the snapshot has expired early");
    run::until("the first snapshot expires", DEADLINE, async || {
        !names().await.contains(&first)
    })
    .await;
    run::until("its chunk is deleted", DEADLINE, async || {
        Rows::read().await.chunks.is_empty()
    })
    .await;
    assert_clean().await;
}
