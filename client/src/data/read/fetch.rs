//! Fetches one piece of a chunk, verified, from any of its replicas.
//!
//! Replicas are asked one after another. If one is slow, another is asked in addition. A replica whose bytes or length
//! are wrong is reported, and asked last from then on. If no replica has the whole piece intact, it is put together from
//! the intact blocks of the damaged ones. When that fails too, the masters are asked where the replicas are now.
//! When a reader has waited for the chunkservers of a chunk in vain, they are given up for a while: the next reader
//! only probes them, and does not wait all over again unless one of them answers.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::LazyLock;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::StreamExt as _;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use gabion_protocol::checksum::{block_crcs, first_bad_block};
use gabion_protocol::frame::Kind;
use gabion_protocol::ids::ServerId;
use gabion_protocol::limits::{BLOCK_BYTES, SMALL_CHUNK_BYTES};
use gabion_protocol::messages::data::{Request, Response};
use gabion_protocol::messages::master::{Direction, Extent, FailureReport, Replica};
use gabion_protocol::net::timeout_for;
use gabion_protocol::{Action, ErrorCause, ErrorCode, WireError};

use super::locate::is_hole;
use super::{Distrust, FileReader, PIECE_BYTES, Piece};
use crate::Error;
use crate::base::config::DEFAULT_STALL_TIMEOUT;
use crate::base::error::{unexpected_from_chunkserver, unexpected_from_master};
use crate::base::random;
use crate::connections::chunkservers::FLOWING_BYTES;
use crate::policy::chain::ProbeResult;
use crate::policy::latency::bulk_hedge_delay;
use crate::policy::replicas::{Candidate, order};
use crate::policy::troubles::Trouble;

const BLOCK: u64 = BLOCK_BYTES as u64;
/// Longest wait for the answer of one chunkserver.
const ANSWER: Duration = Duration::from_secs(10);
/// Drawn once for each process, so that processes that read the same chunk spread over its chunkservers.
static PROCESS_SEED: LazyLock<u64> = LazyLock::new(random);

/// Whole blocks of a chunk, each with its CRC.
#[derive(Debug)]
pub(super) struct Blocks {
    /// Offset in the chunk of the first byte.
    pub(super) start: u64,
    pub(super) bytes: Bytes,
    pub(super) crcs: Vec<u32>,
    /// The chunkservers that returned them. There are none for a hole, or for blocks from the disk cache.
    pub(super) servers: Vec<ServerId>,
}

impl Blocks {
    /// Returns zeros for a piece that lies in no chunk.
    fn zeros(piece: &Piece) -> Self {
        static ZEROS: [u8; PIECE_BYTES as usize] = [0; PIECE_BYTES as usize];
        // A file may be nothing but a hole, and longer than any CPU could compute CRCs for.
        static CRCS: LazyLock<Vec<u32>> = LazyLock::new(|| block_crcs(&ZEROS));
        let bytes = Bytes::from_static(&ZEROS[..piece.length.min(PIECE_BYTES) as usize]);
        Self {
            start: in_chunk(piece),
            crcs: match bytes.len() == ZEROS.len() {
                true => CRCS.clone(),
                false => block_crcs(&bytes),
            },
            bytes,
            servers: Vec::new(),
        }
    }

    /// Returns those of the bytes that `piece` asked for.
    pub(super) fn wanted(&self, piece: &Piece) -> Bytes {
        let from = usize::try_from(in_chunk(piece) - self.start).unwrap_or(usize::MAX);
        let len = usize::try_from(piece.length).unwrap_or(usize::MAX);
        self.bytes.slice(from..from + len)
    }
}

fn in_chunk(piece: &Piece) -> u64 {
    piece.extent.chunk_offset + (piece.offset - piece.extent.offset)
}

/// Returns the range of the chunk that is requested for `piece`: whole blocks.
pub(super) fn blocks_of(piece: &Piece) -> Range<u64> {
    let start = in_chunk(piece) / BLOCK * BLOCK;
    let end = (in_chunk(piece) + piece.length).next_multiple_of(BLOCK);
    start..end.min(piece.extent.chunk_length)
}

/// Returns how many bytes a chunkserver sends for `piece`.
fn answer_bytes(piece: &Piece) -> u64 {
    let blocks = blocks_of(piece);
    blocks.end - blocks.start
}

/// Returns whether a read of `blocks` is large enough to use a lane.
fn is_bulk(blocks: &Range<u64>) -> bool {
    blocks.end - blocks.start > 2 * SMALL_CHUNK_BYTES
}

