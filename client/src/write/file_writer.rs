//! Writing a file chunk by chunk: each packet goes to the task of the chunk that takes some, and the seals of these
//! chunks are logged in file order.

use std::fs::File;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use gabion_protocol::buffer::Buffer;
use gabion_protocol::hint::{FileName, Origin, Position};
use gabion_protocol::limits::{PACKET_BYTES, SMALL_CHUNK_BYTES};
use gabion_protocol::messages::master::{
    ChangeOptions, Entry, Metadata, Op, Response, Seal, SizeHint, SpliceAt, UploadOptions,
};
use gabion_protocol::process::{monotonic, write_time_us};
use gabion_protocol::{ErrorCode, FsPath, WireError};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use super::append_progress::AppendProgress;
use super::chunk;
use super::chunk_pool;
use super::options::CreateOptions;
use super::packet::{self, Feed, Packet, Piece, QUEUE_PACKETS, Replay, packet_len};
use super::seals::Seals;
use super::target::Target;
use super::upload::{Progress, Upload};
use crate::Error;
use crate::edit::{self, publishing};
use crate::error::{Context as _, retold};
use crate::inner::Inner;
use crate::memory::{GrowingChunk, OWN_BYTES, OpenFile};
use crate::policy::long_link;
use crate::policy::write_ahead::WriteAhead;

/// Writes a new file, which appears when [`FileWriter::finish`] succeeds. If the writer is dropped without that, the
/// file is given up.
///
/// The same happens if the future of a [`FileWriter::write`] is dropped before it is ready: some of its bytes may be
/// lost, and the file must not appear without them.
#[must_use = "the file is not visible until you call `finish`"]
pub struct FileWriter {
    pub(super) inner: Arc<Inner>,
    pub(super) memory: OpenFile,
    path: FsPath,
    /// The path that hints give the file, if it is not `path`.
    hinted_path: Option<FsPath>,
    options: CreateOptions,
    pub(super) chunk_bytes: u64,
    /// The upload at the masters. It is opened with the first chunk if the file promises to be small: then it may need
    /// none.
    pub(super) upload: Option<Arc<Upload>>,
    progress: Option<Progress>,
    /// The packet that is being filled, and the number of its bytes so far.
    pub(super) filling: Option<(Buffer, usize)>,
    /// The first packet, as long as the file may turn out to be small.
    pub(super) first: Option<Packet>,
    /// The chunk that takes packets.
    pub(super) chunk: Option<OpenChunk>,
    /// Bytes that were sent to chunks.
    pub(super) handed: u64,
    write_ahead: WriteAhead,
    pub(super) jobs: JoinSet<Result<Seal, Error>>,
    /// On a long link, this is cancelled when the latest chunk is done.
    latest_done: Option<CancellationToken>,
    pub(super) seals: Seals,
    /// The file from which bytes are read when they must be sent again. If `None`, they are kept in memory.
    pub(super) source: Option<Arc<File>>,
    /// The existing file to append to; `None` for a new file.
    pub(super) target: Option<Target>,
    /// How much has been appended to it already.
    pub(super) appended: AppendProgress,
    failed: Option<Error>,
    /// Whether a call has begun and not ended.
    pub(super) has_call_in_progress: bool,
    is_finished: bool,
}

impl std::fmt::Debug for FileWriter {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("FileWriter")
            .field("path", &self.path)
            .field("upload", &self.upload)
            .finish_non_exhaustive()
    }
}

#[derive(Debug)]
pub(super) struct OpenChunk {
    pieces: mpsc::Sender<Piece>,
    length: u64,
    /// The bytes that it keeps until it is sealed, if they cannot be read again.
    kept: Option<GrowingChunk>,
}

impl OpenChunk {
    /// Whether it was ended early because memory was short.
    fn has_ended(&self) -> bool {
        self.kept.as_ref().is_some_and(GrowingChunk::has_ended)
    }
}

