//! The chunkservers: connections to them, and statistics about how they have answered.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::future::{BoxFuture, join_all};
use gabion_protocol::frame::Kind;
use gabion_protocol::hello::Target;
use gabion_protocol::ids::ServerId;
use gabion_protocol::keys::{Role, unwrap_connection_key};
use gabion_protocol::messages::data;
use gabion_protocol::messages::master::{Call, Response, ServerAccess};
use gabion_protocol::net::{Connection, Dialer};
use gabion_protocol::{ErrorCode, WireError};
use parking_lot::Mutex;

use crate::connection::CachedConnection;
use crate::error::unexpected_from_master;
use crate::masters::Masters;
use crate::policy::chain::ProbeResult;
use crate::policy::damage::CorruptionReports;
use crate::policy::latency::Latency;

/// How long a chunkserver that has failed is asked last. The masters notice within two seconds; this is for failures
/// that they cannot see, such as a broken path between this client and the chunkserver.
const AVOID_FOR: Duration = Duration::from_secs(10);

/// Number of intervals between calls of [`Servers::close_idle`] after which an unused connection is closed: a minute.
const IDLE_CHECKS: u32 = 4;

/// All chunkservers that the masters have told this client about.
#[derive(Debug)]
pub(crate) struct Servers {
    /// Identity and key of this client towards a master. Key and ticket are replaced for each chunkserver.
    dialer: Dialer,
    stall_timeout: Duration,
    known: Mutex<BTreeMap<ServerId, Arc<Server>>>,
    complaints: Mutex<CorruptionReports>,
    /// How long chains have taken to answer a request. Those of a writer change too often to be told apart.
    chains: Mutex<Latency>,
}

#[derive(Debug)]
struct Server {
    access: Mutex<Arc<ServerAccess>>,
    link: CachedConnection,
    record: Mutex<ServerStats>,
}

/// How a chunkserver has answered this client.
#[derive(Debug, Default)]
struct ServerStats {
    latency: Latency,
    avoided_until: Option<Instant>,
    /// Since when it has not answered callers that can wait.
    away_since: Option<Instant>,
    /// Until when callers do not wait for it.
    given_up_until: Option<Instant>,
}

impl Servers {
    pub(crate) fn new(dialer: Dialer, stall_timeout: Duration) -> Self {
        Self {
            dialer,
            stall_timeout,
            known: Mutex::default(),
            complaints: Mutex::default(),
            chains: Mutex::default(),
        }
    }

    /// Returns the client's [`crate::Config::stall_timeout`].
    pub(crate) fn stall_timeout(&self) -> Duration {
        self.stall_timeout
    }

    /// Stores how to reach these chunkservers, as a master has returned it.
    pub(crate) fn learn(&self, accesses: Vec<ServerAccess>) {
        let mut known = self.known.lock();
        for access in accesses {
            match known.get(&access.server) {
                Some(server) => server.renew(access),
                None => {
                    let id = access.server;
                    let server = Server {
                        access: Mutex::new(Arc::new(access)),
                        link: CachedConnection::dialing_for_at_least(self.stall_timeout),
                        record: Mutex::default(),
                    };
                    known.insert(id, Arc::new(server));
                }
            }
        }
    }

    fn get(&self, id: ServerId) -> Option<Arc<Server>> {
        self.known.lock().get(&id).cloned()
    }

    /// Calls `access` with the statistics of a chunkserver and returns its result, or `None` if the server is not known.
    fn with_stats<T>(&self, id: ServerId, access: impl FnOnce(&mut ServerStats) -> T) -> Option<T> {
        Some(access(&mut self.known.lock().get(&id)?.record.lock()))
    }

    /// Returns a name for messages: `c1 127.0.0.1:7101`.
    pub(crate) fn label(&self, id: ServerId) -> String {
        self.get(id).map_or_else(
            || format!("chunkserver number {id}"),
            |server| {
                let access = server.access.lock();
                format!("{} {}", access.name, access.address)
            },
        )
    }

