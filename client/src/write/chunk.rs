//! Writes one chunk down a chain of chunkservers, and again down other chains until one has sealed it.
//!
//! The only writer of an upload can send any packet again until its chunk is sealed. So a chain that fails is not
//! repaired, and its survivors are not sealed: the chunk is abandoned and written again elsewhere. There is no partial
//! state to reason about, and the cost is at most one chunk sent twice.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::future::OptionFuture;
use gabion_protocol::checksum::RunningCrc;
use gabion_protocol::frame::{Frame, Kind};
use gabion_protocol::hint::Origin;
use gabion_protocol::ids::{ChunkId, Ino, UploadGeneration};
use gabion_protocol::limits::PACKET_BYTES;
use gabion_protocol::messages::data::{FromServer, Request, Response, ToServer};
use gabion_protocol::messages::master::{Direction, FailureReport, RecordPosition, Seal, SignedAppend};
use gabion_protocol::messages::{Answer, decode};
use gabion_protocol::net::Stream;
use gabion_protocol::{Action, ErrorCode, WireError};
use tokio_util::sync::CancellationToken;

use super::chain::{Chain, Failure, Probing, is_no_answer};
use super::chunk_batcher::write_chunk;
use super::packet::{Feed, Packet};
use super::tried::Tried;
use super::upload::Upload;
use crate::Error;
use crate::bandwidth::{Bandwidth, Turn};
use crate::error::unexpected_from_chunkserver;
use crate::inner::Inner;
use crate::policy::chain::{ProbeResult, request_timeout, tolerates_delay};
use crate::policy::troubles::{self, Evidence};
use crate::random;
use crate::servers::{FLOWING_BYTES, Lane};

/// Frames that may wait to be received: acks for each packet of a generous window.
const ACKS: usize = 256;
/// For so long, a chunkserver may be too busy for a chunk before others are used instead: it has memory again when another
/// write ends, and with fewer servers the file would have fewer replicas.
const BUSY_MAX: Duration = Duration::from_secs(1);
/// A chunk fails once this many chains in a row have had no space for it. The masters usually stop granting chunks long before,
/// but they do not see every reason why a disk is full.
const FULL_CHAINS_MAX: u32 = 20;
/// The pause after a tolerated delay. Without it, a refused connection between two chunkservers would cause a busy loop.
const DELAY_PAUSE: Duration = Duration::from_millis(500);
/// Longest wait for a free place in a connection's queue before the chunkservers are probed.
const QUEUE: Duration = Duration::from_secs(1);

/// Writes the packets of `feed` as one chunk, on one chain after another until one has sealed it.
///
/// A chunk that is only sent early to fill a long link has a `predecessor`, which is cancelled when the chunk before it is done. It
/// waits for that if the chunkservers are short of memory, so that it does not crowd out other writers.
pub(super) async fn put_large(
    upload: Arc<Upload>,
    file_offset: u64,
    origin: Origin,
    mut feed: Feed,
    mut predecessor: Option<CancellationToken>,
) -> Result<Seal, Error> {
    let servers = &upload.inner.servers;
    let mut attempts = Attempts::new(&upload.inner);
    let (mut credited, mut has_left_slow_chain) = (0, false);
    feed.wait_for_bytes().await?;
    loop {
        let grant = upload.grant().await?;
        let chain = upload.chain(&grant, &origin);
        if servers.slow_among(&chain.servers).is_some() {
            upload.needs_slow_server.store(true, Ordering::Relaxed);
        }
        let may_leave = !has_left_slow_chain && !upload.needs_slow_server.load(Ordering::Relaxed);
        predecessor.take_if(|done| done.is_cancelled());
        let pushing = async {
            let push = Push::open(&upload, &chain, &mut feed, file_offset, &mut credited).await?;
            if predecessor.is_some() && push.window < 2 * PACKET_BYTES as u64 {
                return Err(Failure::of(WireError::new(
                    ErrorCode::Busy,
                    "the write buffer memory is short",
                )));
            }
            push.run().await
        };
        let failure = tokio::select! {
            biased;
            pushed = pushing => match pushed {
                Ok(seal) => return Ok(seal),
                Err(failure) => failure,
            },
            failure = chain.until_slow(), if may_leave => {
                has_left_slow_chain = true;
                failure
            }
        };
        upload.abandon(grant.chunk).await;
        match &predecessor {
            Some(done) if failure.error.code == ErrorCode::Busy => done.cancelled().await,
            _ => attempts.failed(&chain, failure, credited).await?,
        }
        feed.rewind();
    }
}

