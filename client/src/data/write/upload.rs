//! One upload and the masters: its lease, and the chunks granted to it.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use gabion_protocol::checksum::RunningCrc;
use gabion_protocol::hint::Origin;
use gabion_protocol::ids::{ChunkId, Ino, ServerId, UploadGeneration};
use gabion_protocol::limits::{GRANT_CHUNKS_MAX, RESUME_MS};
use gabion_protocol::messages::master::{
    ChangeOptions, ChunkGrant, EditAction, Metadata, Op, PlacementRequest, Query, Response, Seal, SizeHint,
    UploadOptions,
};
use gabion_protocol::{Action, ErrorCode, FsPath, WireError};
use parking_lot::Mutex;

use super::chain::Chain;
use super::seals::Batch;
use crate::Error;
use crate::base::error::{unexpected_from_master, unpack};
use crate::connections::masters::Session;
use crate::data::edit::{edit, metadata, stat_inode};
use crate::data::state::ClientState;
use crate::policy::{long_link, placement};

/// Chunks granted ahead of need: enough that a grant never stalls a stream.
const AHEAD: u64 = 3;
/// Longest wait for requests that only make an end nicer, and change nothing that lasts.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(2);

/// An upload under way.
#[derive(derive_more::Debug)]
#[debug("Upload({path}, {ino:?})")]
pub(super) struct Upload {
    pub(super) client: Arc<ClientState>,
    pub(super) path: FsPath,
    pub(super) ino: Ino,
    /// The file that chunkservers are told the chunks belong to.
    file: Ino,
    generation: UploadGeneration,
    session: Arc<Session>,
    pub(super) chunk_bytes: u64,
    pub(super) replicas: u8,
    /// The number of connections that the upload needs because of its link's round trip.
    pub(super) lanes: usize,
    /// The length at which chunks of a local file end. On a long link, it may be less than `chunk_bytes`.
    pub(super) chunk_length: u64,
    /// Whether the masters have granted a chain with a chunkserver that is known to be slow, so that leaving it is of no use.
    pub(super) needs_slow_server: AtomicBool,
    /// The same for a disk that is known to be slow.
    pub(super) needs_slow_disk: AtomicBool,
    /// When the masters last granted chunks.
    pub(super) granted_at: Mutex<Instant>,
    /// Number of chunks that it will take in all, if its length is known.
    chunks_total: Option<u64>,
    /// Whether the masters keep the upload for the next client when this one fails.
    is_resumable: bool,
    grants: tokio::sync::Mutex<Grants>,
    /// The length up to which the file may grow before it must reserve more quota.
    reserved: AtomicU64,
    stored: AtomicU64,
    progress: Mutex<Option<Progress>>,
}

/// A function that is called with the number of bytes stored so far.
pub(super) type Progress = Box<dyn Fn(u64) + Send + Sync>;

#[derive(Debug, Default)]
struct Grants {
    ready: VecDeque<ChunkGrant>,
    /// Chunks that were granted and given up, and that the masters do not know about yet.
    abandoned: Vec<ChunkId>,
    granted: u64,
}

impl Grants {
    fn add(&mut self, chunks: Vec<ChunkGrant>) {
        self.granted += chunks.len() as u64;
        self.ready.extend(chunks);
    }

    fn abandon(&mut self, chunk: ChunkId) {
        self.abandoned.push(chunk);
        self.granted = self.granted.saturating_sub(1);
    }
}

/// What chunks need from the chunkservers.
#[derive(Debug, Clone, Copy)]
pub(super) struct Needs {
    pub(super) replicas: u8,
    pub(super) chunk_bytes: u64,
}

/// Sends the command that `op` creates until enough chunkservers can take its chunks or [`crate::Config::wait`] is
/// over. `op` is called again for each attempt with the chunkservers to avoid: the masters answer a repeated command
/// with its first answer, so each attempt has to be a new command.
pub(super) async fn place(
    client: &ClientState,
    session: &Arc<Session>,
    needs: Needs,
    op: impl Fn(Vec<ServerId>) -> Op,
) -> Result<Response, WireError> {
    let deadline = Instant::now() + client.config.wait;
    let mut told = None;
    loop {
        let op = op(client.servers.troubled());
        let left = deadline.saturating_duration_since(Instant::now());
        let error = match client.masters.command_within(session, op, left).await {
            Err(error) if error.code == ErrorCode::TooFewServers => error,
            // The masters may still be waiting for chunkservers: they wait longer than this client does.
            Err(error) if error.code == ErrorCode::Timeout => {
                return Err(match told {
                    Some(told) => told,
                    None => why_not_placed(client, needs).await.unwrap_or(error),
                });
            }
            answer => return answer,
        };
        let Action::Retry { after_ms } = error.action else {
            return Err(error);
        };
        let pause = Duration::from_millis(u64::from(after_ms));
        if Instant::now() + pause > deadline {
            return Err(error);
        }
        told = Some(error);
        tokio::time::sleep(pause).await;
    }
}

