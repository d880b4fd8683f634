//! Answers the requests by which mounts get, renew and end their leases.

use std::sync::Arc;
use std::time::Duration;

use gabion_protocol::error::{ErrorCode, WireError};
use gabion_protocol::hello::PeerInfo;
use gabion_protocol::ids::{Incarnation, Ino};
use gabion_protocol::keys::Identity;
use gabion_protocol::limits::{BATCH_ROWS_MAX, LEASE_POLL_MS, MESSAGE_BYTES_MAX};
use gabion_protocol::messages::master::{
    LeaseCursor, LeaseRenewal, LeaseRequest, Leased, MetadataPage, MetadataQuery, MetadataRead, Response,
    SubscriptionId,
};
use gabion_protocol::previous::polls;
use gabion_protocol::process::monotonic;

use super::memory::Term;
use crate::server::channel::outbox::Wakeup;
use crate::server::shared::{Master, batches};
use crate::server::workers::worker::{Pace, Round, Worker};
use gabion_raft::store::state_db::View;
use gabion_state::read::ReadError;
use gabion_state::rows::Rows as _;
use gabion_state::{Command, Refusal, leases};

const POLL: Duration = Duration::from_millis(LEASE_POLL_MS);

impl Master {
    /// Answers a request of `peer` about its leases.
    ///
    /// # Errors
    /// [`ErrorCode::LimitExceeded`] if too many mounts hold leases, or a redirect to the leader.
    pub(in crate::server) async fn lease_request(
        &self,
        peer: &PeerInfo,
        request: LeaseRequest,
    ) -> Result<Response, WireError> {
        match request {
            LeaseRequest::Renew { cursor, waits } => self.older_poll(peer, polls::from_renew(cursor, waits)).await,
            LeaseRequest::Leave(id) => {
                let term = self.lease_term().await?;
                let since = term.table.lock().active(peer.incarnation, id).map(|subscription| {
                    subscription.is_ending = true;
                    subscription.since
                });
                term.acknowledged.notify_waiters();
                if let Some(since) = since {
                    self.propose_in_term(term.number, &Command::Unsubscribe(vec![(peer.incarnation, since)]))
                        .await?;
                }
                Ok(Response::Done)
            }
        }
    }

    /// Renews the leases of `peer`, which has applied the events before `cursor`.
    pub(in crate::server) async fn renew_leases(
        &self,
        peer: &PeerInfo,
        cursor: Option<LeaseCursor>,
    ) -> Result<(Renewal, Wakeup), WireError> {
        let (term, process) = (self.lease_term().await?, peer.incarnation);
        if let Some(cursor) = cursor {
            self.memory.leases.acknowledge(process, cursor);
        }
        // This proves that the request was sent before the next leader began to wait for the old leases.
        drop(self.view().await?);
        if self.leading()?.term != term.number {
            return Err(self.not_leader());
        }
        self.subscribe(&term, peer).await?;
        let mut table = term.table.lock();
        let subscription = table
            .subscription(process)
            .filter(|known| !known.is_ending)
            .ok_or_else(ending)?;
        subscription.key = Some(peer.identity.holder());
        let renewal = Renewal {
            term: Arc::clone(&term),
            process,
            id: subscription.id,
            is_renewed: subscription.renew(monotonic()),
        };
        let wakeup = match renewal.is_renewed && !subscription.has_urgent_events() {
            true => Wakeup::Later(Arc::clone(&subscription.wake).notified_owned()),
            false => Wakeup::Now,
        };
        Ok((renewal, wakeup))
    }

    /// Logs that `peer` may hold leases, unless that is known already.
    async fn subscribe(&self, term: &Term, peer: &PeerInfo) -> Result<(), WireError> {
        if term.table.lock().subscription(peer.incarnation).is_some() {
            return Ok(());
        }
        let confined = self.key_with_half_share(&peer.identity).await?;
        if !term.table.lock().has_room(confined.as_ref()) {
            return Err(WireError::new(
                ErrorCode::LimitExceeded,
                "too many mounts ask for leases",
            ));
        }
        self.check_any_grant(&peer.identity, "cannot get leases").await?;
        self.propose_in_term(term.number, &Command::Subscribe(peer.incarnation))
            .await
            .map(drop)
    }

