//! The network of one master fails. A fault ends only after the work has succeeded, so no scenario can pass by waiting it out.

use std::time::Duration;

use gabion_client::{Entry, Error, MasterId};
use gabion_simulated_kernel::{Host, Link};

use super::links::{lose_large_packets, lose_packets, move_away};
use super::site::{Site, new_client};
use crate::cluster::{self, Machine};
use crate::faults::network::set_links;
use crate::scenarios::data::steps::{await_leader, form};
use crate::scenarios::masters::steps::{all_hosts, cut, heal, masters_except};
use crate::scenarios::reports::assert_fails;
use crate::workload::path;

fn cut_one_way(senders: &[Host], receivers: &[Host]) {
    set_links(
        senders,
        receivers,
        Link {
            is_cut: true,
            ..Link::default()
        },
    );
}

fn except(hosts: &[Host], excluded: &[Host]) -> Vec<Host> {
    hosts.iter().copied().filter(|host| !excluded.contains(host)).collect()
}

/// Looks up `name` with a new client that waits for `seconds`.
async fn stat(machine: &Machine, name: &'static str, seconds: u64) -> Result<Entry, Error> {
    let wait = Some(Duration::from_secs(seconds));
    machine
        .run(|_| async move { new_client(wait).await?.stat(&path(name)).await })
        .await
}

/// Checks that the leader gives way once, and is blamed with the finding `code`. `fault` receives the leader and all hosts.
async fn leader_gives_way(code: &str, fault: fn(Host, &[Host])) {
    let mut site = Site::start().await;
    let (old, all) = (await_leader().await, all_hosts());
    site.upload(0, move || fault(old, &all)).await;
    site.work_until_blamed(code, &old.to_string()).await;
    let id = MasterId(cluster::number(old));
    site.work_until("another leader", |overview| overview.leader != Some(id))
        .await;
    site.assert_recovers(1).await;
}

/// As [`leader_gives_way`], for a follower, whose fault must cause no election.
async fn follower_is_bypassed(code: &str, fault: fn(Host, &[Host])) {
    let mut site = Site::start().await;
    let (follower, all) = (masters_except(await_leader().await)[0], all_hosts());
    site.upload(0, move || fault(follower, &all)).await;
    site.work_until_blamed(code, &follower.to_string()).await;
    site.assert_recovers(0).await;
}

pub(super) async fn a_deaf_leader_is_replaced() {
    leader_gives_way("MASTER_DOWN", |leader, all| cut_one_way(all, &[leader])).await;
}

pub(super) async fn a_leader_that_no_client_reaches_gives_way() {
    leader_gives_way("PATH_BROKEN", |leader, _| cut(leader, &cluster::clients())).await;
}

pub(super) async fn a_leader_that_no_chunkserver_reaches_gives_way() {
    leader_gives_way("PATH_BROKEN", |leader, _| cut(leader, &cluster::chunkservers())).await;
}

pub(super) async fn a_leader_that_reaches_only_masters_gives_way() {
    leader_gives_way("PATH_BROKEN", |leader, all| {
        cut(leader, &except(all, &cluster::masters()))
    })
    .await;
}

pub(super) async fn a_distant_leader_gives_way() {
    leader_gives_way("SERVER_SLOW", move_away).await;
}

pub(super) async fn a_leader_that_loses_packets_gives_way() {
    leader_gives_way("PACKET_LOSS", lose_packets).await;
}

pub(super) async fn a_leader_that_loses_large_packets_gives_way() {
    leader_gives_way("PATH_BROKEN", lose_large_packets).await;
}

pub(super) async fn a_mute_follower_causes_no_election() {
    follower_is_bypassed("MASTER_DOWN", |follower, all| cut_one_way(&[follower], all)).await;
}

pub(super) async fn a_follower_that_no_client_reaches_is_named() {
    follower_is_bypassed("PATH_BROKEN", |follower, _| cut(follower, &cluster::clients())).await;
}

pub(super) async fn only_the_majority_works_when_the_network_splits() {
    let mut site = Site::start().await;
    let mut minority = ["u1", "c1", "c2"].map(cluster::host).to_vec();
    minority.push(await_leader().await);
    let majority = except(&all_hosts(), &minority);
    site.upload(1, move || minority.iter().for_each(|host| cut(*host, &majority)))
        .await;
    for number in 0..3 {
        site.download(1, number).await;
    }
    // The former leader must not claim that the new file does not exist.
    assert_fails(stat(&site.machines[0], "/file2", 2).await, 5, &[]);
    site.assert_recovers(1).await;
}

pub(super) async fn a_new_client_finds_the_leader_and_reports_truthfully_what_it_cannot_reach() {
    form::<3>(&[]).await;
    let machine = Machine::start("u1").await;
    // Each attempt to connect is answered only after the next one has begun.
    move_away(machine.host, &all_hosts());
    stat(&machine, "/", 60).await.expect("a distant client connects");
    heal().await;
    cut_one_way(&[machine.host], &[await_leader().await]);
    stat(&machine, "/", 60).await.expect("a follower relays");
    cut_one_way(&[machine.host], &cluster::masters());
    assert_fails(
        stat(&machine, "/", 2).await,
        5,
        &["UNREACHABLE", "no master can be reached"],
    );
}
