//! Connections to other masters: one for each peer and purpose, opened when it is first needed and again after it
//! broke.
//!
//! Heartbeats and votes have connections of their own, so that neither a large batch nor a snapshot delays them. A
//! connection attempt runs in a task of its own and is shared by all requests that wait for it: Raft gives up on single
//! requests much faster than a handshake may take.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::future::{BoxFuture, Shared};
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt as _};
use gabion_protocol::error::{ErrorCode, WireError};
use gabion_protocol::frame::Kind;
use gabion_protocol::health::Overview;
use gabion_protocol::hello::{PeerInfo, Target};
use gabion_protocol::ids::{ClusterId, Incarnation, Timeline};
use gabion_protocol::keys::{FIRST_ROOT, Identity, Role};
use gabion_protocol::messages::master::{HeldRoots, Program};
use gabion_protocol::net::{Connection, Dialer, HANDSHAKE_MAX, TlsPolicy, dial, dial_full_size, timeout_for};
use gabion_protocol::paths::PathMonitor;
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot, watch};

use crate::blocking::blocking;
use crate::directory::acked_states::AckedStates;
use crate::directory::peers::Peers;
use crate::leadership::fitness::survey::Survey;
use crate::network::addresses::book::AddressBook;
use crate::network::wire::{Request, Response};
use crate::root_keys::{Dial, Keyring, dial_any_by, probe_identity};
use crate::types::MasterNode;

/// What a connection is for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Purpose {
    /// Votes and short requests.
    Control,
    /// The leader's Raft heartbeats, and its requests for reports on the network.
    Heartbeat,
    /// Log entries.
    Replication,
    /// Snapshots of the state, and overviews.
    Snapshot,
    /// Probes of the link.
    Probe,
    /// One test of the link's bandwidth.
    Bandwidth,
    /// Requests to try an address, which can take seconds each.
    SecondOpinion,
}

/// How this master identifies itself to its peers.
#[derive(Debug, Clone)]
pub(crate) struct Local {
    pub(crate) id: u64,
    pub(crate) cluster: ClusterId,
    pub(crate) keyring: Keyring,
    pub(crate) boot: u64,
    pub(crate) incarnation: Incarnation,
    pub(crate) tls: TlsPolicy,
}

impl Local {
    pub(crate) fn identity(&self) -> Identity {
        Identity {
            role: Role::Master,
            id: self.id.to_string(),
        }
    }

    /// Returns how this master introduces itself to master `target` in `role`, with each root key that it accepts.
    pub(crate) fn dialers_as(&self, role: Role, target: u64) -> Vec<Dialer> {
        let holder = match role {
            Role::Master => self.identity(),
            _ => probe_identity(self.id),
        };
        let dialer = |(identity, key)| Dialer {
            cluster: self.cluster,
            boot: self.boot,
            incarnation: self.incarnation,
            key,
            identity,
            ticket: None,
            target: Target {
                role: Role::Master,
                id: Some(target.to_string()),
            },
            tls: if role == Role::Master {
                self.tls.clone()
            } else {
                self.tls.detached()
            },
        };
        self.keyring.credentials(&holder).into_iter().map(dialer).collect()
    }
}

/// Another master's request for this one's overview: where the answer goes.
pub(crate) type OverviewRequest = oneshot::Sender<Result<Overview, WireError>>;

type Dialing = Shared<BoxFuture<'static, Result<Connection, WireError>>>;

#[derive(Default)]
struct Slot {
    address: String,
    open: Option<Connection>,
    /// The number of the root key that `open` was authenticated with.
    root: u32,
    dialing: Option<Dialing>,
}

/// All connections that this master has opened to other masters.
pub(crate) struct PeerConnections {
    pub(crate) local: Local,
    pub(crate) peers: Arc<Peers>,
    pub(crate) book: AddressBook,
    /// What the peers have acknowledged to have on their disks.
    pub(crate) acked_states: AckedStates,
    slots: Mutex<HashMap<(u64, Purpose), Slot>>,
    /// The message with which a peer has refused this master because its directory is stale, if one did.
    pub(crate) refused: Mutex<Option<String>>,
    /// The outcome of the last connection attempt to each peer, for operators.
    pub(crate) reports: Mutex<BTreeMap<u64, String>>,
    /// Where the peers' requests for an overview go; `None` until the master has started.
    pub(crate) overview_requests: Mutex<Option<mpsc::Sender<OverviewRequest>>>,
    /// The newest timeline that a peer's start counter has shown, and that peer.
    pub(crate) newest_timeline: watch::Sender<Option<(Timeline, u64)>>,
    /// What peers have recently reported about their root keys.
    pub(crate) reported_roots: Mutex<BTreeMap<u64, HeldRoots>>,
    /// The state of the network, from which a leader decides whether to give way.
    pub(crate) survey: Mutex<Survey>,
    pub(crate) paths: PathMonitor,
    /// When this master started.
    started: Instant,
    pretended_levels: Mutex<BTreeMap<u64, u32>>,
}