/// What was tried so far for one chunk, and how long it has made no progress.
pub(super) struct Attempts {
    inner: Arc<Inner>,
    trouble: Trouble,
    /// The failures that were only delays. Within the stall timeout, they do not count as trouble.
    delays: Trouble,
    count: u32,
    /// How many of the last attempts have failed for lack of space.
    full_chains: u32,
    tried: Tried,
}

impl Attempts {
    pub(super) fn new(inner: &Arc<Inner>) -> Self {
        Self {
            inner: Arc::clone(inner),
            trouble: Trouble::default(),
            delays: Trouble::default(),
            count: 0,
            full_chains: 0,
            tried: Tried::default(),
        }
    }

    /// Records that `chain` failed when the attempts together had stored `stored` bytes.
    ///
    /// # Errors
    /// The reason to stop: `failure` is final, the chunkservers stay full, or there was no progress for [`crate::Config::wait`].
    pub(super) async fn failed(&mut self, chain: &Chain<'_>, failure: Failure, stored: u64) -> Result<(), Error> {
        let servers = &self.inner.servers;
        let is_tolerated =
            failure.is_delay && tolerates_delay(self.delays.since(stored, Instant::now()).0, servers.stall_timeout());
        if let Some(hop) = failure.hop {
            let evidence = match failure.error.action {
                _ if is_tolerated => Evidence::Suspected,
                // A chunkserver sets this action if it cannot open a new connection.
                Action::Refresh => Evidence::Broken,
                _ => Evidence::Interrupted(chain.began),
            };
            servers.hop_failed(hop, evidence);
        }
        if is_tolerated {
            tracing::debug!(chunk = %chain.grant.chunk, error = %failure.error, "write to a replica chain is delayed");
            tokio::time::sleep(DELAY_PAUSE).await;
            return Ok(());
        }
        // All tasks leave a chunkserver that is silent or gone. One that answers that it is busy or full can still
        // serve others.
        let is_gone = is_no_answer(&failure.error);
        let (trouble, is_new) = self.trouble.since(stored, Instant::now());
        let is_busy = failure.error.code == ErrorCode::Busy && trouble < BUSY_MAX;
        if failure.error.code == ErrorCode::Busy && !is_busy {
            self.inner.memory.end_oldest_chunk();
        }
        // If a whole chain falls silent, the client's own network is the likely cause, and later chains must not be shortened.
        let is_cut_off = is_gone && failure.blame.len() >= chain.servers.len().max(3);
        for server in &failure.blame {
            if is_cut_off {
                servers.suspect(*server, troubles::Trouble::Late);
            } else if is_gone {
                servers.avoid(*server);
            } else if !is_busy {
                servers.failed(*server);
            }
        }
        let blamed = match failure.hop {
            Some(hop) => hop.from.into_iter().chain([hop.to]).collect(),
            None if failure.blame.is_empty() => chain.servers.clone(),
            None => failure.blame,
        };
        let labels: Vec<_> = blamed.iter().map(|id| servers.label(*id)).collect();
        let who = match (failure.hop, &labels[..]) {
            (Some(_), [to]) => format!("from this client to {to}"),
            (Some(_), [from, to]) => format!("from {from} to {to}"),
            _ => labels.join(", "),
        };
        tracing::debug!(chunk = %chain.grant.chunk, %who, error = %failure.error, "write to a replica chain failed");
        self.tried.record(&blamed, who, &failure.error);
        if is_new {
            (self.count, self.full_chains) = (0, 0);
        }
        self.full_chains = match failure.error.code {
            ErrorCode::NoSpace => self.full_chains + 1,
            _ => 0,
        };
        let report = FailureReport {
            direction: Direction::Write,
            code: failure.error.code,
            servers: blamed,
        };
        if failure.is_final || trouble > self.inner.config.wait || self.full_chains == FULL_CHAINS_MAX {
            // A final failure is this client's own.
            if !failure.is_final {
                self.inner.masters.report_failure(report).await;
            }
            let mut error = self.tried.add_to(failure.error);
            if is_cut_off {
                "the chunkservers are not responding to this client".clone_into(&mut error.message);
            }
            if is_gone && !failure.is_final && error.help.is_none() {
                error = error.help(
                    "run `gabion admin status` to find stopped chunkservers; if they are alive, check the firewalls \
                     and routes on the way to these addresses",
                );
            }
            return Err(error.into());
        }
        self.inner.masters.report_stall(trouble, report).await;
        self.count += 1;
        if self.count > 1 || is_busy {
            // The first retry is immediate unless the server needs time; after that, pauses protect a cluster that has problems already.
            let most = u64::from(self.count.min(10)) * 50;
            tokio::time::sleep(Duration::from_millis(20 + random() % most)).await;
        }
        Ok(())
    }
}

