//! The masters as this server knows them: what they have sent, what is to be reported to them, and the connections to
//! ask them.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::time::Duration;

use bytes::Bytes;
use gabion_protocol::frame::Kind;
use gabion_protocol::keys::{FIRST_ROOT, Identity, Key};
use gabion_protocol::limits::BATCH_ROWS_MAX;
use gabion_protocol::messages::master::{
    AppendBatch, Call, ChunkserverCall, DiskEncryption, Envelope, RecordPosition, Response, ServerAccess,
};
use gabion_protocol::net::{Connection, Dialer, timeout_for};
use gabion_protocol::paths::PathMonitor;
use gabion_protocol::{Action, Epoch, ErrorCode, ServerId, StateTime, Timeline, WireError};
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

use super::clock::StateClock;
use super::pending::PendingReplicas;
use crate::counters::RequestCounters;
use crate::repair::RepairOrders;
use crate::scrub::ScrubTracker;
use crate::storage::Store;

/// Timeout for the reply of one master, after which another is asked.
pub(super) const ANSWER: Duration = Duration::from_secs(2);

/// Timeout for appending records: the writers find a new leader sooner, and ask it themselves.
const APPENDED: Duration = Duration::from_secs(1);
/// Most replicas that wait to be re-read, and most that wait to be reported as intact.
const RECHECKS_MAX: usize = 256;

/// The settings for reaching the masters.
#[derive(Debug, Clone)]
pub struct MastersOptions {
    /// The masters' addresses for clients.
    pub addresses: Vec<String>,
    /// The identity and key for connecting to them.
    pub dialer: Dialer,
    /// The address at which others reach this server.
    pub advertise: String,
    /// The rack of this server.
    pub rack: String,
    /// The id and the encryption of each disk.
    pub disk_encryption: Vec<([u8; 16], DiskEncryption)>,
}

/// The masters as this server knows them. Clones share the state.
#[derive(Debug, Clone)]
pub struct Masters(pub(super) Arc<Inner>);

#[derive(Debug)]
pub(super) struct Inner {
    pub(super) options: MastersOptions,
    pub(super) store: Store,
    pub(super) clock: StateClock,
    /// This server's number, once a master confirmed it in this run.
    pub(super) server: watch::Sender<Option<ServerId>>,
    /// Addresses that the masters have named, besides those of the configuration.
    pub(super) discovered_masters: watch::Sender<BTreeSet<String>>,
    /// The number of the oldest root key that is not retired. Every heartbeat reply repeats it, so it is not stored.
    pub(super) oldest_root: watch::Sender<u32>,
    /// The newest known timeline, and the key of its tokens and tickets. Receivers are woken only if the key changes.
    pub(super) token_key: watch::Sender<(Timeline, Key)>,
    /// Live connections by address.
    pub(super) connections: Mutex<BTreeMap<String, Connection>>,
    /// The address of the master that last answered as the leader.
    pub(super) leading: Mutex<Option<String>>,
    /// The highest epoch whose orders were followed, as it is on disk.
    pub(super) epoch: Mutex<Epoch>,
    /// Held while an epoch is made durable.
    pub(super) accepting: tokio::sync::Mutex<()>,
    /// When it was last logged that this server is refused, by the reason.
    pub(super) refusals: Mutex<HashMap<String, Instant>>,
    /// Why the masters refuse this server's registration or heartbeats, until a leader accepts a heartbeat.
    pub(super) refusal: Mutex<Option<String>>,
    /// Why the leader cannot connect to this server, if it cannot.
    pub(super) unreachable: Mutex<Option<String>>,
    /// Signalled when a copy of this server has registered in its place.
    pub(super) displaced: Notify,
    /// Number of replies that were ignored because a deposed leader sent them.
    pub(super) refused: AtomicU64,
    /// Drops executed that no leader has acknowledged yet; no more than the masters send in one batch.
    pub(super) dropped: PendingReplicas,
    pub(super) repairs: Arc<RepairOrders>,
    /// Replicas that the masters want re-read.
    pub(super) rechecks: PendingReplicas,
    pub(super) recheck_ordered: Notify,
    /// Replicas that were re-read and are whole, until a leader has logged that.
    pub(super) intact: PendingReplicas,
    pub(super) scrub: ScrubTracker,
    pub(super) paths: PathMonitor,
    /// The threshold for balancing the disks, and when it was received, if the leader's last reply allowed that.
    pub(super) disk_balance: Mutex<Option<(u32, Instant)>>,
    /// Whether the leader has storage policies, and answers questions about them.
    pub(super) asks_for_classes: AtomicBool,
    pub(super) counters: Arc<RequestCounters>,
    /// When this server started.
    pub(super) started: Instant,
    pub(super) repair_progress: Mutex<RepairProgress>,
}

