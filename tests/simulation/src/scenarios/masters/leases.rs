//! A leader that has been replaced must not answer reads from its old state.

use std::time::Duration;

use futures_util::future::join_all;
use gabion_client::ErrorCode;
use gabion_protocol::net::Connection;
use gabion_simulated_kernel::Host;
use tokio::time::sleep;

use super::steps::{Load, await_successor, cut, heal, make_leader, mkdir};
use crate::cluster;
use crate::masters::witness::{dial, stat};
use crate::scenarios::data::steps::{await_leader, form};
use crate::workload::path;

/// Connects to `leader`, and checks that it answers reads.
async fn connect(leader: Host) -> Connection {
    let connection = dial(leader).await.expect("the leader accepts connections");
    let answer = stat(&connection, &path("/absent")).await;
    assert_eq!(answer.err().map(|error| error.code), Some(ErrorCode::NotFound));
    connection
}

/// Asks a former leader for two seconds about a `directory` that it cannot know. It must refuse every question.
async fn assert_refuses(connection: &Connection, directory: &str) {
    join_all((0..100).map(|number| async move {
        sleep(Duration::from_millis(20) * number).await;
        let error = stat(connection, &path(directory))
            .await
            .expect_err("the former leader is cut off");
        assert_ne!(error.code, ErrorCode::NotFound, "the former leader served a stale read");
    }))
    .await;
}

/// Stops the leader with `pause`. When it wakes up, it receives questions before any message from the other masters.
async fn pause_leaders(pause: impl Fn(Host)) {
    form::<3>(&[]).await;
    let load = Load::start().await;
    for directory in ["/first", "/second"] {
        let old = await_leader().await;
        let connection = connect(old).await;
        pause(old);
        cut(old, &cluster::masters());
        await_successor(old).await;
        load.await_progress().await;
        mkdir(directory).await;
        tokio::join!(assert_refuses(&connection, directory), async {
            sleep(Duration::from_millis(100)).await;
            old.resume();
            // The first connection does not outlast a suspend.
            assert_refuses(&dial(old).await.expect("the master has woken up"), directory).await;
        });
        heal().await;
    }
    load.assert_unnoticed().await;
}

pub(super) async fn a_leader_that_hung_serves_nothing_old() {
    pause_leaders(Host::hang).await;
}

/// The leader's monotonic clock stands still, so its lease looks fresh.
pub(super) async fn a_leader_that_was_suspended_serves_nothing_old() {
    pause_leaders(Host::suspend).await;
}

/// Masters get new settings one by one. The others can then elect a successor long before the leader's own lease ends.
pub(super) async fn a_leader_with_a_longer_lease_serves_nothing_old() {
    form::<3>(&[]).await;
    let slow = cluster::masters()[0];
    cluster::stop(slow).await;
    cluster::set(slow, "raft.heartbeat=500ms");
    for directory in ["/first", "/second"] {
        heal().await;
        make_leader(slow).await;
        let connection = connect(slow).await;
        cut(slow, &cluster::masters());
        await_successor(slow).await;
        mkdir(directory).await;
        let claims_to_lead = cluster::raft(slow).is_some_and(|raft| raft.is_established_leader());
        assert!(
            claims_to_lead,
            "the lease has already ended, so the scenario tests nothing"
        );
        assert_refuses(&connection, directory).await;
    }
}
