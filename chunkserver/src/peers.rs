//! Connections to other chunkservers. Requests share one for each server, and concurrent write streams get further lanes.
//!
//! The address comes from the masters together with the ticket, never from the writer: a client cannot make this
//! server connect anywhere it likes.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use gabion_protocol::limits::PEER_DIAL_MS;
use gabion_protocol::messages::master::ServerAccess;
use gabion_protocol::net::{Connection, LANES_MAX, Lanes};
use gabion_protocol::paths::Remote;
use gabion_protocol::{ErrorCause, ErrorCode, ServerId, WireError};
use parking_lot::Mutex;

use crate::masters::Masters;

/// Timeout for connecting to the next hop: the writer gives up a silent hop earlier.
const DIAL: Duration = Duration::from_millis(PEER_DIAL_MS);
/// A ticket is not used for a new connection within this time before it expires.
const MARGIN_MS: u64 = 60_000;
/// Most servers known at one time.
const PEERS_MAX: usize = 4096;
/// After a lane has failed to open, streams share the open ones for this long.
const RETRY_LANES_AFTER: Duration = Duration::from_secs(10);
/// A further lane is closed after it has been idle for one or two such periods.
const IDLE: Duration = Duration::from_secs(15);

/// Connections to other chunkservers.
#[derive(Debug, Clone)]
pub struct Peers {
    masters: Masters,
    peers: Arc<Mutex<HashMap<ServerId, Arc<Peer>>>>,
}

#[derive(Debug, Default)]
struct Peer {
    lanes: Lanes<tokio::sync::Mutex<Slot>>,
    /// The access data with which the last connection was opened.
    access: Mutex<Option<ServerAccess>>,
    /// When a lane has last failed to open.
    failed: Mutex<Option<Instant>>,
}

/// A connection for one write stream. It counts as in use until this is dropped.
#[derive(Debug)]
pub(crate) struct Lane {
    _slot: Arc<tokio::sync::Mutex<Slot>>,
}

/// One connection to a server.
#[derive(Debug, Default)]
struct Slot {
    connection: Option<Connection>,
    /// When the last attempt to connect timed out or found the path broken, and its error.
    silence: Option<(Instant, WireError)>,
}

impl Slot {
    fn open(&self) -> Option<Connection> {
        self.connection.clone().filter(|connection| !connection.is_retired())
    }
}

/// Returns the error for a reply of `server` that does not belong to the request.
pub(crate) fn unexpected(server: ServerId) -> WireError {
    WireError::new(
        ErrorCode::Protocol,
        format!("chunkserver number {server} sent an unexpected reply"),
    )
}

impl Peers {
    /// Returns an empty set of connections, which asks `masters` for addresses.
    #[must_use]
    pub fn new(masters: Masters) -> Self {
        Self {
            masters,
            peers: Arc::default(),
        }
    }

    /// Returns a live connection to `server`. A new one is opened with `access`, which a master has just sent, with the
    /// access data used before, or with new ones from a master, in this order.
    ///
    /// # Errors
    /// [`ErrorCode::Busy`] if there are connections to too many servers; any error of the masters, and of connecting.
    pub async fn connection(&self, server: ServerId, access: Option<&ServerAccess>) -> Result<Connection, WireError> {
        let peer = self.peer(server)?;
        self.connect(server, &peer, &peer.lanes.first(), access).await
    }

    /// Returns the connection to `server` that carries the fewest write streams. Fails as [`Self::connection`] does.
    pub(crate) async fn lane(&self, server: ServerId) -> Result<(Connection, Lane), WireError> {
        let peer = self.peer(server)?;
        let open_lane = || {
            let open = |slot: &tokio::sync::Mutex<Slot>| slot.try_lock().ok()?.open();
            let slot = peer.lanes.take_open(|slot| open(slot).is_some())?;
            Some((open(&slot)?, Lane { _slot: slot }))
        };
        let has_failed = peer
            .failed
            .lock()
            .is_some_and(|failed| failed.elapsed() < RETRY_LANES_AFTER);
        if let Some(lane) = has_failed.then(open_lane).flatten() {
            return Ok(lane);
        }
        let slot = peer.lanes.take(LANES_MAX);
        let connecting = async {
            let connection = self.connect(server, &peer, &slot, None).await?;
            // A distant server's refusal comes only after the connection has been returned.
            connection.welcomed().await.map(|()| connection)
        };
        match connecting.await {
            Ok(connection) => Ok((connection, Lane { _slot: slot })),
            Err(error) => {
                // Only new connections may be failing.
                *peer.failed.lock() = Some(Instant::now());
                open_lane().ok_or(error)
            }
        }
    }

