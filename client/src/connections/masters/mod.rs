//! The masters: their addresses, the leader among them, and sending requests until one is answered.
//!
//! [`Masters::ask`] sends one request to one master after another until it is answered or the time is up.
//! Commands carry session and sequence number, so that a command that is sent to several masters, or to the same one
//! again, runs once. That also helps against an answer that was lost on a live connection: a master that does not
//! answer for long receives the request again.

mod ask;
mod command_batcher;
mod endpoint;
mod failures;
mod in_doubt;
mod link;
mod on_behalf;
mod one_cluster;
mod overload;
mod pages;
mod paths;
mod session;
mod spares;
mod verbatim;
mod write_clock;

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use futures_util::Stream;
use futures_util::stream::FuturesUnordered;
use gabion_protocol::hello::{LEVEL_MAX, LEVEL_MIN};
use gabion_protocol::ids::{HolderId, Ino, MasterId};
use gabion_protocol::messages::master::{
    AppendCommand, Call, Capacity, CommandCall, CommandFields, Defaults, Freshness, Op, Query, QueryFields,
    RequestFields, Response, SessionCommand, SignedAppend,
};
use gabion_protocol::net::{Dialer, PathStats};
use gabion_protocol::permissions::USUAL_UMASK;
use gabion_protocol::{ErrorCode, WireError};
use parking_lot::Mutex;

use crate::base::config::Config;
use crate::base::error::unpack;
use crate::connections::leases::LeaseCache;
use crate::policy::route::Route;
pub(crate) use ask::PAUSES;
use command_batcher::CommandBatches;
use endpoint::Endpoint;
pub(crate) use in_doubt::outcome_unknown;
use in_doubt::{InDoubt, is_seen};
pub use on_behalf::{for_actors, on_behalf_of};
use one_cluster::{ClusterCheck, is_change, survey_timeout};
use session::Sessions;
pub(crate) use session::{CommandPermit, Session};
pub(crate) use verbatim::applies as is_verbatim;
pub use verbatim::verbatim;
use write_clock::WriteClock;

/// Most master addresses that are kept: redirects of a broken cluster must not make the list grow without end.
const ENDPOINTS_MAX: usize = 64;
/// If a request stays unanswered for so long while another master answers it, the connection is closed.
const SILENT: Duration = Duration::from_secs(1);

/// The masters of one cluster.
#[derive(Debug)]
pub(crate) struct Masters {
    dialer: Dialer,
    wait: Duration,
    fleet: Mutex<MasterList>,
    check: Arc<ClusterCheck>,
    /// Shared by all sessions and connections of the process, because any answer can carry events for it.
    pub(crate) leases: Arc<LeaseCache>,
    pub(crate) write_clock: Arc<WriteClock>,
    pub(crate) terms: Terms,
    sessions: Sessions,
    /// For records that chunkservers carry to the masters: such a permit is held while chunks are requested, which
    /// takes commands of the other session. In one session these would wait for permits that wait for them.
    records: Sessions,
    /// Whether a master has reported that the cluster has the feature level of this release.
    is_upgraded: AtomicBool,
    /// When this client has last reported a failure.
    last_report: Mutex<Option<Instant>>,
    overload: overload::Overload,
    /// Commands that wait to be sent together.
    batches: Arc<CommandBatches>,
    /// For the tasks that send them.
    me: Weak<Self>,
}

/// What applies to all commands of one client.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Terms {
    /// The holder of file locks that every session joins before its first command.
    pub(crate) holder: Option<HolderId>,
    /// Whether commands are forbidden to follow symlinks.
    pub(crate) refuses_symlinks: bool,
    pub(crate) umask: u32,
    pub(crate) bypasses_trash: bool,
}

#[derive(Debug, Clone, Default)]
struct MasterList {
    endpoints: Vec<Arc<Endpoint>>,
    leader: Option<usize>,
    /// The positions of the addresses that the masters have last advertised.
    members: Vec<usize>,
}

impl MasterList {
    /// Returns the route for a new request. If the leader has closed its connection, it has probably stopped, so a master that is
    /// still connected is asked first.
    fn route(&self) -> Route {
        let (count, start) = (self.endpoints.len(), fastrand::usize(..1024));
        let gone = self.leader.filter(|leader| self.endpoints[*leader].was_closed());
        let mut positions = (start..start + count).map(|step| step % count);
        match gone.and_then(|_| positions.find(|position| self.endpoints[*position].is_open())) {
            Some(connected) => Route::after_failure(count, connected),
            None => Route::new(count, self.leader, start),
        }
    }

