//! Uploads of local files: read on a thread of their own, read again where bytes must be sent again, and without their
//! holes.

use std::fs::File;
use std::sync::Arc;

use gabion_protocol::FsPath;
use gabion_protocol::limits::PACKET_BYTES;
use gabion_protocol::messages::master::{ChangeOptions, Entry};
use gabion_protocol::process::monotonic;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;

use super::file_writer::{FileWriter, create_empty};
use super::options::CreateOptions;
use super::packet::{Cut, Feed, HOLE_BYTES_MIN, Piece, Replay, next_hole, packet_len, read_packet, read_packets};
use super::upload::{Progress, Upload};
use crate::Error;
use crate::data::memory::OWN_BYTES;
use crate::data::state::ClientState;
use crate::local::content_hash::{self, FileState};
use crate::policy::fast_link::{ChunkLanes, PERIOD};
use crate::policy::long_link::CHUNK_BYTES_MIN;

/// Packets of a local file that are cut ahead of those that are being sent.
const CUT_PACKETS: usize = 4;
/// The memory of a chunk that reads its own packets: a window of four, one in the queue, and one that is being read.
const LANE_BYTES: u64 = 6 * OWN_BYTES;

/// The beginning of a local file that is uploaded.
#[derive(Debug)]
pub(crate) struct LocalSource {
    pub(crate) file: File,
    pub(crate) length: u64,
    /// Whether the new file gets a record of its [hash](content_hash).
    pub(crate) records_hash: bool,
}

/// Uploads a local file.
pub(crate) async fn upload_file(
    client: &Arc<ClientState>,
    path: &FsPath,
    options: CreateOptions,
    source: LocalSource,
    progress: Progress,
) -> Result<Entry, Error> {
    let length = source.length;
    if length == 0 {
        // One log entry instead of two.
        let options = options.with_umask(client.config.umask);
        let created = create_empty(client, path, options, ChangeOptions::default());
        return Ok(created.await?.entry);
    }
    let options = CreateOptions {
        length_hint: Some(length),
        ..options
    };
    let mut writer = FileWriter::create(client, path, options).await?;
    writer.set_progress(progress);
    copy_file(writer, Arc::new(source.file), length, source.records_hash).await
}

/// Writes what follows the bytes that are stored already, and finishes the file.
pub(super) async fn copy_file(
    mut writer: FileWriter,
    file: Arc<File>,
    length: u64,
    records_hash: bool,
) -> Result<Entry, Error> {
    let (mut hashing, mut state) = (JoinSet::new(), None);
    if records_hash {
        state = FileState::of(&file).ok();
        hashing.spawn(content_hash::of_file(Arc::clone(&file), length, |_| ()));
    }
    writer.source = Some(Arc::clone(&file));
    // Besides these packets, one is being sent and one is being cut.
    writer.memory = writer.client.memory.open((CUT_PACKETS as u64 + 2) * OWN_BYTES);
    let (from, chunk_bytes) = (writer.handed, writer.chunk_bytes);
    let has_holes = writer.keeps_holes(&file, from, length).await;
    let has_holes = has_holes.map_err(|error| writer.fail(error))?;
    let is_spread = |upload: &Arc<Upload>| {
        let may_widen = upload.chunk_length >= CHUNK_BYTES_MIN && upload.client.config.bandwidth == 0;
        (upload.lanes > 1 || may_widen) && length > upload.chunk_length && !has_holes
    };
    let read = if let Some(upload) = writer.upload.clone().filter(is_spread) {
        Box::pin(writer.send_on_lanes(&upload, &file, length)).await
    } else {
        let (packets, mut cut) = mpsc::channel(CUT_PACKETS);
        let source = Arc::clone(&file);
        let reader =
            tokio::task::spawn_blocking(move || read_packets(&source, from..length, has_holes, chunk_bytes, &packets));
        while let Some(next) = cut.recv().await {
            match next {
                Cut::Packet(packet) => writer.take(packet).await?,
                Cut::Hole(bytes) => writer.leave_hole(bytes).await?,
            }
        }
        reader
            .await
            .unwrap_or_else(|_| Err(Error::interrupted("cannot read the local file")))
    };
    // This also keeps chunkservers from waiting for the end of a chunk while the hash catches up.
    let sent = match read {
        Ok(()) if records_hash => writer.seal_all().await,
        read => read,
    };
    match sent {
        Ok(()) => match hashing.join_next().await {
            // The hash and the upload have read the file separately, so they agree only if it has not changed until both were done.
            Some(Ok(Ok(Some((_, hash))))) if state.is_some_and(|state| state.holds_for(&file)) => {
                // A new file has the generation 0.
                Ok(writer.finish_with(hash.record(0)).await?.entry)
            }
            _ => writer.finish().await,
        },
        Err(error) => {
            let error = writer.fail(error);
            writer.give_up().await;
            Err(error)
        }
    }
}

