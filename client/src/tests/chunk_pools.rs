//! Small files, whose chunks are granted ahead.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::future::join_all;
use gabion_protocol::checksum::crc;
use gabion_protocol::messages::master::{EditAction, Entry, Op};
use gabion_protocol::{ErrorCode, FsPath, ServerId};

use super::fakes::{Cluster, Mood};
use super::waiting::until;
use super::writes::content;
use crate::policy::latency::HEDGE_DELAY_MIN;
use crate::{Client, CreateOptions, Error};

/// Returns the path and the chain of the small file that `op` creates.
fn small_file(op: &Op) -> Option<(&FsPath, &[ServerId])> {
    let edit = op.edits().next()?;
    match &edit.action {
        EditAction::CreateFile { chunk: Some(chunk), .. } => Some((&edit.path, &chunk.seal.members)),
        _ => None,
    }
}

fn path(number: usize) -> FsPath {
    FsPath::parse(&format!("/f{number}")).unwrap()
}

async fn put(client: &Client, number: usize) -> Result<Entry, Error> {
    let bytes = content(1000 + number);
    let options = CreateOptions {
        length_hint: Some(bytes.len() as u64),
        ..CreateOptions::default()
    };
    let mut writer = client.create(&path(number), options).await?;
    writer.write(&bytes).await?;
    writer.finish().await
}

/// Every file is what was written, on as many servers as the masters know of.
async fn assert_all(cluster: &Cluster, client: &Client, numbers: std::ops::Range<usize>) {
    for number in numbers {
        let bytes = content(1000 + number);
        let (entry, extents) = client.locate(&path(number)).await.unwrap();
        assert_eq!((entry.length, entry.crc), (bytes.len() as u64, crc(&bytes)));
        let state = cluster.state.lock();
        for replica in &extents[0].replicas {
            assert_eq!(state.servers[&replica.server].chunks[&extents[0].chunk], bytes);
        }
        assert!(extents[0].replicas.len() >= 2);
    }
}

fn count(cluster: &Cluster, wanted: impl Fn(&Op) -> bool) -> usize {
    cluster.state.lock().ran.iter().filter(|op| wanted(op)).count()
}

#[gabion_simulated_kernel::test]
async fn many_small_files_cost_little_more_than_a_command_each() {
    let cluster = Cluster::start(1, 3).await;
    let client = cluster.client().await;
    put(&client, 0).await.unwrap();
    assert_eq!(cluster.state.lock().ran.len(), 2, "one alone takes a chunk for itself");
    assert!(
        cluster
            .state
            .lock()
            .chunk_pools
            .values()
            .all(|(open, _)| open.is_empty())
    );
    for group in 0..10 {
        let all = (1..=20).map(|n| put(&client, group * 20 + n));
        join_all(all).await.into_iter().collect::<Result<Vec<_>, _>>().unwrap();
    }
    assert_all(&cluster, &client, 0..201).await;
    assert_eq!(count(&cluster, |op| small_file(op).is_some()), 201);
    let opened = count(&cluster, |op| matches!(op, Op::OpenChunkPool { .. }));
    assert!(opened <= 25, "{opened} chunk pools for 201 files");
}

#[gabion_simulated_kernel::test]
async fn small_files_that_are_written_together_travel_together() {
    let cluster = Cluster::start(1, 3).await;
    let client = cluster.client().await;
    for number in 0..4 {
        put(&client, number).await.unwrap();
    }
    assert_eq!(
        cluster.state.lock().batches,
        (vec![], vec![]),
        "a lone file waits for no other"
    );
    let all = (4..204).map(|n| put(&client, n));
    join_all(all).await.into_iter().collect::<Result<Vec<_>, _>>().unwrap();
    assert_all(&cluster, &client, 0..204).await;
    assert_eq!(count(&cluster, |op| small_file(op).is_some()), 204);
    let (commands, chunks) = cluster.state.lock().batches.clone();
    for (what, batches) in [("commands", commands), ("chunks", chunks)] {
        let moved: usize = batches.iter().sum();
        assert!(moved >= 150 && moved >= 5 * batches.len(), "{what}: {batches:?}");
    }
}

/// They meet at its first server.
#[gabion_simulated_kernel::test]
async fn all_clients_use_the_same_servers_in_the_same_order() {
    let cluster = Cluster::start(1, 3).await;
    for number in 0..12 {
        put(&cluster.client().await, number).await.unwrap();
    }
    let state = cluster.state.lock();
    let chains = state.ran.iter().filter_map(|op| Some(small_file(op)?.1));
    assert_eq!(chains.collect::<BTreeSet<_>>().len(), 1);
}

