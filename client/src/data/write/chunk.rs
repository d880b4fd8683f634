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
use gabion_protocol::hint::{Origin, Position};
use gabion_protocol::ids::{ChunkId, Ino, UploadGeneration};
use gabion_protocol::limits::PACKET_BYTES;
use gabion_protocol::messages::data::{FromServer, Notice, Request, Response, ToServer};
use gabion_protocol::messages::master::{RecordPosition, Seal, SignedAppend};
use gabion_protocol::{Action, ErrorCause, ErrorCode, WireError};
use tokio_util::sync::CancellationToken;

use super::admission::{Admission, OpenStream, lost, read};
use super::attempts::Attempts;
use super::chain::{Chain, Failure, Probing};
use super::chunk_batcher::write_chunk;
use super::packet::{Feed, Packet};
use super::upload::Upload;
use crate::Error;
use crate::base::error::unexpected_from_chunkserver;
use crate::connections::chunkservers::FLOWING_BYTES;
use crate::data::bandwidth::{Bandwidth, Turn};
use crate::policy::chain::{ProbeResult, request_timeout};

/// While other writers wait for its memory, a stream may be idle for this long in total. Its chunk then ends early.
const IDLE_MAX: Duration = Duration::from_millis(250);
/// If a grant is this new when its disk is reported as slow, the masters knew that and had no better chain.
const INFORMED: Duration = Duration::from_secs(2);
/// Longest wait for a free place in a connection's queue before the chunkservers are probed.
const QUEUE: Duration = Duration::from_secs(1);

/// Writes the packets of `feed` as one chunk, on one chain after another until one has sealed it.
///
/// A chunk that is only sent early to fill the link has a `predecessor`, which is cancelled when the chunk before it is done. It
/// waits for that if the chunkservers are short of memory, so that it does not crowd out other writers.
pub(super) async fn put_large(
    upload: Arc<Upload>,
    file_offset: u64,
    origin: Origin,
    mut feed: Feed,
    mut predecessor: Option<CancellationToken>,
) -> Result<Seal, Error> {
    let servers = &upload.client.servers;
    let mut attempts = Attempts::new(&upload.client);
    let (mut credited, mut has_left_slow_chain) = (0, false);
    feed.wait_for_bytes().await?;
    let is_short = feed.is_short()
        || matches!(origin.position, Position::Upload { length: Some(length) }
            if (file_offset..=file_offset + PACKET_BYTES as u64).contains(&length));
    let mut admission = Admission::new(&upload);
    let mut is_first_chain = true;
    loop {
        let grant = admission.grant(&mut feed, &mut attempts).await?;
        let mut chain = upload.chain(&grant, &origin);
        chain.queue_time = admission.queue_time;
        if servers.slow_among(&chain.servers).is_some() {
            upload.needs_slow_server.store(true, Ordering::Relaxed);
        }
        let may_leave = !has_left_slow_chain && !upload.needs_slow_server.load(Ordering::Relaxed);
        predecessor.take_if(|done| done.is_cancelled());
        let pushing = async {
            let open = admission.open(&chain, &mut feed, file_offset, is_short).await?;
            let granted_at = is_first_chain.then_some(admission.granted_at);
            Push::new(&upload, &chain, &mut feed, file_offset, &mut credited, open, granted_at)
                .run()
                .await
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
        if predecessor.is_none() && failure.error.is(ErrorCause::Deferred) {
            admission.deferred(&chain, &mut feed, &mut attempts).await;
            feed.rewind();
            continue;
        }
        admission.leave();
        is_first_chain = false;
        upload.abandon(grant.chunk).await;
        match &predecessor {
            Some(done) if failure.error.code == ErrorCode::Busy => done.cancelled().await,
            _ => attempts.failed(&chain, failure, credited).await?,
        }
        feed.rewind();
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
    /// When the chunk was granted, or `None` if it has already left a chain, and does not leave another for a slow disk.
    granted_at: Option<Instant>,
    /// How much longer the stream may be idle, once other writers wait for its memory.
    idle_left: Option<Duration>,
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
    fn new(
        upload: &'a Upload,
        chain: &'a Chain<'a>,
        feed: &'a mut Feed,
        file_offset: u64,
        credited: &'a mut u64,
        open: OpenStream,
        granted_at: Option<Instant>,
    ) -> Self {
        Self {
            upload,
            chain,
            feed,
            file_offset,
            credited,
            open,
            granted_at,
            idle_left: None,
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
        }
    }

    async fn run(mut self) -> Result<Seal, Failure> {
        let mut waiting = None;
        loop {
            let owed = self.sealing || self.sent > self.acked();
            self.open
                .stream
                .connection()
                .stopwatches()
                .busy
                .hold(&mut waiting, owed);
            let in_flight = self.sent - self.acked();
            let room = in_flight == 0 || in_flight + PACKET_BYTES as u64 <= self.open.window;
            let idle = self.idle_left.filter(|_| !owed).map(|left| Instant::now() + left);
            tokio::select! {
                biased;
                frame = self.open.stream.receive() => {
                    if let Some(seal) = self.handle_frame(frame).await? {
                        return Ok(seal);
                    }
                }
                next = next_packet(self.feed, &self.chain.client.bandwidth, &mut self.waiting), if room && !self.sealing => {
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
                Some(()) = OptionFuture::from(idle.map(|until| tokio::time::sleep_until(until.into()))) => {
                    self.idle_left = None;
                    self.feed.end_early();
                }
            }
            if let (Some(left), Some(until)) = (&mut self.idle_left, idle) {
                *left = until.saturating_duration_since(Instant::now());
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
                    self.chain.client.servers.moved(acked - before);
                    self.credit(acked);
                }
                Ok(None)
            }
            FromServer::Notice(notice) => self.handle_notice(notice).await.map(|()| None),
            FromServer::Sealed { length, crc } => self.sealed(length, crc).map(Some),
            FromServer::Failed { hop, error } => {
                Err(self.chain.stream_failed(hop.into(), error, self.probing.take()).await)
            }
        }
    }

    async fn handle_notice(&mut self, notice: Notice) -> Result<(), Failure> {
        let needs_slow_disk = &self.upload.needs_slow_disk;
        match notice {
            Notice::DiskBusy => self.progressed(),
            Notice::MemoryWanted => self.idle_left = Some(IDLE_MAX),
            Notice::DiskSlow if self.granted_at.is_none_or(|at| at.elapsed() < INFORMED) => {
                needs_slow_disk.store(true, Ordering::Relaxed);
            }
            Notice::DiskSlow if needs_slow_disk.load(Ordering::Relaxed) => {}
            Notice::DiskSlow => {
                self.upload.abandon_ready().await;
                let message = "one of the disks is much slower than the others";
                return Err(Failure::of(WireError::new(ErrorCode::Timeout, message)));
            }
        }
        Ok(())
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
                    .client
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
    let mut attempts = Attempts::new(&upload.client);
    loop {
        upload.client.bandwidth.enqueue(packet.bytes.len() as u64).wait().await;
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
        let connection = chain.connect().await?;
        let wait = request_timeout(chain.client.config.wait);
        let call = connection.timed_call(Kind::DataRequest, &request, packet.bytes.clone(), wait);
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
