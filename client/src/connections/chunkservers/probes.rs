//! Probes, which find out why a transfer is late: a chunkserver may be down, out of this client's reach, or behind a slow link.

use std::pin::pin;
use std::time::Duration;

use bytes::Bytes;
use futures_util::StreamExt as _;
use futures_util::future::{Either, select};
use futures_util::stream::FuturesUnordered;
use gabion_protocol::frame::Kind;
use gabion_protocol::ids::ServerId;
use gabion_protocol::messages::data::{Request, Response};
use gabion_protocol::messages::master::Replica;
use gabion_protocol::net::{Connection, names_loopback, timeout_for};
use gabion_protocol::paths::{PathTest, comparison, outlier};
use gabion_protocol::{ErrorCause, ErrorCode, WireError};
use tokio::time::{Instant, sleep_until, timeout, timeout_at};

use super::Servers;
use crate::connections::cached::CachedConnection;
use crate::connections::masters::Masters;
use crate::policy::chain::ProbeResult;
use crate::policy::troubles::Trouble;

/// The timeout of the call itself. Each caller ends its probes sooner.
const CALL_TIMEOUT: Duration = Duration::from_secs(60);
/// The payload of a speed test. It takes 0.4 s at 10 Mbit/s.
const PADDING_BYTES: usize = 512 << 10;

impl Servers {
    /// Asks each of these chunkservers whether it is alive. They get `limit` to answer, plus the time that the network needs.
    pub(crate) async fn probe(&self, masters: &Masters, ids: &[ServerId], limit: Duration) -> Vec<ProbeResult> {
        Box::pin(self.probe_with_help(masters, ids, &[], limit)).await
    }

    /// As [`Self::probe`], but one of `helpers` that answers is also asked to probe the chunkservers that do not.
    pub(crate) async fn probe_with_help(
        &self,
        masters: &Masters,
        ids: &[ServerId],
        helpers: &[Replica],
        limit: Duration,
    ) -> Vec<ProbeResult> {
        let began = Instant::now();
        let mut round_trip = self.round_trip(masters, ids);
        let mut results = vec![ProbeResult::Silent; ids.len()];
        let (mut direct, mut indirect) = (FuturesUnordered::new(), FuturesUnordered::new());
        for (position, id) in ids.iter().copied().enumerate() {
            direct.push(async move { (position, self.probe_one(masters, id, limit / 4).await) });
        }
        let (mut helper, mut is_overdue) = (None, false);
        loop {
            if let Some(helper) = helper.take_if(|_| is_overdue || direct.is_empty()) {
                for position in (0..ids.len()).filter(|position| results[*position] != ProbeResult::Alive) {
                    indirect.push(async move { (position, self.probe_through(masters, helper, ids[position]).await) });
                }
            }
            if direct.is_empty() && (indirect.is_empty() || results.iter().all(|result| *result == ProbeResult::Alive))
            {
                return results;
            }
            tokio::select! {
                biased;
                Some((position, answer)) = direct.next() => match answer {
                    Ok(()) => {
                        if !results.contains(&ProbeResult::Alive) {
                            // The first answer shows a delay that all of them share, and that the kernel may not know yet.
                            round_trip = round_trip.max(began.elapsed().min(limit / 2));
                            helper = helpers.iter().find(|helper| helper.server == ids[position]);
                        }
                        results[position] = ProbeResult::Alive;
                    }
                    Err(error) if error.code == ErrorCode::Timeout || results[position] == ProbeResult::Indirect => {}
                    Err(_) => results[position] = ProbeResult::Gone,
                },
                Some((position, is_alive)) = indirect.next() => {
                    if is_alive && results[position] != ProbeResult::Alive {
                        results[position] = ProbeResult::Indirect;
                    }
                }
                () = sleep_until(began + limit / 4), if !is_overdue => is_overdue = true,
                // The probe needs one round trip after those of a handshake.
                () = sleep_until(began + timeout_for(limit, round_trip) + round_trip) => return results,
            }
        }
    }

    /// Probes over the usual connection, and also over a new one if that fails or takes longer than `delay`.
    async fn probe_one(&self, masters: &Masters, id: ServerId, delay: Duration) -> Result<(), WireError> {
        let mut usual = pin!(async { ask(self.connection(masters, id).await?, Request::Probe).await });
        let new = pin!(async {
            let spare = self.find(masters, id).await?.links.spare();
            ask(self.connect(masters, id, Some(&spare)).await?, Request::Probe).await
        });
        match timeout(delay, &mut usual).await {
            Ok(Ok(())) => Ok(()),
            Ok(Err(_)) => new.await,
            Err(_) => match select(usual, new).await {
                Either::Left((Err(_), new)) => new.await,
                // A full server or a congested link may admit no new connection, while the usual one still works.
                Either::Right((Err(error), usual))
                    if error.code != ErrorCode::Unreachable || error.is(ErrorCause::BrokenPath) =>
                {
                    usual.await
                }
                Either::Left((answer, _)) | Either::Right((answer, _)) => answer,
            },
        }
    }