impl FileWriter {
    /// Creates a writer that has no upload yet.
    pub(super) fn new(inner: &Arc<Inner>, path: &FsPath, options: CreateOptions, chunk_bytes: u64) -> Self {
        Self {
            inner: Arc::clone(inner),
            memory: inner.memory.open(OWN_BYTES),
            path: path.clone(),
            hinted_path: None,
            options,
            chunk_bytes,
            upload: None,
            progress: None,
            filling: None,
            first: None,
            chunk: None,
            handed: 0,
            write_ahead: WriteAhead::default(),
            jobs: JoinSet::new(),
            latest_done: None,
            seals: Seals::default(),
            source: None,
            target: None,
            appended: AppendProgress::default(),
            failed: None,
            has_call_in_progress: false,
            is_finished: false,
        }
    }

    pub(crate) async fn create(inner: &Arc<Inner>, path: &FsPath, options: CreateOptions) -> Result<Self, Error> {
        let session = inner.masters.session().await;
        let defaults = session.map_err(|error| cannot_write(path, error))?.defaults();
        let chunk_bytes = options.chunk_bytes.unwrap_or(defaults.chunk_bytes).max(1);
        let is_small = matches!(options.length_hint, Some(1..=SMALL_CHUNK_BYTES));
        let mut writer = Self::new(inner, path, options, chunk_bytes);
        if !is_small {
            let opened = writer.upload().await.map(drop);
            opened.map_err(|error| cannot_write(path, error))?;
        }
        Ok(writer)
    }

    /// Returns the upload, and opens it first if that has not been done.
    pub(super) async fn upload(&mut self) -> Result<Arc<Upload>, WireError> {
        if let Some(upload) = &self.upload {
            return Ok(Arc::clone(upload));
        }
        let options = self.options.clone();
        let room = match options.length_hint {
            Some(length) => SizeHint::Whole { length },
            None => SizeHint::Growing,
        };
        let upload = match &self.target {
            Some(target) => target.open(SizeHint::Appended).await?,
            None => Upload::open(&self.inner, &self.path, options.into(), room).await?,
        };
        if let Some(progress) = self.progress.take() {
            upload.on_progress(progress);
        }
        self.chunk_bytes = upload
            .chunk_length
            .min(long_link::chunk_length(upload.lanes, None, upload.chunk_bytes));
        Ok(Arc::clone(self.upload.insert(Arc::new(upload))))
    }

    /// Returns the path at which the file will appear.
    #[must_use]
    pub fn path(&self) -> &FsPath {
        &self.path
    }

    /// Sets the path that salvage gives the file. Call it before the first write to a file whose own path is temporary.
    #[doc(hidden)]
    pub fn salvage_as(&mut self, path: FsPath) {
        self.hinted_path = Some(path);
    }

    fn hinted_path(&self) -> &FsPath {
        self.hinted_path.as_ref().unwrap_or(&self.path)
    }

    /// Returns the origin of a chunk of `upload` that begins now. `length` is that of the whole file, if it is known.
    fn origin(&self, upload: &Upload, length: Option<u64>) -> Origin {
        match &self.target {
            Some(target) => target.origin(Position::Append),
            None => Origin {
                written_us: write_time_us(),
                replicas: upload.replicas,
                position: Position::Upload { length },
                name: Some(FileName::absolute(self.hinted_path().clone())),
            },
        }
    }

    /// Returns the number of bytes written so far. They need not be stored yet.
    #[must_use]
    pub fn written(&self) -> u64 {
        let first = self.first.as_ref().map_or(0, |packet| packet.bytes.len() as u64);
        self.handed + first + self.filling.as_ref().map_or(0, |(_, filled)| *filled as u64)
    }

    /// Has `progress` called with the number of bytes that are stored on whole chains so far.
    pub fn on_progress(&mut self, progress: impl Fn(u64) + Send + Sync + 'static) {
        self.set_progress(Box::new(progress));
    }

