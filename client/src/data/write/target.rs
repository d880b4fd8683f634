//! Writing into a file that exists: bytes are sealed in chunks first, then one command puts these into the file.
//!
//! Invariants: an answer means that the bytes are on the disks of all chunkservers of their chunks and in the file. A
//! command that is sent again has the same sequence number, so that nothing is put in twice.

use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};

use bytes::Bytes;
use futures_util::{StreamExt as _, TryStreamExt as _};
use gabion_protocol::hint::{FileName, Origin, Position, WrittenRange};
use gabion_protocol::limits::{BATCH_ROWS_MAX, PACKET_BYTES, SMALL_CHUNK_BYTES};
use gabion_protocol::messages::master::{
    AppendCommand, Change, FileChange, Op, Query, Response, Seal, SizeHint, SpliceAt, UploadOptions,
};
use gabion_protocol::{ErrorCode, FsPath, Ino, WireError};
use tokio::sync::mpsc;

use super::chunk;
use super::chunk_pool;
use super::packet::{Feed, Packet, Piece, QUEUE_PACKETS, Replay};
use super::upload::Upload;
use crate::Error;
use crate::base::error::{unexpected_from_master, unpack};
use crate::data::edit::stat_inode;
use crate::data::state::ClientState;

/// A file that is written to, and how.
#[derive(Debug, Clone)]
pub(crate) struct Target {
    pub(crate) client: Arc<ClientState>,
    /// The path by which it was opened. It may have another one by now.
    pub(crate) path: FsPath,
    /// The name that hints give the file.
    pub(crate) name: Option<FileName>,
    pub(crate) file: Ino,
    /// The write lease, if this handle holds one.
    pub(crate) lease: Option<u64>,
    /// Number of replicas that the file shall have, as far as this client knows.
    pub(crate) replicas: Arc<AtomicU8>,
    pub(crate) chunk_bytes: u64,
}

impl Target {
    /// Returns the command that makes a change of this file.
    pub(crate) fn change(&self, what: Change) -> Op {
        Op::ChangeFile(FileChange {
            file: self.file,
            lease: self.lease,
            what,
        })
    }

    pub(super) fn replicas(&self) -> u8 {
        self.replicas.load(Ordering::Relaxed)
    }

    /// Returns the origin of a write to this file that begins now.
    pub(super) fn origin(&self, position: Position) -> Origin {
        Origin {
            written_us: self.client.masters.write_clock.next_us(),
            replicas: self.replicas(),
            position,
            name: self.name.clone(),
        }
    }

    /// Returns the origin of `length` bytes that follow the first `skipped` ones of a splice.
    fn splice_origin(&self, at: SpliceAt, skipped: usize, length: usize) -> Origin {
        self.origin(match at {
            SpliceAt::End => Position::Append,
            SpliceAt::Offset(offset) => Position::Ranges {
                ranges: vec![WrittenRange {
                    offset: offset.saturating_add(skipped as u64),
                    length: length as u64,
                    is_hole: false,
                }],
                length: None,
            },
        })
    }

    /// Sets the length of the file, in as many steps as the masters need.
    pub(crate) async fn truncate(&self, length: u64) -> Result<(), WireError> {
        loop {
            let op = self.change(Change::Truncate { length });
            let answer = self.client.masters.command(op).await;
            if unpack!(answer, Response::Truncated { length: now } => now)? == length {
                return Ok(());
            }
        }
    }

    /// Whether the file has another number of replicas than this client knew. Then a command that was refused for that
    /// reason will succeed with chunks of the right number.
    async fn has_other_replicas(&self, error: &Error) -> bool {
        if error.code() != ErrorCode::InvalidArgument {
            return false;
        }
        match self.client.masters.query(stat_inode(self.file)).await {
            Ok(Response::Metadata(found)) => {
                self.replicas.swap(found.entry.replicas, Ordering::Relaxed) != found.entry.replicas
            }
            _ => false,
        }
    }

    /// Returns the path that leads to the file now.
    async fn current_path(&self) -> Result<FsPath, WireError> {
        let itself = Query::Resolve { path: FsPath::root() };
        match self.client.masters.query_from(Some(self.file), itself).await {
            Ok(Response::Resolved { path, .. }) => Ok(path),
            Ok(_) => Err(unexpected_from_master()),
            Err(error) if error.code == ErrorCode::NotFound => self.stand_in_path().await.ok_or(error),
            Err(error) => Err(error),
        }
    }

    /// Returns a path for the uploads of a file that exists without a name, as one that is kept open does. Nothing ever
    /// appears there: such an upload only provides chunks.
    async fn stand_in_path(&self) -> Option<FsPath> {
        match self.client.masters.query(stat_inode(self.file)).await {
            Err(error) if error.code == ErrorCode::NotFound => None,
            _ => FsPath::parse(&format!("/.unlinked-{}", self.file)).ok(),
        }
    }

