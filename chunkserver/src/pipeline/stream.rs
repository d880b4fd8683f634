//! A running write stream.
//!
//! `run` is the loop, `select` is the only place that waits, `apply` decides what an event changes, and `start` begins whatever
//! input and output has become possible. The stream never waits for one neighbour while another has a message: sending
//! downstream, sending upstream and storing each have at most one pending future, which is kept in the state between rounds.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::StreamExt as _;
use futures_util::future::{BoxFuture, OptionFuture};
use futures_util::stream::FuturesOrdered;
use gabion_protocol::busy_time::Busy;
use gabion_protocol::frame::{Frame, Kind};
use gabion_protocol::limits::PACKET_BYTES;
use gabion_protocol::messages::data::{FromServer, Notice, ToServer};
use gabion_protocol::messages::{decode, encode};
use gabion_protocol::net::{Connection, Outgoing, Stream};
use gabion_protocol::{ChunkId, ErrorCode, WireError};
use tokio::time::{Instant, sleep_until};

use super::disk_wait::{DiskState, DiskWait, disk_timeout};
use super::memory::{MemoryShare, Window};
use super::open::{InboxReader, Queueing};
use super::progress::Progress;
use crate::foreground::{Foreground, ForegroundGuard};
use crate::storage::{DiskError, DiskObserver, OpenChunk, Packet};

/// Most writes of one stream on the disk at a time: one is in progress while the next is prepared.
const WRITES_MAX: usize = 2;
/// Most bytes collected for one write when packets are small or the disk is slow.
const WRITE_BYTES: usize = 2 << 20;
/// Timeout for the writer's next message, after which the stream is given up: its memory is needed.
const IDLE: Duration = Duration::from_secs(600);
/// Timeout for notifying the neighbours that the stream has ended.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

/// The upstream side of a stream, a client or the previous hop: the connection, the id of the stream on it, and the memory
/// share of the connection.
#[derive(Debug, Clone)]
pub(crate) struct Writer {
    pub(crate) connection: Connection,
    pub(crate) stream: u64,
    pub(crate) share: MemoryShare,
    /// `None` if the writer can neither queue nor receive notices.
    pub(crate) queueing: Option<Queueing>,
}

impl Writer {
    fn frame(&self, message: &FromServer) -> Outgoing {
        Outgoing::Frame {
            kind: Kind::FromServer,
            stream: self.stream,
            message: encode(message),
            payload: Bytes::new(),
        }
    }
}

/// The error that ended a stream early, and the distance in hops to the server where it occurred.
#[derive(Debug)]
struct Failure {
    hop: u8,
    error: WireError,
}

impl Failure {
    fn own(error: WireError) -> Self {
        Self { hop: 0, error }
    }

    fn below(error: WireError) -> Self {
        Self { hop: 1, error }
    }
}

impl From<DiskError> for Failure {
    fn from(error: DiskError) -> Self {
        Self::own(error.to_wire())
    }
}

/// What the loop of a stream waits for.
#[derive(Debug)]
enum Event {
    /// A frame from upstream; `None` if the peer is gone or has sent more than its window.
    Above(Option<Frame>),
    /// A frame from the next hop; `None` if it is gone.
    Below(Option<Frame>),
    /// All bytes before this position are stored here.
    Stored(Result<u64, DiskError>),
    /// Frames for the next hop have been sent.
    Forwarded(Result<(), WireError>),
    /// A message for the upstream side has been sent.
    Replied(Result<(), WireError>),
    /// This server's replica is sealed.
    Sealed(Result<(), DiskError>),
    /// The masters ordered this replica dropped.
    Cancelled,
    /// Another stream waits for the memory of this one.
    MemoryWanted,
    /// The disk has kept the stream waiting.
    DiskLate,
    /// There was no event for too long.
    Idle,
}

/// Whether the loop of a stream continues after an event.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Flow {
    GoOn,
    /// The writer gave up or is gone: no reply is needed.
    Abandoned,
    /// The reply to the seal was sent.
    Done,
}