/// Measures how long a chunk has made no progress. Time before the first failure does not count: a source may be slow.
#[derive(Debug, Default)]
struct Trouble {
    began: Option<Instant>,
    stored: u64,
}

impl Trouble {
    /// Records that an attempt has failed when `stored` bytes were stored at most. Returns for how long attempts have
    /// failed without progress, and whether that time begins with this failure.
    fn since(&mut self, stored: u64, now: Instant) -> (Duration, bool) {
        let has_progressed = stored > self.stored;
        self.stored = self.stored.max(stored);
        match self.began {
            Some(began) if !has_progressed => (now - began, false),
            _ => {
                self.began = Some(now);
                (Duration::ZERO, true)
            }
        }
    }
}

/// A write stream that is aborted when it is dropped unsealed, so that the chunkservers free its memory.
struct OpenStream {
    stream: Stream,
    is_sealed: bool,
    _lane: Option<Lane>,
}

impl Drop for OpenStream {
    fn drop(&mut self) {
        if !self.is_sealed
            && let Ok(runtime) = tokio::runtime::Handle::try_current()
        {
            let (connection, id) = (self.stream.connection().clone(), self.stream.id());
            runtime.spawn(async move {
                connection
                    .send_message(Kind::ToServer, id, &ToServer::Abort, Bytes::new())
                    .await
            });
        }
    }
}

/// A chunk that is being sent down one chain.
struct Push<'a> {
    upload: &'a Upload,
    chain: &'a Chain<'a>,
    feed: &'a mut Feed,
    file_offset: u64,
    /// Bytes of this chunk that were reported as progress, over all attempts.
    credited: &'a mut u64,
    open: OpenStream,
    window: u64,
    sent: u64,
    stored: Vec<u64>,
    crc: RunningCrc,
    sealing: bool,
    /// When the chain last made progress, or when data became outstanding after a time without any.
    progress: Instant,
    /// When to check the chain if nothing is received until then.
    next_probe: Instant,
    probing: Option<Probing<'a>>,
    /// The bytes that the connection had delivered at the last check since the chain made progress.
    delivered: Option<u64>,
    /// When data was last seen to flow towards the first chunkserver.
    flowed: Instant,
    /// The packet that is sent next, and its place in the queue for bandwidth.
    waiting: Option<(Packet, Turn<'a>)>,
}

impl<'a> Push<'a> {
    async fn open(
        upload: &'a Upload,
        chain: &'a Chain<'a>,
        feed: &'a mut Feed,
        file_offset: u64,
        credited: &'a mut u64,
    ) -> Result<Self, Failure> {
        let opening = async {
            let Inner { servers, masters, .. } = &**chain.inner;
            let lane = chain.servers.first().and_then(|head| servers.lane(masters, *head));
            let stream = chain.connect(lane.as_ref()).await?.open_stream(ACKS)?;
            let mut open = OpenStream {
                stream,
                is_sealed: false,
                _lane: lane,
            };
            let stream = &mut open.stream;
            let request = Request::OpenWrite(chain.spec(file_offset)?);
            stream
                .send(Kind::DataRequest, &request.with_hints(), Bytes::new())
                .await?;
            stream.connection().welcomed().await?;
            let frame = stream.receive().await.ok_or_else(lost)?;
            match read::<Answer<Response>>(&frame)?? {
                Response::Opened { window_bytes } => Ok((open, u64::from(window_bytes))),
                _ => Err(unexpected_from_chunkserver()),
            }
        };
        let (open, window) = chain.watch(opening).await?;
        Ok(Self {
            upload,
            chain,
            feed,
            file_offset,
            credited,
            open,
            window,
            sent: 0,
            stored: vec![0; chain.servers.len()],
            crc: RunningCrc::default(),
            sealing: false,
            progress: Instant::now(),
            next_probe: Instant::now(),
            probing: None,
            delivered: None,
            flowed: Instant::now(),
            waiting: None,
        })
    }

    async fn run(mut self) -> Result<Seal, Failure> {
        loop {
            let owed = self.sealing || self.sent > self.acked();
            let in_flight = self.sent - self.acked();
            let room = in_flight == 0 || in_flight + PACKET_BYTES as u64 <= self.window;
            tokio::select! {
                biased;
                frame = self.open.stream.receive() => {
                    if let Some(seal) = self.handle_frame(frame).await? {
                        return Ok(seal);
                    }
                }
                next = next_packet(self.feed, &self.chain.inner.bandwidth, &mut self.waiting), if room && !self.sealing => {
                    match next.map_err(Failure::fatal)? {
                        Some(packet) => self.push(packet).await?,
                        None => self.seal().await?,
                    }
                    if !owed {
                        self.progressed();
                    }
                }
                Some(pulses) = OptionFuture::from(self.probing.as_mut()) => {
                    self.probing = None;
                    self.conclude(&pulses)?;
                }
                () = tokio::time::sleep_until(self.next_probe.into()), if owed && self.probing.is_none() => self.check(),
            }
        }
    }

