//! Disks that are busy or slow cost no replica, and a disk that is slower than its peers is named and avoided.

use std::path::Path;
use std::time::Duration;

use futures_util::future::join_all;
use gabion_client::{Client, CreateOptions};
use gabion_simulated_kernel::{self as kernel, disk};
use tokio::time::{Instant, sleep};

use super::steps::*;
use crate::cluster::{self, Shape};
use crate::data::content::{self, MIB};
use crate::scenarios::reports::await_overview;
use crate::workload;

const MINUTE: Duration = Duration::from_secs(60);

/// Makes each access take up to `millis` longer.
fn slow_down(dir: &Path, millis: u64) {
    let delay = Duration::from_millis(millis);
    disk::set_faults(
        dir,
        disk::Faults {
            delay,
            ..disk::Faults::default()
        },
    );
}

/// Uploads a new file, and asserts that it has all replicas from the start.
async fn upload(client: &Client, length: usize) -> File {
    let (file, is_degraded) = upload_any_replicas(client, length).await;
    assert!(!is_degraded, "{} has lost a replica", file.path);
    file
}

/// Uploads a new file, and also returns whether it lacks a replica.
async fn upload_any_replicas(client: &Client, length: usize) -> (File, bool) {
    let (path, bytes) = (
        workload::path(&format!("/{}", fastrand::u64(..))),
        content::random(length),
    );
    let options = CreateOptions::default().length_hint(length as u64);
    let mut writer = client.create(&path, options).await.expect("the masters answer");
    writer.write(&bytes).await.expect("the writer waits for its turn");
    let entry = writer.finish().await.expect("the writer waits for its turn");
    (File { path, bytes }, entry.degraded)
}

/// Uploads small files until health names exactly the `expected` disks, which must happen within a minute.
async fn write_until_named(expected: &[String]) {
    write_files_until_named(4_000, expected).await;
}

async fn write_files_until_named(length: usize, expected: &[String]) {
    let began = Instant::now();
    while slow_disks().await != expected {
        assert!(began.elapsed() < MINUTE, "health does not name {expected:?}");
        write_for(length, Duration::from_secs(2)).await;
    }
}

async fn write_for(length: usize, duration: Duration) {
    let (began, client) = (Instant::now(), connect(|_| ()).await);
    while began.elapsed() < duration {
        upload(&client, length).await;
        sleep(Duration::from_millis(200)).await;
    }
}

async fn slow_disks() -> Vec<String> {
    let findings = await_overview("any state", |overview| Some(overview.findings.clone())).await;
    let slow = findings.into_iter().filter(|finding| finding.code == "DISK_SLOW");
    slow.flat_map(|finding| finding.subjects).collect()
}

/// Forms a cluster whose chunkservers have memory for three streams.
async fn form_with_little_memory(settings: &[&str]) {
    let mut shape = one_master();
    shape.chunkserver_settings.push("write_memory=4MiB".to_owned());
    form_from::<3>(shape, settings).await;
}

/// The queue outlasts both the clients' timeout and their tokens.
pub(super) async fn many_writers_queue_for_busy_disks() {
    form_with_little_memory(&[]).await;
    for server in cluster::chunkservers() {
        slow_down(&cluster::dir(server), 1_000);
    }
    let wait = Duration::from_secs(10);
    let clients = join_all((0..10).map(|_| connect(|config| config.wait = wait))).await;
    let began = Instant::now();
    let uploads = (0..120).map(|number| upload(&clients[number % 10], [MIB, 140_000, 100_000][number % 3]));
    let files = join_all(uploads).await;
    assert!(began.elapsed() > 2 * wait, "the disks were not busy enough");
    assert!(slow_disks().await.is_empty(), "all disks are equally slow");
    assert_intact(&files[..6]).await;
}

pub(super) async fn queued_writers_use_a_server_that_has_returned() {
    form_with_little_memory(&[]).await;
    let servers = cluster::chunkservers();
    begin_maintenance(&servers[..1]).await;
    for server in &servers {
        slow_down(&cluster::dir(*server), 1_000);
    }
    let clients = join_all((0..40).map(|_| connect(|_| ()))).await;
    let uploads = join_all(clients.iter().map(|client| upload_any_replicas(client, MIB)));
    let (files, ()) = tokio::join!(uploads, async {
        sleep(Duration::from_millis(1_500)).await;
        end_maintenance(&servers[..1]).await;
    });
    // Only the writers at the front of the queue have begun without the server.
    let degraded = files.iter().filter(|(_, is_degraded)| *is_degraded).count();
    assert!((1..20).contains(&degraded), "{degraded} of 40 files lack a replica");
}

