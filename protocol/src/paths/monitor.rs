//! Watches the connections that a process has dialed, and tests its bad paths.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use serde::Serialize;
use tokio::sync::Notify;
use tokio::task::JoinSet;

use super::classifier::Traffic;
use super::link::{Link, LinkMeter};
use super::observation::{Fault, Observation, Remote};
use super::probe::PathTest;
use super::table::PeerTable;
use crate::error::{ErrorCause, ErrorCode, WireError};
use crate::frame::Kind;
use crate::ids::ServerId;
use crate::messages::data::Request;
use crate::messages::master::ServerAccess;
use crate::net::{Connection, Dialer, Gauge, Mode, Observer, PathStats, Progress, dial_observed, names_loopback};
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
/// Open each connection with [`Self::dial`], keep [`Self::run`] running, and send the [news](Self::news) to the leader.
#[derive(Debug, Clone, Default)]
pub struct PathMonitor(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    table: Mutex<PeerTable>,
    /// The links of a master to the other voters, by their ids.
    links: Mutex<BTreeMap<u64, LinkMeter>>,
    /// The connection that has waited longest for a sample comes first.
    watched: Mutex<VecDeque<Watched>>,
    has_work: Notify,
    running: tokio::sync::Mutex<()>,
}

#[derive(Debug)]
struct Watched {
    to: Remote,
    gauge: Gauge,
    /// The counters at the start of the current period.
    start: PathStats,
}

impl Watched {
    fn sample(&mut self, table: &Mutex<PeerTable>) {
        if self.gauge.is_broken() {
            table.lock().note_lost_connection(&self.to, monotonic());
            return;
        }
        let stats = self.gauge.read();
        let traffic = traffic(&self.start, &stats);
        let fault = traffic.fault();
        if fault.is_some() || traffic.is_conclusive() {
            self.start = stats;
        }
        // Heartbeats are too few to measure anything but the round trip.
        if fault.is_some_and(|fault| fault == Fault::Distant || matches!(self.to, Remote::Chunkserver(_))) {
            let proven = fault.filter(|_| !traffic.is_doubtful(fault));
            table.lock().note(self.to.clone(), proven, monotonic());
        }
    }
}

