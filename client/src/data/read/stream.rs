//! Reading in order, with several reads in flight. Whole chunks and the whole file are verified on the way.

use std::collections::BTreeSet;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use bytes::{Buf as _, Bytes};
use futures_util::future::BoxFuture;
use futures_util::stream::{self, FuturesOrdered};
use futures_util::{Stream, StreamExt as _};
use gabion_protocol::checksum::{RunningCrc, combine_blocks, crc};
use gabion_protocol::ids::ServerId;
use gabion_protocol::messages::master::Extent;
use gabion_protocol::{ErrorCode, WireError};
use tokio::io::{AsyncRead, AsyncSeek, ReadBuf};
use tokio_util::task::AbortOnDropHandle;

use super::content_state::ContentState;
use super::fetch::Blocks;
use super::locate::is_hole;
use super::{Distrust, FileReader, PIECE_BYTES, Piece};
use crate::Error;
use crate::data::memory::{Held, OWN_BYTES, OpenFile};
use crate::policy::long_link;

/// The task that fetches one piece. It also returns how long that took, and the memory that the piece needs beyond the reader's own.
/// With a task of its own, the request is sent immediately, and any worker thread may verify the CRCs.
type Fetching = AbortOnDropHandle<(Result<(Piece, Blocks), Error>, Duration, Option<Held>)>;

/// A future that reads the next piece and returns the stream together with it.
type Reading = BoxFuture<'static, (Box<FileStream>, Result<Option<Bytes>, Error>)>;

/// Reads a range of a file in order. Also an [`AsyncRead`], and an [`AsyncSeek`] whose positions count from the
/// beginning of the range.
#[derive(derive_more::Debug)]
#[debug("FileStream({}, {asked}..{end})", reader.0.file.path)]
pub struct FileStream {
    reader: FileReader,
    memory: OpenFile,
    /// Offset in the file at which the range begins.
    begin: u64,
    /// Offset in the file that follows the last piece that was returned.
    returned: u64,
    /// Offset in the file of the next piece to request.
    asked: u64,
    end: u64,
    fetching: FuturesOrdered<Fetching>,
    proof: Proof,
    /// The state of the file when the first piece was located.
    first_state: Option<ContentState>,
    /// Whether pieces from before and after an overwrite may follow each other.
    may_mix: bool,
    /// The error after which nothing more can be read: no later piece may be returned as if it followed.
    failed: Option<Error>,
    /// For [`AsyncRead`]: what is left of the last piece.
    rest: Bytes,
    /// For [`AsyncRead`]: the next piece, while it is being read.
    reading: Option<Reading>,
}

/// A piece of a file, as a stream returns it.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct FilePart {
    /// Offset in the file.
    pub offset: u64,
    /// The bytes.
    pub bytes: Bytes,
    /// Whether these are zeros that the cluster does not store: a hole.
    pub is_hole: bool,
}

/// Running checksums of the bytes returned so far.
#[derive(Debug, Default)]
struct Proof {
    /// Of the whole file, if it is read from its beginning.
    file: Option<RunningCrc>,
    /// Of the chunk that is being read, if it is read from its beginning.
    chunk: Option<ChunkProof>,
}

#[derive(Debug)]
struct ChunkProof {
    extent: Arc<Extent>,
    running: RunningCrc,
    /// Chunkservers that returned its blocks.
    servers: BTreeSet<ServerId>,
    /// Whether some of its blocks came from the disk cache, which does not record their origin.
    is_partly_cached: bool,
    /// The file's checksum before this chunk.
    file_before: Option<RunningCrc>,
}

/// Why a stream cannot continue.
pub(super) enum StreamError {
    Failed(Error),
    /// Each block of a chunk matches its CRC, but the whole chunk is not the one that the masters have recorded.
    WrongChunk {
        /// Offset in the file of the chunk's beginning.
        offset: u64,
        error: Error,
    },
}

impl From<Error> for StreamError {
    fn from(error: Error) -> Self {
        Self::Failed(error)
    }
}

impl From<StreamError> for Error {
    fn from(error: StreamError) -> Self {
        match error {
            StreamError::Failed(error) | StreamError::WrongChunk { error, .. } => error,
        }
    }
}