    /// Returns whether `server` answers `helper`.
    async fn probe_through(&self, masters: &Masters, helper: &Replica, server: ServerId) -> bool {
        let request = Request::ProbePeer {
            token: helper.token,
            server,
        };
        match self.connection(masters, helper.server).await {
            Ok(connection) => ask(connection, request).await.is_ok(),
            Err(_) => false,
        }
    }

    /// Returns whether a [speed test](gabion_protocol::paths::comparison) of these chunkservers may begin now.
    pub(crate) fn may_test_speed(&self, ids: &[ServerId]) -> bool {
        ids.len() > 1
            && !ids
                .iter()
                .filter_map(|id| self.address(*id))
                .all(|address| names_loopback(&address))
            && self.slow_among(ids).is_none()
            && self.speed_tests.lock().begin(Instant::now().into_std())
    }

    /// Sends a padded probe to each of these chunkservers, and marks one as slow if the network delays it much more than the others.
    pub(crate) async fn test_speed(&self, masters: &Masters, ids: &[ServerId]) {
        let tests: Vec<_> = ids.iter().map(|_| PathTest::default()).collect();
        let mut probes = FuturesUnordered::new();
        for (id, test) in ids.iter().copied().zip(&tests) {
            probes.push(async move {
                let server = self.find(masters, id).await?;
                // This dial outlives the test, so that its result is still reported to the leader.
                let dialing = CachedConnection::default().connection_by(|| self.dial(&server, test.observer()));
                test.run(dialing.await?, PADDING_BYTES, CALL_TIMEOUT).await
            });
        }
        let (began, mut fastest) = (Instant::now(), None);
        // If no probe returns in this time, the client's own link is the slow one.
        let mut limit = self.stall_timeout + 12 * self.distance(masters);
        while let Ok(Some(answer)) = timeout_at(began + limit, probes.next()).await {
            if answer.is_ok() {
                limit = comparison::duration(*fastest.get_or_insert_with(|| began.elapsed()), self.stall_timeout);
            }
        }
        let delays: Vec<_> = ids
            .iter()
            .zip(&tests)
            .map(|(id, test)| self.delay(masters, *id, test, limit))
            .collect();
        tracing::debug!(?ids, ?delays, ?fastest, "tested the links to chunkservers");
        if let Some(slow) = outlier(&delays).filter(|_| fastest.is_some()) {
            self.mark_slow(ids[slow]);
        }
        self.speed_tests
            .lock()
            .charge(fastest.unwrap_or(limit), began.into_std());
    }

    /// Returns how much the network has delayed a `test` that had the time `limit`. This uses the kernel's figures, because the time
    /// until the answer depends much more on how busy the process is.
    pub(crate) fn delay(&self, masters: &Masters, id: ServerId, test: &PathTest, limit: Duration) -> Duration {
        match test.stats() {
            Some(stats) => stats.sending_time.max(stats.round_trip),
            None if self.troubles().is_hard_to_reach(id) => limit,
            None => test.connecting_time().max(self.round_trip(masters, &[id])),
        }
    }

    /// Records that the link to a chunkserver is slow, and wakes the transfers that use it.
    pub(crate) fn mark_slow(&self, id: ServerId) {
        self.suspect(id, Trouble::Slow);
        self.found_slow.notify_waiters();
    }

    /// Returns one of these chunkservers that a speed test has recently found slow.
    pub(crate) fn slow_among(&self, ids: &[ServerId]) -> Option<ServerId> {
        let troubles = self.troubles();
        ids.iter().copied().find(|id| troubles.has(*id, Trouble::Slow))
    }

    /// Waits until one of these chunkservers is known to be slow, and returns it.
    pub(crate) async fn until_slow(&self, ids: &[ServerId]) -> ServerId {
        loop {
            let found = self.found_slow.notified();
            match self.slow_among(ids) {
                Some(slow) => return slow,
                None => found.await,
            }
        }
    }
}

async fn ask(connection: Connection, request: Request) -> Result<(), WireError> {
    let call = connection.call::<_, Response>(Kind::DataRequest, &request, Bytes::new(), CALL_TIMEOUT);
    call.await.map(drop)
}
