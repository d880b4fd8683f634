//! Watches the connections that a process has dialed, and tests its bad paths.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::judge::Traffic;
use super::ledger::Ledger;
use super::observation::{Fault, Observation, Remote};
use crate::error::{ErrorCode, WireError};
use crate::frame::Kind;
use crate::hello::Target;
use crate::ids::ServerId;
use crate::keys::{Role, unwrap_connection_key};
use crate::messages::data::{Request, Response};
use crate::messages::master::ServerAccess;
use crate::net::{Connection, Dialer, Gauge, Observer, PathStats, Progress, dial_full_size, dial_observed};
use crate::process::monotonic;

/// Time between two rounds.
const ROUND: Duration = Duration::from_millis(250);
/// The most open connections whose counters are read in one round.
const SAMPLES_MAX: usize = 16;
/// The number of times that a dial reports [`Progress::Unanswered`] within its first half second.
const UNANSWERED: u32 = 3;
/// The payload of a test. It is enough to show a loss of a few percent.
const TEST_BYTES: usize = 256 << 10;
/// The timeout of a test for connecting, and again for the answer.
const TEST_TIMEOUT: Duration = Duration::from_secs(4);

/// Collects what one process observes about its paths. Clones share the state.
///
/// Call [`Self::dialed`] for each new connection. In each [round](Self::next_round), run the [tests](Self::begin_tests) that are
/// due, and send the [news](Self::news) to the leader.
#[derive(Debug, Clone, Default)]
pub struct PathLog(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    ledger: Mutex<Ledger>,
    /// The connection that has waited longest for a sample comes first.
    watched: Mutex<VecDeque<Watched>>,
    has_work: Notify,
}

#[derive(Debug)]
struct Watched {
    to: Remote,
    gauge: Gauge,
    /// The counters at the start of the current period.
    start: PathStats,
}

impl Watched {
    fn sample(&mut self) -> Option<Fault> {
        let is_master = matches!(self.to, Remote::Master(_));
        if self.gauge.is_broken() {
            // A master is dialed again immediately, which shows whether the path is still broken.
            return Some(if is_master { Fault::Interrupted } else { Fault::Broken });
        }
        let stats = self.gauge.read();
        let traffic = traffic(&self.start, &stats);
        let fault = traffic.fault();
        if fault.is_some() || traffic.is_conclusive() {
            self.start = stats;
        }
        // Heartbeats are too few to measure anything but the round trip.
        fault.filter(|fault| !is_master || *fault == Fault::Distant)
    }
}

impl PathLog {
    /// Dials `address`, and [records the result](Self::dialed). The path already counts as broken after half a second without an
    /// answer, because a short-lived program turns to another server and exits before the dial fails.
    ///
    /// # Errors
    /// As [`crate::net::dial`].
    pub async fn dial(
        &self,
        to: Remote,
        address: &str,
        dialer: &Dialer,
        deadline: Duration,
        observer: Observer,
    ) -> Result<Connection, WireError> {
        let own = self.observer(to.clone());
        let both = move |progress| {
            own(progress);
            observer(progress);
        };
        let dialed = dial_observed(address, dialer, deadline, Arc::new(both)).await;
        self.dialed(to, address, &dialed);
        dialed
    }

    fn observer(&self, to: Remote) -> impl Fn(Progress) + Send + Sync + use<> {
        let (log, unanswered) = (self.clone(), AtomicU32::new(0));
        move |progress| match progress {
            Progress::Unanswered if unanswered.fetch_add(1, Ordering::Relaxed) + 1 == UNANSWERED => {
                log.record(to.clone(), Fault::Broken);
            }
            Progress::Connected if unanswered.load(Ordering::Relaxed) >= UNANSWERED => {
                log.0.ledger.lock().settle(&to, None, monotonic());
            }
            _ => {}
        }
    }

    /// Records the `result` of dialing `address`, and watches the connection without keeping it open.
    pub fn dialed(&self, to: Remote, address: &str, result: &Result<Connection, WireError>) {
        match result {
            _ if is_loopback(address) => {}
            Ok(connection) => {
                if matches!(to, Remote::Master(_)) && self.fault(&to) == Some(Fault::Broken) {
                    self.0.ledger.lock().settle(&to, None, monotonic());
                }
                let (gauge, start) = (connection.gauge(), PathStats::default());
                self.0.watched.lock().push_back(Watched { to, gauge, start });
                self.0.has_work.notify_one();
            }
            // The server may also have stopped. The leader can tell from its heartbeats.
            Err(error) if error.code == ErrorCode::Unreachable => self.record(to, Fault::Broken),
            Err(_) => {}
        }
    }

    /// Records a fault. Do not call this for a peer that may only be busy.
    pub fn record(&self, to: Remote, fault: Fault) {
        self.0.ledger.lock().note(to, Some(fault), monotonic());
        self.0.has_work.notify_one();
    }

    /// Asks for a test of the path to `server`, unless there was one recently.
    pub fn suspect(&self, server: ServerId) {
        self.0
            .ledger
            .lock()
            .note(Remote::Chunkserver(server), None, monotonic());
        self.0.has_work.notify_one();
    }