/// The progress of the seal.
#[derive(Debug, Default)]
struct Sealing {
    asked: Option<(u64, u32)>,
    own_done: bool,
    below_done: bool,
    answered: bool,
}

/// A write stream and its state.
pub(super) struct WriteStream {
    id: ChunkId,
    /// Taken when the replica is sealed.
    chunk: Option<OpenChunk>,
    upstream: Writer,
    inbox: InboxReader,
    /// The next hop, until it has sealed the chunk; `None` at the end of the chain.
    downstream: Option<Stream>,
    progress: Progress,
    sealing: Sealing,

    to_store: VecDeque<(u64, Bytes)>,
    storing: FuturesOrdered<BoxFuture<'static, Result<u64, DiskError>>>,
    to_forward: VecDeque<Outgoing>,
    forwarding: Option<BoxFuture<'static, Result<(), WireError>>>,
    next_reply: Option<FromServer>,
    replying: Option<BoxFuture<'static, Result<(), WireError>>>,
    own_seal: Option<BoxFuture<'static, Result<(), DiskError>>>,

    clients: Arc<Foreground>,
    /// Held while this server works for the stream.
    working: Option<ForegroundGuard>,
    /// Held while the writer waits for a disk of the chain rather than for its own link.
    busy: Option<Busy>,
    memory: Window,
    disk: DiskObserver,
    disk_wait: Option<DiskWait>,
    to_notify: BTreeSet<Notice>,
    /// The notices that are not sent a second time.
    notified: BTreeSet<Notice>,
}

impl WriteStream {
    #[allow(clippy::too_many_arguments, reason = "made in one place, of the parts opened there")]
    pub(super) fn new(
        id: ChunkId,
        chunk: OpenChunk,
        upstream: Writer,
        inbox: InboxReader,
        downstream: Option<Stream>,
        progress: Progress,
        clients: Arc<Foreground>,
        memory: Window,
    ) -> Self {
        Self {
            id,
            disk: chunk.observe_disk(),
            chunk: Some(chunk),
            upstream,
            inbox,
            progress,
            sealing: Sealing {
                below_done: downstream.is_none(),
                ..Sealing::default()
            },
            downstream,
            to_store: VecDeque::new(),
            storing: FuturesOrdered::new(),
            to_forward: VecDeque::new(),
            forwarding: None,
            next_reply: None,
            replying: None,
            own_seal: None,
            clients,
            working: None,
            busy: None,
            memory,
            disk_wait: None,
            to_notify: BTreeSet::new(),
            notified: BTreeSet::new(),
        }
    }

    /// Runs the stream to its end and notifies both neighbours if it fails.
    pub(super) async fn run(mut self) {
        loop {
            let event = self.select().await;
            if matches!(event, Event::Above(_) | Event::Below(_) | Event::Stored(_)) {
                self.memory.mark_active();
            }
            match self.apply(event) {
                Ok(Flow::GoOn) => self.start(),
                Ok(Flow::Done) => return,
                Ok(Flow::Abandoned) => {
                    tracing::debug!(chunk = %self.id, bytes = self.progress.stored(), "write aborted by the writer");
                    return self.close(None).await;
                }
                Err(failure) => {
                    tracing::warn!(chunk = %self.id, hop = failure.hop, error = %failure.error, "write failed");
                    return self.close(Some(failure)).await;
                }
            }
        }
    }

