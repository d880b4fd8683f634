//! A master fails, and no operation does.

use std::time::Duration;

use gabion_client::Role;
use gabion_simulated_kernel::{self as kernel, Host, Link, disk};

use super::steps::{
    Load, all_hosts, await_successor, cut, heal, make_leader, masters_except, metrics, mkdir, names_in_root,
};
use crate::cluster::{self, Shape};
use crate::faults::network::set_links;
use crate::scenarios::data::steps::{DEADLINE, assert_clean, await_leader, form};
use crate::workload::{path, put};
use crate::{run, trace};

/// Applies `fault` to two leaders in turn, under load.
async fn fail_leaders(fault: impl Fn(Host)) {
    form::<3>(&[]).await;
    let load = Load::start().await;
    for _ in 0..2 {
        let old = await_leader().await;
        let term = metrics(old).term;
        fault(old);
        await_successor(old).await;
        load.await_progress().await;
        heal().await;
        assert!(metrics(old).term > term, "no election took place");
    }
    load.assert_unnoticed().await;
}

pub(super) async fn a_crashed_leader_is_not_noticed() {
    fail_leaders(cluster::crash).await;
}

/// The connections to the leader stay open, and TCP would take minutes to give them up.
pub(super) async fn a_leader_that_is_cut_off_silently_is_not_noticed() {
    fail_leaders(|leader| cut(leader, &all_hosts())).await;
}

/// Clients keep asking a leader that has been replaced without knowing it.
pub(super) async fn a_leader_that_only_clients_reach_is_not_noticed() {
    fail_leaders(|leader| cut(leader, &cluster::masters())).await;
}

/// Three of five masters reach each other, but one of them still hears the leader. The leader must fall silent to free its vote.
pub(super) async fn a_leader_that_only_one_other_hears_is_replaced() {
    cluster::form(Shape {
        masters: 5,
        ..Shape::default()
    })
    .await;
    mkdir("/before").await;
    let old = await_leader().await;
    let others = masters_except(old);
    cut(others[0], &all_hosts());
    cut(old, &others[2..]);
    await_successor(old).await;
    mkdir("/meanwhile").await;
    heal().await;
    assert_eq!(names_in_root().await, ["before", "meanwhile"]);
}

/// The followers still receive heartbeats, so the leader itself has to hand over.
pub(super) async fn a_leader_whose_disk_hangs_is_replaced() {
    form::<3>(&[]).await;
    let load = Load::start().await;
    let (old, hangs_until) = (await_leader().await, kernel::now() + Duration::from_secs(10));
    disk::set_faults(
        &cluster::dir(old),
        disk::Faults {
            hangs_until,
            ..disk::Faults::default()
        },
    );
    await_successor(old).await;
    load.await_progress().await;
    let left = hangs_until.checked_sub(kernel::now());
    tokio::time::sleep(left.expect("the clients do not wait for the disk")).await;
    heal().await;
    load.assert_unnoticed().await;
}

/// A follower stays down until the log entries that it needs are gone. It catches up under load, and can then lead.
pub(super) async fn a_follower_catches_up_by_snapshot() {
    form::<3>(&["raft.snapshot_every=50", "raft.keep_log=5"]).await;
    let load = Load::start().await;
    let leader = await_leader().await;
    let follower = masters_except(leader)[0];
    let had = metrics(follower).last_log;
    cluster::crash(follower);
    run::until("the leader has removed the entries", DEADLINE, async || {
        metrics(leader).purged > had + 1
    })
    .await;
    let needed = metrics(leader).applied;
    cluster::start(follower);
    run::until("the follower has caught up", DEADLINE, async || {
        metrics(follower).applied > needed
    })
    .await;
    assert!(
        trace::counted("installed a raft snapshot") > 0,
        "the follower needed no snapshot"
    );
    make_leader(follower).await;
    load.assert_unnoticed().await;
}

/// The reply to a command is lost, and the leader crashes before the retry. Each command would fail if it ran again.
pub(super) async fn a_command_runs_once_across_a_failover() {
    form::<3>(&[]).await;
    put(&cluster::admin(), &path("/f"), b"1")
        .await
        .expect("the cluster is healthy");
    for (round, expected) in [&["d", "f"][..], &["d", "g"], &["d"]].into_iter().enumerate() {
        let sender = cluster::add_client(&format!("sender{round}"), move || async move {
            let client = cluster::connect(cluster::client_config(Role::Client, "sender")).await;
            set_links(
                &cluster::masters(),
                &[Host::current()],
                Link {
                    is_cut: true,
                    ..Link::default()
                },
            );
            let done = match round {
                0 => client.create_dir(&path("/d")).await.map(drop),
                1 => client.move_to(&path("/f"), &path("/g")).await.map(drop),
                _ => client.delete(&path("/g")).await.map(drop),
            };
            done.expect("the retry gets the first reply");
        });
        run::until("the command has run", DEADLINE, async || {
            names_in_root().await == expected
        })
        .await;
        assert!(sender.is_up(), "the reply was not lost");
        // After a mere crash, the leader's kernel would still deliver the reply.
        cluster::cut_power(await_leader().await);
        set_links(&cluster::masters(), &[sender], Link::default());
        cluster::finished(sender).await;
        heal().await;
        assert_eq!(names_in_root().await, expected);
    }
    assert_clean().await;
}
