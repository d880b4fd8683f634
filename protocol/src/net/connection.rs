//! A connection after its handshake: calls with one answer, and streams of many frames.

use std::collections::HashMap;
use std::future::poll_fn;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::mpsc::error::TrySendError;
use tokio::sync::{mpsc, oneshot};
use tokio_util::sync::CancellationToken;

use super::link::{Link, broken};
use super::liveness::segments::{self, Batching, Sender};
use super::liveness::{Gauge, PathStats, Prober, Watchdog, broken_path};
use super::reader::{FrameReader, LARGE_BYTES};
use super::tls::{ReadHalf, TlsPolicy, Verdict};
use super::writer::{self, Outgoing};
use crate::error::{ErrorCode, WireError};
use crate::frame::{Frame, FrameError, FrameLimits, Kind};
use crate::hello::PeerInfo;
use crate::ids::StateTime;
use crate::limits::{SEND_QUEUE_FRAMES, STREAMS_PER_CONNECTION_MAX};
use crate::messages::{Answer, decode, encode, encode_for};
use crate::tls::TlsSetting;

/// How long a retired plain connection may complete its work. No request to a master takes longer.
const RETIREMENT: Duration = Duration::from_secs(30);

/// The peer at the other end, whose identity the handshake has proved.
#[derive(Debug, Clone)]
pub struct Peer {
    /// The peer's description of itself.
    pub introduction: PeerInfo,
    /// The protocol version that both peers speak.
    pub version: u16,
    /// The peer's address, for messages. On a relayed connection, it is the address that the relay has stated.
    pub address: String,
    /// The address of the socket's other end, if that relays the connection.
    pub relay: Option<String>,
    /// Whether the connection uses TLS.
    pub is_encrypted: bool,
    /// When the ticket that the peer presented expires, if it presented one.
    pub ticket_expires: Option<StateTime>,
}

impl std::fmt::Display for Peer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} at {}", self.introduction.identity, self.address)?;
        self.relay.iter().try_for_each(|relay| write!(f, " through {relay}"))
    }
}

/// Frames of the streams that the peer opened, in the order in which they arrived. The receiver must never wait for one
/// stream.
pub type Incoming = mpsc::Receiver<Frame>;

enum Slot {
    Call(oneshot::Sender<Frame>),
    Stream(mpsc::Sender<Frame>),
}

struct Shared {
    peer: Peer,
    queue: mpsc::Sender<Outgoing>,
    /// Streams that this side opened and has not ended; `None` once the connection is closed.
    slots: Mutex<Option<HashMap<u64, Slot>>>,
    next_stream: AtomicU64,
    closed: CancellationToken,
    /// Cancelled when the connection should get no new requests, at the latest when it is closed.
    retired: CancellationToken,
    gauge: Gauge,
    /// Whether the acceptor has accepted the connection. `decided` is cancelled once this is set.
    welcome: OnceLock<Result<(), Box<WireError>>>,
    decided: CancellationToken,
}

impl Shared {
    /// Records the end of the handshake. A refused connection is closed first, so that no caller uses it for its retry.
    fn decide(&self, welcome: Result<(), WireError>) {
        if welcome.is_err() {
            self.closed.cancel();
        }
        self.welcome.get_or_init(|| welcome.map_err(Box::new));
        self.decided.cancel();
    }