impl PeerConnections {
    pub(crate) fn new(local: Local, peers: Arc<Peers>, book: AddressBook) -> Self {
        let paths = PathMonitor::default();
        Self {
            local,
            peers,
            book,
            acked_states: AckedStates::default(),
            slots: Mutex::new(HashMap::new()),
            refused: Mutex::new(None),
            reports: Mutex::new(BTreeMap::new()),
            overview_requests: Mutex::new(None),
            newest_timeline: watch::Sender::default(),
            reported_roots: Mutex::default(),
            survey: Mutex::new(Survey::new(paths.clone())),
            paths,
            started: Instant::now(),
            pretended_levels: Mutex::default(),
        }
    }

    /// Returns the open connection to master `target` for `purpose`, or opens a new one.
    pub(crate) async fn connect(
        self: &Arc<Self>,
        target: u64,
        node: &MasterNode,
        purpose: Purpose,
    ) -> Result<Connection, WireError> {
        let dialing = {
            let mut slots = self.slots.lock();
            let slot = slots.entry((target, purpose)).or_default();
            if slot.address != node.raft_address {
                *slot = Slot {
                    address: node.raft_address.clone(),
                    ..Slot::default()
                };
            }
            if let Some(open) = slot.open.as_ref().filter(|open| !open.is_retired()) {
                return Ok(open.clone());
            }
            let dial = || self.start_dial(target, node.raft_address.clone(), purpose);
            slot.dialing.get_or_insert_with(dial).clone()
        };
        dialing.await
    }

    /// Starts to open a connection in a task of its own, and returns a future of its result that requests can share.
    fn start_dial(self: &Arc<Self>, target: u64, address: String, purpose: Purpose) -> Dialing {
        let links = Arc::clone(self);
        let task = tokio::spawn(async move {
            let result = links.dial(target, &address, purpose).await;
            let mut slots = links.slots.lock();
            // `close_retired` has not seen this connection yet.
            let result = result.and_then(|(connection, root)| match root < links.local.keyring.oldest() {
                true => Err(WireError::new(
                    ErrorCode::Unreachable,
                    format!("root key {root} has just been retired"),
                )),
                false => Ok((connection, root)),
            });
            if let Some(slot) = slots.get_mut(&(target, purpose)).filter(|slot| slot.address == address) {
                slot.dialing = None;
                (slot.open, slot.root) = result.clone().map_or((None, 0), |(open, root)| (Some(open), root));
            }
            result.map(|(connection, _)| connection)
        });
        let ended = |error: tokio::task::JoinError| {
            WireError::new(
                ErrorCode::Internal,
                format!("the connection attempt was aborted: {error}"),
            )
        };
        async move { task.await.map_err(ended)? }.boxed().shared()
    }

    /// Opens a connection to master `target`, at `address` or at any other address that it might have moved to. All are tried
    /// concurrently, because an old address often does not answer at all. If none works, the error is that of `address`.
    /// Also returns the number of the root key that was used.
    async fn dial(&self, target: u64, address: &str, purpose: Purpose) -> Result<(Connection, u32), WireError> {
        let dial: Dial = if matches!(purpose, Purpose::Probe | Purpose::Bandwidth) {
            dial_full_size
        } else {
            dial
        };
        let (dialers, candidates) = (
            &self.local.dialers_as(Role::Master, target),
            self.book.candidates(target, address),
        );
        let attempt = |(position, address): (usize, String)| async move {
            (position, dial_any_by(dial, &address, dialers, HANDSHAKE_MAX).await)
        };
        let mut attempts: FuturesUnordered<_> = candidates.into_iter().enumerate().map(attempt).collect();
        let mut errors = BTreeMap::new();
        while let Some((position, dialed)) = attempts.next().await {
            match self.admit(target, dialed).await {
                Ok(connection) => {
                    self.reports.lock().insert(target, "connected".to_owned());
                    return Ok(connection);
                }
                Err(error) => errors.insert(position, error),
            };
        }
        let messages: Vec<_> = errors.values().map(|error| error.message.as_str()).collect();
        self.reports.lock().insert(target, messages.join("; "));
        let first = errors.into_values().next();
        Err(first.unwrap_or_else(|| WireError::new(ErrorCode::Internal, "there is no address to connect to")))
    }

