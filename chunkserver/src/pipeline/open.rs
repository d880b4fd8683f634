//! Opening a write stream.
//!
//! A stream holds its memory here while it waits for memory on the next server. To rule out a deadlock, it may wait there only if
//! that server has a higher number. A writer that has to queue therefore sorts its chain.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use gabion_protocol::frame::{Frame, Kind};
use gabion_protocol::limits::{BLOCK_BYTES, PACKET_BYTES};
use gabion_protocol::messages::data::{Request, Response, ToServer, WriteSpec};
use gabion_protocol::messages::{Answer, decode};
use gabion_protocol::net::Stream;
use gabion_protocol::{ErrorCause, ErrorCode, ServerId, WireError};
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout_at};

use super::disk_wait::{STALL, disk_timeout};
use super::memory::Window;
use super::progress::Progress;
use super::stream::{WriteStream, Writer};
use super::{Pipeline, from_below, new_chunk, next_hop, rest_of};
use crate::account::Account;
use crate::counters::Operation;
use crate::peers::{Lane, unexpected};

/// Most bytes of a stream in flight: covers the latency of disk and chain several times over.
const WINDOW_BYTES: u64 = 4 << 20;
/// The smallest window worth opening: one packet.
const WINDOW_BYTES_MIN: u64 = PACKET_BYTES as u64;
/// Timeout for the next hop to open the stream.
const OPEN: Duration = Duration::from_secs(5);
/// The longest wait for memory within one request. It must leave most of [`OPEN`] for the rest.
const QUEUE_WAIT_MAX: Duration = Duration::from_secs(2);
/// Most acks of the next hop that may wait: more than a window of the smallest packets can cause.
const ACKS_MAX: usize = 1024;

/// The options of a [`Request::QueueWrite`].
#[derive(Debug, Clone, Copy)]
pub(crate) struct Queueing {
    /// The end of the wait for memory, or `None` if the writer does not want to wait.
    until: Option<Instant>,
    is_short: bool,
}

impl Queueing {
    pub(crate) fn new(wait_ms: u32, is_short: bool) -> Self {
        let wait = Duration::from_millis(wait_ms.into()).min(QUEUE_WAIT_MAX);
        let until = (wait_ms > 0).then(|| Instant::now() + wait);
        Self { until, is_short }
    }

    fn time_left(self) -> Duration {
        self.until.map_or(Duration::ZERO, |until| until - Instant::now())
    }
}

/// The queue in which a connection's reader puts the frames of one stream. It is bounded in frames and bytes and never blocks.
#[derive(Debug, Clone)]
pub(crate) struct Inbox {
    sender: mpsc::Sender<Frame>,
    queued: Arc<AtomicU64>,
}

/// The receiving end of an [`Inbox`].
#[derive(Debug)]
pub(crate) struct InboxReader {
    frames: mpsc::Receiver<Frame>,
    queued: Arc<AtomicU64>,
}

impl Inbox {
    /// Returns both ends of the queue for a new stream.
    pub(crate) fn new() -> (Self, InboxReader) {
        // Space for a window of the smallest whole packets, a short last one, a seal and an abort.
        let (sender, frames) = mpsc::channel((WINDOW_BYTES / BLOCK_BYTES as u64) as usize + 4);
        let queued = Arc::new(AtomicU64::new(0));
        let reader = InboxReader {
            frames,
            queued: Arc::clone(&queued),
        };
        (Self { sender, queued }, reader)
    }

    /// Adds a frame. Returns false if the stream has ended or the peer sent more than its window.
    pub(crate) fn put(&self, frame: Frame) -> bool {
        let len = frame.payload.len() as u64;
        let fits = self.queued.fetch_add(len, Ordering::Relaxed) + len <= WINDOW_BYTES;
        fits && self.sender.try_send(frame).is_ok()
    }

    /// Returns whether the stream has ended.
    pub(crate) fn is_closed(&self) -> bool {
        self.sender.is_closed()
    }
}

impl InboxReader {
    /// Waits for the next frame; returns `None` if no more will come. Cancel-safe.
    pub(crate) async fn next(&mut self) -> Option<Frame> {
        let frame = self.frames.recv().await?;
        self.queued.fetch_sub(frame.payload.len() as u64, Ordering::Relaxed);
        Some(frame)
    }
}

impl Pipeline {
    /// Opens a write stream, replies to the writer, and runs the stream to its end.
    pub(crate) async fn write(self, spec: WriteSpec, writer: Writer, inbox: InboxReader) {
        let began = Instant::now();
        let busy = writer.connection.stopwatches().busy.begin();
        let opened = Box::pin(self.open(&spec, writer.clone(), inbox)).await;
        drop(busy);
        if !opened.as_ref().is_err_and(|error| error.is(ErrorCause::Deferred)) {
            self.counters.record(Operation::OpenWrite, began.into_std(), &opened);
        }
        let answer = opened.as_ref().map(|(_, window, _)| Response::Opened {
            window_bytes: *window as u32,
        });
        let answer = answer.map_err(Clone::clone);
        if let Err(error) = &answer {
            tracing::debug!(chunk = %spec.chunk, %error, "cannot open write stream");
        }
        let sent = writer
            .connection
            .answer(Kind::DataResponse, writer.stream, &answer, Bytes::new())
            .await;
        if let (Ok(()), Ok((running, _, _lane))) = (sent, opened) {
            self.counters.streams.fetch_add(1, Ordering::Relaxed);
            Box::pin(running.run()).await;
            self.counters.streams.fetch_sub(1, Ordering::Relaxed);
        }
    }