    /// Returns the number of bytes that every chunkserver of the chain has stored.
    fn acked(&self) -> u64 {
        self.stored.iter().copied().min().unwrap_or(0)
    }

    fn progressed(&mut self) {
        self.progress = Instant::now();
        self.next_probe = self.progress + self.chain.patience() / 2;
        (self.probing, self.delivered) = (None, None);
    }

    /// Reports as progress those of the first `stored` bytes that no attempt has reported yet.
    fn credit(&mut self, stored: u64) {
        let news = stored.saturating_sub(*self.credited);
        *self.credited += news;
        self.upload.advance(news);
    }

    async fn push(&mut self, packet: Packet) -> Result<(), Failure> {
        let len = packet.bytes.len() as u64;
        self.crc.append_blocks(&packet.crcs, len);
        let message = ToServer::Packet {
            offset: self.sent,
            crcs: packet.crcs,
        };
        self.send(&message, packet.bytes).await?;
        self.sent += len;
        Ok(())
    }

    async fn seal(&mut self) -> Result<(), Failure> {
        self.sealing = true;
        let message = ToServer::Seal {
            length: self.sent,
            crc: self.crc.crc(),
        };
        self.send(&message, Bytes::new()).await
    }

    async fn send(&mut self, message: &ToServer, payload: Bytes) -> Result<(), Failure> {
        loop {
            let sending = self.open.stream.send(Kind::ToServer, message, payload.clone());
            match tokio::time::timeout(QUEUE, sending).await {
                Ok(Ok(())) => return Ok(()),
                Ok(Err(error)) => return Err(self.chain.blame(0, error, self.probing.take()).await),
                // The queue to the first chunkserver does not move.
                Err(_) => {
                    let pulses = self.chain.probe().await;
                    self.conclude(&pulses)?;
                }
            }
        }
    }

    async fn handle_frame(&mut self, frame: Option<Frame>) -> Result<Option<Seal>, Failure> {
        let Some(frame) = frame else {
            return Err(self.chain.blame(0, lost(), self.probing.take()).await);
        };
        match read::<FromServer>(&frame).map_err(Failure::of)? {
            FromServer::Ack { stored } => {
                let before = self.acked();
                if stored.len() == self.stored.len() {
                    self.stored = stored;
                }
                let acked = self.acked();
                if acked > before {
                    self.progressed();
                    self.credit(acked);
                }
                Ok(None)
            }
            FromServer::Sealed { length, crc } => self.sealed(length, crc).map(Some),
            FromServer::Failed { hop, error } => {
                Err(self.chain.stream_failed(hop.into(), error, self.probing.take()).await)
            }
        }
    }

    fn sealed(&mut self, length: u64, crc: u32) -> Result<Seal, Failure> {
        if !self.sealing || length != self.sent || crc != self.crc.crc() {
            let error = WireError::new(
                ErrorCode::ChecksumMismatch,
                format!(
                    "chunk {} was sealed with {length} bytes and CRC {crc:08x}, but {} bytes with CRC {:08x} were sent",
                    self.chain.grant.chunk,
                    self.sent,
                    self.crc.crc()
                ),
            );
            return Err(Failure::of(error));
        }
        self.open.is_sealed = true;
        self.credit(length);
        Ok(self.chain.sealed(self.file_offset, length, crc))
    }

    /// Checks a chain that makes no progress. Its chunkservers are probed unless the data is still on its way to the first one,
    /// which takes a while on a narrow or long link.
    fn check(&mut self) {
        let delivered = self.open.stream.connection().path_stats().bytes_acknowledged;
        // Once a chunkserver has all the data, whatever flows on the connection belongs to other streams.
        let is_in_transit = self.stored.iter().all(|stored| *stored < self.sent);
        self.next_probe = Instant::now() + self.chain.patience() / 2;
        match self.delivered.replace(delivered) {
            None => {}
            Some(before) if is_in_transit && delivered >= before + FLOWING_BYTES => {
                self.flowed = Instant::now();
                self.chain
                    .inner
                    .test_speed_if_late(&self.chain.servers, self.progress.elapsed());
            }
            Some(_) => self.probing = Some(self.chain.probe()),
        }
    }