/// Returns why the masters place no chunk, if it is for lack of chunkservers.
async fn why_not_placed(client: &ClientState, needs: Needs) -> Option<WireError> {
    let asked = tokio::time::timeout(SHUTDOWN_TIMEOUT, client.masters.query(Query::Status)).await;
    let Ok(Ok(Response::Status(status))) = asked else {
        return None;
    };
    placement::shortage(&status.servers, placement::needed(needs.replicas), needs.chunk_bytes)
}

/// Returns the file that the upload `ino` has become, or `None` if it has not become one or no master answers in time. The file
/// may have another name by then.
pub(super) async fn appeared(client: &ClientState, ino: Ino) -> Option<Metadata> {
    match tokio::time::timeout(SHUTDOWN_TIMEOUT, client.masters.query(stat_inode(ino))).await {
        // The caller has not written any later version, and must not base its next precondition on one.
        Ok(Ok(Response::Metadata(found))) if found.generation == 0 => Some(*found),
        _ => None,
    }
}

/// Returns the number of lanes for a new upload. Under a bandwidth limit, more lanes would only make its chunks shorter.
fn lanes(client: &ClientState) -> usize {
    match client.config.bandwidth {
        0 => long_link::lanes(client.servers.distance(&client.masters)),
        _ => 1,
    }
}

impl Upload {
    /// Returns an upload that the masters have opened, still without chunks. Its lease is renewed from now on.
    fn new(
        client: &Arc<ClientState>,
        path: &FsPath,
        session: Arc<Session>,
        (ino, generation): (Ino, UploadGeneration),
        needs: Needs,
        length: Option<u64>,
    ) -> Self {
        let lanes = lanes(client);
        client.upload_leases.keep(ino, generation, &session);
        Self {
            client: Arc::clone(client),
            path: path.clone(),
            ino,
            file: ino,
            generation,
            session,
            replicas: needs.replicas,
            chunk_bytes: needs.chunk_bytes.max(1),
            lanes,
            chunk_length: long_link::chunk_length(lanes, length, needs.chunk_bytes.max(1)),
            needs_slow_server: AtomicBool::new(false),
            needs_slow_disk: AtomicBool::new(false),
            granted_at: Mutex::new(Instant::now()),
            chunks_total: None,
            is_resumable: false,
            grants: tokio::sync::Mutex::default(),
            reserved: AtomicU64::new(u64::MAX),
            stored: AtomicU64::new(0),
            progress: Mutex::new(None),
        }
    }

    pub(super) async fn open(
        client: &Arc<ClientState>,
        path: &FsPath,
        options: UploadOptions,
        room: SizeHint,
    ) -> Result<Self, WireError> {
        let session = client.masters.session().await?;
        let defaults = session.defaults();
        let needs = Needs {
            replicas: options.replicas.unwrap_or(defaults.replicas),
            chunk_bytes: options.chunk_bytes.unwrap_or(defaults.chunk_bytes),
        };
        let length = match room {
            SizeHint::Whole { length } => Some(length),
            SizeHint::Growing | SizeHint::Appended | SizeHint::Overwritten => None,
        };
        let lanes = lanes(client);
        let chunk_length = long_link::chunk_length(lanes, length, needs.chunk_bytes.max(1));
        let first = length.map_or(1, |length| length.div_ceil(chunk_length).min(AHEAD.max(lanes as u64)));
        // With `Growing`, the masters would reserve a whole chunk even for a tiny file.
        let (room, reserved) = match room {
            SizeHint::Growing => (SizeHint::Whole { length: 0 }, 0),
            room => (room, u64::MAX),
        };
        let open = |avoid| Op::OpenSized {
            path: path.clone(),
            options: options.clone(),
            placements: PlacementRequest {
                chunks: first as u8,
                avoid,
            },
            room,
        };
        let Response::Upload {
            upload,
            generation,
            chunk_bytes,
            replicas,
            chunks,
            servers,
        } = place(client, &session, needs, open).await?
        else {
            return Err(unexpected_from_master());
        };
        client.servers.learn(servers);
        let needs = Needs { replicas, chunk_bytes };
        let mut opened = Self::new(client, path, session, (upload, generation), needs, length);
        opened.chunks_total = length.map(|length| length.div_ceil(opened.chunk_length));
        opened.grants.get_mut().add(chunks);
        opened.reserved = reserved.into();
        Ok(opened)
    }

