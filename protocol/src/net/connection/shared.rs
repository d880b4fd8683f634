//! The state that the clones of a connection share with its tasks.

use std::collections::HashMap;
use std::sync::OnceLock;
use std::sync::atomic::AtomicU64;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot};
use tokio_util::sync::CancellationToken;

use super::ends::Peer;
use super::times::Stopwatches;
use crate::error::{ErrorCause, ErrorCode, WireError};
use crate::frame::{Frame, Kind};
use crate::net::liveness::{Gauge, Prober};
use crate::net::writer::Outgoing;

pub(super) enum Slot {
    Call(oneshot::Sender<Frame>),
    Stream(mpsc::Sender<Frame>),
}

pub(super) struct Shared {
    pub(super) peer: Peer,
    pub(super) queue: mpsc::Sender<Outgoing>,
    /// Streams that this side opened and has not ended; `None` once the connection is closed.
    pub(super) slots: Mutex<Option<HashMap<u64, Slot>>>,
    pub(super) next_stream: AtomicU64,
    pub(super) closed: CancellationToken,
    /// Cancelled when the connection should get no new requests, at the latest when it is closed.
    pub(super) retired: CancellationToken,
    pub(super) gauge: Gauge,
    pub(super) stopwatches: Stopwatches,
    /// Whether the acceptor has accepted the connection. `decided` is cancelled once this is set.
    pub(super) welcome: OnceLock<Result<(), Box<WireError>>>,
    pub(super) decided: CancellationToken,
}

impl Shared {
    /// Records the end of the handshake. A refused connection is closed first, so that no caller uses it for its retry.
    pub(super) fn decide(&self, welcome: Result<(), WireError>) {
        if welcome.is_err() {
            self.closed.cancel();
        }
        self.welcome.get_or_init(|| welcome.map_err(Box::new));
        self.decided.cancel();
    }

    /// Returns the error for a call on a connection that has ended. If the peer has refused the connection, that is the error.
    pub(super) fn lost(&self) -> WireError {
        if let Some(Err(refusal)) = self.welcome.get() {
            return WireError::clone(refusal);
        }
        match self.gauge.is_broken() {
            true => WireError::caused(
                ErrorCause::BrokenPath,
                format!("the network stopped delivering data to {}", self.peer),
            ),
            false => WireError::new(
                ErrorCode::Unreachable,
                format!("the connection to {} was closed", self.peer),
            ),
        }
    }
}

impl Prober for Shared {
    fn is_waiting(&self) -> bool {
        self.slots.lock().as_ref().is_some_and(|open| !open.is_empty())
    }

    fn probe(&self) {
        // If the queue is full, its frames serve as the probe.
        let _ = self.queue.try_send(notice(Kind::KeepAlive, Vec::new()));
    }
}

/// Returns a frame about the connection itself.
pub(super) fn notice(kind: Kind, message: Vec<u8>) -> Outgoing {
    Outgoing::Frame {
        kind,
        stream: 0,
        message,
        payload: Bytes::new(),
    }
}
