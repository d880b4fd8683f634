//! Snapshot schedules, over more time than a seed covers.

use std::time::Duration;

use gabion_client::{Period, Role, ScheduleRule};
use gabion_simulated_kernel as kernel;

use super::steps::{heal, mkdir};
use crate::data::replicas::Rows;
use crate::metadata::holder::Mount;
use crate::operators::schedules;
use crate::scenarios::data::steps::{DEADLINE, assert_clean, crash_leader, form};
use crate::workload::{path, put};
use crate::{cluster, run};

const LIFETIME: Duration = Duration::from_secs(300);

async fn set_schedule() {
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

async fn names() -> Vec<String> {
    let snapshots = cluster::admin()
        .snapshots(None)
        .await
        .expect("the snapshots can be listed");
    snapshots.into_iter().map(|snapshot| snapshot.name).collect()
}

fn skip_a_day() {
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

pub(super) async fn a_snapshot_stays_locked_when_all_clocks_jump() {
    form::<3>(&[]).await;
    mkdir("/d").await;
    let client = cluster::admin();
    let is_locked = async || {
        let all = client
            .snapshot_details(None)
            .await
            .expect("the snapshots can be listed");
        all.iter()
            .any(|one| one.expires_ms.is_none() && one.locked_until_ms.is_some())
    };
    let jump = async {
        run::until("a manual snapshot is locked", DEADLINE, is_locked).await;
        skip_a_day();
    };
    let (round, ()) = tokio::join!(Box::pin(schedules::round(&client, path("/d"))), Box::pin(jump));
    round.expect("no operation fails");
    schedules::check(&client)
        .await
        .expect("the locked snapshot can be read");
}

pub(super) async fn a_snapshot_that_a_mount_holds_up_is_reported() {
    form::<3>(&[]).await;
    let is_overdue = async || {
        let overview = cluster::admin()
            .operator()
            .overview()
            .await
            .expect("the leader answers");
        overview
            .findings
            .iter()
            .any(|finding| finding.code == "SNAPSHOT_OVERDUE")
    };
    let client = cluster::connect(cluster::client_config(Role::Client, "mount")).await;
    let held = Mount::run(&client, async |mount| {
        let directory = client.create_dir_all(&path("/d/busy")).await?.ino;
        let mut session = client.write_back(&mount.holder);
        session.delegate(directory).await?;
        set_schedule().await;
        skip_a_day();
        run::until("the snapshot is overdue", DEADLINE, &is_overdue).await;
        run::until("the delegation is recalled", DEADLINE, async || {
            mount.is_recalled.take()
        })
        .await;
        assert!(names().await.is_empty(), "the snapshot has not waited for the mount");
        session.give_back(vec![directory]).await
    });
    assert!(held.await.expect("nothing fails"), "the mount was evicted");
    run::until("the finding ends", DEADLINE, async || !is_overdue().await).await;
    assert!(!names().await.is_empty());
}