impl PathMonitor {
    /// Dials `address`, [observes](Self::observer) the attempt, and [watches](Self::watch) the connection. A distant peer
    /// may not have [welcomed](Connection::welcomed) it yet.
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
        let observer = self.observer(to.clone(), address, observer);
        let dialed = dial_observed(address, dialer, deadline, Mode::EarlyIfFar, observer).await;
        dialed.inspect(|connection| self.watch(to, connection))
    }

    /// Returns an observer for one attempt to connect to `address`, which also informs `next`.
    ///
    /// Only the TCP connection counts, because a handshake also fails if either process is overloaded. The path is already broken
    /// after half a second without an answer, because a short-lived program turns to another server and exits before the dial fails.
    #[must_use]
    pub fn observer(&self, to: Remote, address: &str, next: Observer) -> Observer {
        if names_loopback(address) {
            return next;
        }
        let (paths, unanswered) = (self.clone(), AtomicU32::new(0));
        Arc::new(move |progress| {
            unanswered.fetch_add(u32::from(progress == Progress::Unanswered), Ordering::Relaxed);
            let is_overdue = unanswered.load(Ordering::Relaxed) >= UNANSWERED;
            match progress {
                Progress::Unanswered if !is_overdue => {}
                // The server may also have stopped, or not have started yet. The leader knows which servers run.
                Progress::Unanswered | Progress::Failed => paths.record(to.clone(), Fault::Broken),
                Progress::Connected => {
                    // A chunkserver must also receive large packets, so only a test clears an older fault.
                    if (is_overdue || matches!(to, Remote::Master(_))) && paths.fault(&to) == Some(Fault::Broken) {
                        paths.0.table.lock().settle(&to, None, monotonic());
                    }
                }
            }
            next(progress);
        })
    }

    /// Watches a connection that this process has dialed, without keeping it open.
    pub fn watch(&self, to: Remote, connection: &Connection) {
        if !names_loopback(&connection.peer().address) {
            let (gauge, start) = (connection.gauge(), PathStats::default());
            self.0.watched.lock().push_back(Watched { to, gauge, start });
            self.0.has_work.notify_one();
        }
    }

    /// Records a fault. Do not call this for a peer that may only be busy.
    pub fn record(&self, to: Remote, fault: Fault) {
        self.0.table.lock().note(to, Some(fault), monotonic());
        self.0.has_work.notify_one();
    }

    /// Asks for a test of the path to `server`, unless there was one recently.
    pub fn suspect(&self, server: ServerId) {
        self.0.table.lock().note(Remote::Chunkserver(server), None, monotonic());
        self.0.has_work.notify_one();
    }

    /// Returns the known fault of a path.
    #[must_use]
    pub fn fault(&self, to: &Remote) -> Option<Fault> {
        self.0
            .table
            .lock()
            .fault(to)
            .filter(|fault| *fault > Fault::Interrupted)
    }

    /// Returns the ratings of this master's links to the other voters, as far as they are known.
    #[must_use]
    pub fn links(&self) -> BTreeMap<u64, Link> {
        let links = self.0.links.lock();
        links
            .iter()
            .filter_map(|(id, meter)| Some((*id, meter.rating()?)))
            .collect()
    }

    /// Forgets those ratings, because the voters have changed.
    pub fn forget_links(&self) {
        self.0.links.lock().clear();
    }

    pub(super) fn with_link<T>(&self, master: u64, work: impl FnOnce(&mut LinkMeter) -> T) -> T {
        work(self.0.links.lock().entry(master).or_default())
    }

    /// Samples the connections and tests the paths that are due, and never returns. Faults that are milder than `least` are left to
    /// expire. `access` finds out how to reach a chunkserver. `report` is awaited after each round.
    ///
    /// Only one call runs at a time. If it is dropped, the next one takes over.
    pub async fn run<A, R>(&self, least: Fault, access: impl Fn(ServerId) -> A, report: impl Fn() -> R)
    where
        A: Future<Output = Option<(ServerAccess, Dialer)>> + Send + 'static,
        R: Future<Output = ()>,
    {
        let _turn = self.0.running.lock().await;
        let mut tests = JoinSet::new();
        loop {
            self.next_round().await;
            while tests.try_join_next().is_some() {}
            for server in self.begin_tests(least) {
                let (paths, access) = (self.clone(), access(server));
                tests.spawn(async move {
                    if let Some((access, dialer)) = access.await {
                        paths.test(&access, &dialer).await;
                    }
                });
            }
            report().await;
        }
    }

    /// Waits for the next round, and takes its [sample](Self::sample). There are no rounds while there is nothing to watch.
    pub async fn next_round(&self) {
        while self.0.watched.lock().is_empty() && self.0.table.lock().is_empty() {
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
                watched.sample(&self.0.table);
            }
            is_open
        });
        watched.rotate_left(sampled);
        self.0.table.lock().expire(monotonic());
    }

    /// Returns what the leader should be told. Call [`Self::delivered`] when it has answered.
    #[must_use]
    pub fn news(&self) -> Vec<Observation> {
        self.0.table.lock().news(monotonic())
    }

    /// Records that the leader has received `news`.
    pub fn delivered(&self, news: &[Observation]) {
        self.0.table.lock().delivered(news, monotonic());
    }

    /// Returns the chunkservers to [test](Self::test) now. Faults that are milder than `least` are left to expire.
    #[must_use]
    pub fn begin_tests(&self, least: Fault) -> Vec<ServerId> {
        self.0.table.lock().begin_tests(least, monotonic())
    }

    /// Tests the path to a chunkserver on a new connection, so that no request suffers if it fails. `own` is the dialer with which
    /// this process connects to masters.
    pub async fn test(&self, access: &ServerAccess, own: &Dialer) {
        if names_loopback(&access.address) {
            return;
        }
        let to = Remote::Chunkserver(access.server);
        let dialer = own.for_chunkserver(access);
        let bytes = if self.fault(&to) == Some(Fault::Distant) {
            0
        } else {
            TEST_BYTES
        };
        let has_failed = Arc::new(AtomicBool::new(false));
        let attempt = || {
            let has_failed = Arc::clone(&has_failed);
            let observer = move |progress| has_failed.store(progress == Progress::Failed, Ordering::Relaxed);
            let observer = Arc::new(observer);
            let dialing = dial_observed(&access.address, &dialer, TEST_TIMEOUT, Mode::FullSize, observer);
            async move { send_burst(dialing.await?, Kind::DataRequest, &Request::Probe, bytes).await }
        };
        let mut result = attempt().await;
        let is_doubtful = result
            .as_ref()
            .is_ok_and(|traffic| traffic.is_doubtful(traffic.fault_of_test()));
        if is_doubtful && self.fault(&to) != Some(Fault::Narrow) {
            result = attempt().await;
        }
        let fault = match result {
            Ok(traffic) => traffic.fault_of_test(),
            Err(error) if error.is(ErrorCause::BrokenPath) || has_failed.load(Ordering::Relaxed) => Some(Fault::Broken),
            // A server that is busy, or that refuses the ticket, proves nothing about the path.
            Err(_) => return,
        };
        self.0.table.lock().settle(&to, fault, monotonic());
    }
}

