//! The random workloads run under the faults that the write path finds hardest, and that few seeds combine with the right moment.

use std::time::Duration;

use gabion_simulated_kernel::{self as kernel, Host, Link, disk};
use tokio::time::sleep;

use super::steps::*;
use crate::cluster::{self, Shape};
use crate::faults::network::set_links;
use crate::run::{self, Phase};
use crate::{data, trace};

async fn run_workloads_during(faults: impl Future<Output = ()>) {
    cluster::form(Shape::default()).await;
    let check = data::start().await;
    run::enter(Phase::Faults);
    // The writers fill their chunk pools and open their connections.
    sleep(Duration::from_secs(3)).await;
    faults.await;
    run::enter(Phase::Checks);
    check.await;
}

async fn cut_links(senders: &[Host], receivers: &[Host], duration: Duration) {
    set_links(
        senders,
        receivers,
        Link {
            is_cut: true,
            ..Link::default()
        },
    );
    sleep(duration).await;
    set_links(senders, receivers, Link::default());
}

pub(super) async fn appends_run_once_although_their_replies_are_lost() {
    run_workloads_during(async {
        for seconds in [2, 8] {
            cut_links(
                &cluster::chunkservers(),
                &cluster::clients(),
                Duration::from_secs(seconds),
            )
            .await;
            sleep(Duration::from_secs(3)).await;
        }
    })
    .await;
}

pub(super) async fn a_leader_without_a_majority_acknowledges_no_append() {
    run_workloads_during(async {
        for _ in 0..4 {
            cut_links(
                &[await_leader().await],
                &cluster::masters(),
                Duration::from_millis(1_625),
            )
            .await;
            sleep(Duration::from_secs(1)).await;
        }
    })
    .await;
}

/// Both writers and repair send data to the disk.
pub(super) async fn nothing_that_waits_for_a_hung_disk_counts_as_stored() {
    run_workloads_during(async {
        let (lost, hung, duration) = (cluster::host("c2"), cluster::host("c3"), Duration::from_secs(9));
        let faults = disk::Faults {
            hangs_until: kernel::now() + duration,
            ..disk::Faults::default()
        };
        disk::set_faults(&cluster::dir(hung), faults);
        cluster::crash(lost);
        sleep(duration - Duration::from_secs(1)).await;
        all_servers().into_iter().for_each(cluster::cut_power);
        start_all().await;
    })
    .await;
}

/// The disk reports free space, so the server accepts small chunks until its log cannot grow.
pub(super) async fn an_index_recovers_from_a_lack_of_space() {
    cluster::form(Shape {
        disk_mib: 32,
        ..Shape::default()
    })
    .await;
    let (dir, mut files) = (cluster::dir(cluster::host("c1")), Vec::new());
    for (is_over_quota, message) in [
        (true, "no space left for the index"),
        (false, "disk has free space again"),
    ] {
        disk::set_faults(
            &dir,
            disk::Faults {
                is_over_quota,
                ..disk::Faults::default()
            },
        );
        run::until(&format!("c1 logs {message:?}"), DEADLINE, async || {
            let length = if is_over_quota { 60_000 } else { 5_000 };
            files.push(File::upload(&format!("/{}", files.len()), length).await);
            trace::counted(message) > 0
        })
        .await;
    }
    for file in files {
        file.assert_intact().await;
    }
    assert_clean().await;
}
