//! How long uploads and downloads wait for failed chunkservers, and with how few replicas they succeed.

use std::time::Duration;

use futures_util::future::join_all;
use gabion_client::{CreateOptions, ErrorCode};
use gabion_protocol::messages::master::Health;
use gabion_simulated_kernel::Host;
use tokio::time::{Instant, sleep};

use super::steps::*;
use crate::data::content::{self, KIB, MIB};
use crate::faults::disks::chunk_files;
use crate::workload::path;
use crate::{cluster, run};

pub(super) async fn transfers_survive_the_failure_of_one_of_three_servers() {
    let servers = form_with_one_master::<3>(NO_DETECTION).await;
    for (victim, fail) in servers.into_iter().zip([cluster::crash, Host::hang]) {
        let file = File {
            path: path(&format!("/{victim}")),
            bytes: content::random(6 * MIB),
        };
        let (client, before) = (connect(|_| ()).await, chunk_files(victim).len());
        let mut upload = client
            .create(&file.path, CreateOptions::default())
            .await
            .expect("the name is free");
        upload
            .write(&file.bytes[..3 * MIB])
            .await
            .expect("the cluster is healthy");
        run::until("the upload reaches the victim", DEADLINE, async || {
            chunk_files(victim).len() > before
        })
        .await;
        fail(victim);
        upload.write(&file.bytes[3 * MIB..]).await.expect("two servers work");
        let entry = upload.finish().await.expect("two servers work");
        assert_eq!(
            (entry.length, entry.crc, entry.degraded),
            (file.bytes.len() as u64, crc32fast::hash(&file.bytes), true)
        );
        run::until("the masters count the missing replicas", DEADLINE, async || {
            operator()
                .status()
                .await
                .expect("the masters answer")
                .chunks
                .under_replicated
                > 0
        })
        .await;
        file.assert_intact().await;
        victim.resume();
        assert_clean().await;

        // The reader may prefer any of the servers.
        for server in servers {
            let mut download = Download::start(&file).await;
            fail(server);
            download.finish().await.expect("two servers work");
            server.resume();
            start_all().await;
        }
    }
}

pub(super) async fn an_upload_outlasts_a_pause_shorter_than_its_stall_timeout() {
    let [_, c2, _] = form_with_one_master(NO_DETECTION).await;
    let is_degraded = async |length: usize, stall_timeout: Option<Duration>| {
        let client = connect(|config| config.stall_timeout = stall_timeout.unwrap_or(config.stall_timeout)).await;
        let file = File::try_upload(&client, &format!("/{length}"), length, 3).await;
        file.expect("two servers work").entry().await.degraded
    };
    c2.hang();
    // A small file is written with one request, and a large one as a stream. Each file has its own order of the chain.
    let lengths = (0..4).flat_map(|number| [KIB + number, 2 * MIB + number]);
    let patient = join_all(lengths.map(|length| is_degraded(length, Some(Duration::from_secs(30)))));
    let (degraded, ()) = tokio::join!(patient, async {
        assert!(is_degraded(1, None).await, "the default timeout leaves the server out");
        // This outlasts the chunkservers' timeouts for each other.
        sleep(Duration::from_secs(8)).await;
        c2.resume();
    });
    assert_eq!(degraded, [false; 8]);
}

/// Asserts that an upload gives up in time, explains why with `words`, and leaves no file.
async fn assert_too_few_servers(words: &[&str]) {
    const WAIT: Duration = Duration::from_secs(5);
    let (client, began) = (connect(|config| config.wait = WAIT).await, Instant::now());
    let refused = File::try_upload(&client, "/refused", 1, 3).await;
    assert!(
        refused
            .as_ref()
            .is_err_and(|error| error.code() == ErrorCode::TooFewServers)
    );
    assert_fails(refused, 5, words);
    assert!(began.elapsed() < 2 * WAIT, "{:?}", began.elapsed());
    assert_fails(client.stat(&path("/refused")).await, 3, &[]);
}

pub(super) async fn one_replica_is_not_enough_unless_requested() {
    let [_, c2, c3] = form(&[SLOW_HEARTBEAT]).await;
    for server in [c2, c3] {
        cluster::crash(server);
        await_health(server, Health::Suspect).await;
    }
    // In the first round the masters give up first, and in the second round the client does.
    for wait in ["1s", "1h"] {
        operator()
            .change_setting("timing.placement_wait", Some(wait), true)
            .await
            .expect("the setting is valid");
        assert_too_few_servers(&["c2", "c3", "2 required"]).await;
    }
    File::try_upload(&cluster::admin(), "/one", 1, 1)
        .await
        .expect("one server is enough");
    cluster::start(c2);
    await_health(c2, Health::Alive).await;
    let file = File::upload("/two", 1).await;
    assert_eq!((file.entry().await.degraded, file.holders().await.len()), (true, 2));
}

/// The master waits for chunkservers longer than the client does, and no follower can confirm that it is running.
pub(super) async fn a_single_master_reports_too_few_servers() {
    form_with_one_master::<1>(&[]).await;
    assert_too_few_servers(&["2 required"]).await;
}