/// Sends the `length` bytes at `offset` of `file` to the job of their chunk. If that job has ended, it reports the reason.
async fn feed_chunk(file: Arc<File>, offset: u64, length: u64, pieces: mpsc::Sender<Piece>) -> Result<(), Error> {
    for at in (0..length).step_by(PACKET_BYTES) {
        let packet = read_packet(Arc::clone(&file), offset + at, packet_len(length, at)).await?;
        if pieces.send(Piece::Packet(packet)).await.is_err() {
            return Ok(());
        }
    }
    let _ = pieces.send(Piece::End).await;
    Ok(())
}

impl FileWriter {
    /// Sends the rest of `file` as concurrent chunks. Each reads its own part, so that none has to be buffered.
    async fn send_on_lanes(&mut self, upload: &Arc<Upload>, file: &Arc<File>, length: u64) -> Result<(), Error> {
        let mut lanes = ChunkLanes::new(upload.stored(), monotonic());
        // The number of chunks that have not read all of their packets yet.
        let (feeders, mut feeding) = watch::channel(0);
        while self.handed < length {
            let sending = *feeding.borrow_and_update();
            let count = upload.lanes.max(lanes.count(upload.stored(), sending, monotonic()));
            let is_due = sending < count && self.has_turn(count);
            // The writer's own memory is enough for one chunk.
            let memory = is_due.then(|| self.memory.read_ahead(LANE_BYTES)).flatten();
            if memory.is_none() && !self.jobs.is_empty() {
                tokio::select! {
                    biased;
                    Some(done) = self.jobs.join_next() => self.collect(done).await?,
                    _ = feeding.changed() => {}
                    () = tokio::time::sleep(PERIOD) => {}
                }
                continue;
            }
            self.wait_for_turn(count).await?;
            let (offset, bytes) = (self.handed, upload.chunk_length.min(length - self.handed));
            let (pieces, live) = mpsc::channel(1);
            let replay = Replay::File {
                file: Arc::clone(file),
                offset,
            };
            let writing = self.job(Arc::clone(upload), Feed::new(live, replay, bytes));
            let (fed, feeders) = (feed_chunk(Arc::clone(file), offset, bytes, pieces), feeders.clone());
            feeders.send_modify(|count| *count += 1);
            let fed = async move { fed.await.inspect(|()| feeders.send_modify(|count| *count -= 1)) };
            self.jobs.spawn(async move {
                let _memory = memory;
                Ok(tokio::try_join!(fed, writing)?.1)
            });
            self.handed += bytes;
            upload.grant_ahead();
        }
        Ok(())
    }

    /// Ends the chunk that takes packets, and leaves a hole of `bytes` after it, which reads as zeros and lies in no
    /// chunk.
    pub(super) async fn leave_hole(&mut self, bytes: u64) -> Result<(), Error> {
        self.send_buffered().await?;
        if let Some(chunk) = self.chunk.take() {
            let ended = self.end_chunk(chunk).await;
            ended.map_err(|error| self.fail(error))?;
        }
        self.seals.leave_hole(self.handed, bytes);
        self.handed += bytes;
        if let Some(upload) = &self.upload {
            upload.advance(bytes);
        }
        Ok(())
    }

    /// Whether `file` has holes from `from` on.
    async fn keeps_holes(&mut self, file: &Arc<File>, from: u64, length: u64) -> Result<bool, Error> {
        if length < HOLE_BYTES_MIN {
            return Ok(false);
        }
        let local = Arc::clone(file);
        let found = tokio::task::spawn_blocking(move || next_hole(&local, from..length)).await;
        if !matches!(found, Ok(Some(_))) {
            return Ok(false);
        }
        // A hole needs an upload, even if the file has no chunks.
        self.upload().await?;
        Ok(true)
    }
}