impl FileReader {
    /// Reads `length` bytes at `offset`, or fewer if the file ends before. The whole range is held in memory.
    ///
    /// # Errors
    /// As [`FileStream::next`], and [`ErrorCode::InvalidArgument`] if the range does not fit into memory.
    pub async fn read_at(&self, offset: u64, length: u64) -> Result<Bytes, Error> {
        let end = offset.saturating_add(length).min(self.0.entry.length);
        let length = end.saturating_sub(offset);
        let mut stream = self.stream_range(offset, length);
        // A range of a file that is being changed may have old and new bytes, as on a local disk.
        stream.may_mix = true;
        let Some(first) = stream.next().await? else {
            return Ok(Bytes::new());
        };
        if first.len() as u64 == length {
            return Ok(first);
        }
        let (mut whole, capacity) = (Vec::new(), usize::try_from(length).unwrap_or(usize::MAX));
        whole.try_reserve_exact(capacity).map_err(|_| too_long(length))?;
        whole.extend_from_slice(&first);
        while let Some(next) = stream.next().await? {
            whole.extend_from_slice(&next);
        }
        Ok(whole.into())
    }

    /// Reads as [`Self::read_at`] does, but passes the verified pieces to `sink` in order. The caller can then copy them
    /// straight to their destination.
    ///
    /// # Errors
    /// As [`FileStream::next`]. `sink` may have received a part of the range by then.
    pub async fn read_into(&self, offset: u64, length: u64, mut sink: impl FnMut(&[u8])) -> Result<(), Error> {
        let mut stream = self.stream_range(offset, length.min(self.0.entry.length));
        stream.may_mix = true;
        while let Some(piece) = stream.next().await? {
            sink(&piece);
        }
        Ok(())
    }

    /// Returns a stream that reads the whole file in order. At its end, the CRC of the whole file has been compared, if
    /// it is known. The stream fails if it notices that the file was overwritten between two of its parts.
    #[must_use]
    pub fn stream(&self) -> FileStream {
        self.stream_range(0, self.0.entry.length)
    }

    /// Returns a stream that reads `length` bytes from `offset` on in order, or fewer if the file ends before.
    #[must_use]
    pub fn stream_range(&self, offset: u64, length: u64) -> FileStream {
        FileStream::new(self.clone(), offset, length)
    }

    /// Returns how many reads of 1 MiB should be in flight to fill the link.
    pub(crate) fn reads_in_flight(&self) -> usize {
        *self.0.window.lock()
    }

    /// Adapts [`Self::reads_in_flight`] after the read of `piece` has taken `took`.
    fn adjust_window(&self, piece: &Piece, took: Duration) {
        if is_hole(&piece.extent) {
            return;
        }
        let client = &self.0.client;
        let distance = client.servers.distance(&client.masters);
        let is_fast = client.servers.is_fast();
        let mut window = self.0.window.lock();
        *window = long_link::reads_in_flight(*window, client.config.reads_in_flight.max(1), took, distance, is_fast);
    }
}

impl FileStream {
    pub(super) fn new(reader: FileReader, offset: u64, length: u64) -> Self {
        let is_whole = offset == 0 && length == reader.0.entry.length;
        Self {
            begin: offset,
            returned: offset,
            asked: offset,
            end: offset.saturating_add(length).min(reader.0.entry.length),
            fetching: FuturesOrdered::new(),
            proof: Proof {
                file: is_whole.then(RunningCrc::default),
                chunk: None,
            },
            first_state: None,
            may_mix: false,
            failed: None,
            rest: Bytes::new(),
            reading: None,
            memory: reader.0.client.memory.open(OWN_BYTES),
            reader,
        }
    }

    /// Creates a stream for what follows `beginning`, which the caller has already and whose CRC is part of the whole
    /// file's.
    pub(super) fn after(reader: FileReader, beginning: RunningCrc) -> Self {
        let left = reader.0.entry.length.saturating_sub(beginning.len());
        let mut stream = Self::new(reader, beginning.len(), left);
        stream.proof.file = Some(beginning);
        stream
    }