/// One piece that is being fetched.
pub(super) struct Fetch<'a> {
    reader: &'a FileReader,
    piece: Piece,
    deadline: Instant,
    tried: Vec<(ServerId, WireError)>,
}

impl<'a> Fetch<'a> {
    pub(super) fn new(reader: &'a FileReader, piece: Piece) -> Self {
        Self {
            reader,
            piece,
            deadline: Instant::now() + reader.0.client.config.wait,
            tried: Vec::new(),
        }
    }

    pub(super) async fn run(mut self) -> Result<(Piece, Blocks), Error> {
        if is_hole(&self.piece.extent) {
            let zeros = Blocks::zeros(&self.piece);
            return Ok((self.piece, zeros));
        }
        let (mut round, began) = (0, Instant::now());
        loop {
            let is_given_up = self.is_given_up().await?;
            let found = match is_given_up {
                true => self.probe_then_retry().await,
                false => self.try_replicas().await,
            };
            if let Some(blocks) = found {
                return Ok((self.piece, blocks));
            }
            if let Some(blocks) = Box::pin(self.collect_blocks()).await {
                return Ok((self.piece, blocks));
            }
            round += 1;
            // If new locations after the first round did not help either, there is no undamaged replica.
            let is_lost = round > 1 && self.tried.iter().all(|(_, refusal)| is_corrupt(refusal));
            let is_away = is_given_up || Instant::now() > self.deadline;
            if is_away && !is_lost {
                self.give_up();
            }
            let (masters, failure) = (&self.reader.0.client.masters, self.failure());
            let report = FailureReport {
                direction: Direction::Read,
                code: failure.code(),
                servers: self.tried.iter().map(|(server, _)| *server).collect(),
            };
            if is_lost || is_away {
                masters.report_failure(report).await;
                return Err(failure);
            }
            masters.report_stall(began.elapsed(), report).await;
            if round > 1 {
                tokio::time::sleep(Duration::from_millis(50 + random() % 100)).await;
            }
            self.relocate().await?;
        }
    }

    /// Asks the masters where the replicas are now.
    async fn relocate(&mut self) -> Result<(), Error> {
        self.reader.0.map.lock().forget(self.piece.extent.offset);
        let (piece, extent) = (&self.piece, self.reader.refresh(self.piece.offset).await?);
        if extent.offset + extent.length < piece.offset + piece.length || is_hole(&extent) {
            return Err(self.reader.changed("the file was overwritten while it was being read"));
        }
        self.piece.extent = extent;
        Ok(())
    }

    /// Whether every chunkserver that may have an undamaged replica was given up recently, also after the masters were
    /// asked where the replicas are now.
    async fn is_given_up(&mut self) -> Result<bool, Error> {
        if !self.all_given_up() {
            return Ok(false);
        }
        self.relocate().await?;
        Ok(self.all_given_up())
    }

    fn all_given_up(&self) -> bool {
        let servers = &self.reader.0.client.servers;
        let mut trusted = self.trusted().peekable();
        trusted.peek().is_some() && trusted.all(|replica| servers.is_given_up(replica.server))
    }

    /// A round among chunkservers that were given up: they are only asked if one of them answers a probe. A slow one
    /// gets its time.
    async fn probe_then_retry(&mut self) -> Option<Blocks> {
        let client = &self.reader.0.client;
        let asked: Vec<ServerId> = self.trusted().map(|replica| replica.server).collect();
        // They have had their time already, so a longer stall timeout does not apply.
        let pulses = client
            .servers
            .probe(&client.masters, &asked, DEFAULT_STALL_TIMEOUT)
            .await;
        if pulses.contains(&ProbeResult::Alive) {
            return self.try_replicas().await;
        }
        for server in asked {
            let error = WireError::new(
                ErrorCode::Timeout,
                "unresponsive (this request or a recent one timed out)",
            );
            self.tried.push((server, error));
        }
        None
    }

    /// Gives up the chunkservers that did not answer, so that no other reader waits long for them.
    fn give_up(&self) {
        for (server, refusal) in &self.tried {
            if matches!(refusal.code, ErrorCode::Unreachable | ErrorCode::Timeout) {
                self.reader.0.client.servers.give_up(*server);
            }
        }
    }

