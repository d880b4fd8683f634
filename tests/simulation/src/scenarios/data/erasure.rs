//! Servers fail while stripes are built, read and decoded. A file must always survive the loss of two servers.

use std::collections::BTreeSet;
use std::time::Duration;

use gabion_protocol::erasure::Scheme;
use gabion_protocol::messages::data::ReplicaCheck;
use gabion_protocol::messages::master::ErasureUsage;
use tokio::time::sleep;

use super::steps::*;
use crate::data::content::MIB;
use crate::data::replicas::await_redundancy;
use crate::workload::path;
use crate::{cluster, run, trace};

/// A length that yields three data shards, the last of which ends in the middle of a block.
const THREE_SHARDS: usize = 3 * MIB - 70_001;

async fn set_policy() {
    let (operator, scheme) = (cluster::admin().operator(), Scheme::try_from((3, 2)).ok());
    let policy = operator
        .set_erasure_policy(&path("/cold"), scheme, Duration::ZERO, false)
        .await;
    policy.expect("there are enough chunkservers");
}

async fn usage() -> ErasureUsage {
    let usage = cluster::admin().operator().erasure_usage(&path("/cold")).await;
    usage.expect("the masters answer").1
}

async fn await_encoded() {
    run::until("the file is encoded", DEADLINE, async || {
        usage().await.encoded == THREE_SHARDS as u64
    })
    .await;
}

/// Returns a file of one stripe, whose replicas are gone.
async fn encoded_file() -> File {
    let file = File::upload("/cold/file", THREE_SHARDS).await;
    set_policy().await;
    await_encoded().await;
    await_stored(5).await;
    file
}

pub(super) async fn lost_data_and_parity_are_rebuilt() {
    form::<7>(&[]).await;
    let file = encoded_file().await;
    let before = file.holders().await;
    assert_eq!(BTreeSet::from_iter(&before).len(), 5);
    cluster::retire(before[2]);
    cluster::retire(before[4]);
    file.assert_intact().await;
    await_redundancy().await;
    let after = file.holders().await;
    assert_eq!((after.len(), BTreeSet::from_iter(&after).len()), (5, 5));
    // Both rebuilt shards are now needed.
    after[..2].iter().copied().for_each(cluster::retire);
    file.assert_intact().await;
}

pub(super) async fn hung_servers_do_not_stop_a_read_of_a_stripe() {
    form::<5>(NO_DETECTION).await;
    let file = encoded_file().await;
    // The second server is the first proxy for the shard on the first.
    file.holders().await[..2].iter().for_each(|server| server.hang());
    file.assert_intact().await;
}

/// Encodes and decodes a file whose replicas are on c1 to c3. At each step, `fault` strikes, and its victims are restarted.
async fn interrupt_each_step(fault: impl AsyncFn()) {
    let [sources @ .., _, _] = form::<5>(&["timing.token=10s"]).await;
    let file = File::upload_to(&sources, "/cold/file", THREE_SHARDS).await;
    let strike = async || {
        fault().await;
        start_all().await;
    };
    // A server gets its instruction within half a second, and a shard takes two seconds to transfer.
    let strike_during_transfer = async |bytes_in_step: fn(ErasureUsage) -> u64| {
        sleep(Duration::from_secs(1)).await;
        assert_eq!(
            bytes_in_step(usage().await),
            THREE_SHARDS as u64,
            "the step has not ended"
        );
        strike().await;
    };

    limit_bandwidth(Some(500_000));
    set_policy().await;
    await_rows("encoding begins", |rows| {
        rows.chunks.values().any(|chunk| chunk.encoding().is_some())
    })
    .await;
    strike_during_transfer(|usage| usage.queued).await;
    run::until("the check begins", DEADLINE, async || {
        trace::counted("checking a new stripe") > 0
    })
    .await;
    strike_during_transfer(|usage| usage.queued).await;
    await_encoded().await;
    strike().await;
    await_stored(5).await;
    assert_survives_two_losses(&file).await;

    let operator = cluster::admin().operator();
    operator
        .clear_erasure_policy(&path("/cold"))
        .await
        .expect("the masters answer");
    operator.decode(&path("/cold")).await.expect("the masters answer");
    await_rows("decoding begins", |rows| {
        rows.chunks
            .values()
            .any(|chunk| chunk.stripe().is_some() && !chunk.replicas.is_empty())
    })
    .await;
    strike_during_transfer(|usage| usage.decoding).await;
    await_rows("the file is decoded", |rows| {
        rows.chunks.values().all(|chunk| chunk.stripe().is_none())
    })
    .await;
    strike().await;
    await_stored(3).await;
    assert_survives_two_losses(&file).await;
}

/// Also asserts that each data shard can be decoded from the others.
async fn assert_survives_two_losses(file: &File) {
    assert_clean().await;
    let client = cluster::admin();
    for stored in client.locate_stored(&file.path).await.expect("the file exists").1 {
        if let Some(proxy) = stored.proxies.first() {
            let (length, crc) = (stored.extent.chunk_length, stored.extent.chunk_crc);
            let decoded = client.operator().verify_replica(&stored.extent, proxy).await;
            assert_eq!(decoded.expect("the proxy answers"), ReplicaCheck::Good { length, crc });
        }
    }
    file.holders().await[..2].iter().copied().for_each(cluster::crash);
    file.assert_intact().await;
    start_all().await;
}

pub(super) async fn the_leader_crashes_at_each_step_of_a_stripe() {
    interrupt_each_step(async || _ = crash_leader().await).await;
}

/// Any of the three may be the one that is being read.
pub(super) async fn a_source_crashes_at_each_step_of_a_stripe() {
    interrupt_each_step(async || cluster::chunkservers()[..3].iter().copied().for_each(cluster::crash)).await;
}

pub(super) async fn a_target_crashes_at_each_step_of_a_stripe() {
    interrupt_each_step(async || cluster::crash(cluster::host("c4"))).await;
}

pub(super) async fn the_power_fails_at_each_step_of_a_stripe() {
    interrupt_each_step(async || all_servers().into_iter().for_each(cluster::cut_power)).await;
}

pub(super) async fn a_stripe_with_too_few_shards_is_unreadable_until_one_returns() {
    form_with_one_master::<5>(&[]).await;
    let file = encoded_file().await;
    let holders = file.holders().await;
    holders[1..4].iter().copied().for_each(cluster::crash);
    await_finding("CHUNKS_MISSING", Some(7)).await;
    let mut download = Download::start(&file).await;
    assert_fails(download.finish().await, 5, &["/cold/file"]);

    tokio::join!(file.assert_intact(), async {
        sleep(Duration::from_secs(3)).await;
        cluster::start(holders[3]);
    });
    await_finding("CHUNKS_MISSING", None).await;
    // Repair doubles up on the three servers, and spreads the shards again when the others return.
    await_finding("STRIPES_CROWDED", Some(8)).await;
    start_all().await;
    run::until("each shard has its own server", DEADLINE, async || {
        let holders = file.holders().await;
        holders.len() == 5 && BTreeSet::from_iter(holders).len() == 5
    })
    .await;
    await_stored(5).await;
    await_finding("STRIPES_CROWDED", None).await;
    assert_survives_two_losses(&file).await;
}
