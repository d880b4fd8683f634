//! One test for each kind of fault. A fault ends only after the work has succeeded, so no test can pass by waiting it out.
//!
//! The faults that the simulation can inject also have scenarios, and run here only in `ops/test --long`.

use gabion_tests::network::Packets;
use gabion_tests::{Cluster, seconds};

use super::elections::Elections;
use super::faults::{CHUNKSERVERS, CLIENTS, Fault, MASTERS};
use super::site::{Site, require};
use crate::common::check_during;

/// Runs `scenario`, and checks that the cluster recovers and has changed its leader `changes` times.
fn run(changes: usize, scenario: impl FnOnce(&mut Site)) {
    let Some(mut site) = Site::start(Site::plan()) else {
        return;
    };
    site.assert_network_is_healthy();
    let (term, elections) = (site.cluster.status().term, Elections::from_now(&site.cluster));
    scenario(&mut site);
    site.assert_recovers();
    assert!(site.cluster.status().term >= term + changes as u64);
    // The first winner may lose to a rival that has stood at the same time.
    elections.assert_at_most(2 * changes, &site.cluster);
}

/// Checks that a leader with `fault` gives way once, and is blamed with the finding `code`.
fn leader_gives_way(fault: Fault<'_>, code: &str) {
    run(1, |site| {
        let old = site.cluster.wait_leader();
        let impairment = site.inject(&old, fault);
        site.work_until_blamed(code, &old);
        site.work_until(|site| require(site.cluster.wait_leader() != old, "the leader has not changed"));
        let elections = Elections::from_now(&site.cluster);
        assert!(impairment.has_fired());
        drop(impairment);
        site.await_no_blame();
        elections.assert_at_most(0, &site.cluster);
    });
}

/// Checks that work continues without an election while `victim` has `fault`, and that the finding `code` blames it.
fn is_bypassed(victim: impl FnOnce(&Cluster) -> String, fault: Fault<'_>, code: &str) {
    run(0, |site| {
        let victim = victim(&site.cluster);
        let impairment = site.inject(&victim, fault);
        site.work_until_blamed(code, &victim);
        site.work_until_fired(&impairment);
    });
}

fn chunkserver(_: &Cluster) -> String {
    "c1".to_owned()
}

#[test]
fn a_deaf_leader_is_replaced() {
    leader_gives_way(Fault::Deaf, "MASTER_DOWN");
}

#[test]
fn a_leader_that_no_client_reaches_gives_way() {
    leader_gives_way(Fault::CutFrom(&CLIENTS), "PATH_BROKEN");
}

#[test]
fn a_leader_that_no_chunkserver_reaches_gives_way() {
    leader_gives_way(Fault::CutFrom(&CHUNKSERVERS), "PATH_BROKEN");
}

#[test]
fn a_leader_that_reaches_only_masters_gives_way() {
    leader_gives_way(Fault::CutExcept(&MASTERS), "PATH_BROKEN");
}

#[test]
fn a_leader_that_accepts_no_new_connection_gives_way_even_for_one_client() {
    run(1, |site| {
        let old = site.cluster.wait_leader();
        let _impairment = Fault::Closed.inject(&site.cluster, &old);
        site.gabion("u1").args(["--wait", "60s", "stat", "/work"]).run().ok();
        assert_ne!(site.cluster.wait_leader(), old);
    });
}

#[test]
fn a_leader_that_cannot_dial_the_chunkservers_is_named_instead_of_them() {
    run(0, |site| {
        let leader = site.cluster.wait_leader();
        let _firewall = site
            .cluster
            .network()
            .filter(&[(&[&leader], &CHUNKSERVERS)], Packets::Opening);
        site.work_until(|site| {
            // Only the leader probes, and a stall of the test's machine can replace it.
            site.cluster.make_leader(&leader);
            let blamed = site.blamed()?;
            require(
                blamed == [("PATH_BROKEN".to_owned(), leader.clone())],
                &format!("{blamed:?}"),
            )
        });
    });
}

#[test]
fn a_follower_whose_raft_port_is_blocked_is_known_to_be_running() {
    run(0, |site| {
        let (follower, masters) = (site.cluster.follower(), site.cluster.status().masters);
        let member = masters
            .iter()
            .find(|master| format!("m{}", master.id) == follower)
            .unwrap();
        let port = member.raft_address.rsplit_once(':').unwrap().1.parse().unwrap();
        let _firewall = site
            .cluster
            .network()
            .filter(&[(&MASTERS, &[&follower])], Packets::ToPort(port));
        site.work_until(|site| {
            let health = site.operate("admin health").text();
            require(health.contains(&format!("{follower} is running, but")), &health)
        });
    });
}

