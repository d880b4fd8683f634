//! How a new client reaches the leader, and what it reports if it cannot.

use std::time::Duration;

use gabion_tests::network::Packets;

use super::faults::MASTERS;
use super::site::Site;

#[test]
fn a_new_client_finds_the_leader_and_reports_truthfully_what_it_cannot_reach() {
    let Some(site) = Site::start(Site::plan()) else {
        return;
    };
    let (network, leader) = (site.cluster.network(), site.cluster.wait_leader());
    let stat = |wait| site.gabion("u1").args(["--wait", wait, "stat", "/work"]).run();
    {
        // Each attempt to connect is answered only after the next one has begun.
        let _far = network.delay("u1", Duration::from_millis(300));
        stat("60s").ok();
    }
    let _direct = network.filter(&[(&["u1"], &[&leader])], Packets::All);
    stat("60s").ok();
    let _all = network.filter(&[(&["u1"], &MASTERS)], Packets::All);
    stat("2s").fails(5, &["UNREACHABLE", "no master can be reached"]);
}