    /// Returns the next bytes, or `None` at the end of the range.
    ///
    /// # Errors
    /// [`ErrorCode::Unreachable`] if no replica of a chunk can be reached, [`ErrorCode::Missing`] or
    /// [`ErrorCode::Corrupt`] if none of them is undamaged, [`ErrorCode::ChecksumMismatch`] if the file as a whole does
    /// not match its CRC, [`ErrorCode::Conflict`] if the file was changed meanwhile, [`ErrorCode::NotFound`] if it was
    /// removed and its space was needed, and any error of reaching the masters ([`Error`]). Later calls fail in the
    /// same way.
    pub async fn next(&mut self) -> Result<Option<Bytes>, Error> {
        Ok(self.next_part().await?.map(|part| part.bytes))
    }

    /// Returns the next bytes as [`Self::next`] does, with their offset in the file and whether they are a hole.
    ///
    /// # Errors
    /// As [`Self::next`].
    #[doc(hidden)]
    pub async fn next_part(&mut self) -> Result<Option<FilePart>, Error> {
        // An earlier call of `AsyncRead` may have been cancelled, or may have left part of a piece.
        std::future::poll_fn(|context| self.poll_reading(context)).await?;
        if self.rest.is_empty() {
            return Ok(self.next_piece().await?);
        }
        Ok(Some(FilePart {
            offset: self.position(),
            bytes: std::mem::take(&mut self.rest),
            is_hole: false,
        }))
    }