    /// Returns the endpoint to ask after the one at `from` has redirected to `address`. If that master is connected under another
    /// address, its connection is used.
    fn redirect_target(&mut self, address: &str, from: usize) -> Option<usize> {
        let named = self.position(address)?;
        let id = self.endpoints[named].id().filter(|_| !self.endpoints[named].is_open());
        let is_alias = |other: &usize| {
            *other != from && id.is_some() && self.endpoints[*other].id() == id && self.endpoints[*other].is_open()
        };
        Some((0..self.endpoints.len()).find(is_alias).unwrap_or(named))
    }

    /// Returns the members to which there is no direct connection.
    fn unconnected_members(&self) -> impl Iterator<Item = &Arc<Endpoint>> {
        let members = self.members.iter().map(|position| &self.endpoints[*position]);
        // The configuration may name a master by another address than the one that it advertises.
        members.filter(|member| {
            !self
                .endpoints
                .iter()
                .any(|alias| alias.id() == member.id() && alias.is_open())
        })
    }

    fn position(&mut self, address: &str) -> Option<usize> {
        let known = self.endpoints.iter().position(|endpoint| endpoint.address() == address);
        known.or_else(|| {
            if self.endpoints.len() >= ENDPOINTS_MAX {
                return None;
            }
            self.endpoints.push(Arc::new(Endpoint::new(address)));
            Some(self.endpoints.len() - 1)
        })
    }
}

/// Whether a master that answers so has not run the request, or there was no answer at all: the same request may be
/// sent to another master.
fn can_retry_elsewhere(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::NotLeader | ErrorCode::NoLeader | ErrorCode::NoQuorum | ErrorCode::Timeout | ErrorCode::Unreachable
    )
}

/// Returns the error for a command that was refused because its session has expired.
fn session_expired() -> WireError {
    WireError::new(ErrorCode::Fenced, "the session with the masters has expired")
        .why("this client was idle, suspended or disconnected for longer than the `timing.session` setting allows")
        .help("run the command again")
}

impl Masters {
    pub(crate) fn new(config: &Config, dialer: Dialer) -> Arc<Self> {
        let mut fleet = MasterList::default();
        for address in &config.masters {
            fleet.position(address);
        }
        let terms = Terms {
            holder: None,
            refuses_symlinks: false,
            umask: config.umask,
            bypasses_trash: config.bypasses_trash,
        };
        let check = Arc::new(ClusterCheck::new(&config.masters));
        Self::with(fleet, check, Arc::default(), Arc::default(), dialer, config.wait, terms)
    }

    /// Returns the same masters with new sessions, whose terms `change` adjusts. The connections are shared.
    pub(crate) fn with_terms(&self, change: impl FnOnce(&mut Terms)) -> Arc<Self> {
        let (fleet, mut terms) = (self.fleet.lock().clone(), self.terms);
        change(&mut terms);
        self.derive(fleet, self.wait, terms)
    }

    /// Returns the same masters with new connections and sessions, and with the timeout `wait`.
    pub(crate) fn with_own_connections(&self, wait: Duration) -> Arc<Self> {
        let mut fleet = self.fleet.lock().clone();
        for endpoint in &mut fleet.endpoints {
            *endpoint = Arc::new(endpoint.sibling());
        }
        let holder = None;
        self.derive(fleet, wait, Terms { holder, ..self.terms })
    }

    fn derive(&self, fleet: MasterList, wait: Duration, terms: Terms) -> Arc<Self> {
        let (check, leases) = (Arc::clone(&self.check), Arc::clone(&self.leases));
        let write_clock = Arc::clone(&self.write_clock);
        let derived = Self::with(fleet, check, leases, write_clock, self.dialer.clone(), wait, terms);
        derived.is_upgraded.store(self.is_upgraded(), Ordering::Relaxed);
        derived
    }

    fn with(
        fleet: MasterList,
        check: Arc<ClusterCheck>,
        leases: Arc<LeaseCache>,
        write_clock: Arc<WriteClock>,
        dialer: Dialer,
        wait: Duration,
        terms: Terms,
    ) -> Arc<Self> {
        Arc::new_cyclic(|me| Self {
            dialer,
            wait,
            terms,
            fleet: Mutex::new(fleet),
            check,
            leases,
            write_clock,
            sessions: Sessions::default(),
            records: Sessions::default(),
            is_upgraded: AtomicBool::new(false),
            last_report: Mutex::default(),
            overload: overload::Overload::default(),
            batches: Arc::default(),
            me: Weak::clone(me),
        })
    }

