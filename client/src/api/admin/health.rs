//! Calls for operators that tell how the cluster is, and what has happened to it.

use std::time::Duration;

use futures_util::{FutureExt as _, StreamExt as _};
use gabion_protocol::config::Span;
use gabion_protocol::health::{EventPage, EventsFrom, Overview, assess_status};
use gabion_protocol::messages::master::{
    Admin, Call, Freshness, OverviewDetails, OverviewParts, Query, QueryFields, Response,
};
use gabion_protocol::process::wall_ms;
use gabion_protocol::{MasterId, WireError, previous};

use crate::base::error::{Context as _, unexpected_from_master, unpack};
use crate::{Error, Operator};

/// Longest wait for the leader's answer, before that of another master is taken: longer than an election.
const LEADER_MAX: Duration = Duration::from_secs(4);

impl Operator {
    /// Returns the leader's current overview. It needs no operator's key and runs only the simplest health checks. It lacks the
    /// disks and the admin states of the servers, for which there is [`Self::overview`].
    ///
    /// # Errors
    /// Any error of reaching the masters ([`Error`]). [`Self::status_of`] also works without a leader.
    pub async fn status(&self) -> Result<Overview, Error> {
        self.status_with(OverviewParts::default()).await
    }

    /// Returns what [`Self::status`] does, with those of the `parts` that the key may see.
    ///
    /// # Errors
    /// As [`Self::status`].
    pub async fn status_with(&self, parts: OverviewParts) -> Result<Overview, Error> {
        let status = self.read_status(None, parts).await;
        let status = status.context(|| "cannot read the cluster's status")?;
        self.learn_masters(&status);
        Ok(status)
    }

    /// Returns what [`Self::status_with`] does as `master` sees it, which may be out of date.
    ///
    /// # Errors
    /// `ErrorCode::NotFound` if this client knows no such master, and any error of reaching it ([`Error`]).
    pub async fn status_of(&self, master: MasterId, parts: OverviewParts) -> Result<Overview, Error> {
        let status = self.read_status(Some(master), parts).await;
        status.context(|| format!("cannot read the status of m{master}"))
    }

    /// Asks `master`, or else the leader.
    async fn read_status(&self, master: Option<MasterId>, parts: OverviewParts) -> Result<Overview, WireError> {
        let (masters, freshness) = (
            &self.state.masters,
            master.map_or(Freshness::Linearizable, |_| Freshness::Stale),
        );
        let ask = |call| match master {
            Some(master) => masters.ask_one(master, call).boxed(),
            None => masters.ask(call).boxed(),
        };
        let (query, fields) = (Query::Status, QueryFields::default().parts(parts.clone()));
        let (status, details) = match ask(Call::Query {
            query,
            freshness,
            fields,
        })
        .await?
        {
            Response::DetailedStatus(status, details) => (status, *details),
            Response::Status(status) => {
                let mut details = OverviewDetails::default();
                for call in previous::overview::calls(&parts, freshness) {
                    let answer = ask(call).await;
                    previous::overview::add(&mut details, answer)?;
                }
                (status, details)
            }
            _ => return Err(unexpected_from_master()),
        };
        let overview = assess_status(*status, wall_ms());
        Ok(Overview { details, ..overview })
    }

    /// Lets the caller address each of the masters, even one that has joined since the session was opened.
    fn learn_masters(&self, overview: &Overview) {
        let members = overview
            .master_infos()
            .map(|info| (info.id, info.client_address.clone()));
        self.state.masters.learn(&Vec::from_iter(members));
    }

    /// Returns the overview with the findings of all health checks. It may be a second old. Without a leader it is what the most
    /// advanced master that answers knows itself; use [`Client::connect_lazily`](crate::Client::connect_lazily) to get that far.
    ///
    /// # Errors
    /// `ErrorCode::WrongRole` without the key of an operator, and `ErrorCode::Unreachable` if no master answers.
    pub async fn overview(&self) -> Result<Overview, Error> {
        let overview = self.best_overview().await?;
        // Without a leader no session is opened, from which a client otherwise learns the masters.
        self.learn_masters(&overview);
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
    /// meanwhile. A `span` of zero ends the mute.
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
}
