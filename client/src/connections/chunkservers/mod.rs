//! The chunkservers: connections to them, and statistics about how they have answered.

mod links;
mod probes;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::BoxFuture;
use gabion_protocol::ids::ServerId;
use gabion_protocol::messages::master::{Call, ChunkGrant, Response, ServerAccess};
use gabion_protocol::net::{Connection, Dialer, Dialing, LANES_MAX, Lanes, Observer};
use gabion_protocol::paths::{PathMonitor, Remote, comparison};
use gabion_protocol::process::monotonic;
use gabion_protocol::{ErrorCode, WireError};
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;

use crate::base::error::unexpected_from_master;
use crate::connections::cached::{CachedConnection, DIAL};
use crate::connections::masters::Masters;
use crate::policy::damage::CorruptionReports;
use crate::policy::fast_link::Traffic;
use crate::policy::latency::Latency;
use crate::policy::troubles::{AVOID_FOR, Evidence, Hop, Trouble, Troubles};
use crate::policy::{long_link, placement};
pub(crate) use links::Lane;
use links::Links;

/// A connection that carries fewer bytes between two checks counts as stalled. Probes and requests stay below this.
pub(crate) const FLOWING_BYTES: u64 = 8 << 10;

/// Number of intervals between calls of [`Servers::close_idle`] after which an unused connection is closed: a minute.
const IDLE_CHECKS: u32 = 4;
/// A client keeps idle lanes only up to this total, because many programs may open no more than 1,024 files.
const ALL_LANES_MAX: usize = 128;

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
    troubles: Mutex<Troubles>,
    traffic: Mutex<Traffic>,
    speed_tests: Mutex<comparison::Schedule>,
    found_slow: Notify,
    /// Observes the connections, for the reports to the leader. Clients that are derived from each other share it.
    pub(crate) paths: PathMonitor,
    /// Replaces the measured distance, which is zero on loopback.
    #[cfg(test)]
    pub(crate) pretended_distance: std::sync::OnceLock<Duration>,
}

#[derive(Debug)]
struct Server {
    access: Mutex<Arc<ServerAccess>>,
    links: Links,
    record: Mutex<ServerStats>,
}

/// How a chunkserver has answered this client.
#[derive(Debug, Default)]
struct ServerStats {
    latency: Latency,
    /// When the latest of the reads that it has answered was sent.
    newest_served: Option<Instant>,
    /// Since when it has not answered callers that can wait.
    away_since: Option<Instant>,
    /// Until when callers do not wait for it.
    given_up_until: Option<Instant>,
    /// Until when it gets no further lanes, because one has failed to open.
    without_lanes_until: Option<Instant>,
}

impl Servers {
    pub(crate) fn new(dialer: Dialer, stall_timeout: Duration, paths: PathMonitor) -> Self {
        Self {
            dialer,
            stall_timeout,
            known: Mutex::default(),
            complaints: Mutex::default(),
            chains: Mutex::default(),
            troubles: Mutex::default(),
            traffic: Mutex::default(),
            speed_tests: Mutex::default(),
            found_slow: Notify::new(),
            paths,
            #[cfg(test)]
            pretended_distance: std::sync::OnceLock::new(),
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
                        links: Links::default(),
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

    /// Returns the main connection to a chunkserver.
    pub(crate) fn connection<'a>(
        &'a self,
        masters: &'a Masters,
        id: ServerId,
    ) -> BoxFuture<'a, Result<Connection, WireError>> {
        self.connect(masters, id, None)
    }