    /// Returns the address of a chunkserver, if it is known.
    pub(crate) fn address(&self, id: ServerId) -> Option<String> {
        Some(self.get(id)?.access.lock().address.clone())
    }

    /// Returns the connection to a chunkserver. A refused ticket is renewed once.
    ///
    /// Boxed, because an `async fn` is compiled again with each program that awaits it.
    pub(crate) fn connection<'a>(
        &'a self,
        masters: &'a Masters,
        id: ServerId,
    ) -> BoxFuture<'a, Result<Connection, WireError>> {
        Box::pin(self.connected(masters, id))
    }

    async fn connected(&self, masters: &Masters, id: ServerId) -> Result<Connection, WireError> {
        let server = match self.get(id) {
            Some(server) => server,
            None => self.fetch(masters, id).await?,
        };
        match self.dial(&server).await {
            Err(error) if matches!(error.code, ErrorCode::BadToken | ErrorCode::WrongKey) => {
                let server = self.fetch(masters, id).await?;
                self.dial(&server).await
            }
            result => result,
        }
    }

    async fn dial(&self, server: &Server) -> Result<Connection, WireError> {
        let access = Arc::clone(&server.access.lock());
        let dialer = || Dialer {
            key: unwrap_connection_key(&self.dialer.key, &access.ticket, &access.wrapped_key),
            ticket: Some(access.ticket.clone()),
            target: Target {
                role: Role::Chunkserver,
                id: Some(access.name.clone()),
            },
            ..self.dialer.clone()
        };
        server.link.connection(&access.address, dialer).await
    }

    /// Closes the connections that have not been used for a while. Otherwise every client of a large cluster would end up
    /// connected to every chunkserver. Call this every 15 seconds.
    pub(crate) fn close_idle(&self) {
        for server in self.known.lock().values() {
            server.link.close_if_idle(IDLE_CHECKS);
        }
    }

    /// Asks the masters again how to reach a chunkserver: it may have restarted at another address.
    pub(crate) async fn refresh(&self, masters: &Masters, id: ServerId) -> Result<(), WireError> {
        self.fetch(masters, id).await.map(drop)
    }

    async fn fetch(&self, masters: &Masters, id: ServerId) -> Result<Arc<Server>, WireError> {
        let Response::Access(access) = masters.ask(Call::Access { server: id }).await? else {
            return Err(unexpected_from_master());
        };
        self.learn(vec![access]);
        self.get(id).ok_or_else(unexpected_from_master)
    }

    /// Asks each of these chunkservers whether it is alive, and waits at most `limit` for the answers.
    pub(crate) async fn probe(&self, masters: &Masters, ids: &[ServerId], limit: Duration) -> Vec<ProbeResult> {
        join_all(ids.iter().map(|id| self.pulse(masters, *id, limit))).await
    }

    async fn pulse(&self, masters: &Masters, id: ServerId, limit: Duration) -> ProbeResult {
        let asked = async {
            let connection = self.connection(masters, id).await?;
            let request = data::Request::Probe;
            let call = connection.call::<_, data::Response>(Kind::DataRequest, &request, Bytes::new(), limit);
            call.await
        };
        match tokio::time::timeout(limit, asked).await {
            Ok(Ok(_)) => ProbeResult::Alive,
            Ok(Err(error)) if error.code != ErrorCode::Timeout => ProbeResult::Gone,
            Ok(Err(_)) | Err(_) => ProbeResult::Silent,
        }
    }

    /// Records that a chunkserver has answered a read after `took`.
    pub(crate) fn served(&self, id: ServerId, took: Duration) {
        self.with_stats(id, |stats| {
            stats.latency.record(took);
            (stats.avoided_until, stats.given_up_until) = (None, None);
        });
    }

    /// Records that a chain has answered a writer's request after `took`.
    pub(crate) fn chain_answered(&self, took: Duration) {
        self.chains.lock().record(took);
    }

    /// Returns how long a chain may take to answer a request, judged by earlier answers.
    pub(crate) fn chain_patience(&self) -> Duration {
        self.chains.lock().hedge_delay()
    }

    /// Records that a chunkserver did not answer a caller that can wait. Returns for how long that has been so.
    pub(crate) fn away(&self, id: ServerId) -> Duration {
        let since = self.with_stats(id, |stats| *stats.away_since.get_or_insert_with(Instant::now));
        since.map_or(Duration::MAX, |since| since.elapsed())
    }

    /// Makes callers stop waiting for a chunkserver for a while.
    pub(crate) fn give_up(&self, id: ServerId) {
        self.with_stats(id, |stats| stats.given_up_until = Some(Instant::now() + AVOID_FOR));
    }

    /// Whether a chunkserver was given up recently.
    pub(crate) fn is_given_up(&self, id: ServerId) -> bool {
        self.with_stats(id, |stats| is_ahead(stats.given_up_until)) == Some(true)
    }

    /// Records that a chunkserver answers, which may have been absent.
    pub(crate) fn is_back(&self, id: ServerId) {
        self.with_stats(id, |stats| (stats.away_since, stats.given_up_until) = (None, None));
    }

    /// Records that a chunkserver has failed: it is asked last for a while.
    pub(crate) fn failed(&self, id: ServerId) {
        self.with_stats(id, |stats| stats.avoided_until = Some(Instant::now() + AVOID_FOR));
    }

    /// Records that `receiver` got damaged bytes from `sender` (`None`: from this client), and returns which of the two
    /// to avoid.
    pub(crate) fn complained(&self, sender: Option<ServerId>, receiver: ServerId) -> ServerId {
        let verdict = self.complaints.lock().record(sender, receiver, Instant::now());
        for cleared in verdict.cleared.into_iter().filter_map(|id| self.get(id)) {
            cleared.record.lock().avoided_until = None;
        }
        verdict.avoid
    }

    /// Avoids a chunkserver that is silent or gone for a while, and closes its connection, so that all who wait for it
    /// fail at once.
    pub(crate) fn avoid(&self, id: ServerId) {
        self.failed(id);
        if let Some(server) = self.get(id) {
            server.link.close();
        }
    }

    /// Returns the chunkservers that have failed recently.
    pub(crate) fn troubled(&self) -> Vec<ServerId> {
        self.avoided_servers().into_keys().collect()
    }

    /// As [`Self::troubled`], with the time at which each chunkserver will not be avoided any more. The later it
    /// failed, the later that is.
    pub(crate) fn avoided_servers(&self) -> BTreeMap<ServerId, Instant> {
        let mut avoided = BTreeMap::new();
        for (id, server) in &*self.known.lock() {
            let until = server.record.lock().avoided_until;
            if let Some(until) = until.filter(|until| Instant::now() < *until) {
                avoided.insert(*id, until);
            }
        }
        avoided
    }

    /// Returns whether a chunkserver has failed recently, and how long most of its reads take.
    pub(crate) fn record(&self, id: ServerId) -> (bool, Option<Duration>) {
        self.with_stats(id, |stats| (is_ahead(stats.avoided_until), stats.latency.p95()))
            .unwrap_or_default()
    }

    /// Returns the hedge delay of a chunkserver: how long to wait for its answer before another one is asked too.
    pub(crate) fn patience(&self, id: ServerId) -> Duration {
        self.with_stats(id, |stats| stats.latency.hedge_delay())
            .unwrap_or(crate::policy::latency::HEDGE_DELAY_MAX)
    }
}

impl Server {
    fn renew(&self, access: ServerAccess) {
        let mut known = self.access.lock();
        if known.address != access.address {
            self.link.close();
        }
        *known = Arc::new(access);
    }
}

/// Whether there is a `time`, and it has not come yet.
fn is_ahead(time: Option<Instant>) -> bool {
    time.is_some_and(|time| Instant::now() < time)
}