    /// Returns the known fault of a path.
    #[must_use]
    pub fn fault(&self, to: &Remote) -> Option<Fault> {
        self.0
            .ledger
            .lock()
            .fault(to)
            .filter(|fault| *fault > Fault::Interrupted)
    }

    /// Waits for the next round, and takes its [sample](Self::sample). There are no rounds while there is nothing to watch.
    pub async fn next_round(&self) {
        while self.0.watched.lock().is_empty() && self.0.ledger.lock().is_empty() {
            self.0.has_work.notified().await;
        }
        tokio::time::sleep(ROUND).await;
        self.sample();
    }

    /// Judges all connections that have ended and some of the others, and forgets old faults.
    pub fn sample(&self) {
        let (mut watched, mut sampled) = (self.0.watched.lock(), 0);
        watched.retain_mut(|watched| {
            let is_open = !watched.gauge.is_closed();
            if !is_open || sampled < SAMPLES_MAX {
                sampled += usize::from(is_open);
                if let Some(fault) = watched.sample() {
                    self.record(watched.to.clone(), fault);
                }
            }
            is_open
        });
        watched.rotate_left(sampled);
        self.0.ledger.lock().expire(monotonic());
    }

    /// Returns what the leader should be told. Call [`Self::delivered`] when it has answered.
    #[must_use]
    pub fn news(&self) -> Vec<Observation> {
        self.0.ledger.lock().news(monotonic())
    }

    /// Records that the leader has received `news`.
    pub fn delivered(&self, news: &[Observation]) {
        self.0.ledger.lock().delivered(news, monotonic());
    }

    /// Returns the chunkservers to [test](Self::test) now. Faults that are milder than `least` are left to expire.
    #[must_use]
    pub fn begin_tests(&self, least: Fault) -> Vec<ServerId> {
        self.0.ledger.lock().begin_tests(least, monotonic())
    }

    /// Tests the path to a chunkserver on a new connection, so that no request suffers if it fails. `own` is the dialer with which
    /// this process connects to masters.
    pub async fn test(&self, access: &ServerAccess, own: &Dialer) {
        if is_loopback(&access.address) {
            return;
        }
        let to = Remote::Chunkserver(access.server);
        let dialer = Dialer {
            key: unwrap_connection_key(&own.key, &access.ticket, &access.wrapped_key),
            ticket: Some(access.ticket.clone()),
            target: Target {
                role: Role::Chunkserver,
                id: Some(access.name.clone()),
            },
            ..own.clone()
        };
        let bytes = if self.fault(&to) == Some(Fault::Distant) {
            0
        } else {
            TEST_BYTES
        };
        let fault = match measure(&access.address, &dialer, bytes).await {
            Ok(traffic) => {
                tracing::debug!(to = access.name, ?traffic, "tested a network path");
                traffic.fault_of_test()
            }
            Err(error) if error.code == ErrorCode::Unreachable => Some(Fault::Broken),
            // A server that is busy, or that refuses the ticket, proves nothing about the path.
            Err(_) => return,
        };
        self.0.ledger.lock().settle(&to, fault, monotonic());
    }
}

/// Sends so many `bytes` to the chunkserver at `address`, and returns the kernel's account of that.
async fn measure(address: &str, dialer: &Dialer, bytes: usize) -> Result<Traffic, WireError> {
    let connection = dial_full_size(address, dialer, TEST_TIMEOUT).await?;
    let payload = Bytes::from(vec![0; bytes]);
    let answer = connection
        .call::<_, Response>(Kind::DataRequest, &Request::Probe, payload, TEST_TIMEOUT)
        .await;
    // The counters are cached for less than a round.
    tokio::time::sleep(ROUND).await;
    let traffic = traffic(&PathStats::default(), &connection.path_stats());
    connection.close();
    match answer {
        Err(error) if error.code != ErrorCode::Timeout || traffic.fault_of_test().is_none() => Err(error),
        _ => Ok(traffic),
    }
}

fn traffic(start: &PathStats, end: &PathStats) -> Traffic {
    Traffic {
        round_trip: end.round_trip,
        round_trip_min: end.round_trip_min,
        segments: end.segments_sent.saturating_sub(start.segments_sent),
        repeated: end.segments_repeated.saturating_sub(start.segments_repeated),
        bytes: end.bytes_acknowledged.saturating_sub(start.bytes_acknowledged),
        sending: end.sending_time.saturating_sub(start.sending_time),
    }
}

/// Returns whether `address` is reached without a network.
fn is_loopback(address: &str) -> bool {
    address.starts_with("localhost:")
        || address
            .parse::<SocketAddr>()
            .is_ok_and(|address| address.ip().is_loopback())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unanswered_dial_is_a_fault_before_it_fails_and_until_it_is_answered() {
        use Progress::{Connected, Unanswered};
        let (log, to) = (PathLog::default(), Remote::Chunkserver(ServerId(1)));
        let observer = log.observer(to.clone());
        let faults = [Unanswered, Unanswered, Unanswered, Connected].map(|progress| {
            observer(progress);
            log.fault(&to)
        });
        assert_eq!(faults, [None, None, Some(Fault::Broken), None]);
    }
}