    /// Returns the connection of `link`, or else the main one. A refused ticket is renewed once.
    ///
    /// Boxed, because an `async fn` is compiled again with each program that awaits it.
    pub(crate) fn connect<'a>(
        &'a self,
        masters: &'a Masters,
        id: ServerId,
        link: Option<&'a CachedConnection>,
    ) -> BoxFuture<'a, Result<Connection, WireError>> {
        Box::pin(async move {
            let server = self.find(masters, id).await?;
            let link = link.unwrap_or(&server.links.main);
            let dial = || self.dial(&server, Arc::new(|_| ()));
            match link.connection_by(dial).await {
                Err(error) if matches!(error.code, ErrorCode::BadToken | ErrorCode::WrongKey) => {
                    self.refresh(masters, id).await?;
                    link.connection_by(dial).await
                }
                result => result,
            }
        })
    }

    fn dial(&self, server: &Server, observer: Observer) -> Dialing<'static> {
        let access = Arc::clone(&server.access.lock());
        let dialer = self.dialer.for_chunkserver(&access);
        let (paths, timeout) = (self.paths.clone(), self.stall_timeout.max(DIAL));
        Box::pin(async move {
            let remote = Remote::Chunkserver(access.server);
            paths.dial(remote, &access.address, &dialer, timeout, observer).await
        })
    }

    /// Returns the round trip to the cluster without any queueing. It is known before the first chunkserver is contacted.
    pub(crate) fn distance(&self, masters: &Masters) -> Duration {
        #[cfg(test)]
        if let Some(distance) = self.pretended_distance.get() {
            return *distance;
        }
        masters.path_stats().round_trip_min
    }

    /// Returns the longest current round trip to the cluster and to these chunkservers, including queues.
    pub(crate) fn round_trip(&self, masters: &Masters, ids: &[ServerId]) -> Duration {
        #[cfg(test)]
        if let Some(distance) = self.pretended_distance.get() {
            return *distance;
        }
        let connections = ids
            .iter()
            .filter_map(|id| self.get(*id))
            .flat_map(|server| server.links.open());
        connections
            .map(|connection| connection.round_trip())
            .fold(masters.path_stats().round_trip, Duration::max)
    }

    /// Returns a connection for one bulk transfer, and the lane that the transfer must hold. That is the main connection if it
    /// suffices. If the chunkserver takes no further connection, transfers share those that are open.
    pub(crate) async fn connect_for_bulk(
        &self,
        masters: &Masters,
        id: ServerId,
    ) -> Result<(Connection, Option<Lane>), WireError> {
        let server = self.find(masters, id).await?;
        let count = long_link::lanes(self.distance(masters)).max(self.traffic.lock().lanes(monotonic()));
        let has_refused = is_ahead(server.record.lock().without_lanes_until);
        if let Some(open) = has_refused.then(|| server.links.any_open()).flatten() {
            return Ok(open);
        }
        if count == 1 {
            return Ok((self.connection(masters, id).await?, None));
        }
        let lane = server.links.lanes.take(count);
        if lane.current().is_none() {
            self.limit_lanes();
        }
        match self.connect(masters, id, Some(&lane)).await {
            Ok(connection) => Ok((connection, Some(lane))),
            Err(error) => {
                server.record.lock().without_lanes_until = Some(Instant::now() + AVOID_FOR);
                server.links.any_open().ok_or(error)
            }
        }
    }

    /// Closes the lanes that are not in use, if there are too many in all.
    fn limit_lanes(&self) {
        let known = self.known.lock();
        let all = || known.values().map(|server| &server.links.lanes);
        if all().map(Lanes::count).sum::<usize>() > ALL_LANES_MAX {
            all().for_each(Lanes::remove_unused);
        }
    }

    /// Returns whether this client has recently moved enough data to use all lanes.
    pub(crate) fn is_fast(&self) -> bool {
        self.traffic.lock().lanes(monotonic()) == LANES_MAX
    }

    /// Records that a bulk transfer has moved so many `bytes`.
    pub(crate) fn moved(&self, bytes: u64) {
        self.traffic.lock().record(bytes, monotonic());
    }

    /// Returns whether a read from a chunkserver would first have to connect across a long link.
    pub(crate) fn is_cold(&self, masters: &Masters, id: ServerId, is_bulk: bool) -> bool {
        let Some(server) = self.get(id) else { return false };
        if is_bulk && long_link::lanes(self.distance(masters)) > 1 {
            return !server.links.has_lanes();
        }
        server.links.main.current().is_none()
            && long_link::is_connecting_slow(self.distance(masters), self.round_trip(masters, &[]))
    }

    /// Returns how many bytes have arrived on the open connections to a chunkserver, including parts of frames.
    pub(crate) fn bytes_received(&self, id: ServerId) -> u64 {
        let connections = self.get(id).into_iter().flat_map(|server| server.links.open());
        connections
            .map(|connection| connection.path_stats().bytes_received)
            .sum()
    }

    /// Closes the connections that have not been used for a while. Otherwise every client of a large cluster would end up
    /// connected to every chunkserver. Call this every 15 seconds.
    pub(crate) fn close_idle(&self) {
        for server in self.known.lock().values() {
            server.links.main.close_if_idle(IDLE_CHECKS);
            server.links.lanes.remove_idle(0);
        }
    }

    /// Asks the masters again how to reach a chunkserver: it may have restarted at another address.
    pub(crate) async fn refresh(&self, masters: &Masters, id: ServerId) -> Result<(), WireError> {
        self.fetch(masters, id).await.map(drop)
    }

    async fn find(&self, masters: &Masters, id: ServerId) -> Result<Arc<Server>, WireError> {
        match self.get(id) {
            Some(server) => Ok(server),
            None => Box::pin(self.fetch(masters, id)).await,
        }
    }

    async fn fetch(&self, masters: &Masters, id: ServerId) -> Result<Arc<Server>, WireError> {
        let Response::Access(access) = masters.ask(Call::Access { server: id }).await? else {
            return Err(unexpected_from_master());
        };
        self.learn(vec![access]);
        self.get(id).ok_or_else(unexpected_from_master)
    }

    /// Records that a chunkserver has answered a read that was sent at `asked`.
    pub(crate) fn served(&self, id: ServerId, asked: Instant) {
        self.with_stats(id, |stats| {
            stats.latency.record(asked.elapsed());
            (stats.newest_served, stats.given_up_until) = (stats.newest_served.max(Some(asked)), None);
        });
        self.troubles().clear(id);
    }

    /// Returns whether a chunkserver has answered a read that was sent after `time`.
    pub(crate) fn has_served_since(&self, id: ServerId, time: Instant) -> bool {
        self.with_stats(id, |stats| stats.newest_served > Some(time)) == Some(true)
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

    fn troubles(&self) -> MutexGuard<'_, Troubles> {
        let mut troubles = self.troubles.lock();
        if !troubles.is_empty() {
            troubles.expire(Instant::now());
        }
        troubles
    }

    /// Records that a chunkserver has failed. For a while, it is read last and left out of chains.
    pub(crate) fn failed(&self, id: ServerId) {
        self.suspect(id, Trouble::Failed);
    }

    /// Records a trouble of a chunkserver, so that others are preferred for a while.
    pub(crate) fn suspect(&self, id: ServerId, trouble: Trouble) {
        self.troubles().record(id, trouble, Instant::now());
    }

    /// Records that a hop has failed, although both of its ends are alive.
    pub(crate) fn hop_failed(&self, hop: Hop, evidence: Evidence) {
        self.troubles().record_hop(hop, evidence, Instant::now());
    }

    /// Reorders the chain of `grant` around recent troubles, and shortens it if it must. The file has this many `replicas`.
    pub(crate) fn arrange(&self, grant: &mut ChunkGrant, replicas: u8) {
        let troubles = self.troubles();
        if troubles.is_empty() {
            return;
        }
        let granted: Vec<_> = grant.replicas.iter().map(|replica| replica.server).collect();
        let is_connected = |id| self.get(id).is_some_and(|server| !server.links.open().is_empty());
        let chain = troubles.arrange(&granted, placement::needed(replicas), is_connected);
        grant.replicas.retain(|replica| chain.contains(&replica.server));
        grant
            .replicas
            .sort_by_key(|replica| chain.iter().position(|id| *id == replica.server));
    }

    /// Records that `receiver` got damaged bytes from `sender` (`None`: from this client), and returns which of the two
    /// to avoid.
    pub(crate) fn complained(&self, sender: Option<ServerId>, receiver: ServerId) -> ServerId {
        let verdict = self.complaints.lock().record(sender, receiver, Instant::now());
        verdict.cleared.into_iter().for_each(|id| self.troubles().clear(id));
        verdict.avoid
    }

    /// Avoids a chunkserver that is silent or gone for a while, and closes its connections, so that all pending
    /// requests fail immediately.
    pub(crate) fn avoid(&self, id: ServerId) {
        self.failed(id);
        if let Some(server) = self.get(id) {
            server.links.for_each(CachedConnection::close);
        }
    }

    /// Returns the chunkservers that new chains should do without.
    pub(crate) fn troubled(&self) -> Vec<ServerId> {
        self.avoided_servers().into_keys().collect()
    }

    /// As [`Self::troubled`], with the time of each chunkserver's latest trouble.
    pub(crate) fn avoided_servers(&self) -> BTreeMap<ServerId, Instant> {
        self.troubles().avoided()
    }

    /// Returns whether a chunkserver has had trouble recently, and how long most of its reads take.
    pub(crate) fn record(&self, id: ServerId) -> (bool, Option<Duration>) {
        let latency = self.with_stats(id, |stats| stats.latency.p95()).flatten();
        (self.troubles().is_troubled(id), latency)
    }

    /// Returns the hedge delay of a chunkserver: how long to wait for its answer before another one is asked too.
    pub(crate) fn patience(&self, id: ServerId) -> Duration {
        self.with_stats(id, |stats| stats.latency.hedge_delay())
            .unwrap_or(crate::policy::latency::HEDGE_DELAY_MAX)
    }
}

impl Server {
    fn renew(&self, access: ServerAccess) {
        let access = Arc::new(access);
        let former = std::mem::replace(&mut *self.access.lock(), Arc::clone(&access));
        if former.address != access.address {
            self.links.for_each(CachedConnection::close);
        }
    }
}

/// Whether there is a `time`, and it has not come yet.
fn is_ahead(time: Option<Instant>) -> bool {
    time.is_some_and(|time| Instant::now() < time)
}
