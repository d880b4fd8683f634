//! Connections to other chunkservers, for the next hop of a chain: one per server, shared by all streams.
//!
//! The address comes from the masters together with the ticket, never from the writer: a client cannot make this
//! server connect anywhere it likes.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use gabion_protocol::limits::PEER_DIAL_MS;
use gabion_protocol::messages::master::ServerAccess;
use gabion_protocol::net::{Connection, is_broken_path};
use gabion_protocol::paths::Remote;
use gabion_protocol::{ErrorCode, ServerId, WireError};
use parking_lot::Mutex;

use crate::masters::Masters;

/// Timeout for connecting to the next hop: the writer gives up a silent hop earlier.
const DIAL: Duration = Duration::from_millis(PEER_DIAL_MS);
/// A ticket is not used for a new connection within this time before it expires.
const MARGIN_MS: u64 = 60_000;
/// Most servers known at one time.
const PEERS_MAX: usize = 4096;

/// Connections to other chunkservers.
#[derive(Debug, Clone)]
pub struct Peers {
    masters: Masters,
    slots: Arc<Mutex<HashMap<ServerId, Arc<tokio::sync::Mutex<Slot>>>>>,
}

/// The connection to one server, and the access data with which it was opened.
#[derive(Debug, Default)]
struct Slot {
    connection: Option<Connection>,
    access: Option<ServerAccess>,
    /// When the last attempt to connect timed out or found the path broken, and its error.
    silence: Option<(Instant, WireError)>,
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
            slots: Arc::default(),
        }
    }

    /// Returns a live connection to `server`. A new one is opened with `access`, which a master has just sent, with the
    /// access data used before, or with new ones from a master, in this order.
    ///
    /// # Errors
    /// [`ErrorCode::Busy`] if there are connections to too many servers; any error of the masters, and of connecting.
    pub async fn connection(&self, server: ServerId, access: Option<&ServerAccess>) -> Result<Connection, WireError> {
        let slot = {
            let mut slots = self.slots.lock();
            if slots.len() >= PEERS_MAX && !slots.contains_key(&server) {
                return Err(WireError::new(
                    ErrorCode::Busy,
                    "this chunkserver has too many connections to other chunkservers",
                ));
            }
            Arc::clone(slots.entry(server).or_default())
        };
        // One caller connects, and the others share its result. Otherwise each would wait for a silent server in turn.
        let (mut slot, queued) = match slot.try_lock() {
            Ok(slot) => (slot, None),
            Err(_) => {
                let queued = Instant::now();
                (slot.lock().await, Some(queued))
            }
        };
        if let Some(connection) = slot.connection.as_ref().filter(|connection| !connection.is_retired()) {
            return Ok(connection.clone());
        }
        if let Some((failed, error)) = &slot.silence
            && queued.is_some_and(|queued| queued < *failed)
        {
            return Err(error.clone());
        }
        let kept = slot.access.take().filter(|access| self.is_fresh(access));
        let access = match access.cloned().or(kept) {
            Some(access) => access,
            None => self.masters.access(server).await?,
        };
        // Kept only if it works: the address may have changed, or the key may have been replaced.
        let (connection, access) = match self.dial(&access).await {
            Err(error) if error.code == ErrorCode::WrongKey => {
                let fresh = self.masters.access(server).await?;
                (self.dial(&fresh).await?, fresh)
            }
            Err(error) if error.code == ErrorCode::Timeout || is_broken_path(&error) => {
                slot.silence = Some((Instant::now(), error.clone()));
                return Err(error);
            }
            dialed => (dialed?, access),
        };
        slot.access = Some(access);
        slot.connection = Some(connection.clone());
        Ok(connection)
    }

    /// Removes `connection` to `server` from the cache if `error` is a timeout, because it may lead to a machine that is gone.
    /// The next caller connects anew; streams that run on the connection keep it.
    pub fn drop_timed_out(&self, server: ServerId, connection: &Connection, error: &WireError) {
        if error.code != ErrorCode::Timeout {
            return;
        }
        let slot = self.slots.lock().get(&server).cloned();
        // If the slot is locked, another caller is connecting anew already.
        if let Some(mut slot) = slot.as_ref().and_then(|slot| slot.try_lock().ok())
            && slot.connection.as_ref().is_some_and(|kept| kept.is_same(connection))
        {
            slot.connection = None;
        }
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
