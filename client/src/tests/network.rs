//! Transfers over broken, slow and long links.

use std::time::Duration;

use gabion_protocol::ServerId;
use gabion_protocol::net::Progress;
use gabion_protocol::paths::PathTest;

use super::fakes::{CHUNK, Cluster, Mood};
use super::waiting::{cancel_when, until};
use super::writes::{assert_stored, content, path, upload, upload_from_file};
use crate::policy::latency::HEDGE_DELAY_MAX;
use crate::{Client, Config, CreateOptions};
use gabion_protocol::paths::outlier;

fn connections(cluster: &Cluster) -> Vec<usize> {
    cluster
        .state
        .lock()
        .servers
        .values()
        .map(|server| server.connections.len())
        .collect()
}

/// Returns a client that takes the cluster for distant.
async fn distant_client(cluster: &Cluster, memory_mib: u64) -> Client {
    client_at(cluster, Duration::from_millis(100), memory_mib).await
}

/// Returns a client whose timeouts are as long as any distance can make them.
async fn very_distant_client(cluster: &Cluster) -> Client {
    client_at(cluster, Duration::from_secs(3600), 512).await
}

async fn client_at(cluster: &Cluster, distance: Duration, memory_mib: u64) -> Client {
    let config = Config {
        memory_bytes_max: memory_mib << 20,
        ..cluster.config()
    };
    let client = Client::connect(config).await.unwrap();
    client.state.servers.pretended_distance.set(distance).unwrap();
    client
}

#[gabion_simulated_kernel::test]
async fn a_broken_hop_costs_one_attempt_and_no_replica() {
    for (servers, second) in [(3, [1, 3, 2]), (5, [3, 4, 5])] {
        for len in [1000, 200_000] {
            let cluster = Cluster::start(1, servers).await;
            cluster.state.lock().cut = vec![[1, 2]];
            let (client, bytes) = (cluster.client().await, content(len));
            upload(&client, &bytes).await.unwrap();
            assert_eq!(assert_stored(&cluster, &client, &bytes).await, 3);
            assert_eq!(cluster.state.lock().chains, [[1, 2, 3], second]);
        }
    }
}

#[gabion_simulated_kernel::test]
async fn pooled_chunks_get_around_a_broken_hop() {
    for cut in [[1, 2], [1, 3], [2, 3]] {
        let cluster = Cluster::start(1, 3).await;
        let client = cluster.client().await;
        let options = CreateOptions {
            length_hint: Some(1),
            replace: true,
            ..CreateOptions::default()
        };
        for number in 0..20 {
            cluster.state.lock().cut.extend((number == 10).then_some(cut));
            let mut writer = client.create(&path(), options.clone()).await.unwrap();
            writer.write(b"x").await.unwrap();
            assert!(!writer.finish().await.unwrap().degraded);
        }
        assert!(cluster.state.lock().chains.len() <= 21);
    }
}

#[gabion_simulated_kernel::test]
async fn the_error_names_the_hop_if_no_chain_works() {
    let cluster = Cluster::start(1, 2).await;
    cluster.state.lock().cut = vec![[1, 2]];
    let client = cluster.impatient_client().await;
    let report = upload(&client, b"x").await.unwrap_err().report();
    let [from, to] = [1, 2].map(|id| client.state.servers.label(ServerId(id)));
    assert!(report.contains(&format!("from {from} to {to}")), "{report}");
}

#[gabion_simulated_kernel::test]
async fn servers_that_only_the_client_cannot_reach_move_down_the_chain() {
    let cluster = Cluster::start(1, 3).await;
    (1..=2).for_each(|id| cluster.server(id, |server| server.ignores_client = true));
    let client = cluster.client().await;
    assert!(!upload(&client, b"x").await.unwrap().degraded);
    assert_eq!(cluster.state.lock().chains, [[3, 1, 2]]);
}

#[gabion_simulated_kernel::test]
async fn a_lost_connection_is_replaced_without_blaming_its_server() {
    let cluster = Cluster::start(1, 3).await;
    cluster.server(1, |server| server.write_delay = Duration::from_secs(3600));
    let client = cluster.client().await;
    let breaking = async {
        until("the write has arrived", || !cluster.state.lock().chains.is_empty()).await;
        cluster.server(1, |server| server.connections[0].close());
    };
    let (entry, ()) = tokio::join!(upload(&client, b"x"), breaking);
    assert!(!entry.unwrap().degraded);
    assert_eq!(cluster.state.lock().chains, [[1, 2, 3], [2, 3, 1]]);
}

#[gabion_simulated_kernel::test]
async fn a_stream_leaves_a_narrow_server_and_is_aborted() {
    let cluster = Cluster::start(1, 4).await;
    cluster.server(2, |server| server.is_narrow = true);
    let client = cluster.client().await;
    let finding = async {
        until("the stream is open", || !cluster.state.lock().chains.is_empty()).await;
        client.state.servers.mark_slow(ServerId(2));
    };
    let bytes = content(200_000);
    assert!(!tokio::join!(upload(&client, &bytes), finding).0.unwrap().degraded);
    assert_eq!(cluster.state.lock().chains, [[1, 2, 3], [1, 3, 4]]);
    until("the first stream is aborted", || cluster.state.lock().aborted > 0).await;
}

#[gabion_simulated_kernel::test]
async fn a_small_write_leaves_a_slow_server_without_probing_its_chain() {
    let cluster = Cluster::start(1, 4).await;
    cluster.server(1, |server| server.write_delay = Duration::from_secs(3600));
    let client = very_distant_client(&cluster).await;
    let finding = async {
        until("the write has arrived", || !cluster.state.lock().chains.is_empty()).await;
        client.state.servers.mark_slow(ServerId(1));
    };
    assert!(!tokio::join!(upload(&client, b"x"), finding).0.unwrap().degraded);
    assert_eq!(cluster.state.lock().chains, [[1, 2, 3], [2, 3, 4]]);
    assert_eq!(connections(&cluster), [1, 1, 0, 0]);
}