    /// Opens an upload whose chunks are for this file. It needs a path, which decides whose quotas apply.
    pub(super) async fn open(&self, room: SizeHint) -> Result<Upload, WireError> {
        let mut path = self.current_path().await?;
        loop {
            let error = match self.open_at(&path, room).await {
                Err(error) if depends_on_path(error.code) => error,
                opened => return opened,
            };
            // The file may have been renamed between the query and the command. As long as its path is another one each
            // time, it is being renamed, and the next command may be in time.
            let now = self.current_path().await?;
            if now == path {
                return Err(error);
            }
            path = now;
        }
    }

    async fn open_at(&self, path: &FsPath, room: SizeHint) -> Result<Upload, WireError> {
        let options = UploadOptions {
            replicas: Some(self.replicas()),
            chunk_bytes: Some(self.chunk_bytes),
            replace: true,
            parents: false,
            mode: 0.into(),
            modified_ms: None,
        };
        let upload = Upload::open(&self.client, path, options, room).await?;
        Ok(upload.for_file(self.file))
    }

    /// Puts sealed chunks, which follow each other, into the file with one command, and returns their offset.
    pub(super) async fn splice(&self, upload: &Upload, mut seals: Vec<Seal>, at: SpliceAt) -> Result<u64, WireError> {
        let first = seals.first().map_or(0, |seal| seal.file_offset);
        for seal in &mut seals {
            seal.file_offset -= first;
        }
        let (upload_ino, generation) = upload.owner();
        let op = self.change(Change::Splice {
            upload: upload_ino,
            generation,
            seals,
            at,
        });
        spliced(upload.command(op).await?)
    }

    /// Puts one small packet into the file. Its chunk comes from a chunk pool, so that this costs one round trip of
    /// data and one log entry.
    pub(super) async fn splice_small(&self, packet: &Packet, at: SpliceAt) -> Result<u64, Error> {
        let op = |upload, generation, seal| {
            self.change(Change::Splice {
                upload,
                generation,
                seals: vec![seal],
                at,
            })
        };
        let origin = self.splice_origin(at, 0, packet.bytes.len());
        let answer = chunk_pool::put_into(&self.client, self.file, &origin, packet, op).await?;
        Ok(spliced(answer)?)
    }

    /// Seals bytes in chunks and puts all of them into the file in one step. Returns their offset.
    pub(crate) async fn put(&self, upload: &CachedUploads, bytes: Bytes, at: SpliceAt) -> Result<u64, Error> {
        if bytes.len() as u64 <= SMALL_CHUNK_BYTES {
            return self.put_small(&Packet::new(bytes), at).await;
        }
        match self.put_large(upload, &bytes, at).await {
            Err(error) if self.should_retry(&error).await => self.put_large(upload, &bytes, at).await,
            put => put,
        }
    }

    /// Does the same with a packet that fits a small chunk.
    pub(super) async fn put_small(&self, packet: &Packet, at: SpliceAt) -> Result<u64, Error> {
        match self.splice_small(packet, at).await {
            Err(error) if self.should_retry(&error).await => self.splice_small(packet, at).await,
            put => put,
        }
    }

    /// Appends what fits a small chunk, together with what others append at the same time.
    pub(super) async fn append_packet(&self, packet: &Packet) -> Result<u64, Error> {
        let origin = self.origin(Position::Append);
        let answer = chunk_pool::append(&self.client, (self.file, self.lease), &origin, packet).await;
        match answer {
            // Nothing was appended. The chunk may have been that of another writer, which has given it up: with a chunk
            // of its own, this client succeeds or gets a better error.
            Err(error) if AppendCommand::may_be_sent_anew(error.code()) => self.put_small(packet, SpliceAt::End).await,
            answer => Ok(spliced(answer?)?),
        }
    }

    /// Whether nothing was put into the file, and another attempt with other chunks may succeed.
    pub(super) async fn should_retry(&self, error: &Error) -> bool {
        // The lease of the chunks has ended, as after a long sleep. The bytes are still here.
        error.code() == ErrorCode::Fenced || self.has_other_replicas(error).await
    }

    async fn put_large(&self, cached: &CachedUploads, bytes: &Bytes, at: SpliceAt) -> Result<u64, Error> {
        let chunk_bytes = usize::try_from(self.chunk_bytes).unwrap_or(usize::MAX).max(1);
        let chunks = bytes.len().div_ceil(chunk_bytes);
        if chunks > BATCH_ROWS_MAX {
            let message = format!("the data ({} bytes) is too large for a single write", bytes.len());
            let error = WireError::new(ErrorCode::LimitExceeded, message);
            return Err(error.help("split the data into several smaller writes").into());
        }
        let cached = cached.of(at);
        let upload = cached.get(self).await?;
        let jobs = (0..chunks).map(|n| {
            let begin = n * chunk_bytes;
            let part = bytes.slice(begin..bytes.len().min(begin + chunk_bytes));
            let origin = self.splice_origin(at, begin, part.len());
            seal_part(Arc::clone(&upload), begin as u64, origin, vec![part])
        });
        let in_flight = self.client.config.chunks_in_flight.max(1);
        let sealed = futures_util::stream::iter(jobs)
            .buffered(in_flight)
            .try_collect::<Vec<_>>();
        let put = match sealed.await {
            Ok(seals) => self.splice(&upload, seals, at).await.map_err(Error::from),
            Err(error) => Err(error),
        };
        if put.is_err() {
            // What was sealed in vain is deleted with the upload.
            cached.forget(&upload).await;
        }
        put
    }
}