    /// Makes sure that the quotas have room for a file of `length` bytes. Returns the length up to which that is settled.
    pub(super) async fn reserve(&self, length: u64) -> Result<u64, WireError> {
        if length > self.reserved.load(Ordering::Relaxed) {
            let (upload, generation) = self.owner();
            let answer = self
                .command(Op::ReserveQuota {
                    upload,
                    generation,
                    length,
                })
                .await;
            let reserved = unpack!(answer, Response::Reserved { length } => length)?;
            self.reserved.store(reserved, Ordering::Relaxed);
        }
        Ok(self.reserved.load(Ordering::Relaxed))
    }

    /// Keeps [`Self::reserve`] from asking the masters.
    pub(super) fn skip_reservations(&self) {
        self.reserved.store(u64::MAX, Ordering::Relaxed);
    }

    /// Keeps the upload from requesting chunks in advance.
    pub(super) fn for_one_chunk(mut self) -> Self {
        self.chunks_total = Some(1);
        self
    }

    /// Takes over the upload that was left on its way to `path`, or begins one. Returns it with length and CRC of what
    /// is recorded.
    pub(super) async fn resume(
        client: &Arc<ClientState>,
        path: &FsPath,
        options: UploadOptions,
        length: u64,
    ) -> Result<(Self, RunningCrc), WireError> {
        let session = client.masters.session().await?;
        let op = Op::ResumeSized {
            path: path.clone(),
            options,
            owner: (),
            keep_ms: RESUME_MS,
            length,
        };
        let Response::Resumed {
            upload,
            generation,
            chunk_bytes,
            replicas,
            length: recorded,
            crc,
        } = client.masters.command_in(&session, op).await?
        else {
            return Err(unexpected_from_master());
        };
        let needs = Needs { replicas, chunk_bytes };
        // Without the length, chunks on a long link stay short, so that an interruption loses little.
        let mut resumed = Self::new(client, path, session, (upload, generation), needs, None);
        resumed.chunks_total = Some(length.saturating_sub(recorded).div_ceil(resumed.chunk_length));
        resumed.is_resumable = true;
        resumed.advance(recorded);
        Ok((resumed, RunningCrc::default().with(crc, recorded)))
    }

    /// Makes this an upload of chunks that will be part of the existing file `file`.
    pub(super) fn for_file(mut self, file: Ino) -> Self {
        self.file = file;
        self
    }

    /// Returns the inode of the upload and the generation of its owner.
    pub(super) fn owner(&self) -> (Ino, UploadGeneration) {
        (self.ino, self.generation)
    }

    /// Returns a chunk to write, if possible on a chain without chunkservers that have failed recently.
    ///
    /// The masters may not have noticed such a failure. They put the chunkservers that this client avoids last, so that
    /// with spare ones they are not in a new chain. Without spare ones, the chain is reordered or shortened
    /// ([`crate::policy::troubles`]).
    pub(super) async fn grant(self: &Arc<Self>) -> Result<ChunkGrant, Error> {
        let mut grants = self.grants.lock().await;
        let mut is_fresh = false;
        loop {
            let troubles = self.client.servers.avoided_servers();
            while let Some(mut grant) = grants.ready.pop_front() {
                let is_whole = !grant
                    .replicas
                    .iter()
                    .any(|replica| troubles.contains_key(&replica.server));
                if !is_whole && !is_fresh {
                    grants.abandon(grant.chunk);
                    continue;
                }
                self.client.servers.arrange(&mut grant, self.replicas);
                return Ok(grant);
            }
            let wanted = self.wanted(&grants, self.lanes as u64).max(1);
            self.ask_for(&mut grants, wanted).await?;
            is_fresh = true;
        }
    }

    /// Abandons the chunks that were granted in advance, so that the masters place the next one with what they know now.
    pub(super) async fn abandon_ready(&self) {
        let mut grants = self.grants.lock().await;
        while let Some(grant) = grants.ready.pop_front() {
            grants.abandon(grant.chunk);
        }
    }

    /// Returns how many more chunks to request, at most `most`.
    fn wanted(&self, grants: &Grants, most: u64) -> u64 {
        let left = self
            .chunks_total
            .map_or(1, |total| total.saturating_sub(grants.granted));
        left.min(most).min(GRANT_CHUNKS_MAX as u64)
    }

    /// Requests chunks in the background, so that the next chunk needs no waiting.
    pub(super) fn grant_ahead(self: &Arc<Self>) {
        let upload = Arc::downgrade(self);
        tokio::spawn(async move {
            let Some(upload) = upload.upgrade() else {
                return;
            };
            let mut grants = upload.grants.lock().await;
            let wanted = upload.wanted(&grants, AHEAD);
            if !grants.ready.is_empty() || wanted == 0 {
                return;
            }
            // The task that needs the chunk requests it again, and reports the error.
            if let Err(error) = upload.ask_for(&mut grants, wanted).await {
                tracing::debug!(%error, path = %upload.path, "failed to allocate chunks in advance");
            }
        });
    }

