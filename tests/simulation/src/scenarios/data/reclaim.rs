//! The space of removed and replaced files is reclaimed. Their readers continue unless an upload needs that space.

use std::time::Duration;

use gabion_simulated_kernel::Host;
use tokio::time::{Instant, sleep};

use super::steps::*;
use crate::data::content::MIB;
use crate::data::replicas::await_redundancy;
use crate::faults::disks::chunk_files;
use crate::{cluster, run};

const DEFAULT_TOKENS: &str = "timing.token=10m";

/// Forms a cluster whose disks have space for one file of 8 MiB, but not for two.
async fn form_nearly_full() -> [Host; 3] {
    let servers = form_with_one_master(&[DEFAULT_TOKENS]).await;
    for server in servers {
        fill_disks(&cluster::dir(server), 17 * MIB);
    }
    run::until("the leader knows the free space", DEADLINE, async || {
        let status = operator().status().await.expect("the masters answer");
        status
            .server_infos()
            .all(|server| server.load.bytes_free < 16 * MIB as u64)
    })
    .await;
    servers
}

async fn await_reclaimable(bytes: usize) {
    run::until("the space counts as reclaimable", DEADLINE, async || {
        let parts = gabion_client::OverviewParts::default().space(true);
        operator()
            .status_with(parts)
            .await
            .expect("the masters answer")
            .details
            .reclaimable
            >= bytes as u64
    })
    .await;
}

pub(super) async fn replaced_files_give_way_to_new_ones() {
    form_nearly_full().await;
    for round in 0..12 {
        File::upload("/file", 2 * MIB).await.assert_intact().await;
        if round == 1 {
            await_reclaimable(6 * MIB).await;
        }
    }
    assert_clean().await;
}

pub(super) async fn an_upload_takes_the_space_of_a_removed_file_from_its_reader() {
    let servers = form_nearly_full().await;
    let old = File::upload("/old", 8 * MIB).await;
    let mut download = Download::start(&old).await;
    old.delete().await;
    let new = File::try_upload(&cluster::admin(), "/new", 8 * MIB, 3)
        .await
        .expect("the space is reclaimed");
    await_redundancy().await;
    let replicas = 3 * new.chunks().await.len();
    run::until("the removed file leaves the disks", DEADLINE, async || {
        servers.map(chunk_files).concat().len() == replicas
    })
    .await;
    assert_fails(download.finish().await, 3, &["/old"]);
    new.assert_intact().await;
    assert_clean().await;
}

/// Without its reader, the old file would be gone after ten seconds.
pub(super) async fn a_slow_reader_finishes_a_replaced_file() {
    form_with_one_master::<3>(&["timing.token=5s"]).await;
    let mut download = Download::start(&File::upload("/file", 8 * MIB).await).await;
    let new = File::upload("/file", MIB).await;
    while download.advance().await.expect("the old file is kept") {
        sleep(Duration::from_secs(4)).await;
    }
    drop(download);
    await_stored(3).await;
    new.assert_intact().await;
    assert_clean().await;
}

pub(super) async fn a_removed_file_leaves_the_disks_unless_it_is_open() {
    form_with_one_master::<3>(&[DEFAULT_TOKENS]).await;
    let (open, closed) = (File::upload("/open", 8 * MIB).await, File::upload("/closed", MIB).await);
    let replicas = 3 * open.chunks().await.len() as u64;
    let mut download = Download::start(&open).await;
    open.delete().await;
    closed.assert_intact().await;
    closed.delete().await;
    let removed = Instant::now();
    await_reclaimable(3 * MIB).await;
    await_stored(replicas).await;
    assert!(removed.elapsed() < Duration::from_secs(60), "{:?}", removed.elapsed());
    sleep(Duration::from_secs(10)).await;
    assert_eq!(stored_replicas(), replicas, "replicas of the open file are gone");
    download.finish().await.expect("the open file is kept");
}
