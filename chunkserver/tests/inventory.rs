//! What a running server tells of its replicas: digests of all of them in time, lists where a leader asks, and how often it
//! refused an overruled leader.

#![allow(clippy::unwrap_used, reason = "the helpers of tests are tests too")]

use crate::common::cluster::{TestCluster, until};
use crate::common::{chunk, content, new_chunk, put_small};
use gabion_protocol::ids::MasterId;
use gabion_protocol::inventory::{Bucket, Digests};
use gabion_protocol::messages::master::{BucketRequest, Order};
use gabion_protocol::{Epoch, ServerId};

fn epoch(term: u64) -> Option<Epoch> {
    let leader = MasterId(1);
    Some(Epoch { term, leader })
}

#[gabion_simulated_kernel::test]
async fn digests_of_all_replicas_go_by_in_sixteen_reports_and_a_bucket_is_listed_when_asked() {
    let cluster = TestCluster::start(1).await;
    let (node, script) = (&cluster.nodes[0], &cluster.master.script);
    let mut digests = Digests::default();
    for number in [1, 2, 5000, 70_000] {
        put_small(&node.store, &new_chunk(number), &content(number, 500))
            .await
            .unwrap();
        digests.add(chunk(number), new_chunk(number).replica);
    }
    // The next report may have been prepared before the last chunk was stored.
    let first = script.lock().inventories.len() + 1;
    let reported = || {
        let script = script.lock();
        let reports = script.inventories.iter().skip(first);
        let reports: Vec<_> = reports.filter(|report| !report.digests.is_empty()).take(16).collect();
        let mut reported = vec![None; usize::from(gabion_protocol::inventory::BUCKETS)];
        for report in &reports {
            for (at, digest) in (usize::from(report.first)..).zip(&report.digests) {
                reported[at] = Some(u64::from_be_bytes(*digest));
            }
        }
        (reports.len() == 16).then_some(reported)
    };
    until("sixteen reports have arrived", || reported().is_some()).await;
    let expected: Vec<_> = Bucket::all().map(|bucket| Some(digests.of(bucket))).collect();
    assert_eq!(reported().unwrap(), expected);
    let ask = BucketRequest {
        bucket: Bucket::of(chunk(1)).number(),
        after: Some(chunk(1)),
        number: 77,
    };
    script.lock().list = Some(ask);
    until("the bucket is listed", || !script.lock().pages.is_empty()).await;
    let page = script.lock().pages[0].clone();
    assert_eq!(page.ask, ask);
    assert_eq!(
        (page.replicas, page.more),
        (vec![(chunk(2), new_chunk(2).replica)], false)
    );
    assert!(page.quiet_ms > 100, "nothing has changed since");
    let last = script.lock().inventories.last().cloned().unwrap();
    assert_eq!(
        (last.replicas, last.highest, last.complete),
        (4, Some(chunk(70_000)), true)
    );
}

/// An overruled leader's orders are refused, and that is reported to the next one.
#[gabion_simulated_kernel::test]
async fn orders_of_an_overruled_leader_are_refused_and_counted() {
    let cluster = TestCluster::start(1).await;
    let (node, script) = (&cluster.nodes[0], &cluster.master.script);
    put_small(&node.store, &new_chunk(1), &content(1, 500)).await.unwrap();
    let heartbeats = {
        let mut locked = script.lock();
        locked.epoch = epoch(100);
        locked.heartbeats
    };
    until("the new leader was followed", || {
        script.lock().heartbeats > heartbeats + 3
    })
    .await;
    let refused = || script.lock().inventories.last().map(|report| report.refused);
    until("it is obeyed", || refused() == Some(0)).await;
    let drop = Order::Drop {
        chunk: chunk(1),
        replica: new_chunk(1).replica,
    };
    let heartbeats = {
        let mut locked = script.lock();
        locked.epoch = epoch(99);
        locked.orders.insert(ServerId(1), vec![drop]);
        locked.heartbeats
    };
    until("some heartbeats are answered", || {
        script.lock().heartbeats > heartbeats + 3
    })
    .await;
    assert_eq!(node.store.load().chunks, 1, "nothing was dropped");
    script.lock().orders.clear();
    script.lock().epoch = epoch(100);
    until("it is counted", || refused().is_some_and(|refused| refused >= 2)).await;
}
