//! Servers advertise addresses at which clients cannot reach them.

use gabion_tests::proxy::Valve;
use gabion_tests::{Cluster, DEADLINE, until};

use super::{admin, assert_mentions, assert_readable, await_healthy, quick_to_suspect, upload};
use crate::operations::monitoring::http::shows;

/// Starts a cluster whose server `name` advertises an address at which nothing listens, and returns that address.
fn start_with_closed_port(cluster: &mut Cluster, name: &str) -> String {
    let address = cluster.spare_address(1);
    cluster.advertise(name, &address);
    cluster.start_all();
    cluster.wait_ready();
    address
}

#[test]
fn an_unreachable_chunkserver_is_named_and_avoided_until_its_port_opens() {
    let mut cluster = Cluster::plan().masters(1).chunkservers(4).prepare();
    let address = start_with_closed_port(&mut cluster, "c4");
    let finding = cluster.await_finding("ADDRESS_UNREACHABLE", 5);
    assert_eq!(finding["summary"], format!("1 server unreachable: c4 at {address}"));
    shows(&cluster, "c4", "/ready", 503, &[&address]);
    shows(&cluster, "c1", "/ready", 200, &[]);
    for number in 0..6 {
        upload(&cluster, &format!("/f{number}"), 3).ok();
    }
    // A client that had to abandon a chunk on c4 would have left a row there.
    let held = admin(&cluster, "server show c4 -o json").ok().json();
    assert_eq!((&held["copies"], &held["unsettled"]), (&0.into(), &0.into()), "{held}");

    let _open = Valve::new(cluster.runtime(), &address, &cluster.node("c4").address);
    await_healthy(&cluster);
    shows(&cluster, "c4", "/ready", 200, &[]);
}

#[test]
fn a_firewall_that_starts_to_drop_packets_is_noticed() {
    let mut cluster = quick_to_suspect().prepare();
    let valves = cluster.start_with_valves();
    cluster.assert_stored(upload(&cluster, "/f", 3));
    valves.close_after(0);
    until("all three are unreachable", DEADLINE, || {
        (cluster.await_finding("ADDRESS_UNREACHABLE", 5)["count"] == 3).then_some(())
    });
    valves.open();
    await_healthy(&cluster);
    assert_readable(&cluster, "/f");
}

#[test]
fn two_chunkservers_that_advertise_one_address_are_told_apart() {
    let mut cluster = Cluster::plan().masters(1).prepare();
    let address = cluster.node("c1").address.clone();
    cluster.advertise("c2", &address);
    cluster.start_all();
    cluster.wait_ready();
    let finding = cluster.await_finding("ADDRESS_UNREACHABLE", 5);
    assert_eq!(finding["subjects"], serde_json::json!([format!("c2 at {address}")]));
    assert_mentions(&finding, "details", &["this address is chunkserver c1"]);
}

#[test]
fn an_unreachable_client_address_of_a_master_is_named() {
    let mut cluster = Cluster::plan().prepare();
    let address = start_with_closed_port(&mut cluster, "m3");
    let finding = cluster.await_finding("ADDRESS_UNREACHABLE", 5);
    assert_mentions(&finding, "summary", &[&format!("m3 at {address}")]);
    shows(&cluster, "m3", "/ready", 503, &[&address]);
    // A stopped master is reported as down, and only as that.
    cluster.kill("m3");
    cluster.await_no_finding("ADDRESS_UNREACHABLE");
}

#[test]
fn addresses_that_only_this_machine_can_use_are_refused_or_questioned() {
    let cluster = Cluster::plan().prepare();
    let check = |name, setting| {
        cluster
            .server_tool(name)
            .args(["--check-config", "--set", setting])
            .run()
    };
    check("c1", "advertise=0.0.0.0:7201").fails(2, &["advertise", "0.0.0.0"]);
    // The check resolves no name and opens no connection.
    let checked = check("c1", "masters=[\"m1.invalid:7001\"]").ok();
    assert!(checked.stderr.contains("advertises the loopback address"), "{checked}");
}

/// The leader has led for longer than `timing.lost`, so a server that it has never heard from would count as lost.
#[test]
fn a_chunkserver_that_joins_is_never_lost() {
    let mut cluster = quick_to_suspect().chunkservers(6).prepare();
    for name in ["m1", "c1"] {
        cluster.start(name);
    }
    cluster.wait_ready();
    cluster.kill("c1");
    cluster.wait_lost("c1");
    for name in ["c2", "c3", "c4", "c5", "c6"] {
        cluster.start(name);
        let started = std::time::Instant::now();
        // No pause between the polls: the server's row is there only a moment before its first heartbeat.
        let first_seen = loop {
            assert!(started.elapsed() < DEADLINE, "{name} does not join");
            if let Some(server) = cluster.status().servers.into_iter().find(|server| server.name == name) {
                break server;
            }
        };
        let may_be_lost = started.elapsed() >= gabion_tests::seconds(4);
        let is_lost = first_seen.health == gabion_protocol::messages::master::Health::Lost;
        assert!(may_be_lost || !is_lost, "{first_seen:?}");
    }
}