    pub(super) fn set_progress(&mut self, progress: Progress) {
        match &self.upload {
            Some(upload) => upload.on_progress(progress),
            None => self.progress = Some(progress),
        }
    }

    /// Writes all of `bytes` at the end. Waits while too many bytes are in flight.
    ///
    /// # Errors
    /// [`ErrorCode::TooFewServers`] or [`ErrorCode::NoSpace`] if not enough chunkservers can take the bytes,
    /// [`ErrorCode::QuotaExceeded`], [`ErrorCode::Fenced`] if the upload's lease has ended, [`ErrorCode::Interrupted`]
    /// if the future of an earlier call was dropped, and any error of reaching the masters ([`Error`]). Later calls
    /// fail in the same way.
    pub async fn write(&mut self, bytes: impl AsRef<[u8]>) -> Result<(), Error> {
        self.begin()?;
        let written = self.write_all(bytes.as_ref()).await;
        self.has_call_in_progress = false;
        written
    }

    /// Notes that a call begins whose future must not be dropped before it is ready.
    pub(super) fn begin(&mut self) -> Result<(), Error> {
        self.check_failed()?;
        if std::mem::replace(&mut self.has_call_in_progress, true) {
            let error = Error::interrupted("an earlier write was cancelled, and its data may be lost");
            return Err(self.fail(error));
        }
        Ok(())
    }

    async fn write_all(&mut self, mut bytes: &[u8]) -> Result<(), Error> {
        while !bytes.is_empty() {
            let taken = self.fill(bytes);
            bytes = &bytes[taken..];
            if let Some(packet) = self.full_packet() {
                self.take(packet).await?;
            }
        }
        Ok(())
    }

    /// Copies as many bytes as fit into the packet that is being filled, and returns their number.
    pub(super) fn fill(&mut self, bytes: &[u8]) -> usize {
        let capacity = self.next_packet_len();
        let (buffer, filled) = self.filling.get_or_insert_with(|| (packet::buffer(capacity), 0));
        let room = &mut buffer.as_mut()[*filled..];
        let taken = room.len().min(bytes.len());
        room[..taken].copy_from_slice(&bytes[..taken]);
        *filled += taken;
        taken
    }

    /// Returns the packet that is being filled, if it is full.
    pub(super) fn full_packet(&mut self) -> Option<Packet> {
        let (buffer, filled) = self
            .filling
            .take_if(|(buffer, filled)| *filled == buffer.as_ref().len())?;
        Some(Packet::new(buffer.freeze().slice(..filled)))
    }

    /// Length of the packet that is cut next.
    fn next_packet_len(&self) -> usize {
        packet_len(self.chunk_bytes, self.chunk.as_ref().map_or(0, |chunk| chunk.length))
    }

    /// Takes a packet that has the length [`Self::next_packet_len`], or less at the end of the file.
    pub(super) async fn take(&mut self, packet: Packet) -> Result<(), Error> {
        let is_first = self.handed == 0 && self.first.is_none();
        if is_first && packet.bytes.len() as u64 <= SMALL_CHUNK_BYTES {
            self.first = Some(packet);
            return Ok(());
        }
        if let Some(first) = self.first.take() {
            self.send_packet(first).await?;
        }
        self.send_packet(packet).await
    }

