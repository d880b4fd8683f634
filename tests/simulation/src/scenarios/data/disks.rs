//! A disk delays or fails a sync, flips a bit or undoes a removal exactly where that matters. Few seeds hit these places.

use std::time::Duration;

use gabion_client::ErrorCode;
use gabion_simulated_kernel::disk;

use super::steps::*;
use crate::data::content::{KIB, MIB};
use crate::faults::damage::flip_bit_in;
use crate::faults::disks::chunk_files;
use crate::scenarios::masters::steps::{masters_except, mkdir};
use crate::workload::path;
use crate::{cluster, masters, run, trace};

pub(super) async fn a_cluster_forms_and_stores_a_file_on_hard_disks() {
    disk::set_sync_time(Duration::from_millis(40));
    form::<3>(&[]).await;
    File::upload("/file", MIB).await.assert_intact().await;
    assert_clean().await;
}

/// Each start replaces some of the master's files. It must not publish one whose sync has failed.
pub(super) async fn failed_syncs_during_a_start_do_not_damage_a_master() {
    form_with_one_master::<3>(&[]).await;
    let (master, file) = (await_leader().await, File::upload("/file", KIB).await);
    let faults = disk::Faults {
        write_error_percent: 30,
        ..disk::Faults::default()
    };
    cluster::tolerate_exits(master, true);
    disk::set_faults(&cluster::dir(master), faults);
    for _ in 0..40 {
        cluster::crash(master);
        cluster::start(master);
        run::until("the master has started or ended", DEADLINE, async || {
            !master.is_up() || cluster::raft(master).is_some()
        })
        .await;
    }
    assert!(trace::counted("a server ends itself") > 0, "no start has failed");
    cluster::crash(master);
    disk::set_faults(&cluster::dir(master), disk::Faults::default());
    cluster::tolerate_exits(master, false);
    assert_clean().await;
    file.assert_intact().await;
}

/// The row still decodes, so only a checksum can reveal the damage.
pub(super) async fn a_master_with_a_damaged_name_stops() {
    form::<3>(&[]).await;
    // Compression leaves a random name as it is.
    let name = String::from_iter(std::iter::repeat_with(fastrand::alphanumeric).take(64));
    let directory = format!("/{name}");
    mkdir(&directory).await;
    masters::state::check().await;
    let follower = masters_except(await_leader().await)[0];
    // A master writes its rows to the disk when it stops.
    cluster::stop(follower).await;
    flip_bit_in(
        follower,
        &cluster::dir(follower).join("state"),
        &name.as_bytes()[24..40],
    );
    cluster::tolerate_exits(follower, true);
    cluster::start(follower);
    run::until("the damaged master stops", DEADLINE, async || {
        // This makes each master read all its rows.
        operator().mark_hash().await.expect("the other masters answer");
        masters::state::compare_hashes();
        !follower.is_up()
    })
    .await;
    let found = cluster::admin().stat(&path(&directory)).await;
    found.expect("the other masters have the name");
}

pub(super) async fn a_scrub_gets_a_damaged_chunk_in_the_log_repaired() {
    let [server, _, _] = form_with_one_master(&[]).await;
    let file = File::upload("/file", KIB).await;
    await_exact_replicas().await;
    flip_bit_in(server, &cluster::disks(server)[0].join("log"), &file.bytes);
    operator().start_scrub(&[]).await.expect("the masters answer");
    run::until("the replica is quarantined", DEADLINE, async || {
        trace::counted("replica quarantined") > 0
    })
    .await;
    assert_clean().await;
    file.assert_intact().await;
}

/// The masters never repeat a drop that was confirmed, so a file that returned would take up space for ever.
pub(super) async fn a_power_cut_brings_no_dropped_replica_back() {
    let servers = form_with_one_master::<3>(&[]).await;
    let uploaded = File::try_upload(&cluster::admin(), "/file", 4 * MIB, 3).await;
    let file = uploaded.expect("the cluster is healthy");
    let chunks = file.chunks().await;
    await_exact_replicas().await;
    assert_eq!(servers.map(chunk_files).concat().len(), 3 * chunks.len());
    file.delete().await;
    for chunk in chunks {
        run::until("the masters have forgotten the chunk", DEADLINE, async || {
            let row = operator().chunk(chunk).await;
            row.is_err_and(|error| error.code() == ErrorCode::NotFound)
        })
        .await;
    }
    servers.into_iter().for_each(cluster::cut_power);
    assert_clean().await;
    let returned = servers.map(chunk_files).concat();
    assert!(returned.is_empty(), "these files have returned: {returned:?}");
}
