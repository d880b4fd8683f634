//! Garbage collection and compaction keep all data, although servers crash.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::time::sleep;

use super::steps::*;
use crate::cluster::{self, Shape};
use crate::data::content::{self, KIB, MIB};
use crate::data::replicas;
use crate::faults::disks::chunk_files;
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

async fn append_pieces(file: &mut File, count: usize) {
    let handle = cluster::admin().open_file(&file.path).await.expect("the file exists");
    let mut bytes = file.bytes.to_vec();
    for _ in 0..count {
        let piece = content::random(fastrand::usize(100..4_000));
        assert_eq!(
            handle.append(piece.clone()).await.expect("the cluster is healthy"),
            bytes.len() as u64
        );
        bytes.extend_from_slice(&piece);
    }
    file.bytes = bytes.into();
}

pub(super) async fn compaction_survives_the_crash_of_a_builder() {
    let [builders @ .., c4] = form::<4>(&["timing.token=10s", "timing.suspect=60s", "timing.lost=60s"]).await;
    let mut file = File::upload("/log", 0).await;
    let status = async || {
        cluster::admin()
            .operator()
            .compaction_status()
            .await
            .expect("the masters answer")
    };
    for victim in builders {
        // The first pieces are spread over all four servers. Without c4, the other three must each build the large chunk.
        append_pieces(&mut file, 70).await;
        begin_maintenance(&[c4]).await;
        append_pieces(&mut file, 30).await;
        victim.hang();
        run::until("a compaction begins", DEADLINE, async || status().await.under_way > 0).await;
        cluster::crash(victim);
        file.assert_intact().await;
        end_maintenance(&[c4]).await;
        start_all().await;
    }
    run::until("the file is compacted", DEADLINE, async || {
        let status = status().await;
        status.under_way + status.waiting == 0
    })
    .await;
    let extents = file.chunks().await;
    assert!(extents.len() <= 24, "{} extents are left", extents.len());
    file.assert_intact().await;
    await_stored(3 * BTreeSet::from_iter(extents).len() as u64).await;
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