    /// Converts this into a [`Stream`], which ends after the first error.
    ///
    /// ```no_run
    /// # async fn example(file: gabion_client::FileReader) -> Result<(), gabion_client::Error> {
    /// use futures_util::TryStreamExt;
    ///
    /// let mut lines = 0;
    /// let mut bytes = file.stream().into_bytes_stream();
    /// while let Some(part) = bytes.try_next().await? {
    ///     lines += part.iter().filter(|byte| **byte == b'\n').count();
    /// }
    /// # Ok(()) }
    /// ```
    pub fn into_bytes_stream(self) -> impl Stream<Item = Result<Bytes, Error>> + Send + Unpin + 'static {
        Box::pin(stream::try_unfold(self, |mut stream| async move {
            let next = stream.next().await?;
            Ok(next.map(|bytes| (bytes, stream)))
        }))
    }

    /// As [`Self::next_part`], but the error says where to begin again.
    pub(super) async fn next_piece(&mut self) -> Result<Option<FilePart>, StreamError> {
        if let Some(error) = &self.failed {
            return Err(StreamError::Failed(error.clone()));
        }
        let mut next = self.fetch_next().await;
        if let Err(StreamError::Failed(error)) = &next
            && error.code() == ErrorCode::ChecksumMismatch
            && self.reader.has_changed().await
        {
            let how = "the file was modified while it was being read";
            next = Err(StreamError::Failed(self.reader.changed(how)));
        }
        if let Err(StreamError::Failed(error) | StreamError::WrongChunk { error, .. }) = &next {
            self.failed = Some(error.clone());
            self.fetching = FuturesOrdered::new();
        }
        match (&next, &self.proof.chunk) {
            (Err(StreamError::WrongChunk { .. }), Some(chunk)) => self.reader.discard_from_cache(&chunk.extent).await,
            (Err(StreamError::Failed(error)), _) if error.code() == ErrorCode::ChecksumMismatch => {
                self.reader.discard_file_from_cache().await;
            }
            _ => {}
        }
        next
    }

    async fn fetch_next(&mut self) -> Result<Option<FilePart>, StreamError> {
        while self.asked < self.end && self.fetching.len() < self.reader.reads_in_flight() {
            let ahead = self.memory.read_ahead(OWN_BYTES);
            if ahead.is_none() && !self.fetching.is_empty() {
                break;
            }
            let piece = self.reader.piece_at(self.asked, self.end).await?;
            let state = *self.reader.0.located.lock();
            if !self.may_mix && !self.first_state.get_or_insert(state).is_continued_by(state) {
                return Err(self
                    .reader
                    .changed("the file was modified while it was being read")
                    .into());
            }
            if self.fetching.is_empty() && self.asked + piece.length == self.end {
                // A single read needs no task of its own. It counts as requested only when it is complete: if this
                // future is dropped, the next call requests it again.
                let began = Instant::now();
                let fetched = self.reader.fetch(piece).await?;
                // A short read says nothing about the width of the link.
                if fetched.0.length == PIECE_BYTES {
                    self.reader.adjust_window(&fetched.0, began.elapsed());
                }
                self.asked = self.end;
                return self.give(fetched);
            }
            self.asked += piece.length;
            let (reader, began) = (self.reader.clone(), Instant::now());
            let fetching = tokio::spawn(async move { (reader.fetch(piece).await, began.elapsed(), ahead) });
            self.fetching.push_back(AbortOnDropHandle::new(fetching));
        }
        let Some(fetched) = self.fetching.next().await else {
            return Ok(None);
        };
        let (fetched, took, _) = fetched.map_err(|error| {
            let what = format!("cannot read {}: a background task failed: {error}", self.reader.path());
            Error::new(ErrorCode::Internal, what)
        })?;
        let fetched = fetched?;
        self.reader.adjust_window(&fetched.0, took);
        self.give(fetched)
    }

    /// Returns a fetched piece after verifying it.
    fn give(&mut self, (piece, blocks): (Piece, Blocks)) -> Result<Option<FilePart>, StreamError> {
        let bytes = blocks.wanted(&piece);
        self.prove(&piece, &blocks, &bytes)?;
        self.returned = piece.offset + piece.length;
        Ok(Some(FilePart {
            offset: piece.offset,
            bytes,
            is_hole: is_hole(&piece.extent),
        }))
    }

    /// Goes back to the chunk that begins at `offset`. Its damaged replicas are not read again.
    pub(super) fn back_to(&mut self, offset: u64) {
        self.failed = None;
        self.fetching = FuturesOrdered::new();
        (self.asked, self.returned) = (offset, offset);
        if let Some(chunk) = self.proof.chunk.take() {
            self.proof.file = chunk.file_before;
        }
    }

    fn prove(&mut self, piece: &Piece, blocks: &Blocks, bytes: &Bytes) -> Result<(), StreamError> {
        let extent = &piece.extent;
        let is_whole_chunk = extent.chunk_offset == 0 && extent.length == extent.chunk_length;
        if piece.offset == extent.offset {
            self.proof.chunk = is_whole_chunk.then(|| ChunkProof {
                extent: Arc::clone(extent),
                running: RunningCrc::default(),
                servers: BTreeSet::new(),
                is_partly_cached: false,
                file_before: self.proof.file,
            });
        }
        let follows = |chunk: &ChunkProof| {
            chunk.extent.chunk == extent.chunk
                && chunk.running.len() == blocks.start
                && bytes.len() == blocks.bytes.len()
        };
        let len = bytes.len() as u64;
        if self.proof.file.is_none() && self.proof.chunk.is_none() {
            return Ok(());
        }
        let piece_crc = if bytes.len() == blocks.bytes.len() {
            combine_blocks(&blocks.crcs, len)
        } else {
            crc(bytes)
        };
        if let Some(file) = &mut self.proof.file {
            file.append(piece_crc, len);
        }
        self.proof.chunk.take_if(|chunk| !follows(chunk));
        if let Some(chunk) = &mut self.proof.chunk {
            chunk.running.append(piece_crc, len);
            chunk.servers.extend(&blocks.servers);
            chunk.is_partly_cached |= blocks.servers.is_empty();
        }
        self.check_chunk()?;
        self.check_file(piece.offset + len).map_err(StreamError::Failed)
    }

    fn check_chunk(&mut self) -> Result<(), StreamError> {
        let Some(chunk) = &self.proof.chunk else {
            return Ok(());
        };
        let extent = &chunk.extent;
        if chunk.running.len() < extent.chunk_length || chunk.running.crc() == extent.chunk_crc {
            return Ok(());
        }
        let what = format!(
            "the data has CRC {:08x}, but the masters recorded {:08x}",
            chunk.running.crc(),
            extent.chunk_crc
        );
        // Blocks from two chunkservers do not show which of them is wrong: this reader avoids both, and reports both.
        let mut error = WireError::new(
            ErrorCode::Corrupt,
            format!(
                "chunk {} does not match the checksum that was recorded when it was written",
                extent.chunk
            ),
        )
        .in_step(format!("cannot read {}", self.reader.path()))
        .help("read the file again; the client will use another replica");
        for server in chunk.servers.iter().filter(|_| !chunk.is_partly_cached) {
            self.reader.distrust(extent, *server, Distrust::Checksums, what.clone());
            error = error.tried(self.reader.0.client.servers.label(*server), what.clone());
        }
        Err(StreamError::WrongChunk {
            offset: extent.offset,
            error: error.into(),
        })
    }

    fn check_file(&self, end: u64) -> Result<(), Error> {
        let entry = &self.reader.0.entry;
        match (self.proof.file, entry.known_crc()) {
            (Some(file), Some(crc)) if end == entry.length && file.crc() != crc => {
                let (path, found) = (self.reader.path(), file.crc());
                let why = format!("the data has CRC {found:08x}, but the masters recorded {crc:08x}");
                Err(Error::new(ErrorCode::ChecksumMismatch, why).context(format!("cannot read {path}")))
            }
            _ => Ok(()),
        }
    }
}

