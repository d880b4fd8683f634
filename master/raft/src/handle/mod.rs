//! The rest of the master's access to Raft: read state, follow who leads, stop.
//!
//! Invariants: a view from [`RaftHandle::linearizable_view`] or [`RaftHandle::read_index_view`] contains every command that
//! any master had acknowledged before the call. After a pause of the process or a suspension of the machine, a lease is only
//! trusted if a majority has confirmed it since, as far as clocks reveal the pause (see [`crate::leadership::timings`]).

pub(crate) mod exports;
pub(crate) mod levels;
pub(crate) mod membership;
pub(crate) mod metrics;
pub(crate) mod overviews;
pub(crate) mod proposal;
pub(crate) mod propose;
pub(crate) mod roots;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use gabion_protocol::batcher::Batcher;
use gabion_protocol::error::WireError;
use gabion_status::metrics::Durations;
use openraft::async_runtime::WatchReceiver as _;
use openraft::errors::{ClientWriteError, Fatal, ForwardReason, ForwardToLeader, LinearizableReadError, RaftError};
use openraft::raft::linearizable_read::LinearizerOption;
use openraft::{Instant as _, RaftMetrics, ServerState};
use parking_lot::Mutex;
use tokio::runtime::Runtime;
use tokio::sync::watch;
use tokio::time::timeout;

use crate::blocking::blocking;
use crate::directory::Directory;
use crate::failure::Failure;
use crate::fleet::{FleetMonitor, HeartbeatView};
use crate::handle::metrics::Metrics;
use crate::handle::proposal::Proposal;
use crate::leadership::succession::Succession;
use crate::leadership::suspend::SuspendDetector;
use crate::leadership::timings::Timings;
use crate::log::store::{LogStore, Writer};
use crate::log::writer::WriterStats;
use crate::machine::Inner;
use crate::network::connections::{PeerConnections, Purpose};
use crate::network::service::Raft;
use crate::network::wire::{Request, Response};
use crate::space::Space;
use crate::space::judge::Voter;
use crate::store::state_db::View;
use crate::types::{KnownLeader, ProposeError, TypeConfig};

/// Longest wait for a majority to confirm leadership before a read, unless the lease is longer.
const READ_TIMEOUT: Duration = Duration::from_millis(1000);
/// Number of heartbeat intervals without a message from the leader after which it counts as silent.
const HEARTBEATS_MISSED_MAX: u32 = 8;
/// Longest wait for the successor when this leader hands leadership over.
pub(crate) const HAND_OVER_TIMEOUT: Duration = Duration::from_millis(1500);
/// How long the runtime's tasks may take to end when Raft stops.
const STOP_TIMEOUT: Duration = Duration::from_secs(5);

/// Who leads, as far as this master knows.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Leadership {
    /// The current term.
    pub term: u64,
    /// The leader of that term, if known.
    pub leader: Option<u64>,
    /// Whether this master is the leader, has applied all entries of earlier terms, and was answered by a majority within its
    /// lease.
    pub established: bool,
}

/// Everything that the clones of a [`RaftHandle`] share.
pub(crate) struct Node {
    pub(crate) raft: Raft,
    pub(crate) machine: Arc<Inner>,
    pub(crate) links: Arc<PeerConnections>,
    pub(crate) stats: Arc<WriterStats>,
    pub(crate) leadership: watch::Receiver<Leadership>,
    /// Why Raft has ended; `None` while it runs.
    pub(crate) ended: watch::Receiver<Option<Failure>>,
    pub(crate) sleep: SuspendDetector,
    pub(crate) timings: Timings,
    /// How long after a majority was asked reads are answered without asking again; never longer than [`Timings::TRUSTED`].
    pub(crate) trusted: Duration,
    pub(crate) proposals: Arc<Batcher<(), Proposal>>,
    /// The last term in which this master began to hand its leadership over, 0 for none. In that term its lease proves
    /// nothing.
    pub(crate) handing_over: AtomicU64,
    pub(crate) space: Arc<Space>,
    pub(crate) fleet: Arc<FleetMonitor>,
    /// Weak, because it holds the log, which must close when Raft stops.
    pub(crate) succession: Weak<Succession>,
    /// Held during a change of members: only one runs at a time.
    pub(crate) changing: tokio::sync::Mutex<()>,
    /// What [`RaftHandle::shutdown`] takes down; `None` afterwards.
    pub(crate) parts: Mutex<Option<(Runtime, Parts)>>,
}

