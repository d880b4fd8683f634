//! The paths to chunkservers fail, or only seem to.

use std::time::Duration;

use gabion_protocol::messages::master::AdminStateChange;
use gabion_simulated_kernel::Host;
use tokio::time::sleep;

use super::links::{lose_large_packets, lose_packets, move_away};
use super::site::{Site, assert_network_is_healthy, new_client};
use crate::cluster;
use crate::scenarios::data::steps::{await_leader, start_all};
use crate::scenarios::masters::steps::{all_hosts, cut, masters_except};
use crate::scenarios::reports::status;

/// Checks that work continues without an election while one chunkserver has `fault`, and that the finding `code` blames it.
async fn chunkserver_is_bypassed(code: &str, fault: fn(Host, &[Host])) {
    let mut site = Site::start().await;
    let (server, all) = (cluster::host("c1"), all_hosts());
    site.upload(0, move || fault(server, &all)).await;
    site.work_until_blamed(code, "c1").await;
    site.assert_recovers(0).await;
}

pub(super) async fn a_distant_chunkserver_is_named() {
    chunkserver_is_bypassed("SERVER_SLOW", move_away).await;
}

pub(super) async fn a_chunkserver_that_loses_packets_is_named() {
    chunkserver_is_bypassed("PACKET_LOSS", lose_packets).await;
}

pub(super) async fn a_chunkserver_that_loses_large_packets_is_named() {
    chunkserver_is_bypassed("PATH_BROKEN", lose_large_packets).await;
}

pub(super) async fn chains_avoid_a_broken_link_between_two_chunkservers() {
    let mut site = Site::start().await;
    // With four chunkservers in service, a chain soon includes the link.
    let spare = status()
        .await
        .server_infos()
        .find(|server| server.name == "c5")
        .cloned();
    let (spare, change) = (
        spare.expect("c5 has joined").server,
        AdminStateChange::Maintain { for_ms: 3_600_000 },
    );
    cluster::admin()
        .operator()
        .set_admin_state(spare, change, true)
        .await
        .expect("the masters answer");
    site.upload(0, || cut(cluster::host("c1"), &[cluster::host("c2")]))
        .await;
    site.work_until_blamed("PATH_BROKEN", "c1 and c2").await;
    site.assert_recovers(0).await;
}

pub(super) async fn a_client_that_cannot_reach_two_chunkservers_uses_the_other_three() {
    let mut site = Site::start().await;
    let client = site.machines[0].host;
    site.upload(0, move || cut(client, &["c1", "c2"].map(cluster::host)))
        .await;
    site.work_until_blamed("CLIENT_NETWORK", &client.ip().to_string()).await;
    // The replicas that this client avoids are still intact.
    for (path, _) in site.files.iter().take(2) {
        let path = path.clone();
        let located = site.machines[0].run(|_| async move { new_client(None).await?.locate_stored(&path).await });
        for stored in located.await.expect("the file exists").1 {
            assert!(
                stored.extent.replicas.iter().all(|replica| replica.healthy),
                "{stored:?}"
            );
        }
    }
    site.assert_recovers(0).await;
}

pub(super) async fn a_chunkserver_may_lose_power_without_closing_its_connections() {
    let mut site = Site::start().await;
    let server = cluster::host("c1");
    site.upload(0, move || cluster::cut_power(server)).await;
    site.work_until_blamed("SERVER_SUSPECT", "c1").await;
    cluster::start(server);
    site.work().await;
    site.assert_recovers(0).await;
}

pub(super) async fn restarts_and_pauses_cause_no_finding_about_the_network() {
    let mut site = Site::start().await;
    let watch = async || {
        for _ in 0..10 {
            assert_network_is_healthy().await;
            sleep(Duration::from_millis(500)).await;
        }
    };
    let servers = [masters_except(await_leader().await)[0], cluster::host("c1")];
    servers.into_iter().for_each(cluster::crash);
    site.work().await;
    watch().await;
    start_all().await;
    watch().await;
    servers.into_iter().for_each(Host::hang);
    watch().await;
    servers.into_iter().for_each(Host::resume);
    watch().await;
}
