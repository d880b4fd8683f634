//! Replaces a leader whose process has ended, sooner than Raft's timeouts would.
//!
//! Each follower decides for itself when the leader has gone ([`departure`]). One of them then asks the others whether they would
//! vote for it, and stands for election once a majority would. If that fails,
//! Raft's timeouts start an election as they always do.

mod departure;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use gabion_protocol::config::Span;
use gabion_protocol::hello::PeerInfo;
use gabion_protocol::ids::Incarnation;
use gabion_protocol::process::monotonic;
use openraft::async_runtime::WatchReceiver as _;
use openraft::errors::RaftError;
use openraft::raft::{VoteRequest, VoteResponse};
use tokio::sync::{Mutex, Notify, watch};
use tokio::time::{sleep, timeout};

use self::departure::{Contact, Departure};
use crate::leadership::timings::Timings;
use crate::leadership::truce::Truce;
use crate::log::store::LogStore;
use crate::machine::StateMachine;
use crate::network::connections::{PeerConnections, Purpose};
use crate::network::wire::{Request, Response};
use crate::types::{Membership, TypeConfig, Vote};

type Raft = openraft::Raft<TypeConfig, StateMachine>;

/// The followers try in the order of their ids, this far apart.
const TURN: Duration = Duration::from_millis(10);
/// The longest wait for the other masters to say whether they would vote.
const POLL_TIMEOUT: Duration = Duration::from_millis(100);
/// The pause between later attempts, while too few masters are running.
const LATE_PAUSE: Duration = Duration::from_millis(500);

/// A follower's watch on its leader.
pub(crate) struct Succession {
    raft: Raft,
    log: LogStore,
    timings: Timings,
    truce: Truce,
    /// Held from a decision to vote early until Raft has the vote. No leader can renew its lease in between, because each of its
    /// messages is recorded here first.
    departure: Mutex<Departure>,
    has_departed: Notify,
    /// When a leader last sent something to this master, in monotonic milliseconds.
    heard_ms: AtomicU64,
    /// The last message of the last leader that has gone, and the monotonic time at which it went. It is cleared if that leader
    /// comes back.
    gone: watch::Sender<Option<(Contact, Duration)>>,
}

impl Succession {
    pub(crate) fn new(raft: Raft, log: LogStore, timings: Timings) -> Self {
        Self {
            truce: Truce::new(log.reader(), timings),
            raft,
            log,
            timings,
            departure: Mutex::new(Departure::new(timings)),
            has_departed: Notify::new(),
            heard_ms: AtomicU64::new(0),
            gone: watch::Sender::default(),
        }
    }

    /// Records that `process` has opened a connection to this master.
    pub(crate) async fn connected(&self, process: Incarnation) {
        let mut departure = self.departure.lock().await;
        departure.connected(process);
        self.gone
            .send_if_modified(|gone| gone.take_if(|(last, _)| last.process == process).is_some());
    }

    /// Records that a connection from `process` has ended.
    pub(crate) async fn disconnected(&self, process: Incarnation) {
        let mut departure = self.departure.lock().await;
        departure.disconnected(process);
        if let Some(last) = departure
            .departed(self.log.vote())
            .filter(|last| last.process == process)
        {
            self.gone.send_replace(Some((last, monotonic())));
            self.has_departed.notify_one();
        }
    }

    /// Records a message that `leader` has sent with `vote`. Call this before Raft gets the message.
    pub(crate) async fn heard(&self, leader: &PeerInfo, vote: Vote) {
        let (mut departure, at) = (self.departure.lock().await, monotonic());
        departure.heard(Contact {
            vote,
            process: leader.incarnation,
            at,
        });
        self.heard_ms.store(Span(at).millis(), Ordering::Relaxed);
    }

    /// Returns the time since a leader last sent something to this master.
    pub(crate) fn silence(&self) -> Duration {
        monotonic().saturating_sub(Duration::from_millis(self.heard_ms.load(Ordering::Relaxed)))
    }

    /// If a leader has just gone, returns its term and for how much longer a successor is expected. After that time,
    /// Raft's own timeouts apply as well.
    pub(crate) fn expected(&self) -> Option<(u64, Duration)> {
        let (last, gone) = (*self.gone.borrow())?;
        let until = gone + self.timings.lease() + self.timings.election().start;
        Some((last.vote.leader_id.term, until.checked_sub(monotonic())?))
    }

    /// Waits until the leader that has gone connects again, or Raft stops.
    pub(crate) fn comeback(&self) -> impl Future<Output = ()> + use<> {
        let mut gone = self.gone.subscribe();
        async move { drop(gone.wait_for(Option::is_none).await) }
    }