    /// Returns how this client introduces itself.
    pub(crate) fn dialer(&self) -> &Dialer {
        &self.dialer
    }

    /// Returns whether the cluster is known to have the feature level of this release. The next reply reports a finished upgrade.
    pub(crate) fn is_upgraded(&self) -> bool {
        self.is_upgraded.load(Ordering::Relaxed)
    }

    fn learn_level(&self, level: u32) {
        self.is_upgraded.fetch_or(level >= LEVEL_MAX, Ordering::Relaxed);
    }

    /// Adds the user and the fields that apply to `command`.
    fn with_fields(&self, command: SessionCommand) -> CommandCall {
        let may_destroy = on_behalf::may_destroy(&command.op);
        let may_leave_version = on_behalf::changes_content(&command.op) && self.is_upgraded();
        let user = (may_destroy || may_leave_version).then(on_behalf::user).flatten();
        let concerns_trash = may_destroy && self.is_upgraded();
        // Only a mount sends mutations. Other programs may share a removed file between several clients.
        let keeps_open = !matches!(command.op, Op::Edit(_)) && command.op.edits().any(|edit| edit.options.keep_open);
        let states_umask = self.terms.umask != USUAL_UMASK && self.is_upgraded();
        let fields = CommandFields::default()
            .umask(states_umask.then_some(self.terms.umask))
            .no_symlinks(self.terms.refuses_symlinks)
            .claims(keeps_open)
            .actors(if concerns_trash || may_leave_version {
                on_behalf::actors()
            } else {
                Vec::new()
            })
            .bypasses_trash(concerns_trash && self.terms.bypasses_trash)
            .verbatim(verbatim::applies());
        CommandCall { command, user, fields }
    }

    /// Returns the figures of the path to the nearest connected master, or zeros if there is none.
    pub(crate) fn path_stats(&self) -> PathStats {
        let endpoints = self.fleet.lock().endpoints.clone();
        let paths = endpoints
            .iter()
            .filter_map(|endpoint| Some(endpoint.link.current()?.path_stats()));
        paths.min_by_key(|path| path.round_trip).unwrap_or_default()
    }

    /// Returns the masters known so far with their client addresses, sorted by id.
    pub(crate) fn known(&self) -> Vec<(MasterId, String)> {
        let fleet = self.fleet.lock();
        let mut known: Vec<_> = fleet
            .endpoints
            .iter()
            .filter_map(|endpoint| Some((endpoint.id()?, endpoint.address().to_owned())))
            .collect();
        known.sort();
        known
    }

    /// Records the ids and client addresses of all masters.
    pub(crate) fn learn(&self, masters: &[(MasterId, String)]) {
        let mut fleet = self.fleet.lock();
        fleet.members.clear();
        for (id, address) in masters {
            if let Some(position) = fleet.position(address) {
                fleet.endpoints[position].learn_id(*id);
                fleet.members.push(position);
            }
        }
    }

    /// Runs a command once and returns its answer.
    pub(crate) async fn command(&self, op: Op) -> Result<Response, WireError> {
        let session = self.session().await?;
        match self.command_in(&session, op.clone()).await {
            // The session has expired, and the command has not run.
            Err(error) if error.code == ErrorCode::Fenced && session.has_expired() => {
                self.command_in(&self.session().await?, op).await
            }
            answer => answer,
        }
    }

    /// Runs a command once, in a given session: an upload belongs to the session that opened it. Fails with
    /// [`ErrorCode::Fenced`] if the session has expired and the command has certainly not run.
    pub(crate) async fn command_in(&self, session: &Arc<Session>, op: Op) -> Result<Response, WireError> {
        self.command_within(session, op, self.wait).await
    }

    /// As [`Self::command_in`], with a timeout of its own.
    pub(crate) async fn command_within(
        &self,
        session: &Arc<Session>,
        op: Op,
        wait: Duration,
    ) -> Result<Response, WireError> {
        let started = Instant::now();
        let turn = session.acquire_permit(&self.overload, op.is_renewal(), wait).await?;
        self.command_as(&turn, op, self.overload.left(started, wait)).await
    }

    /// Returns the permit for one command whose record a chunkserver carries to the masters first.
    pub(crate) async fn record_turn(&self) -> Result<CommandPermit, WireError> {
        let session = self.opened(&self.records).await?;
        session.acquire_permit(&self.overload, false, self.wait).await
    }