    /// Waits for the next event.
    async fn select(&mut self) -> Event {
        let below = OptionFuture::from(self.downstream.as_mut().map(Stream::receive));
        let cancelled = OptionFuture::from(self.chunk.as_ref().map(OpenChunk::cancelled));
        let disk_late = OptionFuture::from(self.disk_wait.as_ref().map(|wait| sleep_until(wait.next_check)));
        tokio::select! {
            Some(stored) = self.storing.next(), if !self.storing.is_empty() => Event::Stored(stored),
            Some(forwarded) = OptionFuture::from(self.forwarding.as_mut()) => Event::Forwarded(forwarded),
            Some(replied) = OptionFuture::from(self.replying.as_mut()) => Event::Replied(replied),
            Some(sealed) = OptionFuture::from(self.own_seal.as_mut()) => Event::Sealed(sealed),
            Some(frame) = below => Event::Below(frame),
            frame = self.inbox.next() => Event::Above(frame),
            () = self.upstream.connection.closed() => Event::Above(None),
            Some(()) = cancelled => Event::Cancelled,
            () = self.memory.wanted.cancelled(), if !self.notified.contains(&Notice::MemoryWanted) => Event::MemoryWanted,
            Some(()) = disk_late => Event::DiskLate,
            () = tokio::time::sleep(IDLE) => Event::Idle,
        }
    }

    /// Updates the state after an event. An error ends the stream and is reported upstream.
    fn apply(&mut self, event: Event) -> Result<Flow, Failure> {
        match event {
            Event::Above(Some(frame)) => return self.handle_upstream(frame),
            Event::Above(None) => return Ok(Flow::Abandoned),
            Event::Below(Some(frame)) => self.handle_downstream(&frame)?,
            Event::Below(None) => {
                let error = WireError::new(ErrorCode::Unreachable, "the next chunkserver in the chain disconnected");
                return Err(Failure::below(error));
            }
            Event::Stored(end) => {
                self.disk_wait = None;
                self.progress.store(end?);
            }
            Event::MemoryWanted => self.notify(Notice::MemoryWanted),
            Event::DiskLate => self.check_disk()?,
            Event::Forwarded(sent) => {
                self.forwarding = None;
                sent.map_err(Failure::below)?;
            }
            Event::Replied(Ok(())) => {
                self.replying = None;
                if self.sealing.answered && self.next_reply.is_none() {
                    return Ok(Flow::Done);
                }
            }
            Event::Replied(Err(_)) => return Ok(Flow::Abandoned),
            Event::Sealed(sealed) => {
                self.own_seal = None;
                sealed?;
                self.sealing.own_done = true;
            }
            Event::Cancelled => {
                let error = WireError::new(
                    ErrorCode::Fenced,
                    "the masters have instructed this chunkserver to delete the replica",
                );
                return Err(Failure::own(error));
            }
            Event::Idle => {
                let error = WireError::new(ErrorCode::Timeout, "timed out waiting for data from the writer");
                return Err(Failure::own(error));
            }
        }
        Ok(Flow::GoOn)
    }

    /// Queues a notice for the writer.
    fn notify(&mut self, notice: Notice) {
        let is_news = notice == Notice::DiskBusy || self.notified.insert(notice);
        if is_news && self.upstream.queueing.is_some() {
            self.to_notify.insert(notice);
        }
    }

    /// Reports a disk that is only busy, and fails if it stalls before it has stored a packet. If it stalls later, the writer
    /// sees that from the acks, and decides how long to wait.
    fn check_disk(&mut self) -> Result<(), Failure> {
        let work_done = self.disk.work_done();
        match self
            .disk_wait
            .as_mut()
            .map(|wait| wait.check(work_done, Instant::now()))
        {
            Some(DiskState::Busy) => {
                self.memory.mark_active();
                self.notify(Notice::DiskBusy);
            }
            Some(DiskState::Stalled) if self.progress.stored() < PACKET_BYTES as u64 => {
                return Err(Failure::own(disk_timeout(self.id)));
            }
            Some(DiskState::Stalled | DiskState::Undecided) | None => {}
        }
        Ok(())
    }

    fn handle_upstream(&mut self, frame: Frame) -> Result<Flow, Failure> {
        let message = decode::<ToServer>(&frame.message).map_err(|error| violated(&error))?;
        match message {
            ToServer::Packet { offset, crcs } => self.packet(offset, crcs, frame).map(|()| Flow::GoOn),
            ToServer::Seal { length, crc } => self.seal(length, crc).map(|()| Flow::GoOn),
            ToServer::Abort => Ok(Flow::Abandoned),
        }
    }