impl AsyncRead for FileStream {
    fn poll_read(mut self: Pin<&mut Self>, context: &mut Context<'_>, out: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        if self.rest.is_empty() {
            if self.reading.is_none() {
                let stand_in = Self::new(self.reader.clone(), 0, 0);
                let mut stream = Box::new(std::mem::replace(&mut *self, stand_in));
                self.reading = Some(Box::pin(async move {
                    let next = stream.next().await;
                    (stream, next)
                }));
            }
            ready!(self.poll_reading(context))?;
        }
        let len = out.remaining().min(self.rest.len());
        out.put_slice(&self.rest[..len]);
        self.rest.advance(len);
        Poll::Ready(Ok(()))
    }
}

impl FileStream {
    /// Waits for the piece that is being read, if there is one.
    fn poll_reading(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Error>> {
        if let Some(reading) = &mut self.reading {
            let (stream, next) = ready!(reading.as_mut().poll(context));
            *self = *stream;
            self.rest = next?.unwrap_or_default();
        }
        Poll::Ready(Ok(()))
    }

    /// Returns the offset in the file of the next byte for [`AsyncRead`].
    fn position(&self) -> u64 {
        self.returned - self.rest.len() as u64
    }

    fn seek_to(&mut self, offset: u64) {
        let position = self.position();
        if (position..=self.returned).contains(&offset) && self.failed.is_none() {
            // No more than what is here already.
            self.rest.advance((offset - position) as usize);
            return;
        }
        let is_whole = self.begin == 0 && self.end == self.reader.0.entry.length;
        self.rest = Bytes::new();
        self.fetching = FuturesOrdered::new();
        self.failed = None;
        self.proof = Proof {
            file: (is_whole && offset == 0).then(RunningCrc::default),
            chunk: None,
        };
        (self.asked, self.returned) = (offset, offset);
    }
}

impl AsyncSeek for FileStream {
    fn start_seek(mut self: Pin<&mut Self>, to: io::SeekFrom) -> io::Result<()> {
        if self.reading.is_some() {
            return Err(io::Error::other(
                "a read is in progress: call poll_complete before start_seek",
            ));
        }
        let offset = match to {
            io::SeekFrom::Start(position) => self.begin.checked_add(position),
            io::SeekFrom::Current(distance) => self.position().checked_add_signed(distance),
            io::SeekFrom::End(distance) => self.end.max(self.begin).checked_add_signed(distance),
        };
        let offset = offset.filter(|offset| *offset >= self.begin);
        self.seek_to(offset.ok_or(io::ErrorKind::InvalidInput)?);
        Ok(())
    }

    fn poll_complete(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<u64>> {
        // An error is kept for the next read. If a seek comes first, it does not matter.
        let _ = ready!(self.poll_reading(context));
        Poll::Ready(Ok(self.position() - self.begin))
    }
}

fn too_long(length: u64) -> Error {
    Error::new(
        ErrorCode::InvalidArgument,
        format!("the data ({length} bytes) does not fit in memory"),
    )
}