    /// Asks each replica at most once. Returns the blocks of the first good answer.
    async fn try_replicas(&mut self) -> Option<Blocks> {
        let servers = &self.reader.0.client.servers;
        let mut waiting = self.order();
        let mut asked = FuturesUnordered::new();
        self.tried.retain(|(_, refusal)| is_corrupt(refusal));
        // No timer before the first request: the shortest one takes a millisecond.
        let mut asks_now = true;
        // Chunkservers that were asked and have not answered, in the order of asking.
        let mut silent = Vec::new();
        // The replicas that may answer that their disk is slow. They are then asked again after the other good ones.
        let mut deferrable = self.deferrable(&waiting);
        loop {
            if std::mem::take(&mut asks_now)
                && let Some(replica) = waiting.pop_front()
            {
                silent.push(replica.server);
                let may_defer = deferrable.len() > 1 && deferrable.contains(&replica);
                asked.push(ask(
                    self.reader,
                    self.piece.clone(),
                    blocks_of(&self.piece),
                    replica,
                    may_defer,
                ));
            }
            tokio::select! {
                biased;
                Some((server, answer)) = asked.next(), if !asked.is_empty() => match answer {
                    Ok(blocks) => {
                        // Those that were asked earlier and have not answered were slower: later reads begin with
                        // others.
                        let slow = silent.iter().take_while(|asked| **asked != server);
                        slow.for_each(|slow| servers.suspect(*slow, Trouble::Late));
                        return Some(blocks);
                    }
                    Err(refusal) => {
                        silent.retain(|asked| *asked != server);
                        match deferrable.iter().position(|replica| replica.server == server) {
                            Some(position) if refusal.is(ErrorCause::Deferred) => {
                                let better = waiting.iter().take_while(|other| deferrable.contains(other)).count();
                                waiting.insert(better, deferrable.remove(position));
                            }
                            _ => self.refused(server, refusal),
                        }
                        asks_now = true;
                    }
                },
                () = self.until_overdue(silent.last().copied()), if !waiting.is_empty() => {
                    // Both may answer with bytes, and those of one answer are counted.
                    self.reader.0.client.bandwidth.take_now(answer_bytes(&self.piece));
                    asks_now = true;
                }
                else => return None,
            }
        }
    }

    /// Returns those of `replicas` that are good enough to take a read from a slow disk.
    fn deferrable(&self, replicas: &VecDeque<Replica>) -> Vec<Replica> {
        let is_troubled = |replica: &Replica| self.reader.0.client.servers.record(replica.server).0;
        replicas
            .iter()
            .take_while(|replica| replica.healthy && !is_troubled(replica))
            .cloned()
            .collect()
    }

    /// Waits until another replica should be asked in addition to `server`, which has just been asked.
    ///
    /// While data keeps arriving from it, the limit may be the client's own link, and a second request would only add to the load.
    /// The reader then stays, unless the server turns out slower than the others, or answers later reads before this one.
    async fn until_overdue(&self, server: Option<ServerId>) {
        let Some(server) = server else { return };
        let (client, asked) = (&self.reader.0.client, Instant::now());
        let (servers, step) = (&client.servers, client.servers.patience(server) / 2);
        tokio::time::sleep(step).await;
        let round_trip = servers.round_trip(&client.masters, &[]);
        let interval = timeout_for(step, round_trip);
        // A new connection needs two more round trips until its first data arrives.
        tokio::time::sleep(2 * round_trip).await;
        let holders: Vec<_> = self.trusted().map(|replica| replica.server).collect();
        loop {
            let before = servers.bytes_received(server);
            let is_slow = tokio::time::timeout(interval, servers.until_slow(&[server]))
                .await
                .is_ok();
            let is_stalled = servers.bytes_received(server) < before + FLOWING_BYTES;
            if is_slow {
                return;
            }
            if is_stalled || servers.has_served_since(server, asked + interval) {
                if is_bulk(&blocks_of(&self.piece)) {
                    let (_, latency) = servers.record(server);
                    tokio::time::sleep_until((asked + bulk_hedge_delay(latency)).into()).await;
                }
                return;
            }
            client.test_speed_if_late(&holders, asked.elapsed());
        }
    }

    /// Reads each block of the piece from any damaged replica in which that block is intact.
    async fn collect_blocks(&mut self) -> Option<Blocks> {
        let mut damaged: VecDeque<Replica> = self.with_distrust(Some(Distrust::Blocks)).cloned().collect();
        // A chunkserver that has just failed for another reason would only fail again.
        damaged.retain(|replica| {
            let mut tried = self.tried.iter();
            tried.all(|(server, refusal)| *server != replica.server || is_corrupt(refusal))
        });
        let wanted = blocks_of(&self.piece);
        let (mut bytes, mut crcs, mut servers) = (Vec::new(), Vec::new(), Vec::new());
        for start in wanted.clone().step_by(BLOCK_BYTES) {
            let block = self
                .read_block(&mut damaged, start..wanted.end.min(start + BLOCK))
                .await?;
            bytes.extend_from_slice(&block.bytes);
            crcs.extend(block.crcs);
            servers.extend(block.servers);
        }
        Some(Blocks {
            start: wanted.start,
            bytes: bytes.into(),
            crcs,
            servers,
        })
    }