#[test]
fn a_chunkserver_that_loses_large_packets_is_named() {
    is_bypassed(chunkserver, Fault::Mtu, "PATH_BROKEN");
}

#[test]
fn a_leader_that_loses_large_packets_gives_way() {
    leader_gives_way(Fault::Mtu, "PATH_BROKEN");
}

#[test]
fn a_distant_leader_gives_way() {
    leader_gives_way(Fault::Slow, "SERVER_SLOW");
}

#[test]
fn one_client_that_cannot_reach_the_leader_works_and_does_not_depose_it() {
    run(0, |site| {
        let leader = site.cluster.wait_leader();
        let _impairment = site.inject("u1", Fault::CutFrom(&[&leader]));
        site.work();
        // For a while, the followers now know this machine under two addresses.
        site.upload("u1", |cluster| cluster.network().renumber("u1"));
        site.work_past_eviction();
        site.work_until_blamed("CLIENT_NETWORK", &site.cluster.network().address("u1"));
    });
}

#[test]
fn a_mute_follower_causes_no_election() {
    is_bypassed(Cluster::follower, Fault::Mute, "MASTER_DOWN");
}

#[test]
fn a_follower_that_no_client_reaches_is_named() {
    is_bypassed(Cluster::follower, Fault::CutFrom(&CLIENTS), "PATH_BROKEN");
}

#[test]
fn a_follower_with_a_narrow_link_is_named() {
    is_bypassed(Cluster::follower, Fault::Narrow, "SERVER_SLOW");
}

#[test]
fn chains_avoid_a_broken_link_between_two_chunkservers() {
    run(0, |site| {
        // With four chunkservers in service, a chain soon includes the link.
        site.cluster.begin_maintenance(&["c5"]);
        let impairment = site.inject("c1", Fault::CutFrom(&["c2"]));
        site.work_until_blamed("PATH_BROKEN", "c1 and c2");
        site.work_until_fired(&impairment);
    });
}

#[test]
fn a_client_that_cannot_reach_two_chunkservers_uses_the_other_three() {
    run(0, |site| {
        let impairment = site.inject("u1", Fault::CutFrom(&["c1", "c2"]));
        site.work_until_blamed("CLIENT_NETWORK", &site.cluster.network().address("u1"));
        site.work_until_fired(&impairment);
        // The replicas that this client avoids are still intact.
        site.work_until(|site| {
            let chunks = site.gabion("u1").args(["chunks", "/work/file1", "/work/file2"]);
            let table = chunks.run().ok().text();
            require(!table.contains("(!)"), &table)
        });
    });
}

#[test]
fn a_chunkserver_that_loses_packets_is_named() {
    is_bypassed(chunkserver, Fault::Loss, "PACKET_LOSS");
}

#[test]
fn a_chunkserver_with_a_narrow_link_is_named() {
    is_bypassed(chunkserver, Fault::Narrow, "SERVER_SLOW");
}

#[test]
fn a_chunkserver_may_lose_power_without_closing_its_connections() {
    run(0, |site| {
        let impairment = site.upload("u1", |cluster| {
            let impairment = Fault::Cut.inject(cluster, "c1");
            cluster.kill("c1");
            impairment
        });
        site.work_until_blamed("SERVER_SUSPECT", "c1");
        drop(impairment);
        site.cluster.start("c1");
        site.work();
    });
}

#[test]
fn a_client_keeps_its_locks_when_a_firewall_forgets_busy_and_idle_connections() {
    const IDLE: u64 = 4;
    run(0, |site| {
        let impairment = site.inject("u1", Fault::Idle(seconds(IDLE)));
        site.work_until_fired(&impairment);
        site.work();
        check_during(&site.cluster, seconds(IDLE + 2), || std::thread::sleep(seconds(1)));
        site.work();
        site.work();
    });
}

#[test]
fn a_client_keeps_its_locks_when_its_address_changes() {
    run(0, |site| {
        site.upload("u1", |cluster| cluster.network().renumber("u1"));
        site.work_past_eviction();
    });
}

#[test]
fn only_the_majority_works_when_the_network_splits() {
    run(1, |site| {
        let old = site.cluster.wait_leader();
        let split = Fault::SplitWith(&["u1", "c1", "c2"]);
        let _impairment = site.upload("u2", |cluster| split.inject(cluster, &old));
        (1..=3).for_each(|number| site.download("u2", number));
        // The former leader must not claim that the new file does not exist.
        let stat = site.gabion("u1").args(["--wait", "2s", "stat", "/work/file3"]);
        stat.run().fails(5, &[]);
    });
}
