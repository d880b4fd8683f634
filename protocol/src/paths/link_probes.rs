//! Probes the link to another master. Raft sends too little data to show a fault, and a leader must give way within seconds.

use std::pin::pin;
use std::time::Duration;

use bytes::Bytes;
use serde::Serialize;
use tokio::time::{MissedTickBehavior, interval, sleep, timeout};

use super::link::{Link, PROBE_BYTES, Probe};
use super::monitor::{PathMonitor, measure};
use super::observation::Fault;
use crate::error::ErrorCause;
use crate::frame::Kind;
use crate::net::{Connection, Dialing, timeout_for};
use crate::process::monotonic;

/// Time between two probes of a link.
const PERIOD: Duration = Duration::from_millis(200);
/// Longest wait for an answer.
const ANSWER_MAX: Duration = Duration::from_secs(2);
/// After this time on a short link, the kernel has repeated a lost packet and would have had the answer.
const OVERDUE: Duration = Duration::from_millis(400);
/// Pause after a connection was refused.
const REFUSED_PAUSE: Duration = Duration::from_secs(1);
/// Time between two tests of a link's bandwidth, and before a test that confirms a slow one.
const BANDWIDTH_PERIOD: Duration = Duration::from_secs(10);
const BANDWIDTH_AGAIN: Duration = Duration::from_millis(500);
static PADDING: [u8; PROBE_BYTES] = [0; PROBE_BYTES];

impl PathMonitor {
    /// Keeps the rating of the link to `master` up to date, and never returns. That master must answer `request`, and ignore its payload.
    pub async fn probe_link<'a>(
        &self,
        master: u64,
        connect: impl Fn() -> Dialing<'a>,
        request: &(impl Serialize + Sync),
    ) {
        let (mut timer, mut repeated) = (interval(PERIOD), 0);
        timer.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            timer.tick().await;
            // The old rating must not outlast a slow handshake, which continues in the background.
            let result = match timeout(ANSWER_MAX, connect()).await {
                Ok(Ok(connection)) => probe(&connection, request, &mut repeated).await,
                Ok(Err(error)) if error.is(ErrorCause::BrokenPath) => Probe::Cut,
                Err(_) => Probe::Inconclusive,
                Ok(Err(_)) => {
                    // The master is down or refuses this one, and logs each refusal.
                    timer.reset_after(REFUSED_PAUSE);
                    Probe::Inconclusive
                }
            };
            let (before, link) = self.with_link(master, |meter| (meter.rating(), meter.record(result)));
            if link != before {
                tracing::debug!(peer = master, ?link, "the link to another master has changed");
            }
        }
    }

    /// Keeps testing the bandwidth of the link to `master`, and never returns. A slow port would otherwise show only when a snapshot
    /// needs it.
    pub async fn test_link_bandwidth<'a>(
        &self,
        master: u64,
        connect: impl Fn() -> Dialing<'a>,
        request: &(impl Serialize + Sync),
    ) {
        let mut needs_confirmation = false;
        loop {
            sleep(if needs_confirmation {
                BANDWIDTH_AGAIN
            } else {
                BANDWIDTH_PERIOD
            })
            .await;
            let works = self
                .with_link(master, |meter| meter.rating())
                .is_some_and(|link| link <= Link::Lossy);
            let test = async { measure(connect().await.ok()?, Kind::RaftRequest, request).await.ok()? };
            let is_narrow = works && test.await == Some(Fault::Narrow);
            needs_confirmation = self.with_link(master, |meter| meter.record_bandwidth(is_narrow));
        }
    }
}

/// Sends one probe. If it gets stuck, this closes the connection, so that the next probe shows whether a new one works.
///
/// `repeated` carries the count of retransmissions from one probe to the next. The kernel's figures are cached, so a loss that is
/// repaired quickly shows only with the next probe.
async fn probe(connection: &Connection, request: &(impl Serialize + Sync), repeated: &mut u64) -> Probe {
    let (before, began) = (connection.path_stats(), monotonic());
    let padding = Bytes::from_static(&PADDING);
    let mut call = pin!(connection.call_raw(Kind::RaftRequest, crate::messages::encode(request), padding, ANSWER_MAX));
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