/// What must end before the directory can be used again.
pub(crate) struct Parts {
    pub(crate) log: LogStore,
    pub(crate) writer: Writer,
    pub(crate) directory: Directory,
}

/// Access to Raft on this master; clones share it.
#[derive(Clone, derive_more::Debug)]
#[debug("RaftHandle({})", self.id())]
pub struct RaftHandle(pub(crate) Arc<Node>);

type Watched = RaftMetrics<TypeConfig>;

/// Returns the time since a majority last answered this leader; `None` on other masters.
pub(crate) fn quorum_age(metrics: &Watched) -> Option<Duration> {
    metrics.last_quorum_acked.as_ref().map(|acked| acked.elapsed())
}

/// Determines from `metrics` who leads, where a leader counts as established for `lease` after a majority's answer.
pub(crate) fn leadership(metrics: &Watched, lease: Duration) -> Leadership {
    let own_entry_applied = metrics
        .last_applied
        .is_some_and(|id| id.leader_id.term == metrics.current_term);
    let members = metrics.membership_config.membership();
    // A leader that is the only voter gets no answers and needs none.
    let alone = members.voter_ids().all(|id| id == metrics.id);
    Leadership {
        term: metrics.current_term,
        leader: metrics.current_leader,
        established: metrics.running_state.is_ok()
            && metrics.state == ServerState::Leader
            && metrics.current_leader == Some(metrics.id)
            // A leader that was removed continues for a moment, while the remaining members may have elected another.
            && members.voter_ids().any(|id| id == metrics.id)
            && own_entry_applied
            && (alone || quorum_age(metrics).is_some_and(|age| age < lease)),
    }
}

impl RaftHandle {
    /// This master's id.
    #[must_use]
    pub fn id(&self) -> u64 {
        self.0.links.local.id
    }

    /// How often this master was started, this start included.
    #[must_use]
    pub fn boot(&self) -> u64 {
        self.0.links.local.boot
    }

    /// Returns a copy of openraft's current metrics.
    pub(crate) fn watched(&self) -> Watched {
        self.0.raft.metrics().borrow_watched().clone()
    }

    pub(crate) fn write_error(&self, error: ClientWriteError<TypeConfig>) -> ProposeError {
        match error {
            ClientWriteError::ForwardToLeader(forward) => self.forward(forward),
            ClientWriteError::LogEntryDiscarded(_) => ProposeError::OutcomeUnknown(
                "the leader changed before the command was replicated to a majority".to_owned(),
            ),
            ClientWriteError::ChangeMembershipError(error) => ProposeError::RetrySoon(error.to_string()),
            ClientWriteError::PreconditionFailed(error) => ProposeError::RetrySoon(error.to_string()),
        }
    }

    pub(crate) fn raft_write_error(&self, error: RaftError<TypeConfig, ClientWriteError<TypeConfig>>) -> ProposeError {
        match error {
            RaftError::APIError(error) => self.write_error(error),
            RaftError::Fatal(fatal) => stopped(&fatal),
        }
    }

    /// Translates openraft's refusal of a request by a master that does not lead, or that no majority has answered lately.
    fn forward(&self, forward: ForwardToLeader<TypeConfig>) -> ProposeError {
        match forward.reason {
            ForwardReason::LeaseExpired => {
                ProposeError::RetrySoon("the leader is waiting for a majority of the masters to respond".to_owned())
            }
            ForwardReason::NotLeader | ForwardReason::LeadershipTransfer => {
                let leader = forward.leader_id.filter(|id| *id != self.id()).zip(forward.leader_node);
                ProposeError::NotLeader {
                    leader,
                    term: self.0.leadership.borrow().term,
                }
            }
        }
    }