pub(super) async fn idle_writers_make_room_for_those_that_queue() {
    form_with_little_memory(&["cluster.chunk_size=8MiB"]).await;
    let (bytes, mut idle) = (content::random(MIB + 1), Vec::new());
    for number in 0..3 {
        let (client, path) = (connect(|_| ()).await, workload::path(&format!("/idle{number}")));
        let mut writer = client
            .create(&path, CreateOptions::default())
            .await
            .expect("the masters answer");
        writer.write(&bytes).await.expect("there is room");
        idle.push((path, writer));
    }
    sleep(Duration::from_secs(2)).await;
    let began = Instant::now();
    upload(&cluster::admin(), MIB).await;
    assert!(began.elapsed() < Duration::from_secs(1));
    for (path, writer) in idle {
        writer.finish().await.expect("the writer continues in a new chunk");
        File {
            path,
            bytes: bytes.clone(),
        }
        .assert_intact()
        .await;
    }
}

/// Each stream waits for the one slow disk for longer than a writer would wait for a hung one.
pub(super) async fn a_disk_with_a_long_queue_is_not_taken_for_a_hung_one() {
    let [slow, ..] = form_with_one_master::<3>(&[]).await;
    slow_down(&cluster::dir(slow), 1_500);
    let client = cluster::admin();
    join_all((0..40).map(|_| upload(&client, MIB))).await;
}

pub(super) async fn a_stream_leaves_a_disk_that_hangs() {
    let [hung, ..] = form_with_one_master::<3>(&[]).await;
    let hangs_until = kernel::now() + MINUTE;
    disk::set_faults(
        &cluster::dir(hung),
        disk::Faults {
            hangs_until,
            ..disk::Faults::default()
        },
    );
    for length in [200_000, MIB] {
        let (client, began) = (connect(|_| ()).await, Instant::now());
        let uploaded = File::try_upload(&client, &format!("/{length}"), length, 3).await;
        assert!(began.elapsed() < Duration::from_secs(7));
        assert!(!uploaded.expect("two disks work").holders().await.contains(&hung));
    }
}

pub(super) async fn a_dying_disk_is_named_and_avoided_until_it_recovers() {
    let [dying, other, ..] = form_with_one_master::<4>(&[]).await;
    let (dir, client) = (&cluster::disks(dying)[0], cluster::admin());
    slow_down(dir, 600);
    write_until_named(&[format!("{dying}:{}", dir.display())]).await;
    for _ in 0..8 {
        assert!(!upload(&client, 200_000).await.holders().await.contains(&dying));
    }
    assert_eq!(left_out_of_rebalancing().await, [dying.to_string()]);
    // Without a spare server, the disk still gets its replica.
    sleep(Duration::from_secs(6)).await;
    begin_maintenance(&[other]).await;
    assert!(upload(&client, 3 * MIB).await.holders().await.contains(&dying));
    end_maintenance(&[other]).await;

    slow_down(dir, 0);
    sleep(2 * MINUTE).await;
    assert_eq!(slow_disks().await.len(), 1, "nothing has shown the recovery yet");
    write_until_named(&[]).await;
    assert!(left_out_of_rebalancing().await.is_empty());
}

pub(super) async fn large_chunks_do_not_fill_the_ssd_beside_a_dying_hard_disk() {
    let [server, ..] = form_from::<4>(
        Shape {
            disks: 2,
            ssd_every: 2,
            ..one_master()
        },
        &[],
    )
    .await;
    let (hard_disk, client) = (&cluster::disks(server)[1], cluster::admin());
    slow_down(hard_disk, 1_000);
    write_files_until_named(200_000, &[format!("{server}:{}", hard_disk.display())]).await;
    // The server learns the verdict, and then reports its space.
    sleep(Duration::from_secs(8)).await;
    for _ in 0..8 {
        assert!(!upload(&client, 200_000).await.holders().await.contains(&server));
    }
}

pub(super) async fn a_server_uses_its_dying_disk_only_for_the_last_replica() {
    let [server, others @ ..] = form_from::<3>(
        Shape {
            disks: 2,
            ..one_master()
        },
        &[],
    )
    .await;
    let (dir, client) = (&cluster::disks(server)[0], cluster::admin());
    let files = join_all((0..30).map(|_| upload(&client, MIB))).await;
    slow_down(dir, 1_000);
    write_until_named(&[format!("{server}:{}", dir.display())]).await;
    sleep(Duration::from_secs(7)).await;
    for file in &files {
        let began = Instant::now();
        file.assert_intact().await;
        upload(&client, 4_000).await;
        assert!(began.elapsed() < Duration::from_millis(150), "the slow disk was used");
    }
    others.into_iter().for_each(cluster::crash);
    assert_intact(&files).await;
}