/// Otherwise it would always wait for the longest hedge delay before it probes a chain.
#[gabion_simulated_kernel::test]
async fn a_client_that_never_reads_learns_from_its_writes_when_to_leave_a_hung_server() {
    let cluster = Cluster::start(1, 3).await;
    let client = cluster.client().await;
    let servers = &client.state.servers;
    (0..8).for_each(|_| servers.chain_answered(Duration::ZERO));
    assert_eq!(servers.chain_patience(), HEDGE_DELAY_MIN);
    // Slow answers raise the delay.
    (1..=3).for_each(|id| cluster.server(id, |server| server.write_delay = HEDGE_DELAY_MIN / 2));
    for number in 0..8 {
        put(&client, number).await.unwrap();
    }
    assert!(servers.chain_patience() > HEDGE_DELAY_MIN);
    cluster.server(1, |server| server.mood = Mood::Hung);
    assert!(put(&client, 8).await.unwrap().degraded);
}

/// Answers are lost, or the leader changes.
#[gabion_simulated_kernel::test]
async fn commands_of_a_batch_run_once_whatever_happens_to_it() {
    for trouble in 0..3 {
        let cluster = Cluster::start(2, 3).await;
        let client = cluster.client().await;
        put(&client, 0).await.unwrap();
        {
            let mut state = cluster.state.lock();
            match trouble {
                0 => state.lose_answers = 3,
                1 => state.swallow_answers = 2,
                _ => state.leader = 1,
            }
        }
        let all = join_all((1..60).map(|n| put(&client, n))).await;
        all.into_iter().collect::<Result<Vec<_>, _>>().unwrap();
        assert_all(&cluster, &client, 0..60).await;
        assert_eq!(count(&cluster, |op| small_file(op).is_some()), 60, "{trouble}");
    }
}

/// It has memory again a moment later, and there is no other server to take its place.
#[gabion_simulated_kernel::test]
async fn a_server_that_is_busy_for_a_moment_costs_no_replica() {
    let cluster = Cluster::start(1, 3).await;
    let client = cluster.client().await;
    for server in 1..=3 {
        cluster.server(server, |server| server.busy_writes = 3);
    }
    for entry in join_all((0..20).map(|n| put(&client, n))).await {
        assert!(!entry.unwrap().degraded);
    }
    let state = cluster.state.lock();
    let whole = |op: &Op| small_file(op).is_none_or(|(_, chain)| chain.len() >= 3);
    assert!(state.ran.iter().all(whole));
    assert!(
        state.servers.values().any(|server| server.busy_writes < 3),
        "it was busy"
    );
}

#[gabion_simulated_kernel::test]
async fn a_server_that_fails_costs_no_file() {
    let cluster = Cluster::start(1, 4).await;
    let client = cluster.client().await;
    for number in 0..20 {
        put(&client, number).await.unwrap();
    }
    cluster.server(1, |server| server.mood = Mood::Hung);
    join_all((20..40).map(|n| put(&client, n)))
        .await
        .into_iter()
        .collect::<Result<Vec<_>, _>>()
        .unwrap();
    cluster.kill_server(2);
    for number in 40..50 {
        put(&client, number).await.unwrap();
    }
    let state = cluster.state.lock();
    let late = state
        .ran
        .iter()
        .rev()
        .find_map(|op| Some(BTreeSet::from_iter(small_file(op)?.1.to_vec())));
    assert_eq!(late, Some(BTreeSet::from([ServerId(3), ServerId(4)])), "what is left");
}

#[gabion_simulated_kernel::test]
async fn lost_answers_and_refused_tokens_cost_no_file_and_make_none_twice() {
    let cluster = Cluster::start(3, 3).await;
    let client = cluster.client().await;
    for number in 0..10 {
        put(&client, number).await.unwrap();
    }
    cluster.state.lock().lose_answers = 3;
    cluster.server(1, |server| server.refuse_tokens = 2);
    join_all((10..30).map(|n| put(&client, n)))
        .await
        .into_iter()
        .collect::<Result<Vec<_>, _>>()
        .unwrap();
    assert_all(&cluster, &client, 0..30).await;
    let state = cluster.state.lock();
    let mut names: Vec<_> = state
        .ran
        .iter()
        .filter_map(|op| Some(small_file(op)?.0.to_string()))
        .collect();
    let all = names.len();
    names.sort();
    names.dedup();
    assert_eq!((names.len(), all), (30, 30), "each command ran once");
}