    /// Checks a packet and queues it for the next hop and for the disk.
    fn packet(&mut self, offset: u64, crcs: Vec<u32>, frame: Frame) -> Result<(), Failure> {
        let open = self.chunk.as_mut().filter(|_| self.sealing.asked.is_none());
        let Some(chunk) = open else {
            return Err(violated(&"it sent data after sealing the chunk"));
        };
        self.progress
            .receive(frame.payload.len() as u64)
            .map_err(|error| violated(&error))?;
        let packet = Packet::verify(self.id, offset, crcs, frame.payload)?;
        chunk.append(&packet)?;
        let bytes = packet.bytes().clone();
        self.forward(frame.message.to_vec(), bytes.clone());
        self.to_store.push_back((offset, bytes));
        Ok(())
    }

    /// Checks a request to seal the chunk and forwards it. This server's replica is sealed when all bytes are on the disk.
    fn seal(&mut self, length: u64, crc: u32) -> Result<(), Failure> {
        let Some(chunk) = self.chunk.as_ref().filter(|_| self.sealing.asked.is_none()) else {
            return Err(violated(&"it tried to seal the chunk twice"));
        };
        chunk.check_seal(length, crc)?;
        self.sealing.asked = Some((length, crc));
        self.forward(encode(&ToServer::Seal { length, crc }), Bytes::new());
        Ok(())
    }

    /// Queues a message for the next hop, if there is one.
    fn forward(&mut self, message: Vec<u8>, payload: Bytes) {
        if let Some(downstream) = &self.downstream {
            self.to_forward.push_back(Outgoing::Frame {
                kind: Kind::ToServer,
                stream: downstream.id(),
                message,
                payload,
            });
        }
    }

    fn handle_downstream(&mut self, frame: &Frame) -> Result<(), Failure> {
        let wrong = |what: &dyn std::fmt::Display| {
            Failure::below(WireError::new(
                ErrorCode::Protocol,
                format!("protocol violation by the next chunkserver in the chain: {what}"),
            ))
        };
        match decode::<FromServer>(&frame.message).map_err(|error| wrong(&error))? {
            FromServer::Ack { stored } => self.progress.downstream(&stored).map_err(|error| wrong(&error)),
            FromServer::Sealed { length, crc } if self.sealing.asked == Some((length, crc)) => {
                self.sealing.below_done = true;
                // Its part is done: an error of that connection does not concern this stream from here on.
                self.downstream = None;
                Ok(())
            }
            FromServer::Sealed { .. } => Err(wrong(&"it sealed the chunk with a different length or checksum")),
            FromServer::Notice(notice) => {
                self.notify(notice);
                Ok(())
            }
            FromServer::Failed { hop, error } => Err(Failure {
                hop: hop.saturating_add(1),
                error,
            }),
        }
    }

    /// Begins the input and output that has become possible.
    fn start(&mut self) {
        if self.disk.is_avoided() {
            self.notify(Notice::DiskSlow);
        }
        self.start_what_can();
        if self.storing.is_empty() && self.own_seal.is_none() {
            self.disk_wait = None;
        } else if self.disk_wait.is_none() {
            // A chunk of less than a packet goes into a log, perhaps on another disk, and does not wait behind bulk data.
            let has_file = self.progress.received() >= PACKET_BYTES as u64;
            self.disk_wait = Some(DiskWait::new(has_file.then(|| self.disk.work_done()), Instant::now()));
        }
        // A writer that pauses does not count as foreground work; one that waits for the disk does.
        let works = self.disk_wait.is_some() || self.forwarding.is_some();
        if works != self.working.is_some() {
            self.working = works.then(|| self.clients.begin());
        }
        let is_sealing = self.sealing.asked.is_some() && !self.sealing.answered;
        let is_busy = self.disk_wait.is_some() || is_sealing || self.progress.is_window_full();
        self.upstream
            .connection
            .stopwatches()
            .busy
            .hold(&mut self.busy, is_busy);
    }

