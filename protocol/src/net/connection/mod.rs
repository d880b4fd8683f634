//! A connection after its handshake: calls with one answer, and streams of many frames.

mod dialed;
mod ends;
mod routes;
mod shared;
mod tasks;
mod times;
mod tls_mode;

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::mpsc::error::TrySendError;
use tokio::sync::{mpsc, oneshot};

use super::link::Link;
use super::liveness::{Gauge, PathStats};
use super::writer::Outgoing;
use crate::error::{ErrorCode, WireError};
use crate::frame::{Frame, Kind};
use crate::limits::STREAMS_PER_CONNECTION_MAX;
use crate::messages::{Answer, decode, encode};
pub use ends::Peer;
pub(super) use ends::{Setup, Side};
use shared::{Shared, Slot};
pub use times::{Stopwatches, Times};

/// Frames of the streams that the peer opened, in the order in which they arrived. The receiver must never wait for one
/// stream.
pub type Incoming = mpsc::Receiver<Frame>;

/// A connection to a peer; clones share it. It ends when [`Connection::close`] is called, when the peer closes it, or
/// when the last clone and stream are dropped and all frames are sent.
#[derive(Clone, derive_more::Debug)]
#[debug("Connection({:?})", _0.peer)]
pub struct Connection(Arc<Shared>);

impl Connection {
    /// Starts the two tasks of a connection. They put the frames of streams that the peer opens into `incoming`.
    pub(super) fn start(peer: Peer, setup: Setup, link: Link, incoming: Option<mpsc::Sender<Frame>>) -> Self {
        Self(tasks::start(peer, setup, link, incoming))
    }

    /// Returns the peer at the other end.
    #[must_use]
    pub fn peer(&self) -> &Peer {
        &self.0.peer
    }

    /// Returns whether the peer has accepted the connection. After [`dial_early`](super::dial_early), this is `None` at first.
    #[must_use]
    pub fn is_welcome(&self) -> Option<bool> {
        self.0.welcome.get().map(Result::is_ok)
    }

    /// Waits until the peer has accepted the connection.
    ///
    /// # Errors
    /// The peer's refusal, or [`ErrorCode::Unreachable`] if the connection ends first.
    pub async fn welcomed(&self) -> Result<(), WireError> {
        loop {
            match self.0.welcome.get() {
                Some(welcome) => return welcome.clone().map_err(|error| *error),
                None => self.0.decided.cancelled().await,
            }
        }
    }

    /// Returns the [smoothed round trip](PathStats::round_trip).
    #[must_use]
    pub fn round_trip(&self) -> Duration {
        self.path_stats().round_trip
    }

    /// Returns what the kernel has measured, as [`Gauge::read`] does.
    #[must_use]
    pub fn path_stats(&self) -> PathStats {
        self.0.gauge.read()
    }

    /// Returns a handle that measures the path without keeping the connection open.
    #[must_use]
    pub fn gauge(&self) -> Gauge {
        self.0.gauge.clone()
    }

    /// Returns whether this process has ended the connection because its path delivered nothing.
    #[must_use]
    pub fn is_broken(&self) -> bool {
        self.0.gauge.is_broken()
    }

    /// Returns whether both are clones of one connection.
    #[must_use]
    pub fn is_same(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }

    /// Returns whether another clone, a call or a stream uses the connection.
    #[must_use]
    pub fn is_shared(&self) -> bool {
        Arc::strong_count(&self.0) > 1
    }

    /// Ends the connection; calls and streams on it fail at once.
    pub fn close(&self) {
        self.0.closed.cancel();
    }

    /// Returns whether the connection has ended.
    #[must_use]
    pub fn is_closed(&self) -> bool {
        self.0.closed.is_cancelled()
    }

    /// Waits until the connection has ended.
    pub async fn closed(&self) {
        self.0.closed.cancelled().await;
    }

    /// Returns whether new requests belong on a new connection, because this one has ended, does not fit the cluster's TLS
    /// mode, or has used small segments for long enough.
    /// Drop a retired connection instead of closing it, so that its calls and streams can complete.
    #[must_use]
    pub fn is_retired(&self) -> bool {
        self.0.retired.is_cancelled()
    }

