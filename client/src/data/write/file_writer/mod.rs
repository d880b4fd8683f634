//! Writes a file. This module cuts the program's bytes into packets, `chunks` sends them, and `finish` makes the file appear.

mod chunks;
mod finish;

use std::fs::File;
use std::sync::Arc;

use gabion_protocol::buffer::Buffer;
use gabion_protocol::hint::{FileName, Origin, Position};
use gabion_protocol::limits::SMALL_CHUNK_BYTES;
use gabion_protocol::messages::master::{ChangeOptions, EditAction, Metadata, Seal, SizeHint, UploadOptions};
use gabion_protocol::{FsPath, Ino, WireError};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use super::append_progress::AppendProgress;
use super::options::CreateOptions;
use super::packet::{self, Packet, Piece, packet_len};
use super::seals::Seals;
use super::target::Target;
use super::upload::{Progress, Upload};
use crate::Error;
#[cfg(doc)]
use crate::ErrorCode;
use crate::base::error::retold;
use crate::data::edit;
use crate::data::memory::{GrowingChunk, OWN_BYTES, OpenFile};
use crate::data::state::ClientState;
use crate::policy::long_link;
use crate::policy::write_ahead::WriteAhead;

/// Writes a new file, which appears when [`FileWriter::finish`] succeeds. If the writer is dropped without that, the
/// file is given up.
///
/// The same happens if the future of a [`FileWriter::write`] is dropped before it is ready: some of its bytes may be
/// lost, and the file must not appear without them.
#[derive(derive_more::Debug)]
#[must_use = "the file is not visible until you call `finish`"]
#[debug("FileWriter({path}, {upload:?})")]
pub struct FileWriter {
    pub(super) client: Arc<ClientState>,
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
    /// This is cancelled when the latest chunk is done.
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
    /// Returns the inode of the upload, once it is open at the masters.
    #[doc(hidden)]
    #[must_use]
    pub fn upload_inode(&self) -> Option<Ino> {
        self.upload.as_ref().map(|upload| upload.ino)
    }

    /// Opens the bytes that the masters have recorded so far, if the writer has passed any on.
    ///
    /// # Errors
    /// [`Error`] if the masters cannot be asked.
    #[doc(hidden)]
    pub async fn stored(&mut self) -> Result<Option<crate::FileReader>, Error> {
        let Some(upload) = self.upload.clone().filter(|_| self.handed > 0) else {
            return Ok(None);
        };
        let opened = crate::FileReader::of_upload(&upload.client, upload.ino).await;
        opened.map(Some).map_err(|error| cannot_write(&upload.path, error))
    }

    /// Creates a writer that has no upload yet.
    pub(super) fn new(client: &Arc<ClientState>, path: &FsPath, options: CreateOptions, chunk_bytes: u64) -> Self {
        Self {
            client: Arc::clone(client),
            memory: client.memory.open(OWN_BYTES),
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

    pub(crate) async fn create(
        client: &Arc<ClientState>,
        path: &FsPath,
        options: CreateOptions,
    ) -> Result<Self, Error> {
        let session = client.masters.session().await;
        let defaults = session.map_err(|error| cannot_write(path, error))?.defaults();
        let chunk_bytes = options.chunk_bytes.unwrap_or(defaults.chunk_bytes).max(1);
        let is_small = matches!(options.length_hint, Some(1..=SMALL_CHUNK_BYTES));
        let mut writer = Self::new(client, path, options, chunk_bytes);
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
        let options = self.options.with_umask(self.client.config.umask);
        let room = match self.options.length_hint {
            Some(length) => SizeHint::Whole { length },
            None => SizeHint::Growing,
        };
        let upload = match &self.target {
            Some(target) => target.open(SizeHint::Appended).await?,
            None => Upload::open(&self.client, &self.path, options, room).await?,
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
    pub(super) fn origin(&self, upload: &Upload, length: Option<u64>) -> Origin {
        match &self.target {
            Some(target) => target.origin(Position::Append),
            None => Origin {
                written_us: self.client.masters.write_clock.next_us(),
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

    /// Sends the bytes that wait for a packet to fill up. The caller must end the chunk, because only its last packet may be short.
    pub(super) async fn send_buffered(&mut self) -> Result<(), Error> {
        if let Some(first) = self.first.take() {
            self.send_packet(first).await?;
        }
        match self.filling.take() {
            Some((buffer, filled)) => self.send_packet(Packet::new(buffer.freeze().slice(..filled))).await,
            None => Ok(()),
        }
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
}

/// Returns an error as the reason why `path` cannot be written.
pub(super) fn cannot_write(path: &FsPath, error: impl Into<Error>) -> Error {
    retold(format!("cannot write {path}"), path, error)
}

/// Creates an empty file and returns it.
pub(crate) async fn create_empty(
    client: &ClientState,
    path: &FsPath,
    options: UploadOptions,
    change: ChangeOptions,
) -> Result<Metadata, Error> {
    let action = EditAction::CreateFile { options, chunk: None };
    let answer = client
        .masters
        .command(edit::edit(Ino::ROOT, path, action, change))
        .await;
    answer
        .and_then(edit::metadata)
        .map_err(|error| cannot_write(path, error))
}