/// Whether a command that failed with `code` may succeed at another path.
fn depends_on_path(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::NotFound
            | ErrorCode::NotDirectory
            | ErrorCode::IsDirectory
            | ErrorCode::ReadOnly
            | ErrorCode::QuotaExceeded
    )
}

/// Writes and seals one chunk, which holds `parts` one after the other.
pub(super) async fn seal_part(
    upload: Arc<Upload>,
    file_offset: u64,
    origin: Origin,
    parts: Vec<Bytes>,
) -> Result<Seal, Error> {
    let mut packets = packets_of(parts).peekable();
    if let Some(packet) = packets.next_if(|first| first.bytes.len() as u64 <= SMALL_CHUNK_BYTES) {
        let seal = chunk::put_small(&upload, origin, packet).await?;
        return Ok(Seal { file_offset, ..seal });
    }
    let (pieces, live) = mpsc::channel(QUEUE_PACKETS);
    let feed = Feed::new(live, Replay::Kept(Vec::new()), upload.chunk_bytes);
    let feeding = async move {
        for packet in packets {
            if pieces.send(Piece::Packet(packet)).await.is_err() {
                // The job has ended, and returns the reason.
                return;
            }
        }
        let _ = pieces.send(Piece::End).await;
    };
    tokio::join!(chunk::put_large(upload, file_offset, origin, feed, None), feeding).0
}

/// Cuts `parts` into packets, all but the last of full length. Bytes are copied only where a packet spans parts.
pub(super) fn packets_of(parts: Vec<Bytes>) -> impl Iterator<Item = Packet> {
    let mut left: usize = parts.iter().map(Bytes::len).sum();
    let (mut parts, mut part) = (parts.into_iter(), Bytes::new());
    std::iter::from_fn(move || {
        let length = left.min(PACKET_BYTES);
        left -= length;
        let mut joined = Vec::new();
        loop {
            while part.is_empty() {
                part = parts.next()?;
            }
            let missing = length - joined.len();
            let piece = part.split_to(part.len().min(missing));
            if piece.len() == length {
                return Some(Packet::new(piece));
            }
            joined.reserve_exact(missing);
            joined.extend_from_slice(&piece);
            if joined.len() == length {
                return Some(Packet::new(joined.into()));
            }
        }
    })
}

/// Returns the offset at which a splice has put its bytes. Fails if `answer` is to something else.
fn spliced(answer: Response) -> Result<u64, WireError> {
    match answer {
        Response::Spliced { offset, .. } => Ok(offset),
        _ => Err(unexpected_from_master()),
    }
}

/// The uploads that provide the chunks for a file. They are opened when one is needed, and kept for further chunks.
#[derive(Debug)]
pub(crate) struct CachedUploads {
    /// For appends: quota is reserved for them.
    appended: CachedUpload,
    /// For bytes that are put anywhere else.
    overwritten: CachedUpload,
}

impl Default for CachedUploads {
    fn default() -> Self {
        let kept = |room| CachedUpload {
            room,
            upload: tokio::sync::Mutex::default(),
        };
        Self {
            appended: kept(SizeHint::Appended),
            overwritten: kept(SizeHint::Overwritten),
        }
    }
}

impl CachedUploads {
    pub(super) fn of(&self, at: SpliceAt) -> &CachedUpload {
        match at {
            SpliceAt::End => &self.appended,
            SpliceAt::Offset(_) => &self.overwritten,
        }
    }

    /// Gives the uploads back to the masters. Best effort: their leases end them anyway.
    pub(crate) fn give_back(&mut self) {
        for kept in [&mut self.appended, &mut self.overwritten] {
            if let Some(upload) = kept.upload.get_mut().take()
                && let Ok(runtime) = tokio::runtime::Handle::try_current()
            {
                runtime.spawn(async move { upload.abort().await });
            }
        }
    }
}

/// One upload, which is opened when it is needed.
#[derive(Debug)]
pub(super) struct CachedUpload {
    room: SizeHint,
    upload: tokio::sync::Mutex<Option<Arc<Upload>>>,
}

impl CachedUpload {
    pub(super) async fn get(&self, target: &Target) -> Result<Arc<Upload>, Error> {
        let mut cached = self.upload.lock().await;
        cached.take_if(|upload| !upload.has_fresh_session());
        Ok(match &*cached {
            Some(upload) => Arc::clone(upload),
            None => Arc::clone(cached.insert(Arc::new(target.open(self.room).await?))),
        })
    }

    /// Drops `upload`, so that the next call opens another one.
    pub(super) async fn forget(&self, upload: &Arc<Upload>) {
        let mut cached = self.upload.lock().await;
        if cached.as_ref().is_some_and(|kept| Arc::ptr_eq(kept, upload)) {
            *cached = None;
        }
    }
}