/// What the probe `/repaired` has found out so far.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct RepairProgress {
    /// When the probe first found this server ready.
    pub(super) ready_since: Option<Instant>,
    pub(super) is_finished: bool,
}

impl Masters {
    /// Reads the stored epoch of `store`. Communication starts with `run`.
    ///
    /// # Errors
    /// [`WireError`] if no disk can read the epoch.
    pub async fn new(options: MastersOptions, store: Store) -> Result<Self, WireError> {
        let epoch = store.epoch().await?;
        Ok(Self(Arc::new(Inner {
            token_key: watch::Sender::new((Timeline::FIRST, options.dialer.key.clone())),
            options,
            store,
            clock: StateClock::default(),
            server: watch::Sender::new(None),
            discovered_masters: watch::Sender::default(),
            oldest_root: watch::Sender::new(FIRST_ROOT),
            connections: Mutex::default(),
            leading: Mutex::default(),
            epoch: Mutex::new(epoch),
            accepting: tokio::sync::Mutex::default(),
            refusals: Mutex::default(),
            refusal: Mutex::default(),
            unreachable: Mutex::default(),
            displaced: Notify::new(),
            refused: AtomicU64::new(0),
            dropped: PendingReplicas::new(BATCH_ROWS_MAX),
            repairs: Arc::default(),
            rechecks: PendingReplicas::new(RECHECKS_MAX),
            recheck_ordered: Notify::new(),
            intact: PendingReplicas::new(RECHECKS_MAX),
            scrub: ScrubTracker::default(),
            paths: PathMonitor::default(),
            disk_balance: Mutex::default(),
            asks_for_classes: AtomicBool::new(false),
            counters: Arc::default(),
            started: Instant::now(),
            repair_progress: Mutex::default(),
        })))
    }

    /// Returns the counts of this server's requests, of which the leader is told.
    pub(crate) fn counters(&self) -> Arc<RequestCounters> {
        Arc::clone(&self.0.counters)
    }

    /// Returns this server's number, once the masters have confirmed it.
    #[must_use]
    pub fn server(&self) -> Option<ServerId> {
        *self.0.server.borrow()
    }

    /// Waits until the masters have confirmed this server's number and sent the state time, and returns the number.
    pub async fn ready(&self) -> ServerId {
        let mut server = self.0.server.subscribe();
        // The sender lives in self, so waiting cannot fail.
        let known = server.wait_for(Option::is_some).await.ok().and_then(|known| *known);
        self.0.clock.known().await;
        known.unwrap_or_default()
    }

    /// Returns this server's number and the state time, which every check of a token or ticket needs.
    ///
    /// # Errors
    /// [`ErrorCode::Busy`] before the masters have sent both.
    pub fn standing(&self) -> Result<(ServerId, StateTime), WireError> {
        match (self.server(), self.0.clock.now()) {
            (Some(server), Some(now)) => Ok((server, now)),
            _ => Err(
                WireError::new(ErrorCode::Busy, "this chunkserver has not reached the leader yet")
                    .help("try again shortly; if the error persists, check that a majority of the masters are running"),
            ),
        }
    }

    /// As [`Self::standing`], with the time for checking rights to read: it stands still for a while when there is no leader.
    ///
    /// # Errors
    /// As [`Self::standing`].
    pub fn standing_for_readers(&self) -> Result<(ServerId, StateTime), WireError> {
        let (server, now) = self.standing()?;
        Ok((server, self.0.clock.now_for_readers().unwrap_or(now)))
    }

    /// Returns whether the key of `peer` was issued from a root key that is retired.
    pub(crate) fn is_retired(&self, peer: &Identity) -> bool {
        peer.name_and_root().1 < *self.0.oldest_root.borrow()
    }