    /// Runs a command once under the number that `turn` stands for. If a command with that number has run already, its
    /// answer is returned.
    ///
    /// A command that was not answered may have run anyway. If the time is then up or the key is refused, and others could
    /// see the command's effect, the error is [`ErrorCode::OutcomeUnknown`].
    pub(crate) async fn command_as(&self, turn: &CommandPermit, op: Op, wait: Duration) -> Result<Response, WireError> {
        let is_seen = is_seen(&op);
        let command = SessionCommand {
            request: turn.request(),
            answered_below: turn.answered_below(),
            op,
        };
        let command = self.with_fields(command);
        let (doubts, started) = (turn.doubts(), Instant::now());
        let answer = match self.answer_in_batch(&command, doubts, wait).await {
            Some(answer) => answer,
            None => {
                let left = self.overload.left(started, wait);
                self.ask_within(Call::Command(command), left, doubts.clone()).await
            }
        };
        match &answer {
            // The masters have forgotten the session. Only an attempt that got no answer can have run before that.
            Err(error) if error.code == ErrorCode::OutcomeUnknown => {
                turn.session().expire();
                if !doubts.any() {
                    return Err(session_expired());
                }
            }
            Ok(_) => turn.ran(),
            Err(_) => {}
        }
        // A revoked key is refused before the masters look for a stored answer.
        let is_undecided = |code| can_retry_elsewhere(code) || code == ErrorCode::WrongKey;
        answer.map_err(|error| match is_seen && is_undecided(error.code) {
            true => turn.final_error(error),
            false => error,
        })
    }

    /// Returns a signed command to append a record, for a chunkserver to carry to the masters.
    pub(crate) fn sign(
        &self,
        turn: &CommandPermit,
        (file, lease): (Ino, Option<u64>),
        length: u64,
        crc: u32,
    ) -> SignedAppend {
        let order = AppendCommand {
            writer: self.dialer.identity.clone(),
            request: turn.request(),
            answered_below: turn.answered_below(),
            file,
            lease,
            length,
            crc,
        };
        SignedAppend::sign(order, &self.dialer.key)
    }

    /// Sends a linearizable read.
    pub(crate) async fn query(&self, query: Query) -> Result<Response, WireError> {
        self.query_from(None, query).await
    }

    /// Sends a linearizable read of a path that begins at the inode `base`, or at the root if that is `None`.
    ///
    /// # Errors
    /// [`ErrorCode::NotFound`] also if the inode has no path any more.
    pub(crate) async fn query_from(&self, base: Option<Ino>, query: Query) -> Result<Response, WireError> {
        self.query_with(query, QueryFields::default().base(base)).await
    }

    /// Sends a linearizable read with these `fields`.
    pub(crate) async fn query_with(&self, query: Query, fields: QueryFields) -> Result<Response, WireError> {
        let freshness = Freshness::Linearizable;
        self.ask(Call::Query {
            query,
            freshness,
            fields,
        })
        .await
    }

    /// Returns the space for files with `layout`.
    pub(crate) async fn capacity(&self, layout: Defaults) -> Result<Capacity, WireError> {
        unpack!(self.ask(Call::Capacity(layout)).await, Response::Capacity(capacity) => capacity)
    }

    /// Sends a read to one master, whether it leads or not. Its answer may be stale.
    pub(crate) async fn query_one(&self, master: MasterId, query: Query) -> Result<Response, WireError> {
        self.ask_one(master, Call::query(query, Freshness::Stale)).await
    }

    /// Sends a request to one master, whether it leads or not.
    pub(crate) async fn ask_one(&self, master: MasterId, call: Call) -> Result<Response, WireError> {
        let endpoint = {
            let fleet = self.fleet.lock();
            // A master that has moved is known at several addresses. Of those that are equally promising, the newest is taken.
            let known = fleet.endpoints.iter().filter(|endpoint| endpoint.id() == Some(master));
            known.max_by_key(|endpoint| endpoint.is_connected()).cloned()
        };
        let endpoint = endpoint.ok_or_else(|| {
            WireError::new(ErrorCode::NotFound, format!("there is no master m{master}"))
                .help("list the masters with `gabion admin status`")
        })?;
        self.ask_endpoint(&endpoint, &call, self.wait).await
    }

