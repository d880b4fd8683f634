//! Calls for operators that tell how the cluster is, and what has happened to it.

use std::time::Duration;

use futures_util::StreamExt as _;
use gabion_protocol::config::Span;
use gabion_protocol::health::{EventPage, EventsFrom, Overview};
use gabion_protocol::messages::master::{Admin, Call, Freshness, Response};

use crate::base::error::{Context as _, unpack};
use crate::{Error, Operator};

/// Longest wait for the leader's answer, before that of another master is taken: longer than an election.
const LEADER_MAX: Duration = Duration::from_secs(4);

impl Operator {
    /// Returns the state of the cluster, with its findings. Without a leader it returns what the most advanced master that
    /// answers knows itself; use [`Client::connect_lazily`](crate::Client::connect_lazily) to get that far.
    ///
    /// # Errors
    /// `ErrorCode::WrongRole` without the key of an operator, and `ErrorCode::Unreachable` if no master answers.
    pub async fn overview(&self) -> Result<Overview, Error> {
        let overview = self.best_overview().await?;
        // Without a leader no session is opened, from which a client otherwise learns the masters.
        self.learn_masters(overview.masters.iter().map(|master| &master.info));
        Ok(overview)
    }

    async fn best_overview(&self) -> Result<Overview, Error> {
        let what = || "cannot read the cluster's health";
        let (masters, request) = (&self.state.masters, Call::Admin(Admin::Overview));
        // All are asked: the first to answer may be cut off from a leader that the others have.
        let mut answers = masters.ask_each(&request, LEADER_MAX);
        let mut others = Vec::new();
        while let Some((master, answer)) = answers.next().await {
            match answer {
                Ok(Response::Overview(overview)) if overview.is_from_leader() && master == Some(overview.made_by) => {
                    return Ok(*overview);
                }
                // What a follower passes on may be a second older than what the leader says.
                Ok(Response::Overview(overview)) => others.push(*overview),
                Ok(_) | Err(_) => {}
            }
        }
        let rank = |overview: &Overview| (overview.is_from_leader(), overview.leader.is_some(), overview.now);
        if let Some(best) = others.into_iter().max_by_key(rank) {
            return Ok(best);
        }
        // This waits for a master to come back, or says of each why it gave no answer.
        let answer = masters.ask(request.clone()).await;
        unpack!(answer, Response::Overview(overview) => *overview).context(what)
    }

    /// Returns the page of events that begins at `from`. Without a leader it comes from any master, and may lack the
    /// newest events.
    ///
    /// # Errors
    /// `ErrorCode::WrongRole` without the key of an operator, and any error of reaching the masters ([`Error`]).
    pub async fn events(&self, from: EventsFrom) -> Result<EventPage, Error> {
        let request = |freshness: Freshness| Call::Admin(Admin::Events { from, freshness });
        let answer = self.state.masters.ask_leader_or_any(request, LEADER_MAX).await;
        unpack!(answer, Response::Events(page) => page).context(|| "cannot list events")
    }

    /// Mutes the finding `code` for `span`, or until it ends or gets worse: it does not count for the cluster's health
    /// meanwhile.
    ///
    /// # Errors
    /// `ErrorCode::NotFound` if the cluster has no such finding; `ErrorCode::LimitExceeded` for more than 30 days; and
    /// as [`Self::events`].
    pub async fn mute(&self, code: &str, span: Duration) -> Result<(), Error> {
        let request = Admin::Mute {
            code: code.to_owned(),
            for_ms: Span(span).millis(),
        };
        let verb = if span.is_zero() { "unmute" } else { "mute" };
        self.request(request, &format!("cannot {verb} {code}")).await
    }

    /// Ends the mute of the finding `code`, if it has one.
    ///
    /// # Errors
    /// As [`Self::events`].
    pub async fn unmute(&self, code: &str) -> Result<(), Error> {
        self.mute(code, Duration::ZERO).await
    }
}