    /// Reads one block from the first of `replicas` that has it intact. That replica is asked first for the next block.
    async fn read_block(&mut self, replicas: &mut VecDeque<Replica>, block: Range<u64>) -> Option<Blocks> {
        for _ in 0..replicas.len() {
            let replica = replicas.pop_front()?;
            self.reader.0.client.bandwidth.take_now(block.end - block.start);
            let (server, answer) = ask(self.reader, self.piece.clone(), block.clone(), replica.clone(), false).await;
            match answer {
                Ok(found) => {
                    replicas.push_front(replica);
                    return Some(found);
                }
                Err(refusal) => {
                    replicas.extend(is_corrupt(&refusal).then_some(replica));
                    self.refused(server, refusal);
                }
            }
        }
        None
    }

    /// Returns the replicas that were not found damaged.
    fn trusted(&self) -> impl Iterator<Item = &Replica> {
        self.with_distrust(None)
    }

    fn with_distrust(&self, distrust: Option<Distrust>) -> impl Iterator<Item = &Replica> {
        let extent = &self.piece.extent;
        let of_chunk = extent.replicas.iter();
        of_chunk.filter(move |replica| self.reader.distrust_of(extent.chunk, replica.server) == distrust)
    }

    /// Returns the replicas in the order in which to ask for them.
    fn order(&self) -> VecDeque<Replica> {
        let servers = &self.reader.0.client.servers;
        let extent = &self.piece.extent;
        let trusted: Vec<&Replica> = self.trusted().collect();
        let (masters, is_bulk) = (&self.reader.0.client.masters, is_bulk(&blocks_of(&self.piece)));
        let candidates: Vec<Candidate> = trusted
            .iter()
            .map(|replica| {
                let (troubled, latency) = servers.record(replica.server);
                Candidate {
                    healthy: replica.healthy,
                    troubled,
                    latency,
                    is_cold: servers.is_cold(masters, replica.server, is_bulk),
                }
            })
            .collect();
        // By chunk, so that a stream stays with one chunkserver and its read-ahead.
        let lot = (extent.chunk.counter ^ *PROCESS_SEED).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        let mut positions = order(&candidates, lot);
        if is_bulk {
            // Waiting for a turn of its disk makes a server look slower than an idle one, but it has already read ahead.
            let mut current = self.reader.0.streaming_from.lock();
            let replica_at = |position: &usize| (extent.chunk, trusted[*position].server);
            positions.sort_by_key(|position| {
                let Candidate { healthy, troubled, .. } = candidates[*position];
                troubled || !healthy || *current != Some(replica_at(position))
            });
            *current = positions.first().map(replica_at);
        }
        positions
            .into_iter()
            .map(|position| trusted[position])
            .chain(self.with_distrust(Some(Distrust::Blocks)))
            .cloned()
            .collect()
    }

    fn refused(&mut self, server: ServerId, refusal: WireError) {
        let servers = &self.reader.0.client.servers;
        // A proxy that cannot decode more still serves its own shards well.
        let is_proxy = |replica: &Replica| replica.server == server && replica.is_proxy();
        let is_busy_proxy = refusal.code == ErrorCode::Busy && self.piece.extent.replicas.iter().any(is_proxy);
        if is_corrupt(&refusal) {
            self.reader
                .distrust(&self.piece.extent, server, Distrust::Blocks, refusal.message.clone());
        } else if matches!(refusal.code, ErrorCode::Unreachable | ErrorCode::Timeout) {
            // Only the path may have failed. Writers find out before they leave the server out of a chain.
            servers.suspect(server, Trouble::Late);
        } else if refusal.code != ErrorCode::BadToken && !is_busy_proxy {
            servers.failed(server);
        }
        self.tried.retain(|(earlier, _)| *earlier != server);
        self.tried.push((server, refusal));
    }

    fn failure(&self) -> Error {
        let extent = &self.piece.extent;
        let path = &self.reader.0.file.path;
        let servers = &self.reader.0.client.servers;
        let wrong = self.tried.iter().filter(|(_, refusal)| is_corrupt(refusal)).count();
        let what = format!("cannot read {path} at offset {}", self.piece.offset);
        let error = if wrong > 0 && wrong == self.tried.len() {
            let code = if self.tried.iter().any(|(_, r)| r.code == ErrorCode::Corrupt) {
                ErrorCode::Corrupt
            } else {
                ErrorCode::Missing
            };
            WireError::new(code, format!("{what}: chunk {} has no intact replica", extent.chunk))
                .help("restart any stopped chunkserver that has a replica, or restore the file from a backup")
        } else {
            WireError::new(
                ErrorCode::Unreachable,
                format!("{what}: no replica of chunk {} can be reached", extent.chunk),
            )
            // Other files may still be readable: the failure is about the chunkservers of this one.
            .action(Action::Refresh)
            .help("run `gabion admin status` to find stopped chunkservers, or else check the network path to them")
        };
        let error = self.tried.iter().fold(error, |error, (server, refusal)| {
            error.tried(servers.label(*server), refusal.message.clone())
        });
        error.into()
    }
}

