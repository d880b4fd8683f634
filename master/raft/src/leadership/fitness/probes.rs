//! Probes the links to the other voters. The leader also fetches their reports.
//!
//! A probe is several full-size packets long, and has a connection of its own, so it finds what small heartbeats miss and delays nothing
//! when it gets stuck. Reports share the connection of the heartbeats, which carries only small frames.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{join_all, join3};
use gabion_protocol::Feature;
use gabion_protocol::frame::Kind;
use gabion_protocol::net::{Connection, is_broken_path, names_loopback, timeout_for};
use gabion_protocol::paths::{Fault, measure};
use gabion_protocol::process::monotonic;
use openraft::async_runtime::WatchReceiver as _;
use tokio::time::{sleep, timeout};

use crate::network::connections::{PeerConnections, Purpose};
use crate::network::service::Raft;
use crate::network::wire::{Request, Response};
use crate::timer::every;
use crate::types::MasterNode;
use gabion_protocol::paths::link::{Link, LinkMeter, Probe};

/// Time between two probes of a link, and between two requests for a report.
const PERIOD: Duration = Duration::from_millis(200);
/// After this time on a short link, the kernel has repeated a lost packet and would have had the answer.
const OVERDUE: Duration = Duration::from_millis(400);
/// Longest wait for an answer.
const ANSWER_MAX: Duration = Duration::from_secs(2);
/// Pause after a connection was refused.
const REFUSED_PAUSE: Duration = Duration::from_secs(1);
/// Time between two tests of a link's bandwidth, and before a test that confirms a slow one.
const BANDWIDTH_PERIOD: Duration = Duration::from_secs(10);
const BANDWIDTH_AGAIN: Duration = Duration::from_millis(500);
/// A link is narrow after this many slow tests in a row. A busy process can slow down a single one.
const NARROW_TESTS: u32 = 3;
static PADDING: [u8; 4096] = [0; 4096];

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
            () = changed => links.survey.lock().links.clear(),
        }
    }
}

async fn watch_link(raft: &Raft, links: &Arc<PeerConnections>, peer: (u64, &MasterNode)) {
    let is_narrow = AtomicBool::new(false);
    join3(
        probe_link(links, peer, &is_narrow),
        test_bandwidth(links, peer, &is_narrow),
        fetch_reports(raft, links, peer),
    )
    .await;
}

/// Keeps `is_narrow` up to date. Metadata rarely fills a link, so a slow port would otherwise show only when a snapshot needs it.
/// Of two masters, only the one with the lower id runs the tests.
async fn test_bandwidth(links: &Arc<PeerConnections>, (id, node): (u64, &MasterNode), is_narrow: &AtomicBool) {
    if id < links.local.id || names_loopback(&node.raft_address) {
        return;
    }
    let mut slow = 0;
    loop {
        let is_open_question = (1..NARROW_TESTS).contains(&slow);
        sleep(if is_open_question {
            BANDWIDTH_AGAIN
        } else {
            BANDWIDTH_PERIOD
        })
        .await;
        // A master of an older release has no rating.
        let works = links
            .survey
            .lock()
            .links
            .get(&id)
            .is_some_and(|link| *link <= Link::Lossy);
        let test = async {
            let connection = links.connect(id, node, Purpose::Bandwidth).await.ok()?;
            measure(connection, Kind::RaftRequest, &Request::Probe).await.ok()?
        };
        let is_slow = works && test.await == Some(Fault::Narrow);
        slow = if is_slow { NARROW_TESTS.min(slow + 1) } else { 0 };
        is_narrow.store(slow == NARROW_TESTS, Ordering::Relaxed);
    }
}

/// Keeps the rating of one link up to date. Never returns.
async fn probe_link(links: &Arc<PeerConnections>, (id, node): (u64, &MasterNode), is_narrow: &AtomicBool) {
    let (mut timer, mut meter, mut repeated) = (every(PERIOD), LinkMeter::default(), 0);
    loop {
        timer.tick().await;
        // The old rating must not outlast a slow handshake, which continues in the background.
        let connected = timeout(ANSWER_MAX, links.connect(id, node, Purpose::Probe)).await;
        let link = meter.record(match connected {
            Ok(Ok(connection)) if connection.peer().introduction.level >= Feature::Paths.level() => {
                probe(&connection, &mut repeated).await
            }
            Ok(Err(error)) if is_broken_path(&error) => Probe::Cut,
            Ok(Ok(_)) | Err(_) => Probe::Inconclusive,
            Ok(Err(_)) => {
                // The master is down or refuses this one, and logs each refusal.
                timer.reset_after(REFUSED_PAUSE);
                Probe::Inconclusive
            }
        });
        let best = if is_narrow.load(Ordering::Relaxed) {
            Link::Narrow
        } else {
            Link::Good
        };
        let link = link.map(|link| link.max(best));
        let before = match link {
            Some(link) => links.survey.lock().links.insert(id, link),
            None => links.survey.lock().links.remove(&id),
        };
        if link != before {
            tracing::debug!(peer = id, ?link, "the link to another master has changed");
        }
    }
}

/// Sends one probe. If it gets stuck, this closes the connection, so that the next probe shows whether a new one works.
///
/// `repeated` carries the count of retransmissions from one probe to the next. The kernel's figures are cached, so a loss that is
/// repaired quickly shows only with the next probe.
async fn probe(connection: &Connection, repeated: &mut u64) -> Probe {
    let (before, began) = (connection.path_stats(), monotonic());
    let padding = Bytes::from_static(&PADDING);
    let mut call = pin!(connection.call::<_, Response>(Kind::RaftRequest, &Request::Probe, padding, ANSWER_MAX));
    loop {
        let answer = timeout(timeout_for(OVERDUE, before.round_trip), &mut call).await;
        let after = connection.path_stats();
        let has_arrived = after.bytes_acknowledged >= before.bytes_acknowledged + PADDING.len() as u64;
        match answer {
            Ok(Ok(_)) => {
                let has_lost = after.segments_repeated > std::mem::replace(repeated, after.segments_repeated);
                let (took, round_trip) = (monotonic().saturating_sub(began), after.round_trip);
                return Probe::Answered {
                    took,
                    round_trip,
                    has_lost,
                };
            }
            Ok(Err(_)) => return Probe::Inconclusive,
            Err(_) if !has_arrived && after.segments_repeated > before.segments_repeated => {
                connection.close();
                return Probe::Stuck;
            }
            Err(_) => {}
        }
    }
}

/// Fetches the reports of one master while this one leads. Never returns.
async fn fetch_reports(raft: &Raft, links: &Arc<PeerConnections>, peer: (u64, &MasterNode)) {
    let mut timer = every(PERIOD);
    loop {
        timer.tick().await;
        let leads = raft.metrics().borrow_watched().current_leader == Some(links.local.id);
        if leads && links.last_level(peer.0) >= Some(Feature::Paths.level()) {
            let asked = monotonic();
            let answer = links.ask(
                peer,
                Purpose::Heartbeat,
                &Request::NetworkReport,
                Bytes::new(),
                ANSWER_MAX,
            );
            if let Ok(Response::NetworkReport(report)) = answer.await {
                links.survey.lock().reports.insert(peer.0, (asked, report));
            }
        }
    }
}