    /// Sends a packet to its chunk, which is begun if needed. Boxed, like [`Self::finish_all`], so that writing is
    /// compiled with this crate only, and not again with each program.
    pub(super) fn send_packet(&mut self, packet: Packet) -> BoxFuture<'_, Result<(), Error>> {
        Box::pin(async move {
            self.check_failed()?;
            let handed = self.send_to_chunk(packet).await;
            handed.map_err(|error| self.fail(error))
        })
    }

    async fn send_to_chunk(&mut self, packet: Packet) -> Result<(), Error> {
        let len = packet.bytes.len() as u64;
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
    pub(super) async fn end_chunk(&mut self, chunk: OpenChunk) -> Result<(), Error> {
        if chunk.pieces.send(Piece::End).await.is_ok() || chunk.has_ended() {
            return Ok(());
        }
        Err(self.why_ended().await)
    }

    /// Ends the chunk that takes packets, and waits until all chunks are sealed. Fails if one of them cannot be.
    pub(super) async fn seal_all(&mut self) -> Result<(), Error> {
        if let Some(chunk) = self.chunk.take() {
            self.end_chunk(chunk).await?;
        }
        while !self.jobs.is_empty() {
            self.collect_one().await?;
        }
        Ok(())
    }

    /// Waits until another chunk may be in flight.
    pub(super) async fn wait_for_turn(&mut self, upload: &Upload) -> Result<(), Error> {
        let most = self.inner.config.chunks_in_flight.max(upload.lanes);
        // A sealed chunk that waits for one before it is not logged yet, so it counts as in flight.
        while !self.jobs.is_empty() && self.jobs.len() + self.seals.waiting() >= most {
            self.collect_one().await?;
        }
        // Chunks that are sealed already go to the log first.
        while let Some(done) = self.jobs.try_join_next() {
            self.collect(done).await?;
        }
        Ok(())
    }

    /// Returns the job that writes the next chunk from `feed`.
    pub(super) fn job(&mut self, upload: Arc<Upload>, feed: Feed) -> impl Future<Output = Result<Seal, Error>> + use<> {
        let done = (upload.lanes > 1).then(CancellationToken::new);
        let predecessor = std::mem::replace(&mut self.latest_done, done.clone());
        let (origin, offset) = (self.origin(&upload, self.options.length_hint), self.handed);
        async move {
            let _done = done.map(CancellationToken::drop_guard);
            Box::pin(chunk::put_large(upload, offset, origin, feed, predecessor)).await
        }
    }

    async fn begin_chunk(&mut self) -> Result<OpenChunk, Error> {
        let upload = self.upload().await?;
        let chunk_bytes = self.chunk_bytes;
        self.wait_for_turn(&upload).await?;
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

    pub(super) async fn collect_one(&mut self) -> Result<(), Error> {
        match self.jobs.join_next().await {
            Some(done) => self.collect(done).await,
            None => Ok(()),
        }
    }

    async fn collect(&mut self, done: Result<Result<Seal, Error>, tokio::task::JoinError>) -> Result<(), Error> {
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

    pub(super) fn fail(&mut self, error: Error) -> Error {
        let error = cannot_write(&self.path, error);
        self.jobs.abort_all();
        self.chunk = None;
        self.failed = Some(error.clone());
        error
    }

    /// Fails as an earlier call has, if one has failed.
    pub(super) fn check_failed(&self) -> Result<(), Error> {
        self.failed.clone().map_or(Ok(()), Err)
    }

    /// Stores what is left, makes the file appear, and returns its entry. After success every byte is on the disks of
    /// all chunkservers of its chain, and a majority of masters has logged the file.
    ///
    /// # Errors
    /// As [`Client::create`](crate::Client::create), because the path may be taken or missing by now. The file has not
    /// appeared then, except that it may have after [`gabion_protocol::ErrorCode::OutcomeUnknown`].
    pub async fn finish(self) -> Result<Entry, Error> {
        Ok(edit::entry(self.publish(None).await?)?)
    }

    /// Finishes the file as [`Self::finish`] does, and compares and sets what `options` say in the same step. To replace
    /// a file, the writer must have been created with [`CreateOptions::replace`].
    ///
    /// # Errors
    /// As [`Self::finish`] and [`crate::Client::require_change_options`]; [`ErrorCode::PreconditionFailed`].
    pub async fn finish_with(self, options: ChangeOptions) -> Result<Metadata, Error> {
        Ok(edit::metadata(self.publish(Some(&options)).await?)?)
    }

    async fn publish(mut self, options: Option<&ChangeOptions>) -> Result<Response, Error> {
        self.check_failed()?;
        self.begin()?;
        match self.finish_all(options).await {
            Ok(answer) => {
                self.is_finished = true;
                Ok(answer)
            }
            Err(error) => {
                let error = self.fail(error);
                self.give_up().await;
                Err(error)
            }
        }
    }

    fn finish_all<'a>(&'a mut self, options: Option<&'a ChangeOptions>) -> BoxFuture<'a, Result<Response, Error>> {
        Box::pin(self.finish_here(options))
    }

    async fn finish_here(&mut self, options: Option<&ChangeOptions>) -> Result<Response, Error> {
        if let Some((buffer, filled)) = self.filling.take() {
            self.take(Packet::new(buffer.freeze().slice(..filled))).await?;
        }
        let first = self.first.take();
        let Some(upload) = self.upload.clone() else {
            return self.finish_small(first, options).await;
        };
        if let Some(first) = first {
            let origin = self.origin(&upload, Some(first.bytes.len() as u64));
            let seal = chunk::put_small(&upload, origin, first).await?;
            self.seals.add(seal);
        }
        self.seal_all().await?;
        if let Some(batch) = self.seals.holes() {
            upload.log_seals(batch).await?;
        }
        let (seals, length, crc) = self.seals.rest();
        Ok(upload.commit(seals, length, crc, options).await?)
    }

    /// Makes a file appear that consists of one small packet, or is empty.
    async fn finish_small(
        &mut self,
        packet: Option<Packet>,
        change: Option<&ChangeOptions>,
    ) -> Result<Response, Error> {
        let options = self.options.clone().into();
        let Some(packet) = packet else {
            let path = self.path.clone();
            let op = publishing(Op::CreateFile { path, options }, &self.path, change);
            return Ok(self.inner.masters.command(op).await?);
        };
        let paths = (&self.path, self.hinted_path());
        let answer = chunk_pool::put_file(&self.inner, paths, &options, &packet, change).await?;
        if let Some(progress) = &self.progress {
            progress(packet.bytes.len() as u64);
        }
        Ok(answer)
    }

    /// Gives the file up: nothing appears, and what was stored is deleted.
    ///
    /// # Errors
    /// Any error of reaching the masters ([`Error`]); the upload then ends by itself with its lease.
    pub async fn abort(mut self) -> Result<(), Error> {
        self.is_finished = true;
        self.jobs.abort_all();
        match &self.upload {
            Some(upload) => {
                let aborted = upload.abort().await;
                aborted.context(|| format!("cannot abort the upload of {}", self.path))
            }
            None => Ok(()),
        }
    }

    pub(super) async fn give_up(&mut self) {
        self.is_finished = true;
        if let Some(upload) = &self.upload {
            upload.give_up().await;
        }
    }
}

impl Drop for FileWriter {
    fn drop(&mut self) {
        // Best effort: the lease ends the upload anyway.
        if !self.is_finished
            && let Some(upload) = self.upload.take()
            && let Ok(runtime) = tokio::runtime::Handle::try_current()
        {
            runtime.spawn(async move { upload.give_up().await });
        }
    }
}

/// Returns an error as the reason why `path` cannot be written.
pub(super) fn cannot_write(path: &FsPath, error: impl Into<Error>) -> Error {
    retold(format!("cannot write {path}"), path, error)
}

/// Creates an empty file and returns its entry.
pub(crate) async fn create_empty(inner: &Inner, path: &FsPath, options: UploadOptions) -> Result<Entry, Error> {
    let op = Op::CreateFile {
        path: path.clone(),
        options,
    };
    let answer = inner.masters.command(op).await;
    answer.and_then(edit::entry).map_err(|error| cannot_write(path, error))
}
