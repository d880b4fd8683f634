//! A scrub completes its pass despite crashes and busy clients.

use std::time::Duration;

use gabion_protocol::messages::master::{ScrubPass, ScrubProgress};
use gabion_simulated_kernel::{Host, disk};
use tokio::time::{Instant, sleep};

use super::steps::*;
use crate::data::content::{KIB, MIB};
use crate::data::replicas::Rows;
use crate::faults::damage::flip_bit;
use crate::faults::disks::chunk_files;
use crate::{cluster, run, trace};

/// Waits for the server's next report.
async fn progress(server: Host) -> ScrubProgress {
    let asked = Instant::now();
    loop {
        sleep(Duration::from_millis(200)).await;
        let elapsed = asked.elapsed().as_millis() as u64;
        for report in operator().scrub_status().await.expect("the masters answer") {
            if report.name == server.to_string() && report.age_ms.is_some_and(|age| age < elapsed) {
                return report.progress;
            }
        }
    }
}

/// Forms a cluster, and waits until c1 has completed the first pass over its empty disk.
async fn form_scrubbing_at(rate: &str) -> Host {
    let mut shape = one_master();
    shape.chunkserver_settings.push(format!("scrub_rate={rate}"));
    let [c1, _, _] = form_from(shape, &[]).await;
    run::until("the first pass ends", DEADLINE, async || {
        progress(c1).await.last.is_some()
    })
    .await;
    c1
}

/// Waits for the end of a pass that has read replicas.
async fn await_pass(server: Host) -> ScrubPass {
    loop {
        if let Some(pass) = progress(server).await.last.filter(|pass| pass.chunks > 0) {
            return pass;
        }
    }
}

pub(super) async fn a_scrub_resumes_after_a_crash() {
    const CHUNKS: u64 = 30;
    // The scrub reads one chunk a second, and saves its position every five seconds.
    const UNSAVED_MAX: u64 = 6;
    let (server, mut files) = (form_scrubbing_at("1MiB").await, Vec::new());
    for number in 0..CHUNKS {
        files.push(File::upload(&format!("/{number}"), MIB).await);
    }
    let last = Rows::read()
        .await
        .chunks
        .into_keys()
        .next_back()
        .expect("there are chunks");
    let damaged = chunk_files(server)
        .into_iter()
        .find(|file| file.ends_with(last.to_string()));
    flip_bit(server, &damaged.expect("the chunk has a file"), 7);
    operator().start_scrub(&[]).await.expect("the masters answer");
    let mut done = 0;
    run::until("half of the pass is done", DEADLINE, async || {
        done = progress(server).await.chunks_done;
        done >= CHUNKS / 2
    })
    .await;
    assert_eq!(trace::counted("replica quarantined"), 0);
    cluster::crash(server);
    start_all().await;
    let resumed = progress(server).await;
    assert!(
        resumed.asked && resumed.running && resumed.chunks_done + UNSAVED_MAX >= done,
        "{done}, then {resumed:?}"
    );
    let pass = await_pass(server).await;
    assert_eq!((pass.damaged, trace::counted("replica quarantined")), (1, 1));
    assert!((CHUNKS..=CHUNKS + UNSAVED_MAX).contains(&pass.chunks), "{pass:?}");
    assert_intact(&files).await;
    assert_clean().await;
}

pub(super) async fn a_scrub_yields_to_clients() {
    let server = form_scrubbing_at("2MiB").await;
    let mut files = vec![File::upload("/first", 8 * MIB).await];
    // A few uploads keep so slow a disk busy.
    let faults = disk::Faults {
        delay: Duration::from_millis(100),
        ..disk::Faults::default()
    };
    disk::set_faults(&cluster::dir(server), faults);
    operator().start_scrub(&[]).await.expect("the masters answer");
    let uploads = async {
        loop {
            files.push(File::upload(&format!("/{}", files.len()), 200 * KIB).await);
        }
    };
    tokio::select! {
        () = run::until("the scrub yields", DEADLINE, async || progress(server).await.yields > 0) => {}
        () = uploads => {}
    }
    assert_eq!(await_pass(server).await.damaged, 0);
    assert_intact(&files).await;
    assert_clean().await;
}