    /// Returns the error for a call on a connection that has ended.
    fn lost(&self) -> WireError {
        match self.gauge.is_broken() {
            true => broken_path(format!("the network stopped delivering data to {}", self.peer)),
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

/// A connection to a peer; clones share it. It ends when [`Connection::close`] is called, when the peer closes it, or
/// when the last clone and stream are dropped and all frames are sent.
#[derive(Clone)]
pub struct Connection(Arc<Shared>);

impl std::fmt::Debug for Connection {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Connection")
            .field("peer", &self.0.peer)
            .finish_non_exhaustive()
    }
}

/// The side of the handshake, which decides who uses odd stream ids.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Side {
    Dialer,
    Acceptor,
}

/// The place of this process on a connection.
#[derive(Debug, Clone)]
pub(super) struct Setup {
    pub(super) side: Side,
    pub(super) policy: TlsPolicy,
    /// Whether this process is a master, and so tells its peer the TLS mode.
    pub(super) is_master: bool,
    /// Whether the peer is a master, and so may tell this process the TLS mode.
    pub(super) is_peer_master: bool,
    /// Whether the last frame of the handshake is still to be received.
    pub(super) awaits_welcome: bool,
}

impl Connection {
    /// Starts the two tasks of a connection. They put the frames of streams that the peer opens into `incoming`.
    pub(super) fn start(peer: Peer, setup: Setup, link: Link, incoming: Option<mpsc::Sender<Frame>>) -> Self {
        let (side, mut reader, write_half) = (setup.side, link.reader, link.writer);
        // Anybody on the path could forge a setting on a plain connection.
        let learner = (setup.is_peer_master && peer.is_encrypted).then(|| setup.policy.clone());
        let (queue, frames) = mpsc::channel(SEND_QUEUE_FRAMES);
        let closed = CancellationToken::new();
        let shared = Arc::new(Shared {
            peer,
            queue,
            slots: Mutex::new(Some(HashMap::new())),
            next_stream: AtomicU64::new(if side == Side::Dialer { 1 } else { 2 }),
            closed: closed.clone(),
            retired: closed.child_token(),
            gauge: Gauge::new(write_half.socket.as_ref(), closed.clone()),
            welcome: OnceLock::new(),
            decided: CancellationToken::new(),
        });
        let welcome_from = setup.awaits_welcome.then(|| shared.peer.address.clone());
        if welcome_from.is_none() {
            shared.decide(Ok(()));
        }
        let prober = (side == Side::Dialer).then(|| Arc::downgrade(&shared) as Weak<dyn Prober>);
        // A master leaves it to its many peers to notice a broken path.
        let watchdog = Watchdog::new(shared.gauge.clone(), side == Side::Dialer || !setup.is_master, prober);
        let chunkserver = shared
            .gauge
            .remote_host()
            .filter(|_| side == Side::Dialer && !setup.is_peer_master);
        // A chunkserver resets the connection if its large packets are lost.
        let note_failure = move |error: &std::io::Error| {
            if let Some(host) = chunkserver.filter(|_| error.kind() == std::io::ErrorKind::ConnectionReset) {
                segments::suspect(host);
            }
        };
        if let Some(host) = chunkserver.filter(|_| Sender::new(write_half.socket.as_ref()).small.is_some())
            && segments::suspicion(host).is_some()
        {
            let retired = shared.retired.clone();
            tokio::spawn(async move {
                while let Some(left) = segments::suspicion(host).filter(|_| !retired.is_cancelled()) {
                    retired.run_until_cancelled(tokio::time::sleep(left)).await;
                }
                retired.cancel();
            });
        }
        let batching = (setup.is_master || setup.is_peer_master).then(|| Batching::new(shared.gauge.clone()));
        let following = follow_policy(&shared, setup);
        let about = shared.peer.to_string();
        let (stop, decided) = (closed.clone(), shared.decided.clone());
        tokio::spawn(async move {
            let ended = stop
                .run_until_cancelled(writer::write_all(write_half, frames, watchdog, batching))
                .await;
            if let Some(Err(error)) = ended {
                tracing::debug!(peer = %about, %error, "cannot write to the connection");
                note_failure(&error);
                // If the peer has refused the connection, the reader is about to learn why.
                if error.raw_os_error().is_some() {
                    stop.run_until_cancelled(decided.cancelled()).await;
                }
            }
            stop.cancel();
        });
        tokio::spawn(closed.clone().run_until_cancelled_owned(following));
        let weak = Arc::downgrade(&shared);
        let about = shared.peer.to_string();
        tokio::spawn(async move {
            let routes = Routes {
                shared: weak,
                ours: if side == Side::Dialer { 1 } else { 0 },
                incoming,
                learner,
            };
            if let Some(address) = welcome_from {
                let welcome = closed
                    .run_until_cancelled(Box::pin(read_welcome(&mut reader, &address)))
                    .await;
                if let Some(shared) = routes.shared.upgrade() {
                    shared.decide(welcome.unwrap_or_else(|| Err(shared.lost())));
                }
            }
            if let Some(Err(error)) = closed.run_until_cancelled(routes.read_all(reader)).await {
                tracing::debug!(peer = %about, %error, "cannot read from the connection");
                if let FrameError::Io(error) = &error {
                    note_failure(error);
                }
            }
            closed.cancel();
            if let Some(shared) = routes.shared.upgrade() {
                *shared.slots.lock() = None;
            }
        });
        Self(shared)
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

    /// Encodes `message` so that the peer's release can decode its error codes.
    #[must_use]
    pub fn encode<M: Serialize + ?Sized>(&self, message: &M) -> Vec<u8> {
        encode_for(self.0.peer.introduction.level, message)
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
        let frame = self.call_raw(kind, self.encode(request), payload, deadline).await?;
        let answer: Answer<A> = decode(&frame.message).map_err(|error| {
            self.close();
            WireError::new(
                ErrorCode::Protocol,
                format!("cannot decode the response from {}: {error}", self.0.peer),
            )
        })?;
        Ok((answer?, frame.payload))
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
            message: self.encode(message),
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

/// Receives the last frame of the handshake with `address`.
async fn read_welcome(reader: &mut FrameReader<ReadHalf>, address: &str) -> Result<(), WireError> {
    match reader.next(FrameLimits::HELLO).await {
        Ok(Some(frame)) if frame.kind == Kind::Welcome => {
            decode::<Answer<()>>(&frame.message).map_err(|error| broken(address, &error))?
        }
        Ok(_) => Err(broken(address, &"the peer did not accept the connection")),
        Err(error) => Err(broken(address, &error)),
    }
}

/// Returns a frame about the connection itself.
fn notice(kind: Kind, message: Vec<u8>) -> Outgoing {
    Outgoing::Frame {
        kind,
        stream: 0,
        message,
        payload: Bytes::new(),
    }
}

/// Returns the task that keeps a connection in line with the TLS mode. It does not keep the connection open.
fn follow_policy(shared: &Arc<Shared>, setup: Setup) -> impl Future<Output = ()> + use<> {
    let (is_encrypted, level) = (shared.peer.is_encrypted, shared.peer.introduction.level);
    let (queue, closed, retired) = (shared.queue.downgrade(), shared.closed.clone(), shared.retired.clone());
    let announces = setup.is_master && is_encrypted;
    let mut changes = setup.policy.subscribe();
    let mut known = *changes.borrow_and_update();
    if announces && known.setting != TlsSetting::UNSET {
        // The queue is still empty, so the peer knows the mode before it receives anything else.
        let _ = shared.queue.try_send(notice(Kind::TlsSetting, encode(&known.setting)));
    }
    async move {
        let send = async |outgoing| {
            if let Some(queue) = queue.upgrade() {
                // If this fails, the connection has ended.
                let _ = queue.send(outgoing).await;
            }
        };
        loop {
            match (setup.side, is_encrypted, known.verdict(level)) {
                (Side::Dialer, false, _) if known.dials_tls() => {
                    // The acceptor may not know the mode, or may not be who it was when the connection was opened.
                    retired.cancel();
                    tokio::time::sleep(RETIREMENT).await;
                    return closed.cancel();
                }
                (Side::Acceptor, false, Verdict::Refuse) => return closed.cancel(),
                (Side::Acceptor, false, Verdict::Encrypt) => {
                    // The time runs even if the peer does not read.
                    let asked = async {
                        send(notice(Kind::Retire, Vec::new())).await;
                        std::future::pending::<()>().await;
                    };
                    let _ = tokio::time::timeout(RETIREMENT, asked).await;
                    return closed.cancel();
                }
                _ => {}
            }
            if changes.changed().await.is_err() {
                return;
            }
            let before = std::mem::replace(&mut known, *changes.borrow_and_update());
            if announces && known.setting != before.setting {
                send(notice(Kind::TlsSetting, encode(&known.setting))).await;
            }
            if setup.side == Side::Dialer && before.dials_tls() && !known.dials_tls() {
                retired.cancel();
            }
        }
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

/// Puts the current task behind those that are ready. Unlike `yield_now`, this does not wait for the runtime to poll its sockets.
async fn let_ready_tasks_run() {
    let mut has_yielded = false;
    poll_fn(|context| {
        if std::mem::replace(&mut has_yielded, true) {
            return Poll::Ready(());
        }
        context.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}

/// Distributes the frames that the reader receives.
struct Routes {
    shared: Weak<Shared>,
    /// Parity of the stream ids that this side uses.
    ours: u64,
    incoming: Option<mpsc::Sender<Frame>>,
    /// Where the peer's TLS settings go; `None` if they are not trusted.
    learner: Option<TlsPolicy>,
}

impl Routes {
    async fn read_all(&self, mut reader: FrameReader<ReadHalf>) -> Result<(), FrameError> {
        while let Some(frame) = reader.next(FrameLimits::FULL).await? {
            let is_large = frame.payload.len() >= LARGE_BYTES;
            if matches!(frame.kind, Kind::KeepAlive | Kind::Retire | Kind::TlsSetting) {
                self.take_notice(&frame);
            } else if frame.stream % 2 == self.ours {
                self.to_stream(frame);
            } else if let Some(incoming) = &self.incoming {
                if incoming.send(frame).await.is_err() {
                    return Ok(());
                }
            } else {
                return Err(FrameError::Kind(frame.kind as u8));
            }
            if is_large {
                // Its receiver verifies it while it is still in the processor's cache. Another thread may continue to read.
                let_ready_tasks_run().await;
            }
        }
        Ok(())
    }

    /// Handles a frame about the connection itself.
    fn take_notice(&self, frame: &Frame) {
        if frame.kind == Kind::Retire
            && let Some(shared) = self.shared.upgrade()
        {
            shared.retired.cancel();
        }
        if frame.kind == Kind::TlsSetting
            && let (Some(policy), Ok(setting)) = (&self.learner, decode(&frame.message))
        {
            policy.learn(setting);
        }
    }

    fn to_stream(&self, frame: Frame) {
        let Some(shared) = self.shared.upgrade() else {
            return;
        };
        let mut slots = shared.slots.lock();
        let Some(open) = slots.as_mut() else {
            return;
        };
        let id = frame.stream;
        match open.get(&id) {
            Some(Slot::Call(_)) => {
                if let Some(Slot::Call(sender)) = open.remove(&id) {
                    // The caller may have timed out just before.
                    let _ = sender.send(frame);
                }
            }
            Some(Slot::Stream(sender)) if sender.try_send(frame).is_err() => {
                tracing::warn!(
                    peer = %shared.peer,
                    stream = id,
                    "closing a stream because the peer exceeded its flow control window"
                );
                open.remove(&id);
            }
            // Delivered, or the stream was ended by this side while the frame was on its way.
            Some(Slot::Stream(_)) | None => {}
        }
    }
}
