//! Garbage collection removes all garbage and nothing else, although servers crash.

use std::time::Duration;

use gabion_client::CreateOptions;
use tokio::time::sleep;

use super::steps::*;
use crate::cluster::{self, Shape};
use crate::data::content::{self, KIB, MIB};
use crate::data::replicas;
use crate::faults::disks::chunk_files;
use crate::workload::path;
use crate::{run, trace};

pub(super) async fn restarts_delete_nothing() {
    let servers = form::<3>(&["timing.token=10s", "timing.upload_lease=20s"]).await;
    let file = File::upload("/file", 5 * MIB).await;
    // Both rounds together outlast every token and lease of the upload.
    for _ in 0..2 {
        all_servers().into_iter().for_each(cluster::crash);
        start_all().await;
        sleep(Duration::from_secs(20)).await;
        assert_eq!(servers.map(chunk_files).concat().len(), 6);
    }
    assert_eq!(trace::counted("replica deleted"), 0);
    file.assert_intact().await;
    assert_clean().await;
}

/// The audit repeats the first instruction when it sees the new replica.
pub(super) async fn a_late_drop_spares_a_newer_replica() {
    form::<3>(&[]).await;
    let file = File::upload("/file", KIB).await;
    let handle = cluster::admin().open_file(&file.path).await.expect("the file exists");
    for replicas in [2, 3] {
        handle.set_replicas(replicas).await.expect("the masters answer");
        await_stored(replicas.into()).await;
    }
    run::until("the drop is repeated", DEADLINE, async || {
        trace::counted("a drop instruction arrived late") > 0
    })
    .await;
    assert_clean().await;
    assert_eq!(trace::counted("replica deleted"), 1);
}

pub(super) async fn log_cleaning_keeps_live_chunks_through_a_power_cut() {
    cluster::form(Shape {
        chunkservers: 3,
        disk_mib: 32,
        ..Shape::default()
    })
    .await;
    replicas::audit();
    let mut kept = Vec::new();
    for number in 0..90 {
        let file = File::upload(&format!("/{number}"), 100 * KIB).await;
        if number % 5 == 0 {
            kept.push(file);
        } else {
            cluster::admin().delete(&file.path).await.expect("the file exists");
        }
    }
    await_stored(3 * kept.len() as u64).await;
    // A segment that fills up wakes the cleaner.
    for number in 90..102 {
        kept.push(File::upload(&format!("/{number}"), 100 * KIB).await);
    }
    run::until("a log is cleaned", DEADLINE, async || {
        trace::counted("reclaimed log segments") > 0
    })
    .await;
    cluster::chunkservers().into_iter().for_each(cluster::cut_power);
    assert_clean().await;
    for file in kept {
        file.assert_intact().await;
    }
}

/// The garbage comes from removed, replaced and abandoned files. One server is down during the removals.
pub(super) async fn only_garbage_leaves_the_disks() {
    let servers = form_with_one_master::<3>(&["timing.token=5s", "timing.upload_lease=20s"]).await;
    let files_on_disk = || servers.map(chunk_files).concat().len();
    let await_counts = async |files, replicas| {
        let what = format!("{files} chunk files and {replicas} replicas are left");
        run::until(&what, DEADLINE, async || {
            stored_replicas() == replicas && files_on_disk() == files
        })
        .await;
    };
    let mut kept = vec![File::upload("/kept", MIB).await, File::upload("/small", KIB).await];
    let removed = [
        File::upload("/removed", MIB).await,
        File::upload("/removed-small", KIB).await,
    ];
    File::upload("/replaced", MIB).await;
    await_counts(9, 15).await;
    cluster::crash(servers[2]);
    for file in removed {
        file.delete().await;
    }
    kept.push(File::upload("/replaced", 500).await);
    assert!(kept[2].entry().await.degraded);
    await_stored(6).await;
    start_all().await;
    await_counts(3, 9).await;

    let writer = cluster::add_client("writer", async || {
        let upload = connect(|_| ())
            .await
            .create(&path("/never"), CreateOptions::default())
            .await;
        let mut upload = upload.expect("the cluster is healthy");
        upload
            .write(content::random(3 * MIB))
            .await
            .expect("the cluster is healthy");
        std::future::pending().await
    });
    run::until("the upload reaches the disks", DEADLINE, async || files_on_disk() > 3).await;
    cluster::retire(writer);
    await_counts(3, 9).await;
    assert_fails(cluster::admin().stat(&path("/never")).await, 3, &[]);
    assert_intact(&kept).await;
    assert_clean().await;
    for file in kept {
        file.delete().await;
    }
    await_counts(0, 0).await;
}