    /// Waits until the connection [is retired](Self::is_retired).
    pub async fn retired(&self) {
        self.0.retired.cancelled().await;
    }

    /// Sends `request`, waits for its answer, and returns the response with its payload.
    ///
    /// # Errors
    /// The peer's own error; [`ErrorCode::Timeout`] after `deadline`; [`ErrorCode::Unreachable`] if the connection ends
    /// first; [`ErrorCode::Protocol`] if the answer cannot be decoded. After the last three the request is in doubt: it
    /// may have been carried out or not.
    pub async fn call<Q, A>(
        &self,
        kind: Kind,
        request: &Q,
        payload: Bytes,
        deadline: Duration,
    ) -> Result<(A, Bytes), WireError>
    where
        Q: Serialize + ?Sized,
        A: DeserializeOwned,
    {
        let frame = self.call_raw(kind, encode(request), payload, deadline).await?;
        let answer: Answer<A> = decode(&frame.message).map_err(|error| {
            self.close();
            WireError::new(ErrorCode::Protocol, error.to_string())
                .in_step(format!("cannot decode the response from {}", self.0.peer))
        })?;
        Ok((answer?, frame.payload))
    }

    /// As [`Self::call`], for a request that a program is waiting for. Its time counts in the [stopwatches](Self::stopwatches).
    ///
    /// # Errors
    /// As [`Self::call`].
    pub async fn timed_call<Q, A>(
        &self,
        kind: Kind,
        request: &Q,
        payload: Bytes,
        deadline: Duration,
    ) -> Result<(A, Bytes), WireError>
    where
        Q: Serialize + ?Sized,
        A: DeserializeOwned,
    {
        let _waiting = self.stopwatches().busy.begin();
        self.call(kind, request, payload, deadline).await
    }

    /// Sends a request that is encoded already, and returns the frame of the answer as it arrived.
    ///
    /// # Errors
    /// As [`Self::call`], except for the peer's own errors, which are in the frame.
    pub async fn call_raw(
        &self,
        kind: Kind,
        message: Vec<u8>,
        payload: Bytes,
        deadline: Duration,
    ) -> Result<Frame, WireError> {
        let (sender, receiver) = oneshot::channel();
        let slot = self.register(Slot::Call(sender))?;
        let exchange = async {
            self.send(Outgoing::Frame {
                kind,
                stream: slot.stream,
                message,
                payload,
            })
            .await?;
            // The reading task drops the sender when the connection ends.
            receiver.await.map_err(|_| self.0.lost())
        };
        tokio::time::timeout(deadline, exchange).await.unwrap_or_else(|_| {
            let millis = deadline.as_millis();
            Err(WireError::new(
                ErrorCode::Timeout,
                format!("no answer from {} within {millis} ms", self.0.peer),
            ))
        })
    }

    /// Opens a stream. At most `capacity` frames wait for [`Stream::receive`]; the peer must not send more than credits
    /// or acks permit, or the stream ends.
    ///
    /// # Errors
    /// [`ErrorCode::Unreachable`] if the connection has ended, [`ErrorCode::Busy`] if it carries too many streams.
    pub fn open_stream(&self, capacity: usize) -> Result<Stream, WireError> {
        let (sender, frames) = mpsc::channel(capacity.max(1));
        let slot = self.register(Slot::Stream(sender))?;
        Ok(Stream { slot, frames })
    }

    /// Queues a frame to be sent; waits while the queue is full.
    ///
    /// # Errors
    /// [`ErrorCode::Unreachable`] if the connection has ended.
    pub async fn send(&self, outgoing: Outgoing) -> Result<(), WireError> {
        // The queue is hardly ever full, so there is nothing to wait for.
        let outgoing = match self.0.queue.try_send(outgoing) {
            Ok(()) => return Ok(()),
            Err(TrySendError::Closed(_)) => return Err(self.0.lost()),
            Err(TrySendError::Full(outgoing)) => outgoing,
        };
        tokio::select! {
            sent = self.0.queue.send(outgoing) => sent.map_err(|_| self.0.lost()),
            () = self.0.closed.cancelled() => Err(self.0.lost()),
        }
    }