impl FileReader {
    /// Fetches one piece from the disk cache, or from any replica as soon as there is bandwidth for it. Boxed, so that it is
    /// compiled with this crate only, and not again with each program.
    pub(super) fn fetch(&self, piece: Piece) -> BoxFuture<'_, Result<(Piece, Blocks), Error>> {
        Box::pin(async move {
            if let Some(blocks) = self.read_from_cache(&piece).await {
                return Ok((piece, blocks));
            }
            if !is_hole(&piece.extent) {
                self.0.client.bandwidth.enqueue(answer_bytes(&piece)).wait().await;
            }
            let (piece, blocks) = Fetch::new(self, piece).run().await?;
            self.add_to_cache(&piece.extent, &blocks).await?;
            Ok((piece, blocks))
        })
    }
}

/// Asks one replica for some `blocks` of the chunk of `piece`, and verifies what it returns.
async fn ask(
    reader: &FileReader,
    piece: Piece,
    blocks: Range<u64>,
    replica: Replica,
    may_defer: bool,
) -> (ServerId, Result<Blocks, WireError>) {
    let server = replica.server;
    let servers = &reader.0.client.servers;
    let asked = Instant::now();
    let answer = async {
        let (token, offset) = (replica.token, blocks.start);
        let length = u32::try_from(blocks.end - blocks.start).map_err(|_| unexpected_from_master())?;
        let request = match may_defer {
            true => Request::ReadUnlessSlow { token, offset, length },
            false => Request::Read { token, offset, length },
        };
        let masters = &reader.0.client.masters;

        let mut may_redial = true;
        let (response, payload) = loop {
            let (connection, _lane) = match is_bulk(&blocks) {
                true => servers.connect_for_bulk(masters, server).await?,
                false => (servers.connection(masters, server).await?, None),
            };
            match connection
                .timed_call(Kind::DataRequest, &request, Bytes::new(), ANSWER)
                .await
            {
                // A firewall may have forgotten the connection, which says nothing about the server.
                Err(_) if may_redial && connection.is_broken() => may_redial = false,
                answer => break answer?,
            }
        };
        servers.served(server, asked);
        if is_bulk(&blocks) {
            servers.moved(length.into());
        }
        verify(&piece.extent, server, blocks, response, payload)
    };
    (server, answer.await)
}

/// Whether `error` says that the replica itself is damaged or missing, and not only its chunkserver slow or gone.
fn is_corrupt(error: &WireError) -> bool {
    matches!(
        error.code,
        ErrorCode::Corrupt | ErrorCode::Missing | ErrorCode::NotFound | ErrorCode::ChecksumMismatch
    )
}

fn verify(
    extent: &Extent,
    server: ServerId,
    wanted: Range<u64>,
    response: Response,
    bytes: Bytes,
) -> Result<Blocks, WireError> {
    let wrong = |what: String| Err(WireError::new(ErrorCode::Corrupt, what));
    let Response::Blocks {
        offset,
        crcs,
        chunk_length,
        chunk_crc,
    } = response
    else {
        return Err(unexpected_from_chunkserver());
    };
    if (chunk_length, chunk_crc) != (extent.chunk_length, extent.chunk_crc) {
        return wrong(format!(
            "the replica has {chunk_length} bytes and CRC {chunk_crc:08x}, but the masters recorded {} bytes and CRC \
             {:08x}",
            extent.chunk_length, extent.chunk_crc
        ));
    }
    if offset != wanted.start || bytes.len() as u64 != wanted.end - wanted.start {
        return wrong(format!(
            "bytes {} to {} were requested, but the chunkserver returned {} bytes from offset {offset}",
            wanted.start,
            wanted.end,
            bytes.len()
        ));
    }
    if let Some(block) = first_bad_block(&bytes, &crcs) {
        let at = offset + (block * BLOCK_BYTES) as u64;
        return wrong(format!("checksum mismatch in the block at offset {at}"));
    }
    Ok(Blocks {
        start: offset,
        bytes,
        crcs,
        servers: vec![server],
    })
}
