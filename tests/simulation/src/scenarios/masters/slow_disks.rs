//! The masters' disks become slow without warning.

use std::time::Duration;

use gabion_simulated_kernel::{self as kernel, disk};
use tokio::time::sleep;

use super::steps::{heal, masters_except, metrics, mkdir, names_in_root};
use crate::cluster::{self, Shape};
use crate::scenarios::data::steps::{DEADLINE, await_leader, form};
use crate::workload::next_number;

/// The longest time without a leader after a crash, if the disks are healthy.
const FAILOVER_MAX: Duration = Duration::from_millis(350);

/// Crashes the leader, and asserts that another master has committed an entry within `limit`.
async fn assert_failover_within(limit: Duration) {
    cluster::crash(await_leader().await);
    let crashed = kernel::now();
    while cluster::leader().is_none() && kernel::now() < crashed + DEADLINE {
        sleep(Duration::from_millis(5)).await;
    }
    let took = kernel::now() - crashed;
    tracing::info!(?took, ?limit, "the failover has ended");
    assert!(took <= limit, "the failover took {took:?} instead of {limit:?}");
}

/// Asserts that changes and reads succeed after `event`, and that no election takes place.
async fn assert_leader_stays(event: impl FnOnce()) {
    let leader = await_leader().await;
    let term = metrics(leader).term;
    event();
    for _ in 0..4 {
        let name = next_number().to_string();
        mkdir(&format!("/{name}")).await;
        assert!(names_in_root().await.contains(&name));
    }
    assert_eq!((cluster::leader(), metrics(leader).term), (Some(leader), term));
}

async fn elect_with_syncs_of(time: Duration, shape: Shape) {
    cluster::form(shape).await;
    assert_leader_stays(|| disk::set_sync_time(time)).await;
    disk::set_sync_time(Duration::ZERO);
    sleep(4 * time).await;

    disk::set_sync_time(time);
    assert_failover_within(Duration::from_secs(1) + 8 * time).await;
    assert_leader_stays(|| ()).await;

    disk::set_sync_time(Duration::ZERO);
    heal().await;
    sleep(4 * time).await;
    assert_failover_within(FAILOVER_MAX).await;
}

pub(super) async fn masters_with_slow_syncs_elect_a_leader_and_keep_it() {
    elect_with_syncs_of(Duration::from_millis(400), Shape::default()).await;
}

/// A sync outlasts the leader's first timeout for entries, and several masters stand at once.
pub(super) async fn five_masters_with_syncs_of_seconds_elect_a_leader_and_keep_it() {
    let shape = Shape {
        masters: 5,
        ..Shape::default()
    };
    elect_with_syncs_of(Duration::from_secs(3), shape).await;
}

/// Each follower is the slow one in turn. They stand in the order of their ids, so it is once the candidate and once the voter.
pub(super) async fn one_slow_follower_delays_a_failover_only_by_its_syncs() {
    form::<3>(&[]).await;
    let delay = Duration::from_millis(800);
    for rank in 0..2 {
        let dir = cluster::dir(masters_except(await_leader().await)[rank]);
        let faults = disk::Faults {
            delay,
            ..disk::Faults::default()
        };
        assert_leader_stays(|| disk::set_faults(&dir, faults)).await;
        assert_failover_within(FAILOVER_MAX + 5 * delay).await;
        assert_leader_stays(|| ()).await;
        disk::set_faults(&dir, disk::Faults::default());
        heal().await;
    }
}

/// The leader syncs its list of peers when one of them has restarted.
pub(super) async fn a_leader_with_a_slow_disk_stays_while_a_follower_restarts() {
    form::<3>(&[]).await;
    let leader = await_leader().await;
    let term = metrics(leader).term;
    disk::set_sync_time(Duration::from_secs(1));
    cluster::crash(masters_except(leader)[0]);
    let serves = async {
        while cluster::leader() == Some(leader) {
            sleep(Duration::from_millis(50)).await;
        }
    };
    tokio::select! {
        () = heal() => assert_eq!(metrics(leader).term, term),
        () = serves => panic!("the leader has lost its lease"),
    }
}

/// A commit takes a second flush if its file grows.
pub(super) async fn new_masters_on_hard_disks_recycle_their_logs_without_a_restart() {
    disk::set_sync_time(Duration::from_millis(40));
    form::<3>(&[]).await;
    let leader = await_leader().await;
    let term = metrics(leader).term;
    let log_bytes = || -> u64 {
        let masters = masters_except(leader).into_iter().chain([leader]);
        let files = masters.flat_map(|master| {
            cluster::dir(master)
                .join("raft")
                .read_dir()
                .expect("a master has a log")
        });
        files
            .flatten()
            .flat_map(|file| file.metadata())
            .map(|file| file.len())
            .sum()
    };
    let (began, mut longest) = (kernel::now(), Duration::ZERO);
    while kernel::now() < began + Duration::from_secs(5) {
        let sent = kernel::now();
        mkdir(&format!("/{}", next_number())).await;
        longest = longest.max(kernel::now() - sent);
    }
    tracing::info!(?longest, "the changes have ended");
    assert!(longest < Duration::from_secs(2), "a change took {longest:?}");
    let before = log_bytes();
    mkdir("/last").await;
    assert_eq!((log_bytes(), metrics(leader).term), (before, term));
}