    /// Remembers durably the start of a peer that was dialed. A peer with a stale directory is refused.
    async fn admit(
        &self,
        target: u64,
        dialed: Result<(Connection, u32), WireError>,
    ) -> Result<(Connection, u32), WireError> {
        let (connection, root) = dialed.inspect_err(|error| {
            if error.code == ErrorCode::StaleDirectory {
                tracing::error!(target, %error, "another master rejected the connection because this master's \
                    directory is stale");
                *self.refused.lock() = Some(error.message.clone());
            }
        })?;
        let from = connection.peer().introduction.clone();
        let met = Some((Timeline::of_number(from.boot), target));
        self.newest_timeline.send_modify(|newest| *newest = met.max(*newest));
        let peers = Arc::clone(&self.peers);
        let remembered = blocking(move || peers.remember(&from)).await;
        let remembered = remembered.map_err(|error| WireError::new(ErrorCode::Internal, error.to_string()))?;
        if let Err(error) = remembered {
            tracing::error!(target, %error, "closing the connection to another master: cannot verify its identity");
            connection.close();
            return Err(error);
        }
        Ok((connection, root))
    }

    /// Closes the connections of each root key that is retired. Never returns.
    pub(crate) async fn close_retired(self: Arc<Self>) {
        let keyring = &self.local.keyring;
        let mut oldest = FIRST_ROOT;
        loop {
            keyring.wait_until_retired(oldest).await;
            oldest = keyring.oldest();
            let mut slots = self.slots.lock();
            let retired = slots.values_mut().filter(|slot| slot.root < oldest);
            retired
                .filter_map(|slot| slot.open.take())
                .for_each(|open| open.close());
        }
    }

    /// Closes the connections to processes of master `id` that ran before `peer`. If that master has moved, nothing at its old
    /// address would close them.
    pub(crate) fn close_outdated(&self, id: u64, peer: &PeerInfo) {
        let is_outdated = |open: &mut Connection| open.peer().introduction.boot < peer.boot;
        let mut slots = self.slots.lock();
        let slots = slots.iter_mut().filter(|((target, _), _)| *target == id);
        for open in slots.filter_map(|(_, slot)| slot.open.take_if(is_outdated)) {
            open.close();
        }
    }

    /// Closes a connection that does not answer; the next request opens a new one.
    pub(crate) fn give_up(&self, target: u64, purpose: Purpose) {
        if let Some(slot) = self.slots.lock().get_mut(&(target, purpose))
            && let Some(open) = slot.open.take()
        {
            open.close();
        }
    }

    /// Sends `request` to a peer and returns its response.
    ///
    /// # Errors
    /// `Timeout` if no response came within `deadline`, which is extended on a long link; the error with which the peer
    /// answered; or that of the connection.
    pub(crate) async fn ask(
        self: &Arc<Self>,
        peer: (u64, &MasterNode),
        purpose: Purpose,
        request: &Request,
        deadline: Duration,
    ) -> Result<Response, WireError> {
        let answered = self.exchange(peer, purpose, request, Bytes::new(), deadline).await;
        answered.map(|(_, response)| response)
    }

    /// Returns the highest feature level that a peer knows. The peer must answer within `deadline`, which shows that the
    /// program that named the level still runs.
    pub(crate) async fn ask_level(
        self: &Arc<Self>,
        peer: (u64, &MasterNode),
        deadline: Duration,
    ) -> Result<u32, WireError> {
        // The level was in the handshake. Any request shows that the program that named it still runs; this request is
        // known to all releases.
        let answered = self.exchange(peer, Purpose::Control, &Request::Status, Bytes::new(), deadline);
        let (connection, _) = answered.await?;
        if let Some(level) = self.pretended_levels.lock().get(&peer.0) {
            return Ok(*level);
        }
        Ok(connection.peer().introduction.level)
    }

    /// Returns the program of this master.
    pub(crate) fn own_program(&self) -> Program {
        Program::own(self.started.elapsed())
    }

    /// Makes `peer` appear to run a program that knows the feature level `level`. Only tests call this.
    pub(crate) fn pretend_level(&self, peer: u64, level: u32) {
        self.pretended_levels.lock().insert(peer, level);
    }

    /// Returns the feature level that `peer` named last; `None` if it has not connected since this master started.
    pub(crate) fn last_level(&self, peer: u64) -> Option<u32> {
        if let Some(level) = self.pretended_levels.lock().get(&peer) {
            return Some(*level);
        }
        self.peers.level(peer)
    }

    /// As [`Self::ask`], with a payload. Also returns the connection on which the response came.
    pub(crate) async fn exchange(
        self: &Arc<Self>,
        (target, node): (u64, &MasterNode),
        purpose: Purpose,
        request: &Request,
        payload: Bytes,
        deadline: Duration,
    ) -> Result<(Connection, Response), WireError> {
        let began = Instant::now();
        let timeout = |_| WireError::new(ErrorCode::Timeout, format!("no response from master {target}"));
        let connecting = tokio::time::timeout(deadline, self.connect(target, node, purpose));
        let connection = connecting.await.map_err(timeout)??;
        let left = timeout_for(deadline.saturating_sub(began.elapsed()), connection.round_trip());
        let call = connection.call(Kind::RaftRequest, request, payload, Duration::MAX);
        let (response, _) = tokio::time::timeout(left, call).await.map_err(timeout)??;
        Ok((connection, response))
    }
}