    /// Sends a frame on a stream that the peer opened.
    ///
    /// # Errors
    /// As [`Self::send`].
    pub async fn send_message<M: Serialize + ?Sized>(
        &self,
        kind: Kind,
        stream: u64,
        message: &M,
        payload: Bytes,
    ) -> Result<(), WireError> {
        self.send(Outgoing::Frame {
            kind,
            stream,
            message: encode(message),
            payload,
        })
        .await
    }

    /// Answers a call of the peer, whose stream id is `stream`.
    ///
    /// # Errors
    /// As [`Self::send`].
    pub async fn answer<A: Serialize>(
        &self,
        kind: Kind,
        stream: u64,
        answer: &Answer<A>,
        payload: Bytes,
    ) -> Result<(), WireError> {
        self.send_message(kind, stream, answer, payload).await
    }

    fn register(&self, slot: Slot) -> Result<SlotGuard, WireError> {
        let mut slots = self.0.slots.lock();
        let Some(open) = slots.as_mut().filter(|_| !self.is_closed()) else {
            return Err(self.0.lost());
        };
        if open.len() >= STREAMS_PER_CONNECTION_MAX {
            return Err(WireError::new(
                ErrorCode::Busy,
                format!(
                    "the connection to {} has reached its limit of {STREAMS_PER_CONNECTION_MAX} streams",
                    self.0.peer
                ),
            ));
        }
        let stream = self.0.next_stream.fetch_add(2, Ordering::Relaxed);
        open.insert(stream, slot);
        drop(slots);
        Ok(SlotGuard {
            connection: self.clone(),
            stream,
        })
    }
}

/// Frees the id of a stream when the caller is done with it, also when the caller is cancelled.
#[derive(Debug)]
struct SlotGuard {
    connection: Connection,
    stream: u64,
}

impl Drop for SlotGuard {
    fn drop(&mut self) {
        if let Some(slots) = self.connection.0.slots.lock().as_mut() {
            slots.remove(&self.stream);
        }
    }
}

/// A stream that this side opened. Dropping it frees its id; frames that still arrive for it are ignored.
#[derive(Debug)]
pub struct Stream {
    slot: SlotGuard,
    frames: mpsc::Receiver<Frame>,
}

impl Stream {
    /// Returns the id of the stream.
    #[must_use]
    pub fn id(&self) -> u64 {
        self.slot.stream
    }

    /// Returns the connection that carries the stream.
    #[must_use]
    pub fn connection(&self) -> &Connection {
        &self.slot.connection
    }

    /// Sends a frame on the stream.
    ///
    /// # Errors
    /// [`ErrorCode::Unreachable`] if the connection has ended.
    pub async fn send<M: Serialize + ?Sized>(&self, kind: Kind, message: &M, payload: Bytes) -> Result<(), WireError> {
        self.slot
            .connection
            .send_message(kind, self.slot.stream, message, payload)
            .await
    }

    /// Returns the next frame; `None` once the connection has ended or the peer has overrun the stream's queue.
    /// Cancel-safe.
    pub async fn receive(&mut self) -> Option<Frame> {
        self.frames.recv().await
    }
}

/// Where the time of requests goes.
impl Connection {
    /// Returns the open connections that this process has dialed.
    #[must_use]
    pub fn all_dialed() -> Vec<Self> {
        let alive = dialed::all_dialed().into_iter().map(Self);
        alive.filter(|connection| !connection.is_closed()).collect()
    }

    /// Returns the stopwatches of this end.
    #[must_use]
    pub fn stopwatches(&self) -> &Stopwatches {
        &self.0.stopwatches
    }

    /// Reads the stopwatches of the other end. Returns `None` if the peer does not answer within `deadline`.
    pub async fn peer_times(&self, deadline: Duration) -> Option<Times> {
        let answer = self
            .call_raw(Kind::TimesRequest, Vec::new(), Bytes::new(), deadline)
            .await;
        decode(&answer.ok()?.message).ok()
    }
}