    fn conclude(&mut self, pulses: &[ProbeResult]) -> Result<(), Failure> {
        let silent = self.progress.max(self.flowed).elapsed();
        self.next_probe = Instant::now() + self.chain.patience().max(silent / 2);
        self.chain.conclude(pulses, &self.stored, silent)
    }
}

/// Returns the next packet of a chunk as soon as there is bandwidth for it, or `None` at the end of the chunk.
/// Cancel-safe: `waiting` keeps the packet and its place in the queue until then.
async fn next_packet<'a>(
    feed: &mut Feed,
    bandwidth: &'a Bandwidth,
    waiting: &mut Option<(Packet, Turn<'a>)>,
) -> Result<Option<Packet>, Error> {
    if waiting.is_none() {
        *waiting = feed.next().await?.map(|packet| {
            let turn = bandwidth.enqueue(packet.bytes.len() as u64);
            (packet, turn)
        });
    }
    if let Some((_, turn)) = waiting {
        turn.wait().await;
    }
    Ok(waiting.take().map(|(packet, _)| packet))
}

/// Writes a small chunk with a single request, on one chain after another until one has stored it.
pub(super) async fn put_small(upload: &Arc<Upload>, origin: Origin, packet: Packet) -> Result<Seal, Error> {
    let mut attempts = Attempts::new(&upload.inner);
    loop {
        upload.inner.bandwidth.enqueue(packet.bytes.len() as u64).wait().await;
        let grant = upload.grant().await?;
        let chain = upload.chain(&grant, &origin);
        match push_small(&chain, &packet).await {
            Ok(seal) => {
                upload.advance(seal.length);
                return Ok(seal);
            }
            Err(failure) => {
                upload.abandon(grant.chunk).await;
                attempts.failed(&chain, failure, 0).await?;
            }
        }
    }
}

/// Writes a small chunk with a single request down one chain, in which others may travel along.
pub(super) async fn push_small(chain: &Chain<'_>, packet: &Packet) -> Result<Seal, Failure> {
    let (length, crc) = packet.sum();
    let writing = async {
        match write_chunk(chain, packet).await? {
            sealed if sealed == (length, crc) => Ok(()),
            _ => Err(misunderstood()),
        }
    };
    chain.watch(writing).await?;
    Ok(chain.sealed(0, length, crc))
}

/// Has the first chunkserver of a chain append a record, perhaps together with those of other writers. Returns the
/// chunk that holds the record, and the record's position.
pub(super) async fn push_record(
    chain: &Chain<'_>,
    (pool, pool_generation): (Ino, UploadGeneration),
    order: SignedAppend,
    packet: &Packet,
) -> Result<(ChunkId, RecordPosition), Failure> {
    let putting = async {
        let request = Request::PutShared {
            spec: chain.spec(0)?,
            crcs: packet.crcs.clone(),
            stock: pool,
            stock_generation: pool_generation,
            order,
        };
        let connection = chain.connect(None).await?;
        let wait = request_timeout(chain.inner.config.wait);
        let message = request.with_hints();
        let call = connection.call(Kind::DataRequest, &message, packet.bytes.clone(), wait);
        match call.await?.0 {
            Response::Appended { chunk, place } => Ok((chunk, place)),
            _ => Err(misunderstood()),
        }
    };
    chain.watch(putting).await
}

fn misunderstood() -> WireError {
    unexpected_from_chunkserver().action(Action::Refresh)
}

fn lost() -> WireError {
    WireError::new(
        ErrorCode::Unreachable,
        "lost the connection to the first chunkserver in the chain",
    )
}

fn read<M: serde::de::DeserializeOwned>(frame: &Frame) -> Result<M, WireError> {
    decode(&frame.message).map_err(|error| {
        WireError::new(
            ErrorCode::Protocol,
            format!("cannot decode a chunkserver's response: {error}"),
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn trouble_counts_from_its_beginning_and_ends_with_progress() {
        let begun = Instant::now();
        let at = |seconds| begun + Duration::from_secs(seconds);
        let mut trouble = Trouble::default();
        assert_eq!(
            trouble.since(100, at(1000)),
            (Duration::ZERO, true),
            "a slow source is no trouble"
        );
        assert_eq!(trouble.since(100, at(1020)), (Duration::from_secs(20), false));
        assert_eq!(
            trouble.since(40, at(1025)),
            (Duration::from_secs(25), false),
            "known bytes are no progress"
        );
        assert_eq!(trouble.since(101, at(1060)), (Duration::ZERO, true));
        assert_eq!(trouble.since(101, at(1070)), (Duration::from_secs(10), false));
    }
}
