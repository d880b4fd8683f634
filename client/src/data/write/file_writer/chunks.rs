//! Passes each packet to the task of its chunk, limits the chunks in flight, and logs their seals in file order.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use gabion_protocol::ErrorCode;
use gabion_protocol::limits::PACKET_BYTES;
use gabion_protocol::messages::master::{Seal, SpliceAt};
use gabion_protocol::process::monotonic;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

use super::{FileWriter, OpenChunk};
use crate::Error;
use crate::base::error::Context as _;
use crate::data::write::chunk;
use crate::data::write::packet::{Feed, Packet, Piece, QUEUE_PACKETS, Replay};
use crate::data::write::upload::Upload;

impl FileWriter {
    /// Sends a packet to its chunk, which is begun if needed. Boxed, like [`Self::finish_all`], so that writing is
    /// compiled with this crate only, and not again with each program.
    pub(in crate::data::write) fn send_packet(&mut self, packet: Packet) -> BoxFuture<'_, Result<(), Error>> {
        Box::pin(async move {
            self.check_failed()?;
            let handed = self.send_to_chunk(packet).await;
            handed.map_err(|error| self.fail(error))
        })
    }

    async fn send_to_chunk(&mut self, packet: Packet) -> Result<(), Error> {
        let len = packet.bytes.len() as u64;
        if let Some(upload) = &self.upload {
            upload.reserve(self.handed + len).await?;
        }
        let mut chunk = self.put(packet).await?;
        let half = self.chunk_bytes / 2;
        if (chunk.length..chunk.length + len).contains(&half)
            && let Some(upload) = &self.upload
        {
            upload.grant_ahead();
        }
        chunk.length += len;
        self.handed += len;
        if chunk.length < self.chunk_bytes {
            self.chunk = Some(chunk);
            return Ok(());
        }
        self.end_chunk(chunk).await
    }

    /// Puts a packet into the chunk that takes some, or into a new one.
    async fn put(&mut self, packet: Packet) -> Result<OpenChunk, Error> {
        let len = packet.bytes.len() as u64;
        loop {
            let chunk = match self.chunk.take() {
                Some(chunk) if !chunk.has_ended() => chunk,
                _ => self.begin_chunk().await?,
            };
            // First a place in the queue, then memory: a future that waits for a place, and is perhaps not polled,
            // holds no memory.
            let Ok(place) = chunk.pieces.reserve().await else {
                if chunk.has_ended() {
                    continue;
                }
                return Err(self.why_ended().await);
            };
            let held = self.memory.take(len).await;
            if chunk.pieces.is_closed() && !chunk.has_ended() {
                drop(held);
                return Err(self.why_ended().await);
            }
            if chunk.kept.as_ref().is_none_or(|kept| kept.add(len)) {
                let Packet { bytes, crcs } = packet;
                let bytes = held.by(bytes);
                place.send(Piece::Packet(Packet { bytes, crcs }));
                return Ok(chunk);
            }
        }
    }

    /// Tells the task of a chunk that the chunk is complete.
    pub(in crate::data::write) async fn end_chunk(&mut self, chunk: OpenChunk) -> Result<(), Error> {
        if chunk.pieces.send(Piece::End).await.is_ok() || chunk.has_ended() {
            return Ok(());
        }
        Err(self.why_ended().await)
    }

    /// Ends the chunk that takes packets, and waits until all chunks are sealed. Fails if one of them cannot be.
    pub(in crate::data::write) async fn seal_all(&mut self) -> Result<(), Error> {
        if let Some(chunk) = self.chunk.take() {
            self.end_chunk(chunk).await?;
        }
        while !self.jobs.is_empty() {
            self.collect_one().await?;
        }
        Ok(())
    }

    /// Returns whether another chunk may be in flight on so many `lanes`.
    pub(in crate::data::write) fn has_turn(&self, lanes: usize) -> bool {
        // A sealed chunk that waits for one before it is not logged yet, so it counts as in flight.
        self.jobs.is_empty() || self.jobs.len() + self.seals.waiting() < self.client.config.chunks_in_flight.max(lanes)
    }

    /// Waits until another chunk may be in flight.
    pub(in crate::data::write) async fn wait_for_turn(&mut self, lanes: usize) -> Result<(), Error> {
        while !self.has_turn(lanes) {
            self.collect_one().await?;
        }
        // Chunks that are sealed already go to the log first.
        while let Some(done) = self.jobs.try_join_next() {
            self.collect(done).await?;
        }
        Ok(())
    }

    /// Returns the job that writes the next chunk from `feed`.
    pub(in crate::data::write) fn job(
        &mut self,
        upload: Arc<Upload>,
        feed: Feed,
    ) -> impl Future<Output = Result<Seal, Error>> + use<> {
        let (done, is_early) = (CancellationToken::new(), upload.lanes > 1 || !self.has_turn(1));
        let predecessor = self.latest_done.replace(done.clone()).filter(|_| is_early);
        let (origin, offset) = (self.origin(&upload, self.options.length_hint), self.handed);
        async move {
            let _done = done.drop_guard();
            Box::pin(chunk::put_large(upload, offset, origin, feed, predecessor)).await
        }
    }

    async fn begin_chunk(&mut self) -> Result<OpenChunk, Error> {
        let upload = self.upload().await?;
        let chunk_bytes = self.chunk_bytes;
        self.wait_for_turn(upload.lanes).await?;
        let (pieces, live) = mpsc::channel(self.queue_packets(upload.lanes));
        let (feed, kept) = match &self.source {
            Some(file) => {
                let replay = Replay::File {
                    file: Arc::clone(file),
                    offset: self.handed,
                };
                (Feed::new(live, replay, chunk_bytes), None)
            }
            None => {
                let (kept, early_end) = self.memory.grow_chunk();
                let feed = Feed::new(live, Replay::Kept(Vec::new()), chunk_bytes);
                (feed.until(early_end), Some(kept))
            }
        };
        let job = self.job(upload, feed);
        self.jobs.spawn(job);
        Ok(OpenChunk {
            pieces,
            length: 0,
            kept,
        })
    }

    /// Returns how many packets of a chunk that begins now may wait to be sent.
    fn queue_packets(&mut self, lanes: usize) -> usize {
        // The next lane gets data only when this chunk has taken all of its own.
        if lanes > 1 {
            return QUEUE_PACKETS + (self.chunk_bytes / PACKET_BYTES as u64) as usize;
        }
        // A local file is read quickly, and its packets would take memory. Other packets are kept until the seal anyway.
        if self.source.is_some() {
            return QUEUE_PACKETS;
        }
        let ahead = self.write_ahead.begin_chunk(self.handed, monotonic(), self.chunk_bytes);
        QUEUE_PACKETS + (ahead / PACKET_BYTES as u64) as usize
    }

    pub(in crate::data::write) async fn collect_one(&mut self) -> Result<(), Error> {
        match self.jobs.join_next().await {
            Some(done) => self.collect(done).await,
            None => Ok(()),
        }
    }

    pub(in crate::data::write) async fn collect(
        &mut self,
        done: Result<Result<Seal, Error>, tokio::task::JoinError>,
    ) -> Result<(), Error> {
        let sealed =
            done.map_err(|error| Error::new(ErrorCode::Internal, format!("a background upload task failed: {error}")))?;
        self.seals.add(sealed?);
        match &self.upload {
            Some(_) if self.target.is_some() => self.append_sealed().await,
            Some(upload) => match self.seals.batch() {
                Some(batch) => upload
                    .log_seals(batch)
                    .await
                    .context(|| "cannot report the completed chunks to the masters"),
                None => Ok(()),
            },
            None => Ok(()),
        }
    }

    /// Puts the sealed chunks that directly follow what is in the file into it.
    async fn append_sealed(&mut self) -> Result<(), Error> {
        let (Some(upload), Some(target)) = (&self.upload, &self.target) else {
            return Ok(());
        };
        let (seals, ..) = self.seals.rest();
        if seals.is_empty() {
            return Ok(());
        }
        let bytes = seals.iter().map(|seal| seal.length).sum();
        let (upload, target) = (Arc::clone(upload), target.clone());
        let splice = async move { Ok(target.splice(&upload, seals, SpliceAt::End).await?) };
        self.appended.put(bytes, splice).await
    }

    /// Returns the error of a chunk whose task ended too early.
    async fn why_ended(&mut self) -> Error {
        while !self.jobs.is_empty() {
            if let Err(error) = self.collect_one().await {
                return error;
            }
        }
        Error::interrupted("the upload was aborted")
    }
}