    /// Closes further lanes when they are idle. It never returns.
    pub(crate) async fn close_idle(self) {
        loop {
            tokio::time::sleep(IDLE).await;
            self.peers.lock().values().for_each(|peer| peer.lanes.remove_idle(1));
        }
    }

    fn peer(&self, server: ServerId) -> Result<Arc<Peer>, WireError> {
        let mut peers = self.peers.lock();
        if peers.len() >= PEERS_MAX && !peers.contains_key(&server) {
            return Err(WireError::new(
                ErrorCode::Busy,
                "this chunkserver has too many connections to other chunkservers",
            ));
        }
        Ok(Arc::clone(peers.entry(server).or_default()))
    }

    /// Returns the connection in `slot`, after opening it if necessary.
    async fn connect(
        &self,
        server: ServerId,
        peer: &Peer,
        slot: &tokio::sync::Mutex<Slot>,
        access: Option<&ServerAccess>,
    ) -> Result<Connection, WireError> {
        // One caller connects, and the others share its result. Otherwise each would wait for a silent server in turn.
        let (mut slot, queued) = match slot.try_lock() {
            Ok(slot) => (slot, None),
            Err(_) => {
                let queued = Instant::now();
                (slot.lock().await, Some(queued))
            }
        };
        if let Some(connection) = slot.open() {
            return Ok(connection);
        }
        if let Some((failed, error)) = &slot.silence
            && queued.is_some_and(|queued| queued < *failed)
        {
            return Err(error.clone());
        }
        let kept = peer.access.lock().clone().filter(|access| self.is_fresh(access));
        let access = match access.cloned().or(kept) {
            Some(access) => access,
            None => self.masters.access(server).await?,
        };
        // Kept only if it works: the address may have changed, or the key may have been replaced.
        let dialed = self.dial(&access).await.inspect_err(|_| *peer.access.lock() = None);
        let (connection, access) = match dialed {
            Err(error) if error.code == ErrorCode::WrongKey => {
                let fresh = self.masters.access(server).await?;
                (self.dial(&fresh).await?, fresh)
            }
            Err(error) if error.code == ErrorCode::Timeout || error.is(ErrorCause::BrokenPath) => {
                slot.silence = Some((Instant::now(), error.clone()));
                return Err(error);
            }
            dialed => (dialed?, access),
        };
        *peer.access.lock() = Some(access);
        slot.connection = Some(connection.clone());
        Ok(connection)
    }

    /// Removes `connection` to `server` from the cache if `error` is a timeout, because it may lead to a machine that is gone.
    /// The next caller connects anew; streams that run on the connection keep it.
    pub fn drop_timed_out(&self, server: ServerId, connection: &Connection, error: &WireError) {
        if error.code != ErrorCode::Timeout {
            return;
        }
        let Some(peer) = self.peers.lock().get(&server).cloned() else {
            return;
        };
        peer.lanes.for_each(|slot, _| {
            // If the slot is locked, another caller is already reconnecting.
            if let Ok(mut slot) = slot.try_lock() {
                slot.connection.take_if(|kept| kept.is_same(connection));
            }
        });
    }

    /// Returns whether the ticket in `access` is valid for long enough to be used again.
    fn is_fresh(&self, access: &ServerAccess) -> bool {
        self.masters
            .standing()
            .is_ok_and(|(_, now)| now.plus(MARGIN_MS) < access.ticket.expires)
    }

    async fn dial(&self, access: &ServerAccess) -> Result<Connection, WireError> {
        let dialer = self.masters.dialer().for_chunkserver(access);
        let (paths, remote) = (self.masters.paths(), Remote::Chunkserver(access.server));
        paths
            .dial(remote, &access.address, &dialer, DIAL, Arc::new(|_| ()))
            .await
    }
}