    /// Answers whether this master would give its vote.
    pub(crate) async fn pre_vote(&self, request: VoteRequest<TypeConfig>) -> Result<Response, RaftError<TypeConfig>> {
        let mut departure = self.departure.lock().await;
        let (own, last) = (self.log.vote(), self.log.last());
        if let Some(own) = own.filter(|own| own.leader_id.term < request.vote.leader_id.term)
            && departure.may_vote(Some(own), monotonic())
            && request.last_log_id >= last
        {
            departure.defer(monotonic());
            return Ok(VoteResponse::<TypeConfig>::new(own, last, true).into());
        }
        drop(departure);
        let mut response = self.raft.pre_vote(request).await?;
        // This is checked last, because the request may have waited for the sync of a vote.
        response.vote_granted &= !self.truce.holds();
        Ok(response.into())
    }

    /// Answers a request for this master's vote.
    pub(crate) async fn vote(&self, mut request: VoteRequest<TypeConfig>) -> Result<Response, RaftError<TypeConfig>> {
        let mut departure = self.departure.lock().await;
        let own = self.log.vote();
        if !departure.may_vote(own, monotonic()) {
            drop(departure);
            return Ok(self.raft.vote(request).await?.into());
        }
        // This makes Raft ignore the lease of that leader, and nothing else.
        request.leadership_transfer_from = own;
        let response = self.raft.vote(request).await?;
        if response.vote_granted {
            departure.voted();
        }
        Ok(response.into())
    }

    /// Stands for election whenever the leader has gone. Never returns.
    pub(crate) async fn run(self: Arc<Self>, links: Arc<PeerConnections>) {
        loop {
            self.has_departed.notified().await;
            while let Some(last) = self.departed().await {
                let members = self
                    .raft
                    .metrics()
                    .borrow_watched()
                    .membership_config
                    .membership()
                    .clone();
                let leader = last.vote.leader_id.node_id;
                let rivals: Vec<u64> = members.voter_ids().filter(|id| *id != leader).collect();
                let Some(rank) = rivals.iter().position(|id| *id == links.local.id) else {
                    break;
                };
                let pause = match self.expected() {
                    Some(_) => {
                        (last.at + self.timings.lease_after_departure()).saturating_sub(monotonic())
                            + TURN * rank as u32
                    }
                    None => LATE_PAUSE,
                };
                // A later departure needs a turn of its own.
                if timeout(pause, self.has_departed.notified()).await.is_ok() {
                    continue;
                }
                if self.try_to_stand(&links, &members, last.vote).await {
                    tracing::info!(leader, "the leader has closed its connections; standing for election");
                } else {
                    sleep(TURN * (rivals.len() - rank) as u32).await;
                }
            }
        }
    }

    async fn departed(&self) -> Option<Contact> {
        self.departure.lock().await.departed(self.log.vote())
    }

    /// Starts an election to succeed the leader with `vote`, if a majority would elect this master. Returns whether it has.
    async fn try_to_stand(&self, links: &Arc<PeerConnections>, members: &Membership, vote: Vote) -> bool {
        let may_stand = |departure: &Departure| departure.may_stand(self.log.vote(), monotonic());
        if !may_stand(&*self.departure.lock().await) || !self.poll(links, members, vote).await {
            return false;
        }
        let mut departure = self.departure.lock().await;
        if !may_stand(&departure) {
            return false;
        }
        departure.voted();
        self.raft.trigger().elect(false).await.is_ok()
    }

    /// Returns whether a majority would vote for this master. Asking changes no term, so it cannot disturb a leader.
    pub(crate) async fn poll(&self, links: &Arc<PeerConnections>, members: &Membership, vote: Vote) -> bool {
        let (id, leader) = (links.local.id, vote.leader_id);
        let request = VoteRequest::<TypeConfig>::new(Vote::new(leader.term + 1, id), self.log.last());
        let request = &Request::PreVote(request.into());
        let others = members
            .voter_ids()
            .filter(|other| ![id, leader.node_id].contains(other));
        let asked = others.filter_map(|other| Some((other, members.get_node(&other)?)));
        let ask = |peer| async move { (peer, links.ask(peer, Purpose::Control, request, POLL_TIMEOUT).await) };
        let mut answers: FuturesUnordered<_> = asked.map(ask).collect();
        let mut willing = vec![id];
        while let Some(((other, _), answer)) = answers.next().await {
            if let Ok(Response::Vote { granted: true, .. }) = answer {
                willing.push(other);
            }
            let mut groups = members.get_joint_config().iter();
            if groups.all(|voters| 2 * willing.iter().filter(|id| voters.contains(id)).count() > voters.len()) {
                return true;
            }
        }
        false
    }
}