    /// Returns the holder of the key `identity` if it may fill only half of a table that all keys share.
    pub(in crate::server) async fn key_with_half_share(
        &self,
        identity: &Identity,
    ) -> Result<Option<Identity>, WireError> {
        let is_confined = self
            .confine(identity, self.raft.stale_view().await)
            .await?
            .rights()
            .is_some();
        Ok(is_confined.then(|| identity.holder()))
    }

    /// Returns what grants leases to the subscription `id`, if that belongs to `process`.
    pub(in crate::server) fn grantor(&self, process: Incarnation, id: SubscriptionId) -> Option<Grantor> {
        let term = self.memory.leases.term()?;
        term.table.lock().active(process, id)?;
        let quiet = self.settings().timing.lease_quiet.0;
        Some(Grantor { term, id, quiet })
    }
}

fn ending() -> WireError {
    WireError::new(ErrorCode::Busy, "the previous leases of this mount are being removed")
}

/// A renewal that has not been answered yet.
#[derive(Debug)]
pub(in crate::server) struct Renewal {
    term: Arc<Term>,
    process: Incarnation,
    id: SubscriptionId,
    is_renewed: bool,
}

impl Renewal {
    /// Returns the answer, which includes the events that have occurred since the renewal.
    pub(in crate::server) fn answer(&self) -> Result<LeaseRenewal, WireError> {
        let mut table = self.term.table.lock();
        let subscription = table.active(self.process, self.id).ok_or_else(ending)?;
        Ok(LeaseRenewal {
            events: subscription.events(MESSAGE_BYTES_MAX / 2),
            is_renewed: self.is_renewed,
        })
    }
}

/// Grants leases to one mount while its query is answered.
#[derive(Debug)]
pub(in crate::server) struct Grantor {
    term: Arc<Term>,
    id: SubscriptionId,
    quiet: Duration,
}

impl Grantor {
    /// Adds leases to the `answer` that `view` has given to `query`, if that is about one inode, one name or one listing.
    pub(in crate::server) fn add_leases(
        &self,
        view: &View,
        query: &MetadataQuery,
        answer: Result<Response, ReadError>,
    ) -> Result<Response, ReadError> {
        let reads_entries = match (&query.read, query.path.names().count()) {
            (MetadataRead::Stat, 0) => false,
            (MetadataRead::Stat, 1) | (MetadataRead::List { .. }, 0) if !query.path.is_in_snapshot() => true,
            _ => return answer,
        };
        let index = view.applied_index()?;
        let grant = |directory: Ino| -> Result<bool, ReadError> {
            let path = leases::leasable_path(view, directory)?;
            Ok(path.is_some_and(|path| {
                self.term
                    .table
                    .lock()
                    .grant(self.id, &path, index, self.quiet, monotonic())
            }))
        };
        let has_outcome = matches!(answer, Ok(_) | Err(ReadError::Refused(Refusal::NotFound { .. })));
        let is_leased = reads_entries && has_outcome && grant(query.base)?;
        let page = match answer {
            Ok(Response::MetadataPage(page)) => page,
            Ok(Response::Metadata(found)) => MetadataPage {
                entries: vec![*found],
                more: false,
            },
            Err(_) if is_leased => MetadataPage {
                entries: Vec::new(),
                more: false,
            },
            other => return other,
        };
        // A page must not displace the leases on its own path, or every lookup would read that page again.
        let most = self.term.table.lock().share() / 4;
        let mut subdirectories = Vec::new();
        for found in page
            .entries
            .iter()
            .filter(|found| found.entry.is_directory())
            .take(most)
        {
            subdirectories.extend(grant(found.entry.ino)?.then_some(found.entry.ino));
        }
        let directory = is_leased.then(|| leases::stat(view, query.base)).transpose()?;
        Ok(Response::Leased(Box::new(Leased {
            page,
            directory,
            subdirectories,
        })))
    }
}

/// Ends the subscriptions of mounts that have fallen silent.
pub(in crate::server) struct LeaseSweeper;

impl Worker for LeaseSweeper {
    const NAME: &str = "leases";
    const PACE: Pace = Pace::Every(POLL);

    async fn round(&mut self, master: &Master, _: &mut Round) -> Result<(), WireError> {
        let (term, quiet) = (master.lease_term().await?, master.settings().timing.lease_quiet.0);
        let ended = term.table.lock().sweep(quiet, monotonic());
        for command in Vec::from_iter(batches(&ended, BATCH_ROWS_MAX, Command::Unsubscribe)) {
            master.propose_in_term(term.number, &command).await?;
        }
        Ok(())
    }
}