    /// Returns a view of the state that contains every command acknowledged before this call. Works only on the leader, and
    /// asks no other master while the leader's lease is fresh.
    ///
    /// # Errors
    /// [`ProposeError::NotLeader`] if another master leads; [`ProposeError::RetrySoon`] if no majority or not even this
    /// master's disk answers in time; [`ProposeError::Fatal`] if Raft has stopped.
    pub async fn linearizable_view(&self) -> Result<View, ProposeError> {
        self.view_proven_within(self.0.trusted).await
    }

    /// Like [`Self::linearizable_view`], but always asks a majority and so relies on no clock.
    ///
    /// # Errors
    /// As [`Self::linearizable_view`].
    pub async fn read_index_view(&self) -> Result<View, ProposeError> {
        self.view_proven_within(Duration::ZERO).await
    }

    /// Asks a majority to confirm that this master leads if the machine was suspended since the last such proof. Until then
    /// the master does not claim to lead.
    ///
    /// # Errors
    /// As [`Self::linearizable_view`].
    pub async fn prove_after_sleep(&self) -> Result<(), ProposeError> {
        if self.0.sleep.new_sleep().is_some() {
            drop(self.read_index_view().await?);
        }
        Ok(())
    }

    /// Returns a view taken while this master leads, as a majority has confirmed at most `age_max` ago. Asks a majority if
    /// the last confirmation is older, or if the machine was suspended since.
    async fn view_proven_within(&self, age_max: Duration) -> Result<View, ProposeError> {
        let timeout_max = READ_TIMEOUT.max(self.0.timings.lease());
        let until = Instant::now() + timeout_max;
        loop {
            let started = Instant::now();
            let slept = self.0.sleep.new_sleep();
            let age = if slept.is_some() { Duration::ZERO } else { age_max };
            if age.is_zero() || !self.leads_by_lease(age) {
                self.ask_for_proof(age, until.saturating_duration_since(started))
                    .await?;
            }
            if let Some(slept) = slept {
                tracing::debug!("a majority has confirmed this leader after its machine was suspended");
                self.0.sleep.proven(slept);
            }
            let left = until.saturating_duration_since(Instant::now());
            let Ok(view) = timeout(left, self.0.machine.view()).await else {
                return Err(ProposeError::RetrySoon("this master's disk is slow".to_owned()));
            };
            // Checked after the view was taken: another master may have been elected while this machine was suspended and its
            // clock stood still.
            let awake = self.0.sleep.new_sleep().is_none();
            // The lease may have ended by now, because the proof only has to cover the start of the call. Repeating every read that
            // outlasts the lease would keep a slow leader from ever answering.
            if awake && started.elapsed() < timeout_max {
                return Ok(view);
            }
            tracing::debug!("discarded a read, because its proof of leadership had become too old");
            if Instant::now() >= until {
                return Err(ProposeError::RetrySoon("this master was paused".to_owned()));
            }
        }
    }

    /// Returns whether a majority has renewed this leader's lease within `age_max`, according to what Raft has published.
    /// That does not involve Raft's own task, which may be busy with writes. Everything acknowledged before is then in a
    /// view: what this master has answered, see [`Inner::view`], and what earlier terms have, by the first entry of this
    /// term.
    pub(crate) fn leads_by_lease(&self, age_max: Duration) -> bool {
        let metrics = self.0.raft.metrics();
        let now = metrics.borrow_watched();
        // Followers that are told to elect another leader do not wait for the lease to end.
        leadership(&now, age_max).established && self.0.handing_over.load(Ordering::SeqCst) != now.current_term
    }