    /// Opens the stream on the disk and on the next hop in parallel, and returns it with its window in bytes: the smallest of the
    /// chain. The caller must hold the lane to the next hop while the stream runs.
    async fn open(
        &self,
        spec: &WriteSpec,
        writer: Writer,
        inbox: InboxReader,
    ) -> Result<(WriteStream, u64, Option<Lane>), WireError> {
        let mut grant = self.admit(spec)?;
        let memory = self.reserve_window(spec, &writer).await?;
        let may_wait = writer.queueing.is_some_and(|queueing| queueing.until.is_some());
        if may_wait {
            // The token may have expired in the queue.
            grant = self.admit(spec)?;
        }
        let window = memory.bytes;
        let (own_number, _) = self.masters.standing()?;
        let own = async {
            let class = self.masters.class_for(spec.chunk).await;
            // A disk that hangs must not hold the stream's memory. What the disk does later is undone when the replica is
            // dropped; until then the chunk stays locked.
            let mut new = new_chunk(spec, &grant);
            new.class = class;
            let opening = tokio::time::timeout(STALL, self.store.open_write(new));
            tokio::select! {
                opened = opening => {
                    opened.map_or_else(|_| Err(disk_timeout(spec.chunk)), |opened| Ok(opened?))
                }
                // The writer is gone and does not wait for the reply.
                () = writer.connection.closed() => {
                    let message = "the writer disconnected before its write stream was opened";
                    Err(WireError::new(ErrorCode::Unreachable, message))
                }
            }
        };
        let below = async {
            match rest_of(spec) {
                Some((server, rest)) => {
                    let queueing = writer.queueing.filter(|_| !may_wait || own_number < server);
                    let opened = self.open_below(server, rest, queueing).await;
                    opened.map(Some).map_err(|error| from_below(server, error))
                }
                None => Ok(None),
            }
        };
        let (own, below) = tokio::join!(own, below);
        if let (Err(_), Ok(Some((stream, ..)))) = (&own, &below) {
            // The next hop holds memory for a stream that will not come. If this message is lost, it notices by itself.
            let _ = stream.send(Kind::ToServer, &ToServer::Abort, Bytes::new()).await;
        }
        let (chunk, below) = (own?, below?);
        let window = below.as_ref().map_or(window, |(_, theirs, _)| window.min(*theirs));
        let (downstream, lane) = below.map(|(stream, _, lane)| (stream, lane)).unzip();
        let clients = Arc::clone(&self.clients);
        let progress = Progress::new(window, spec.chain.len());
        let stream = WriteStream::new(spec.chunk, chunk, writer, inbox, downstream, progress, clients, memory);
        Ok((stream, window, lane))
    }

    /// Reserves the memory of a stream. One that cannot queue gets the smallest window if memory is short.
    async fn reserve_window(&self, spec: &WriteSpec, writer: &Writer) -> Result<Window, WireError> {
        let reserve = |bytes, wait| self.memory.window(&writer.share, spec.chunk, bytes, wait);
        let whole = spec.bytes_max.clamp(WINDOW_BYTES_MIN, WINDOW_BYTES);
        match writer.queueing {
            Some(queueing) if queueing.is_short => reserve(WINDOW_BYTES_MIN, queueing.time_left()).await,
            Some(queueing) => reserve(whole, queueing.time_left()).await,
            None => match reserve(WINDOW_BYTES, Duration::ZERO).await {
                Ok(window) => Ok(window),
                Err(_) => reserve(WINDOW_BYTES_MIN, Duration::ZERO).await,
            },
        }
    }

    /// Opens the stream on the next hop, and returns it with the window that this hop grants.
    async fn open_below(
        &self,
        server: ServerId,
        rest: WriteSpec,
        queueing: Option<Queueing>,
    ) -> Result<(Stream, u64, Lane), WireError> {
        let deadline = Instant::now() + OPEN;
        let failed = |code, what: &str| WireError::new(code, format!("chunkserver number {server} {what}"));
        let late = || failed(ErrorCode::Timeout, "did not open the write stream within 5 s");
        let gone = || failed(ErrorCode::Unreachable, "disconnected before it opened the write stream");
        let connected = timeout_at(deadline, next_hop::connect_lane(&self.peers, server)).await;
        let (connection, lane) = connected.unwrap_or_else(|_| Err(late()))?;
        let request = match queueing {
            Some(queueing) => Request::QueueWrite {
                spec: rest,
                wait_ms: queueing.time_left().as_millis() as u32,
                is_short: queueing.is_short,
                account: Account::current().map(|account| account.0),
            },
            None => Request::OpenWrite(rest),
        };
        let exchange = async {
            let mut stream = connection.open_stream(ACKS_MAX)?;
            stream.send(Kind::DataRequest, &request, Bytes::new()).await?;
            let answer = stream.receive().await.ok_or_else(gone)?;
            match decode::<Answer<Response>>(&answer.message) {
                Ok(Ok(Response::Opened { window_bytes })) => Ok((stream, u64::from(window_bytes), lane)),
                Ok(Err(error)) => Err(error),
                Ok(Ok(_)) | Err(_) => Err(unexpected(server)),
            }
        };
        let opened = timeout_at(deadline, exchange).await.unwrap_or_else(|_| Err(late()));
        opened.inspect_err(|error| self.peers.drop_timed_out(server, &connection, error))
    }
}
