//! Many writers append to one file. Each record appears at most once, and at the offset that its writer was given.

use std::time::Duration;

use futures_util::future::join_all;
use gabion_client::{ErrorCode, File};
use gabion_simulated_kernel::{Host, Link};
use tokio::time::sleep;

use super::steps::{
    DEADLINE, NO_DETECTION, all_servers, assert_clean, await_leader, connect, form, form_with_one_master, start_all,
};
use crate::cluster;
use crate::data::content::{KIB, MIB};
use crate::data::records;
use crate::data::replicas::Rows;
use crate::faults::network::set_links;
use crate::workload::path;

/// Creates the file, and returns sixteen writers that share four clients.
async fn open_writers(wait: Duration) -> Vec<File> {
    records::prepare().await;
    let mut writers = Vec::new();
    for _ in 0..4 {
        let client = connect(|config| config.wait = wait).await;
        for _ in 0..4 {
            writers.push(client.open_file(&path(records::PATH)).await.expect("the file exists"));
        }
    }
    writers
}

/// Lets all writers append a few records concurrently. The first writer's are the shortest, or too long to share a chunk.
async fn append_all(writers: &[File]) {
    join_all(writers.iter().enumerate().map(async |(number, writer)| {
        let lengths = match number {
            0 => [0, 128 * KIB, 0],
            1 => [(); 3].map(|()| fastrand::usize(..100 * KIB)),
            _ => [4 * KIB; 3],
        };
        for length in lengths {
            records::append(writer, length).await.expect("no append fails");
        }
    }))
    .await;
}

/// Returns the first server of the chain that received the latest record.
async fn head() -> Host {
    let (_, extents) = cluster::admin()
        .locate(&path(records::PATH))
        .await
        .expect("the file exists");
    Rows::read().await.hosts[&extents.last().expect("it has records").replicas[0].server]
}

pub(super) async fn every_record_appears_once_while_servers_fail() {
    form::<4>(NO_DETECTION).await;
    let writers = open_writers(DEADLINE).await;
    append_all(&writers).await;
    let append_during = async |fail: fn(Host), victim: Host| {
        let strike = async {
            // The other writers are in the middle of their appends when this one is acknowledged.
            records::append(&writers[2], KIB).await.expect("the cluster is healthy");
            fail(victim);
            records::check().await;
        };
        let (largest, ..) = tokio::join!(records::append(&writers[0], 4 * MIB - 4), append_all(&writers), strike);
        largest.expect("no append fails");
        victim.resume();
        start_all().await;
        append_all(&writers).await;
    };
    append_during(cluster::crash, await_leader().await).await;
    append_during(cluster::crash, head().await).await;
    append_during(Host::hang, head().await).await;
    records::check().await;
    assert_clean().await;
}

/// The requests arrive, but no reply does until the writers have given up.
pub(super) async fn a_record_of_unknown_outcome_appears_at_most_once() {
    form_with_one_master::<3>(&[]).await;
    let writers = open_writers(Duration::from_secs(2)).await;
    let length = async || {
        cluster::admin()
            .stat(&path(records::PATH))
            .await
            .expect("the file exists")
            .length
    };
    let cut_replies = |is_cut| {
        set_links(
            &all_servers(),
            &[Host::current()],
            Link {
                is_cut,
                ..Link::default()
            },
        )
    };
    for _ in 0..2 {
        append_all(&writers).await;
        let before = length().await;
        cut_replies(true);
        let results = join_all(writers.iter().map(|writer| records::append(writer, KIB))).await;
        let codes = Vec::from_iter(
            results
                .into_iter()
                .map(|result| result.expect_err("no reply arrives").code()),
        );
        assert!(codes.contains(&ErrorCode::OutcomeUnknown), "{codes:?}");
        cut_replies(false);
        // Delayed packets arrive with their next retransmission.
        sleep(Duration::from_secs(10)).await;
        assert!(length().await > before, "no record was stored without a reply");
        records::check().await;
    }
    append_all(&writers).await;
    records::check().await;
    assert_clean().await;
}