/// Tests the path of a new `connection`, and closes it. The peer must answer `request`, and ignore its payload.
///
/// # Errors
/// As [`Connection::call_raw`].
pub async fn measure(
    connection: Connection,
    kind: Kind,
    request: &(impl Serialize + Sync),
) -> Result<Option<Fault>, WireError> {
    Ok(send_burst(connection, kind, request, TEST_BYTES).await?.fault_of_test())
}

/// Sends so many `bytes` with `request`, closes the connection, and returns the kernel's account of it.
async fn send_burst(
    connection: Connection,
    kind: Kind,
    request: &(impl Serialize + Sync),
    bytes: usize,
) -> Result<Traffic, WireError> {
    let (test, to) = (PathTest::default(), connection.peer().to_string());
    let answer = test.run_with(connection, (kind, request), bytes, TEST_TIMEOUT).await;
    // The counters are cached for less than a round.
    tokio::time::sleep(ROUND).await;
    let traffic = traffic(&PathStats::default(), &test.stats().unwrap_or_default());
    tracing::debug!(to, ?traffic, "tested a network path");
    match answer {
        Err(error) if error.is(ErrorCause::BrokenPath) && traffic.is_stalled_by_loss() => Ok(traffic),
        Err(error) if error.code != ErrorCode::Timeout || traffic.fault_of_test().is_none() => Err(error),
        _ => Ok(traffic),
    }
}

fn traffic(start: &PathStats, end: &PathStats) -> Traffic {
    Traffic {
        round_trip: end.round_trip,
        round_trip_deviation: end.round_trip_deviation,
        round_trip_min: end.round_trip_min,
        segments: end.segments_sent.saturating_sub(start.segments_sent),
        repeated: end.segments_repeated.saturating_sub(start.segments_repeated),
        bytes: end.bytes_acknowledged.saturating_sub(start.bytes_acknowledged),
        sending: end.sending_time.saturating_sub(start.sending_time),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unanswered_dial_is_a_fault_before_it_fails_and_until_it_is_answered() {
        use Progress::{Connected, Unanswered};
        let (paths, to) = (PathMonitor::default(), Remote::Chunkserver(ServerId(1)));
        let observer = paths.observer(to.clone(), "c1:1", Arc::new(|_| ()));
        let faults = [Unanswered, Unanswered, Unanswered, Connected].map(|progress| {
            observer(progress);
            paths.fault(&to)
        });
        assert_eq!(faults, [None, None, Some(Fault::Broken), None]);
        assert_eq!(paths.news(), []);
    }

    #[test]
    fn a_master_that_starts_late_leaves_nothing_to_report() {
        let (paths, to) = (PathMonitor::default(), Remote::Master("m1:1".to_owned()));
        let reports = [Progress::Failed, Progress::Connected].map(|progress| {
            paths.observer(to.clone(), "m1:1", Arc::new(|_| ()))(progress);
            paths.news().len()
        });
        assert_eq!(reports, [1, 0]);
    }
}