    /// Sends `call` once to each known master, and yields the answers as they come, for at most `wait`. Each comes with
    /// the id of its master, if that is known.
    pub(crate) fn ask_each<'a>(
        &'a self,
        call: &'a Call,
        wait: Duration,
    ) -> impl Stream<Item = (Option<MasterId>, Result<Response, WireError>)> + Unpin + use<'a> {
        let endpoints = self.fleet.lock().endpoints.clone();
        FuturesUnordered::from_iter(endpoints.into_iter().map(|endpoint| async move {
            let answer = self.ask_endpoint(&endpoint, call, wait).await;
            (endpoint.id(), answer)
        }))
    }

    /// Runs `request`, unless the configured masters belong to separate clusters. A change is checked before it is sent. A read is
    /// checked before its answer is returned, because the members arrive with that answer.
    ///
    /// # Errors
    /// [`ErrorCode::WrongCluster`], or the error of `request`.
    async fn in_one_cluster(
        &self,
        is_change: bool,
        request: impl Future<Output = Result<Response, WireError>>,
    ) -> Result<Response, WireError> {
        if is_change && self.check.needs_survey(is_change) {
            Box::pin(self.survey(is_change)).await?;
        }
        let answer = request.await;
        if !is_change && self.check.needs_survey(is_change) {
            Box::pin(self.survey(is_change)).await?;
        }
        answer
    }

    async fn survey(&self, is_change: bool) -> Result<(), WireError> {
        let (call, wait) = (Call::query(Query::Status, Freshness::Stale), survey_timeout(self.wait));
        let endpoints = self.fleet.lock().endpoints.clone();
        let answers =
            FuturesUnordered::from_iter(endpoints.iter().map(|endpoint| self.send_once(endpoint, &call, wait)));
        self.check.survey(is_change, answers).await
    }

    /// Sends `call` once to one master, and waits at most `wait` for the answer.
    async fn ask_endpoint(&self, endpoint: &Endpoint, call: &Call, wait: Duration) -> Result<Response, WireError> {
        self.in_one_cluster(is_change(call), self.send_once(endpoint, call, wait))
            .await
    }

    async fn send_once(&self, endpoint: &Endpoint, call: &Call, wait: Duration) -> Result<Response, WireError> {
        let answer = tokio::time::timeout(wait, self.send(endpoint, call, None, &InDoubt::default(), wait)).await;
        answer.unwrap_or_else(|_| {
            let message = format!("no response from {} within {} s", endpoint.label(), wait.as_secs());
            Err(WireError::new(ErrorCode::Timeout, message))
        })
    }

    /// Makes one attempt to get an answer from one master.
    async fn send(
        &self,
        endpoint: &Endpoint,
        call: &Call,
        nonce: Option<u64>,
        doubts: &InDoubt,
        deadline: Duration,
    ) -> Result<Response, WireError> {
        let wants_members = self.check.wants_members(call);
        let reading = self.write_clock.begin_reading();
        let fields = RequestFields::default()
            .wants_time(reading.is_some())
            .wants_members(wants_members)
            .nonce(nonce)
            .known_level((!self.is_upgraded()).then_some(LEVEL_MIN))
            .lease_cursor(self.leases.cursor());
        let reply = endpoint.ask(&self.dialer, call, fields, doubts, deadline).await?;
        if wants_members {
            self.check.learn(&reply.fields.members);
        }
        if let Some((asked, leader_us)) = reading.zip(reply.fields.time_us) {
            self.write_clock.end_reading(asked, leader_us);
        }
        if let Some(level) = reply.fields.level {
            self.learn_level(level);
        }
        if let Some(events) = reply.fields.lease_events {
            self.leases.apply(*events);
        }
        reply.answer
    }

    /// Sends a read to the leader; if none answers within `wait`, to any master, whose answer may be stale.
    pub(crate) async fn ask_leader_or_any(
        &self,
        call: impl Fn(Freshness) -> Call,
        wait: Duration,
    ) -> Result<Response, WireError> {
        let fresh = self.ask_within(call(Freshness::Linearizable), wait.min(self.wait), InDoubt::default());
        match fresh.await {
            Err(error) if can_retry_elsewhere(error.code) => self.ask(call(Freshness::Stale)).await,
            answer => answer,
        }
    }

    /// Sends `call` to masters until one of them answers it or the time is up.
    pub(crate) async fn ask(&self, call: Call) -> Result<Response, WireError> {
        self.ask_patiently(call, Duration::ZERO).await
    }

    /// Does what [`Self::ask`] does for a request that the leader may keep waiting for `delay`.
    pub(crate) async fn ask_patiently(&self, call: Call, delay: Duration) -> Result<Response, WireError> {
        self.ask_within(call, self.wait.saturating_add(delay), InDoubt::default())
            .await
    }
}