    /// Waits until the root key of `peer` is retired.
    pub(crate) async fn wait_until_retired(&self, peer: &Identity) {
        let root = peer.name_and_root().1;
        // The sender lives in self, so waiting cannot fail.
        let _ = self.0.oldest_root.subscribe().wait_for(|oldest| root < *oldest).await;
    }

    /// Returns the orders to create replicas.
    pub(crate) fn repair_orders(&self) -> Arc<RepairOrders> {
        Arc::clone(&self.0.repairs)
    }

    /// Returns the identity and key with which this server connects to others.
    #[must_use]
    pub fn dialer(&self) -> &Dialer {
        &self.0.options.dialer
    }

    /// Asks the masters in turn, the leader first, and returns the first reply that `pick` accepts.
    ///
    /// # Errors
    /// An error with the code `final_code` at once. Otherwise one that has the code of the last master's and lists all that were asked, or
    /// [`ErrorCode::NoLeader`] if there is no connection.
    pub(super) async fn ask_in_turn<T>(
        &self,
        what: &str,
        (request, timeout): (Call, Duration),
        final_code: Option<ErrorCode>,
        pick: fn(Response) -> Option<T>,
    ) -> Result<T, WireError> {
        let mut connections: Vec<_> = self.0.connections.lock().clone().into_iter().collect();
        let leading = self.0.leading.lock().clone();
        connections.sort_by_key(|(address, _)| Some(address) != leading.as_ref());
        let mut failed = WireError::new(ErrorCode::NoLeader, format!("cannot {what}: no master is responding"));
        for (address, connection) in connections {
            match ask(&connection, &request, timeout).await.map(pick) {
                Ok(Some(reply)) => return Ok(reply),
                Ok(None) => failed = failed.tried(address, "unexpected reply"),
                Err(error) if Some(error.code) == final_code => return Err(error),
                Err(error) => {
                    (failed.code, failed.action) = (error.code, error.action);
                    failed = failed.tried(address, error.to_string());
                }
            }
        }
        Err(failed)
    }

    /// Asks the masters for the address of `server` and a ticket for it. The leader is asked first, because a master that a
    /// restore has replaced may still answer, with a ticket that no server accepts.
    ///
    /// # Errors
    /// [`ErrorCode::NoLeader`] if there is no connection to a master; otherwise the error of the last master, with a list of all
    /// that were asked.
    pub async fn access(&self, server: ServerId) -> Result<ServerAccess, WireError> {
        let what = format!("look up the address of chunkserver number {server}");
        let pick = |reply| match reply {
            Response::Access(access) => Some(access),
            _ => None,
        };
        let request = (Call::Access { server }, ANSWER);
        self.ask_in_turn(&what, request, None, pick).await
    }

    /// Has the leading master append `records`, and returns the position or the error of each.
    ///
    /// # Errors
    /// If no master replies with the results: the records may have been appended all the same.
    pub async fn append(&self, records: AppendBatch) -> Result<Vec<Result<RecordPosition, WireError>>, WireError> {
        let pick = |reply| match reply {
            Response::Records(places) => Some(places),
            _ => None,
        };
        // After a timeout the outcome is in doubt, and each writer asks the masters about its own record.
        let (request, in_doubt) = (
            (Call::Chunkserver(ChunkserverCall::Append(Box::new(records))), APPENDED),
            Some(ErrorCode::Timeout),
        );
        self.ask_in_turn("append", request, in_doubt, pick).await
    }
}

/// Sends `request` to a master and returns its reply. `timeout` is extended on a long link.
///
/// # Errors
/// As [`Connection::call`].
pub(super) async fn ask(connection: &Connection, request: &Call, timeout: Duration) -> Result<Response, WireError> {
    let (request, timeout) = (Envelope::new(request), timeout_for(timeout, connection.round_trip()));
    let answer = connection.call(Kind::MasterRequest, &request, Bytes::new(), timeout);
    answer.await.map(|(response, _)| response)
}

/// Returns the error for a reply of a master that does not belong to the request.
pub(super) fn unexpected(connection: &Connection) -> WireError {
    let message = format!("master {} sent an unexpected reply", connection.peer().address);
    WireError::new(ErrorCode::Protocol, message).action(Action::Retry { after_ms: 1000 })
}