    /// Lets Raft confirm that this master leads, by an answer of a majority at most `age_max` ago. Waits for `left` at most.
    async fn ask_for_proof(&self, age_max: Duration, left: Duration) -> Result<(), ProposeError> {
        let option = LinearizerOption::new(Some(age_max), true);
        match timeout(left, self.0.raft.ensure_linearizable(option)).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(error)) => Err(self.read_error(error)),
            Err(_) => Err(ProposeError::RetrySoon(
                "the leader could not reach a majority of the masters".to_owned(),
            )),
        }
    }

    fn read_error(&self, error: RaftError<TypeConfig, LinearizableReadError<TypeConfig>>) -> ProposeError {
        match error {
            RaftError::APIError(LinearizableReadError::ForwardToLeader(forward)) => self.forward(forward),
            RaftError::APIError(LinearizableReadError::QuorumNotEnough(error)) => {
                ProposeError::RetrySoon(format!("the leader could not reach a majority of the masters: {error}"))
            }
            RaftError::Fatal(fatal) => stopped(&fatal),
        }
    }

    /// Returns a view of the state that this master has, which may be old. Works on any master.
    #[must_use]
    pub async fn stale_view(&self) -> View {
        self.0.machine.view().await
    }

    /// Returns a log index that every later view includes.
    pub fn applied_index(&self) -> u64 {
        let metrics = self.0.raft.metrics();
        metrics.borrow_watched().last_applied.map_or(0, |id| id.index)
    }

    /// Says that a client reads, so that for a while the rows are kept ready for views.
    pub fn expect_reads(&self) {
        self.0.machine.expect_reads();
    }

    /// Subscribes to changes of the leadership.
    #[must_use]
    pub fn leader_watch(&self) -> watch::Receiver<Leadership> {
        self.0.leadership.clone()
    }

    /// Returns the term that this master leads at this moment, `None` if it does not lead.
    #[must_use]
    pub fn established_term(&self) -> Option<u64> {
        // Raft stops a moment after the apply thread, or only with its next entry.
        if self.0.machine.failure().is_some() {
            return None;
        }
        let now = leadership(&self.0.raft.metrics().borrow_watched(), self.0.timings.lease());
        // The clock is read last: a suspension before the metrics were read would make them worthless.
        (now.established && self.0.sleep.new_sleep().is_none()).then_some(now.term)
    }

    /// Returns whether this master leads at this moment. Unlike [`Self::leader_watch`] this is right directly after a pause,
    /// too.
    #[must_use]
    pub fn is_established_leader(&self) -> bool {
        self.established_term().is_some()
    }

    /// Returns the leader that this master knows, with its addresses.
    #[must_use]
    pub fn known_leader(&self) -> Option<KnownLeader> {
        let metrics = self.watched();
        let id = metrics.current_leader?;
        let node = metrics.membership_config.membership().get_node(&id)?;
        Some((id, node.clone()))
    }

    /// Returns whether this master, a follower, has received something from a leader within the last few heartbeat intervals.
    /// If not, the leader that it knows may be dead.
    #[must_use]
    pub fn has_recent_leader(&self) -> bool {
        let silence = self.0.succession.upgrade().map(|succession| succession.silence());
        silence.is_some_and(|silence| silence < self.0.timings.heartbeat() * HEARTBEATS_MISSED_MAX)
    }

    /// If the leader's process has just ended, waits briefly for a successor that can serve requests. Returns whether there is one.
    pub async fn await_successor(&self) -> bool {
        let expected = |succession: Arc<Succession>| Some((succession.expected()?, succession.comeback()));
        let Some(((term, left), comeback)) = self.0.succession.upgrade().and_then(expected) else {
            return false;
        };
        let mut leadership = self.leader_watch();
        let serves = |now: &Leadership| now.established || now.leader.is_some_and(|leader| leader != self.id());
        tokio::select! {
            elected = timeout(left, leadership.wait_for(|now| now.term > term && serves(now))) => {
                elected.is_ok_and(|elected| elected.is_ok())
            }
            () = comeback => false,
        }
    }

    /// Returns the outcome of the last connection attempt to each other master, by master id.
    #[must_use]
    pub fn peer_reports(&self) -> BTreeMap<u64, String> {
        self.0.links.reports.lock().clone()
    }

    /// Measures the free space on this master's disk, and releases its reserve or creates it again if that is due.
    pub async fn check_disk_space(&self) {
        let space = Arc::clone(&self.0.space);
        if let Err(error) = blocking(move || space.check_disk()).await {
            tracing::error!(%error, "cannot check the free space on this master's disk");
        }
    }

    /// Asks all voters for the free space on their disks, and returns it by master id, this master's included. Voters that do
    /// not answer within `deadline` are reported as silent.
    pub async fn rooms(&self, deadline: Duration) -> BTreeMap<u64, Voter> {
        let answers = self.ask_voters(&Request::Space, deadline).await.into_iter();
        let voter = |answer: Result<Response, WireError>| match answer {
            Ok(Response::Space(room)) => Voter::Said(room),
            Ok(_) | Err(_) => Voter::Silent,
        };
        let mut all: BTreeMap<u64, Voter> = answers.map(|(id, answer)| (id, voter(answer))).collect();
        if self.voters().contains(&self.id()) {
            all.insert(self.id(), Voter::Said(self.0.space.room()));
        }
        all
    }

    /// Asks the other voters when they received heartbeats of the chunkservers. Returns the answers that came within
    /// `deadline`, and the number of all voters.
    pub async fn peer_views(&self, deadline: Duration) -> (Vec<HeartbeatView>, usize) {
        let answers = self.ask_voters(&Request::HeartbeatView, deadline).await.into_iter();
        let said = answers.filter_map(|(_, answer)| match answer {
            Ok(Response::HeartbeatView(heartbeat_view)) => Some(heartbeat_view),
            Ok(_) | Err(_) => None,
        });
        (said.collect(), self.voters().len())
    }

    /// Sends `request` to each of the other voters at the same time, and returns the answer or the error of each.
    async fn ask_voters(&self, request: &Request, deadline: Duration) -> Vec<(u64, Result<Response, WireError>)> {
        let members = self.watched().membership_config.membership().clone();
        let voters = members.voter_ids().filter(|id| *id != self.id());
        let asked = voters.filter_map(|id| Some((id, members.get_node(&id)?.clone())));
        let asked = asked.map(|(id, node)| async move {
            let answer = self.0.links.ask((id, &node), Purpose::Control, request, deadline);
            (id, answer.await)
        });
        join_all(asked).await
    }

    /// Returns all members, voters and learners, with the addresses where clients reach them. This is cheap, because the
    /// reply to every heartbeat contains them.
    #[must_use]
    pub fn client_addresses(&self) -> Vec<(u64, String)> {
        let metrics = self.0.raft.metrics();
        let now = metrics.borrow_watched();
        let nodes = now.membership_config.membership().nodes();
        nodes.map(|(id, node)| (*id, node.client_address.clone())).collect()
    }

    /// Waits until everything that is in this leader's log at the moment is applied. Returns whether that happened within
    /// `deadline`.
    pub async fn applied_all(&self, deadline: Duration) -> bool {
        let last = self.watched().last_log_index;
        let applied = self.0.raft.wait(Some(deadline));
        applied.applied_index_at_least(last, "what is in the log").await.is_ok()
    }

    /// Starts to build a snapshot of the current state, and returns without waiting for it.
    ///
    /// # Errors
    /// [`ProposeError::Fatal`] if Raft has stopped.
    pub async fn build_snapshot(&self) -> Result<(), ProposeError> {
        let begun = self.0.raft.trigger().snapshot().await;
        begun.map_err(|fatal| stopped(&fatal))
    }

    /// Returns the last few hashes of the state by log index. All masters that have a hash for an index have the same one.
    #[must_use]
    pub fn state_hashes(&self) -> BTreeMap<u64, String> {
        self.0.machine.hashes.all()
    }

    /// Returns the metrics of Raft on this master, for operators.
    #[must_use]
    pub fn metrics(&self) -> Metrics {
        let watched = self.watched();
        let members = watched.membership_config.membership();
        let nodes = |ids: Vec<u64>| {
            ids.into_iter()
                .filter_map(|id| Some((id, members.get_node(&id)?.clone())))
                .collect()
        };
        Metrics {
            id: watched.id,
            term: watched.current_term,
            role: match watched.state {
                ServerState::Leader => "leader",
                ServerState::Candidate => "candidate",
                ServerState::Follower => "follower",
                ServerState::Learner => "learner",
                ServerState::Shutdown => "stopped",
            },
            leader: watched.current_leader,
            last_log: watched.last_log_index.unwrap_or(0),
            applied: watched.last_applied.map_or(0, |id| id.index),
            snapshot: watched.snapshot.map_or(0, |id| id.index),
            purged: watched.purged.map_or(0, |id| id.index),
            matched: watched
                .replication
                .iter()
                .flatten()
                .map(|(id, matched)| (*id, matched.map_or(0, |id| id.index)))
                .collect(),
            voters: nodes(members.voter_ids().collect()),
            learners: nodes(members.non_write_voter_ids().collect()),
            state_bytes: self.0.machine.states.current().bytes(),
            refused: self.0.links.refused.lock().clone(),
        }
    }

    /// Returns how long the synced writes of the log took.
    pub fn sync_durations(&self) -> &Durations {
        &self.0.stats.sync_durations
    }

    /// Waits until Raft or the applying of its log has stopped on this master, and returns the reason. The process must then end.
    pub async fn failed(&self) -> Failure {
        let mut ended = self.0.ended.clone();
        tokio::select! {
            _ = ended.wait_for(Option::is_some) => {}
            () = self.0.machine.failed() => {}
        }
        // A failure of the state machine also ends Raft, which knows only its text.
        let failure = self.0.machine.failure().or_else(|| ended.borrow().clone());
        failure.unwrap_or_else(|| Failure::Other("raft has stopped".to_owned()))
    }

    /// Stops Raft: hands leadership over, makes everything durable, and unlocks the directory. Later calls do nothing.
    pub async fn shutdown(&self) {
        self.step_down().await;
        self.stop(true).await;
    }

    /// Stops Raft at once, without handing leadership over or flushing, as a crash would. For tests of recovery.
    pub async fn abort(&self) {
        self.stop(false).await;
    }

    /// Ends Raft and unlocks the directory; with `flush`, log and rows are made durable before.
    async fn stop(&self, flush: bool) {
        let Some((runtime, parts)) = self.0.parts.lock().take() else {
            return;
        };
        if flush {
            if let Err(error) = self.0.raft.shutdown().await {
                tracing::warn!(%error, "raft did not stop cleanly");
            }
            if let Err(error) = self.0.machine.write_staged().await {
                tracing::warn!(%error, "cannot write the metadata during shutdown; the raft log will be replayed at \
                    the next start");
            }
        }
        let machine = Arc::clone(&self.0.machine);
        // Ending a runtime blocks, which an async task must not.
        let ended = blocking(move || {
            runtime.shutdown_timeout(STOP_TIMEOUT);
            machine.end();
            drop(parts.log);
            // The writer syncs everything in its queue before it ends.
            parts.writer.join();
            if flush && let Err(error) = machine.states.current().flush() {
                tracing::warn!(%error, "cannot flush the metadata during shutdown; the raft log will be replayed at \
                    the next start");
            }
            drop(parts.directory);
        });
        if let Err(error) = ended.await {
            tracing::error!(%error, "raft did not shut down cleanly");
        }
    }
}

/// Converts openraft's final error.
pub(crate) fn stopped(fatal: &Fatal<TypeConfig>) -> ProposeError {
    ProposeError::Fatal(fatal.to_string())
}
