//! Has the path monitor watch the links to the other voters. The leader also fetches their reports.
//!
//! Probes have a connection of their own, so they delay nothing when they get stuck. Reports share the connection of the heartbeats,
//! which carries only small frames.

use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::{join_all, join3};
use gabion_protocol::net::names_loopback;
use gabion_protocol::process::monotonic;
use openraft::async_runtime::WatchReceiver as _;

use crate::network::connections::{PeerConnections, Purpose};
use crate::network::service::Raft;
use crate::network::wire::{Request, Response};
use crate::timer::every;
use crate::types::MasterNode;

/// Time between two requests for a report.
const PERIOD: Duration = Duration::from_millis(200);
/// Longest wait for an answer.
const ANSWER_MAX: Duration = Duration::from_secs(2);

/// Watches the links to the current voters. Never returns.
pub(crate) async fn run(raft: Raft, links: Arc<PeerConnections>) {
    let membership = || Arc::clone(&raft.metrics().borrow_watched().membership_config);
    loop {
        let known = membership();
        let others = known.membership().voter_ids().filter(|id| *id != links.local.id);
        let peers: Vec<_> = others
            .filter_map(|id| Some((id, known.membership().get_node(&id)?)))
            .collect();
        let mut watches = Vec::new();
        for peer in peers {
            watches.push(watch_link(&raft, &links, peer));
        }
        let changed = async {
            let mut timer = every(PERIOD);
            while membership() == known {
                timer.tick().await;
            }
        };
        let has_peers = !watches.is_empty();
        tokio::select! {
            _ = join_all(watches), if has_peers => {}
            () = changed => links.paths.forget_links(),
        }
    }
}

async fn watch_link(raft: &Raft, links: &Arc<PeerConnections>, peer @ (id, node): (u64, &MasterNode)) {
    let connect = |purpose| move || links.connect(id, node, purpose).boxed();
    let bandwidth = async {
        // Of two masters, only the one with the lower id runs these tests.
        if links.local.id < id && !names_loopback(&node.raft_address) {
            links
                .paths
                .test_link_bandwidth(id, connect(Purpose::Bandwidth), &Request::Probe)
                .await;
        }
    };
    let probes = links.paths.probe_link(id, connect(Purpose::Probe), &Request::Probe);
    join3(probes, bandwidth, fetch_reports(raft, links, peer)).await;
}

/// Fetches the reports of one master while this one leads. Never returns.
async fn fetch_reports(raft: &Raft, links: &Arc<PeerConnections>, peer: (u64, &MasterNode)) {
    let mut timer = every(PERIOD);
    loop {
        timer.tick().await;
        let leads = raft.metrics().borrow_watched().current_leader == Some(links.local.id);
        if leads && links.last_level(peer.0).is_some() {
            let asked = monotonic();
            let answer = links.ask(peer, Purpose::Heartbeat, &Request::NetworkReport, ANSWER_MAX);
            if let Ok(Response::NetworkReport(report)) = answer.await {
                links.survey.lock().reports.insert(peer.0, (asked, report));
            }
        }
    }
}