    async fn ask_for(&self, grants: &mut Grants, chunks: u64) -> Result<(), Error> {
        let abandoned = std::mem::take(&mut grants.abandoned);
        let op = |avoid| Op::GrantChunks {
            upload: self.ino,
            generation: self.generation,
            placements: PlacementRequest {
                chunks: chunks as u8,
                avoid,
            },
            abandoned: abandoned.clone(),
        };
        let needs = Needs {
            replicas: self.replicas,
            chunk_bytes: self.chunk_bytes,
        };
        match place(&self.client, &self.session, needs, op).await {
            Ok(Response::Chunks { chunks, servers }) if !chunks.is_empty() => {
                self.client.servers.learn(servers);
                grants.add(chunks);
                *self.granted_at.lock() = Instant::now();
                Ok(())
            }
            Ok(_) => Err(unexpected_from_master().into()),
            Err(error) => {
                grants.abandoned = abandoned;
                Err(error.into())
            }
        }
    }

    pub(super) async fn command(&self, op: Op) -> Result<Response, WireError> {
        self.client.masters.command_in(&self.session, op).await
    }

    /// Returns whether new work may use the session that the upload belongs to.
    pub(super) fn has_fresh_session(&self) -> bool {
        self.session.is_fresh()
    }

    /// Notes that a granted chunk will not be written.
    pub(super) async fn abandon(&self, chunk: ChunkId) {
        self.grants.lock().await.abandon(chunk);
    }

    /// Logs sealed chunks, in file order.
    pub(super) async fn log_seals(&self, Batch { seals, length }: Batch) -> Result<(), WireError> {
        let (upload, generation) = self.owner();
        let op = Op::SealSparse {
            upload,
            generation,
            seals,
            length,
        };
        self.command(op).await.map(drop)
    }

    /// Makes the file appear and returns it. If the answer is lost, this looks for the file.
    pub(super) async fn commit(
        &self,
        seals: Vec<Seal>,
        length: u64,
        crc: u32,
        options: ChangeOptions,
    ) -> Result<Metadata, WireError> {
        let action = EditAction::Commit {
            upload: self.ino,
            generation: self.generation,
            seals,
            length,
            crc,
        };
        let file = match self.command(edit(Ino::ROOT, &self.path, action, options)).await {
            Err(error) if error.code == ErrorCode::OutcomeUnknown => {
                appeared(&self.client, self.ino).await.ok_or(error)?
            }
            answer => metadata(answer?)?,
        };
        self.close();
        Ok(file)
    }

    /// Returns the chain of chunkservers of a granted chunk.
    pub(super) fn chain<'a>(&'a self, grant: &'a ChunkGrant, origin: &'a Origin) -> Chain<'a> {
        Chain::new(&self.client, (self.file, origin), self.chunk_bytes, grant)
    }

    /// Ends an upload that will not be finished. The masters are told if they answer in time; otherwise its lease ends
    /// it. An upload that can be resumed is left as it is.
    pub(super) async fn give_up(&self) {
        if self.is_resumable {
            return self.close();
        }
        let told = tokio::time::timeout(SHUTDOWN_TIMEOUT, self.abort()).await;
        if !matches!(told, Ok(Ok(()))) {
            tracing::debug!(?told, path = %self.path, "failed to report an aborted upload to the masters");
        }
    }

    /// Has the masters delete the upload.
    pub(super) async fn abort(&self) -> Result<(), WireError> {
        self.close();
        let (upload, generation) = self.owner();
        self.command(Op::AbortUpload { upload, generation }).await.map(drop)
    }

    /// Stops renewing the lease.
    fn close(&self) {
        self.client.upload_leases.close(self.ino);
    }

    pub(super) fn on_progress(&self, progress: Progress) {
        *self.progress.lock() = Some(progress);
    }

    /// Returns the number of bytes that are stored on a whole chain.
    pub(super) fn stored(&self) -> u64 {
        self.stored.load(Ordering::Relaxed)
    }

    /// Adds to the number of bytes that are stored on a whole chain, and reports the progress.
    pub(super) fn advance(&self, bytes: u64) {
        let stored = self.stored.fetch_add(bytes, Ordering::Relaxed) + bytes;
        if let Some(progress) = &*self.progress.lock() {
            progress(stored);
        }
    }
}

impl Drop for Upload {
    fn drop(&mut self) {
        self.close();
    }
}