/// After a long sleep the masters have taken the chunks back.
#[gabion_simulated_kernel::test]
async fn a_chunk_pool_that_is_gone_is_replaced() {
    let cluster = Cluster::start(1, 3).await;
    let client = cluster.client().await;
    for number in 0..10 {
        put(&client, number).await.unwrap();
    }
    cluster.state.lock().chunk_pools.clear();
    for number in 10..30 {
        put(&client, number).await.unwrap();
    }
    assert_all(&cluster, &client, 0..30).await;
    let put_files = count(&cluster, |op| small_file(op).is_some());
    assert!(put_files <= 33, "{put_files} tries for 30 files");
}

#[gabion_simulated_kernel::test]
async fn what_is_not_used_is_given_back() {
    let cluster = Cluster::start(1, 3).await;
    let client = cluster.client().await;
    for number in 0..9 {
        put(&client, number).await.unwrap();
    }
    let open = |cluster: &Cluster| -> usize {
        let state = cluster.state.lock();
        state.chunk_pools.values().map(|(open, _)| open.len()).sum()
    };
    assert!(open(&cluster) > 0, "some are at hand");
    client.state.chunk_pools.release_idle();
    put(&client, 9).await.unwrap();
    assert!(open(&cluster) > 0, "they were used since");
    client.state.chunk_pools.release_idle();
    client.state.chunk_pools.release_idle();
    until("all chunks are given back", || open(&cluster) == 0).await;
    put(&client, 10).await.unwrap();
    assert_all(&cluster, &client, 0..11).await;
}

#[gabion_simulated_kernel::test]
async fn a_file_that_is_not_what_was_promised_is_stored_all_the_same() {
    let cluster = Cluster::start(1, 3).await;
    let client = cluster.client().await;
    for (number, len) in [(0, 0), (1, 99), (2, 131_072), (3, 131_073), (4, 3 << 20)] {
        let bytes = content(len);
        let options = CreateOptions {
            length_hint: Some(100),
            ..CreateOptions::default()
        };
        let mut writer = client.create(&path(number), options).await.unwrap();
        writer.write(&bytes).await.unwrap();
        let entry = writer.finish().await.unwrap();
        assert_eq!((entry.length, entry.crc), (len as u64, crc(&bytes)));
        assert_eq!(client.read(&path(number)).await.unwrap(), bytes);
    }
    let small = CreateOptions {
        length_hint: Some(100),
        ..CreateOptions::default()
    };
    let given_up = client.create(&path(9), small.clone()).await.unwrap();
    given_up.abort().await.unwrap();
    drop(client.create(&path(9), small).await.unwrap());
    assert_eq!(client.stat(&path(9)).await.unwrap_err().code(), ErrorCode::NotFound);
}

#[gabion_simulated_kernel::test]
async fn pools_are_used_up_while_the_masters_can_only_offer_a_server_that_has_failed() {
    let cluster = Cluster::start(1, 3).await;
    let client = cluster.client().await;
    cluster.kill_server(2);
    for number in 0..100 {
        put(&client, number).await.unwrap();
    }
    assert_all(&cluster, &client, 0..100).await;
    let opened = count(&cluster, |op| matches!(op, Op::OpenChunkPool { .. }));
    assert!(opened <= 30, "{opened} chunk pools for 100 files");
}

/// A chain of two cannot do without either server, so the writer would fail once for each chunk of the pool.
#[gabion_simulated_kernel::test]
async fn a_pool_is_given_up_when_such_a_server_fails_again() {
    let cluster = Cluster::start(1, 3).await;
    let client = cluster.client().await;
    let away = cluster.state.lock().servers.remove(&ServerId(3)).unwrap();
    put(&client, 0).await.unwrap();
    client.state.servers.failed(ServerId(2));
    for number in 1..20 {
        put(&client, number).await.unwrap();
    }
    cluster.state.lock().servers.insert(ServerId(3), away);
    client.state.servers.failed(ServerId(2));
    put(&client, 20).await.unwrap();
    assert_eq!(cluster.state.lock().servers[&ServerId(3)].chunks.len(), 1);
}

#[gabion_simulated_kernel::test]
async fn a_batch_that_its_writers_have_left_holds_up_no_other() {
    let cluster = Cluster::start(1, 4).await;
    let client = cluster.client().await;
    put(&client, 0).await.unwrap();
    let chain = cluster
        .state
        .lock()
        .ran
        .iter()
        .find_map(|op| Some(small_file(op)?.1.to_vec()));
    // Not the first of the chain: the writer would close its connection, which ends the batch anyway.
    cluster.server(chain.unwrap()[2].0, |server| server.mood = Mood::Hung);
    put(&client, 1).await.unwrap();
    assert!(client.state.chunk_batches.is_empty());
}