#[gabion_simulated_kernel::test]
async fn a_small_write_keeps_a_slow_server_that_it_needs() {
    let cluster = Cluster::start(1, 3).await;
    let client = very_distant_client(&cluster).await;
    client.state.servers.mark_slow(ServerId(1));
    assert!(!upload(&client, b"x").await.unwrap().degraded);
    assert_eq!(cluster.state.lock().chains.len(), 1);
}

#[gabion_simulated_kernel::test]
async fn a_distant_client_transfers_files_and_pipes_whole() {
    let bytes = content(9 * CHUNK as usize + 5);
    for (is_file, memory_mib, window_mib) in [
        (true, 512, 4),
        (false, 512, 4),
        (true, 512, 1),
        (true, 0, 4),
        (false, 4, 1),
    ] {
        let cluster = Cluster::start(1, 3).await;
        cluster.server(1, |server| server.window_bytes = window_mib << 20);
        let client = distant_client(&cluster, memory_mib).await;
        match is_file {
            true => upload_from_file(&client, &bytes).await.unwrap(),
            false => upload(&client, &bytes).await.unwrap(),
        };
        assert_eq!(assert_stored(&cluster, &client, &bytes).await, 3);
        assert!(client.read(&path()).await.unwrap() == bytes);
    }
}

#[gabion_simulated_kernel::test]
async fn the_clients_memory_limits_the_chunks_in_flight() {
    let bytes = content(12 * CHUNK as usize);
    for (memory_mib, opened) in [(512, 8), (72, 3)] {
        let cluster = Cluster::start(1, 3).await;
        cluster.server(1, |server| server.is_narrow = true);
        let client = distant_client(&cluster, memory_mib).await;
        // The client probes the other servers once its streams have stalled.
        cancel_when(
            upload_from_file(&client, &bytes),
            "the upload stalls with the expected streams",
            || {
                let (connections, state) = (connections(&cluster), cluster.state.lock());
                connections[2] > 0 && connections[0] > opened && (state.chains.len(), state.aborted) == (opened, 0)
            },
        )
        .await;
    }
}

#[gabion_simulated_kernel::test]
async fn a_distant_reader_opens_several_connections_to_one_server() {
    let (cluster, bytes) = (Cluster::start(1, 1).await, content(12 * CHUNK as usize));
    upload(&distant_client(&cluster, 512).await, &bytes).await.unwrap();
    let reader = distant_client(&cluster, 512).await;
    assert!(reader.read(&path()).await.unwrap() == bytes);
    // The connection for a probe of the writer may be accepted after its upload has ended.
    let (incarnation, state) = (reader.state.masters.dialer().incarnation, cluster.state.lock());
    let accepted = state.servers[&ServerId(1)].connections.iter();
    let of_reader = accepted.filter(|connection| connection.peer().introduction.incarnation == incarnation);
    assert_eq!(of_reader.count(), 8);
}

#[gabion_simulated_kernel::test]
async fn a_paused_process_is_not_a_slow_link() {
    let cluster = Cluster::start(1, 3).await;
    cluster.server(2, |server| server.mood = Mood::Hung);
    let (client, ids) = (cluster.client().await, [1, 2, 3].map(ServerId));
    client.state.servers.test_speed(&client.state.masters, &ids).await;
    assert_eq!(client.state.servers.slow_among(&ids), None);
}

#[gabion_simulated_kernel::test]
async fn a_distant_server_is_noticed_before_its_handshake_ends() {
    let cluster = Cluster::start(1, 1).await;
    let (client, test) = (client_at(&cluster, Duration::ZERO, 512).await, PathTest::default());
    let delay = || {
        client
            .state
            .servers
            .delay(&client.state.masters, ServerId(1), &test, Duration::MAX)
    };
    assert_eq!(delay(), Duration::ZERO);
    test.observer()(Progress::Unanswered);
    until("the server stands out", || {
        outlier(&[Duration::ZERO, delay()]) == Some(1)
    })
    .await;
}

#[gabion_simulated_kernel::test]
async fn a_distant_writer_does_not_probe_a_chain_within_its_round_trip() {
    let cluster = Cluster::start(1, 3).await;
    cluster.server(1, |server| server.write_delay = 2 * HEDGE_DELAY_MAX);
    upload(&very_distant_client(&cluster).await, b"x").await.unwrap();
    assert_eq!(connections(&cluster), [1, 0, 0]);
}

#[gabion_simulated_kernel::test]
async fn small_reads_of_a_distant_client_stay_on_one_connection() {
    let cluster = Cluster::start(1, 3).await;
    upload(&cluster.client().await, &content(12 * CHUNK as usize))
        .await
        .unwrap();
    let reader = very_distant_client(&cluster).await.open(&path()).await.unwrap();
    for chunk in 0..12 {
        reader.read_at(chunk * CHUNK, 1).await.unwrap();
    }
    assert!(cluster.state.lock().servers.values().any(|server| server.reads == 12));
}

#[gabion_simulated_kernel::test]
async fn single_reads_widen_the_window_only_if_they_are_large() {
    let cluster = Cluster::start(1, 1).await;
    upload(&cluster.client().await, &content(1 << 20)).await.unwrap();
    let reader = very_distant_client(&cluster).await.open(&path()).await.unwrap();
    for (length, window) in [(1000, 8), (1 << 20, 11), (1 << 20, 14)] {
        reader.read_at(0, length).await.unwrap();
        assert_eq!(reader.reads_in_flight(), window);
    }
}