    fn start_what_can(&mut self) {
        self.start_storing();
        if self.forwarding.is_none() && !self.to_forward.is_empty() {
            self.start_forwarding();
        }
        self.start_own_seal();
        if !self.sealing.answered {
            let is_sealed_everywhere = self.sealing.own_done && self.sealing.below_done;
            if is_sealed_everywhere && let Some((length, crc)) = self.sealing.asked {
                self.sealing.answered = true;
                self.next_reply = Some(FromServer::Sealed { length, crc });
            } else if self.replying.is_none() {
                let notice = self.to_notify.pop_first().map(FromServer::Notice);
                self.next_reply = notice.or_else(|| self.progress.ack().map(|stored| FromServer::Ack { stored }));
            }
        }
        if self.replying.is_none()
            && let Some(message) = self.next_reply.take()
        {
            let (connection, frame) = (self.upstream.connection.clone(), self.upstream.frame(&message));
            self.replying = Some(Box::pin(async move { connection.send(frame).await }));
        }
    }

    fn start_storing(&mut self) {
        let Some(chunk) = &self.chunk else { return };
        while self.storing.len() < WRITES_MAX
            && let Some((offset, first)) = self.to_store.pop_front()
        {
            let mut len = first.len();
            let mut parts = vec![first];
            while let Some((_, next)) = self.to_store.front()
                && len + next.len() <= WRITE_BYTES
            {
                len += next.len();
                parts.extend(self.to_store.pop_front().map(|(_, bytes)| bytes));
            }
            let write = chunk.write(offset, parts);
            let end = offset + len as u64;
            self.storing
                .push_back(Box::pin(async move { write.await.map(|()| end) }));
        }
    }

    fn start_forwarding(&mut self) {
        if let Some(downstream) = &self.downstream {
            let connection = downstream.connection().clone();
            let frames = std::mem::take(&mut self.to_forward);
            self.forwarding = Some(Box::pin(async move {
                for frame in frames {
                    connection.send(frame).await?;
                }
                Ok(())
            }));
        }
    }

    /// Seals this server's replica in parallel with the next hop, as soon as all bytes are on the disk.
    fn start_own_seal(&mut self) {
        let Some((length, crc)) = self.sealing.asked else {
            return;
        };
        let all_stored = self.storing.is_empty() && self.to_store.is_empty();
        if !all_stored || self.progress.stored() != self.progress.received() {
            return;
        }
        if let Some(chunk) = self.chunk.take() {
            self.own_seal = Some(Box::pin(chunk.seal(length, crc)));
        }
    }

    /// Notifies the neighbours that the stream has ended. What was stored stays until the masters order it dropped.
    async fn close(mut self, failure: Option<Failure>) {
        // Writes that still wait for their turn must leave the queue of the disk.
        self.storing = FuturesOrdered::new();
        let down = async {
            if let Some(stream) = &self.downstream {
                // If this message is lost, the next hop notices by itself.
                let _ = stream.send(Kind::ToServer, &ToServer::Abort, Bytes::new()).await;
            }
        };
        let up = async {
            if let Some(Failure { hop, error }) = failure {
                let failed = FromServer::Failed { hop, error };
                let _ = self.upstream.connection.send(self.upstream.frame(&failed)).await;
            }
        };
        let _ = tokio::time::timeout(CLOSE_TIMEOUT, async { tokio::join!(down, up) }).await;
    }
}

/// Returns the failure for an upstream peer that broke the protocol.
fn violated(what: &dyn std::fmt::Display) -> Failure {
    Failure::own(WireError::new(
        ErrorCode::Protocol,
        format!("protocol violation by the writer: {what}"),
    ))
}
