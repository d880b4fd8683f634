//! Findings begin and end with their faults.

use std::time::Duration;

use gabion_client::Health;
use gabion_simulated_kernel::{Host, Link};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::sleep;

use super::steps::{assert_readable, await_lost, entries, form_small, upload};
use crate::cluster;
use crate::faults::network::set_links;
use crate::scenarios::data::steps::{await_leader, form};
use crate::scenarios::reports::{await_event, await_finding, await_healthy, count_events};

pub(super) async fn a_mute_holds_under_the_next_leader_until_it_gets_worse() {
    let [.., second, first] = form::<4>(&["health.grace_max=1s", "raft.heartbeat=200ms"]).await;
    await_healthy().await;
    cluster::crash(first);
    await_event("SERVER_LOST", "1 chunkserver lost: c4").await;
    await_finding("SERVER_LOST", 1, 8).await;
    let muted = cluster::admin()
        .operator()
        .mute("SERVER_LOST", Duration::from_secs(3600))
        .await;
    muted.expect("the finding is active");
    sleep(Duration::from_secs(10)).await;
    let age_ms = await_finding("SERVER_LOST", 1, 0).await.age_ms;
    let leader = await_leader().await;
    cluster::stop(leader).await;
    cluster::start(leader);
    let finding = await_finding("SERVER_LOST", 1, 0).await;
    assert!(
        finding.age_ms + 2000 >= age_ms,
        "the age was {age_ms} ms before: {finding:?}"
    );
    cluster::crash(second);
    await_event("SERVER_LOST", "unmuted: the finding got worse").await;
    assert_eq!(await_finding("SERVER_LOST", 2, 8).await.muted_for_ms, None);
    assert_eq!(count_events("SERVER_LOST", "1 chunkserver lost: c4").await, 1);
}

pub(super) async fn a_late_scrub_ends_with_a_pass() {
    let [server] = form_small(&["health.scrub_age=4s", "cluster.replicas=1"]).await;
    await_finding("SCRUB_LATE", 1, 8).await;
    let number = entries(server).await[0].server;
    cluster::admin()
        .operator()
        .start_scrub(&[number])
        .await
        .expect("the masters answer");
    await_healthy().await;
}

/// Forwards the connections that the calling host receives to `server`.
async fn forward(server: Host) {
    let listener = TcpListener::bind(cluster::address(Host::current()))
        .await
        .expect("the port is free");
    loop {
        let (mut outer, _) = listener.accept().await.expect("the listener stays open");
        tokio::spawn(async move {
            let mut inner = TcpStream::connect(cluster::address(server)).await?;
            tokio::io::copy_bidirectional(&mut outer, &mut inner).await
        });
    }
}

/// The heartbeats bypass the firewalls, which still accept connections.
pub(super) async fn a_firewall_that_starts_to_drop_packets_is_noticed() {
    let firewalls = form_small::<3>(&[]).await.map(|server| {
        let firewall = cluster::add_client(&format!("before-{server}"), move || forward(server));
        cluster::crash(server);
        cluster::set(server, &format!("advertise={:?}", cluster::address(firewall)));
        cluster::start(server);
        (server, firewall)
    });
    for (server, firewall) in firewalls {
        while entries(server).await[0].address != cluster::address(firewall) {
            sleep(Duration::from_millis(500)).await;
        }
    }
    await_healthy().await;
    upload("/f", 3).await.expect("the firewalls are open");
    firewalls.iter().for_each(|(_, firewall)| firewall.hang());
    await_finding("ADDRESS_UNREACHABLE", 3, 5).await;
    firewalls.iter().for_each(|(_, firewall)| firewall.resume());
    await_healthy().await;
    assert_readable("/f").await;
}

/// The leader has led for longer than `timing.lost`, so a server that it has never heard from would count as lost.
pub(super) async fn a_chunkserver_that_joins_is_never_lost() {
    let [first] = form_small(&[]).await;
    cluster::crash(first);
    await_lost(first).await;
    let server = cluster::add_chunkserver();
    // The delay widens the gap between the registration and the first heartbeat.
    let link = Link {
        delay: Duration::from_millis(50),
        ..Link::default()
    };
    set_links(&[server], &cluster::masters(), link);
    let mut seen = Vec::new();
    while seen.is_empty() {
        sleep(Duration::from_millis(5)).await;
        seen = entries(server).await;
    }
    assert_eq!(seen[0].load.disks_ok, 0, "the first heartbeat has already arrived");
    assert_ne!(seen[0].health, Health::Lost);
}
