//! Uploads: an inode without a name collects sealed chunks, until a commit gives it its name in one step.
//!
//! The path is resolved when the upload begins, to fail early, and again by the commit, which decides (see
//! [`upload_targets`] for directories that were renamed meanwhile). Missing directories above are created by the
//! commit, so that an upload that is given up leaves nothing behind.

use gabion_protocol::access::Right;
use gabion_protocol::checksum::{self, RunningCrc};
use gabion_protocol::ids::{ChunkId, Ino, ServerId, SessionId, UploadGeneration};
use gabion_protocol::limits;
use gabion_protocol::messages::master::{Seal, SizeHint, UploadOptions};
use gabion_protocol::path::FsPath;
use gabion_protocol::permissions::AskedMode;

use super::upload_targets;
use crate::access::paths::{self, Need};
use crate::access::{holdings, inodes};
use crate::chunks;
use crate::cluster::settings::{chunk_bytes_fit, replicas_fit};
use crate::history::lookup;
use crate::namespace::quotas;
use crate::namespace::targets::{check_target, publish_file};
use crate::store::key::{
    Body, Content, Extent, ExtentKey, Held, Inode, InodeKey, KeyOnly, Parent, Settings, Upload, UploadLeaseKey,
};
use crate::store::reply::{GrantedChunk, Outcome, Refusal};
use crate::store::rows::RowsError;
use crate::store::tx::{ApplyError, Tx, at_most, if_allowed};

/// Open chunks that an upload may have at one time. It bounds the size of the upload's row.
pub const OPEN_CHUNKS_MAX: usize = 4 * limits::GRANT_CHUNKS_MAX;

/// A client's claim to own an upload: its session, the upload and the generation that the client knows.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Owner {
    session: SessionId,
    pub(crate) upload: Ino,
    generation: UploadGeneration,
}

impl Owner {
    /// Returns the claim of the client with this session.
    pub(crate) fn new(session: SessionId, upload: Ino, generation: UploadGeneration) -> Self {
        Self {
            session,
            upload,
            generation,
        }
    }

    /// Returns the inode and its upload if the claim is right and the upload is of a file.
    pub(crate) fn claim(self, tx: &Tx<'_>) -> Result<(Inode, Upload), ApplyError> {
        self.claim_if(tx, |upload| !upload.is_chunk_pool() && !upload.is_tree_copy())
    }

    /// Returns the inode and its upload if the claim is right and the upload is a chunk pool.
    pub(super) fn claim_pool(self, tx: &Tx<'_>) -> Result<(Inode, Upload), ApplyError> {
        self.claim_if(tx, Upload::is_chunk_pool)
    }

    /// Returns the inode and its upload if the claim is right and the upload is of a file or a chunk pool.
    pub(super) fn claim_chunks(self, tx: &Tx<'_>) -> Result<(Inode, Upload), ApplyError> {
        self.claim_if(tx, |upload| !upload.is_tree_copy())
    }

    /// Returns the inode and its upload if the claim is right and the upload keeps the lease of a directory's copy.
    pub(crate) fn claim_tree_copy(self, tx: &Tx<'_>) -> Result<(Inode, Upload), ApplyError> {
        self.claim_if(tx, Upload::is_tree_copy)
    }

    /// Returns the inode and its upload if the claim is right, whatever the upload is for.
    pub(super) fn claim_any(self, tx: &Tx<'_>) -> Result<(Inode, Upload), ApplyError> {
        self.claim_if(tx, |_| true)
    }

    /// Returns the inode and its upload if the client owns it and `fits` accepts it, or else the refusal that says what
    /// became of it. To a confined key, the files and uploads of other teams are gone.
    fn claim_if(self, tx: &Tx<'_>, fits: fn(&Upload) -> bool) -> Result<(Inode, Upload), ApplyError> {
        let upload = self.upload;
        let gone = Refusal::UploadGone { upload };
        let inode = tx.get(&InodeKey(upload))?.ok_or_else(|| gone.clone())?;
        match &inode.body {
            Body::Directory | Body::Link { .. } => Err(gone.into()),
            Body::File(_) if inode.parent.ino == Parent::NOWHERE => Err(gone.into()),
            Body::File(_) if !inodes::allows(tx.rows(), upload, Right::Read)? => Err(gone.into()),
            Body::File(_) => Err(Refusal::UploadCommitted { upload }.into()),
            Body::Upload(state)
                if state.session != self.session && !paths::allows(tx.rows(), Need::READ, &state.path) =>
            {
                Err(gone.into())
            }
            Body::Upload(state) if state.session != self.session || state.generation != self.generation => {
                let generation = state.generation;
                Err(Refusal::UploadFenced { upload, generation }.into())
            }
            Body::Upload(state) if !fits(state) => Err(gone.into()),
            Body::Upload(state) => {
                let state = state.clone();
                Ok((inode, state))
            }
        }
    }
}

/// The options of a new file that has the cluster's defaults, replaces nothing and grants no permissions.
pub(crate) const NO_OPTIONS: UploadOptions = UploadOptions {
    replicas: None,
    chunk_bytes: None,
    replace: false,
    parents: false,
    mode: AskedMode::Plain(0),
    modified_ms: None,
};

/// Returns the content of a new file without bytes, stored as `options` ask, and otherwise as `settings` say.
pub(crate) fn empty(settings: Settings, options: &UploadOptions) -> Result<Content, Refusal> {
    let replicas = options.replicas.unwrap_or(settings.replicas);
    if !replicas_fit(replicas) {
        return Err(Refusal::Replicas { asked: replicas });
    }
    let chunk_bytes = options.chunk_bytes.unwrap_or(settings.chunk_bytes);
    if !chunk_bytes_fit(chunk_bytes) {
        return Err(Refusal::ChunkBytes { asked: chunk_bytes });
    }
    Ok(Content::empty(replicas, chunk_bytes))
}

/// Creates an empty file.
pub(crate) fn create_empty(
    tx: &mut Tx<'_>,
    path: &FsPath,
    options: &UploadOptions,
    wall_ms: i64,
) -> Result<Outcome, ApplyError> {
    let content = empty(tx.world.cluster.settings, options)?;
    let ino = tx.next_ino()?;
    publish_file(tx, path, options, ino, content, wall_ms)
}

/// Begins an upload, with the first chunks on the chains of `placements`.
pub(crate) fn open(
    tx: &mut Tx<'_>,
    session: SessionId,
    path: &FsPath,
    options: &UploadOptions,
    placements: &[Vec<ServerId>],
    room: SizeHint,
) -> Result<Outcome, ApplyError> {
    let content = empty(tx.world.cluster.settings, options)?;
    check_target(tx, path, options, room)?;
    let ino = tx.next_ino()?;
    let mut upload = begin(tx, session, path, options, content);
    let chunks = open_chunks(tx, ino, &mut upload, placements)?;
    upload_targets::record(tx, ino, path, options)?;
    quotas::open(tx, ino, &upload, room, 0)?;
    insert_upload(tx, ino, options.mode.into(), upload, chunks)
}

/// Returns a new upload, which is not stored yet.
pub(crate) fn begin(
    tx: &Tx<'_>,
    session: SessionId,
    path: &FsPath,
    options: &UploadOptions,
    content: Content,
) -> Upload {
    let lease = tx.now().plus(tx.world.cluster.settings.upload_lease_ms);
    Upload {
        content,
        path: path.clone(),
        replace: options.replace,
        parents: options.parents,
        modified_ms: options.modified_ms,
        generation: UploadGeneration(1),
        session,
        lease,
        open: Vec::new(),
    }
}

/// Stores a new upload, and returns the outcome with its first chunks.
pub(crate) fn insert_upload(
    tx: &mut Tx<'_>,
    ino: Ino,
    mode: u32,
    upload: Upload,
    chunks: Vec<GrantedChunk>,
) -> Result<Outcome, ApplyError> {
    // Copies of directories have a limit of their own.
    if !upload.is_tree_copy() {
        holdings::charge_sender(tx, Held::Upload(ino))?;
    }
    let (lease, replicas, chunk_bytes) = (upload.lease, upload.content.replicas, upload.content.chunk_bytes);
    let inode = Inode::new(Body::Upload(upload), mode, 0, tx.moment());
    tx.put(&InodeKey(ino), &inode);
    tx.put(&UploadLeaseKey { deadline: lease, ino }, &KeyOnly);
    Ok(Outcome::Upload {
        upload: ino,
        generation: UploadGeneration(1),
        chunk_bytes,
        replicas,
        chunks,
    })
}

/// Opens a chunk for each chain of `placements` and adds it to the upload's open chunks.
fn open_chunks(
    tx: &mut Tx<'_>,
    ino: Ino,
    upload: &mut Upload,
    placements: &[Vec<ServerId>],
) -> Result<Vec<GrantedChunk>, ApplyError> {
    at_most(placements.len(), limits::GRANT_CHUNKS_MAX)?;
    at_most(upload.open.len() + placements.len(), OPEN_CHUNKS_MAX)?;
    let mut granted = Vec::with_capacity(placements.len());
    for chain in placements {
        let chunk = chunks::open(tx, ino, upload.content.replicas, chain)?;
        upload.open.push(chunk.chunk);
        granted.push(chunk);
    }
    Ok(granted)
}

/// Grants an upload more chunks, and gives up those that the client has `abandoned`.
pub(crate) fn grant(
    tx: &mut Tx<'_>,
    owner: Owner,
    placements: &[Vec<ServerId>],
    abandoned: &[ChunkId],
) -> Result<Outcome, ApplyError> {
    let (inode, mut upload) = owner.claim(tx)?;
    at_most(abandoned.len(), OPEN_CHUNKS_MAX)?;
    for chunk in abandoned {
        if take_open(&mut upload.open, *chunk).is_ok() {
            chunks::abandon(tx, *chunk)?;
        }
    }
    let granted = open_chunks(tx, owner.upload, &mut upload, placements)?;
    quotas::granted(tx, owner.upload, &upload)?;
    save(tx, owner, inode, upload)?;
    Ok(Outcome::Chunks(granted))
}

/// Reserves quota for an upload that is about to reach `length`.
pub(crate) fn reserve(tx: &mut Tx<'_>, owner: Owner, length: u64) -> Result<Outcome, ApplyError> {
    let (inode, upload) = owner.claim(tx)?;
    let length = quotas::extend(tx, owner.upload, &upload, end_in_file(0, length)?)?;
    save(tx, owner, inode, upload)?;
    Ok(Outcome::Reserved { length })
}

/// Stores an upload after a command of its owner, which renews its lease and adjusts its reservation.
pub(crate) fn save(tx: &mut Tx<'_>, owner: Owner, mut inode: Inode, mut upload: Upload) -> Result<(), RowsError> {
    quotas::adjust_reservation(tx, owner.upload, &upload)?;
    let was_over = upload.lease <= tx.now();
    upload.lease = tx.now().plus(tx.world.cluster.settings.upload_lease_ms);
    if was_over {
        // The lease had ended, so this is a resumable upload, whose row by deadline says how long it is kept. It
        // reserves space again until the new lease ends.
        let (deadline, ino) = (upload.lease, owner.upload);
        tx.put(&UploadLeaseKey { deadline, ino }, &KeyOnly);
    }
    inode.body = Body::Upload(upload);
    inode.since = tx.moment();
    tx.put(&InodeKey(owner.upload), &inode);
    Ok(())
}

/// Appends sealed chunks to an upload's content.
pub(crate) fn record(tx: &mut Tx<'_>, ino: Ino, upload: &mut Upload, seals: &[Seal]) -> Result<(), ApplyError> {
    at_most(seals.len(), limits::BATCH_ROWS_MAX)?;
    for seal in seals {
        append(tx, ino, &mut upload.open, &mut upload.content, seal)?;
    }
    Ok(())
}

/// Appends one sealed chunk to the file `ino`. The chunk must be one of `open`, and begin where the file ends.
pub(crate) fn append(
    tx: &mut Tx<'_>,
    ino: Ino,
    open: &mut Vec<ChunkId>,
    content: &mut Content,
    seal: &Seal,
) -> Result<(), ApplyError> {
    take_open(open, seal.chunk)?;
    check_seal(seal, content.length, content.chunk_bytes)?;
    let length = seal.length;
    let end = end_in_file(content.length, length)?;
    let degraded = chunks::seal(tx, seal, ino)?;
    let offset = content.length;
    tx.put(&ExtentKey { ino, offset }, &Extent::whole(seal, tx.moment()));
    content.crc = checksum::joined([(content.crc, offset), (Some(seal.crc), length)]);
    content.length = end;
    content.extents += 1;
    content.degraded += u64::from(degraded);
    Ok(())
}

/// Returns where `length` bytes end that begin at the offset `start`, or refuses them if no file may be so long.
pub(crate) fn end_in_file(start: u64, length: u64) -> Result<u64, Refusal> {
    let end = start.checked_add(length).filter(|end| *end <= limits::FILE_BYTES_MAX);
    end.ok_or(Refusal::FileTooLong)
}

/// Removes `chunk` from the open chunks, or refuses the command if it is none of them.
pub(super) fn take_open(open: &mut Vec<ChunkId>, chunk: ChunkId) -> Result<(), Refusal> {
    let at = open.iter().position(|open| *open == chunk);
    open.remove(at.ok_or(Refusal::ChunkNotOpen { chunk })?);
    Ok(())
}

/// Refuses a sealed chunk unless it begins at the offset `expected` and has 1 to `chunk_bytes` bytes.
fn check_seal(seal: &Seal, expected: u64, chunk_bytes: u64) -> Result<(), Refusal> {
    let Seal { chunk, length, .. } = *seal;
    let offset = seal.file_offset;
    if offset != expected {
        return Err(Refusal::SealOutOfOrder {
            chunk,
            offset,
            expected,
        });
    }
    if length == 0 || length > chunk_bytes {
        return Err(Refusal::SealLength { chunk, length });
    }
    Ok(())
}

/// Returns the length and CRC of all `seals` together. Refuses them unless they follow each other from offset 0 on.
pub(super) fn in_order(seals: &[Seal], chunk_bytes: u64) -> Result<RunningCrc, Refusal> {
    let mut whole = RunningCrc::default();
    for seal in seals {
        check_seal(seal, whole.len(), chunk_bytes)?;
        whole.append(seal.crc, seal.length);
    }
    Ok(whole)
}

/// Saves an upload after some of its chunks were taken out. A chunk pool that has no chunks left is deleted instead.
pub(super) fn save_or_delete_pool(
    tx: &mut Tx<'_>,
    owner: Owner,
    inode: Inode,
    upload: Upload,
) -> Result<(), RowsError> {
    if upload.is_chunk_pool() && upload.open.is_empty() {
        tx.delete(&InodeKey(owner.upload));
        return holdings::release(tx, Held::Upload(owner.upload));
    }
    save(tx, owner, inode, upload)
}

/// Takes a chunk out of a chunk pool, on behalf of whichever client owns that: the chunk holds records of several
/// clients, and any of them may come first.
pub(super) fn take_pool_chunk(
    tx: &mut Tx<'_>,
    stock: Ino,
    generation: UploadGeneration,
    chunk: ChunkId,
) -> Result<(), ApplyError> {
    let pool = lookup::upload(tx.rows(), stock)?.ok_or(Refusal::UploadGone { upload: stock })?;
    let owner = Owner::new(pool.session, stock, generation);
    let (inode, mut upload) = owner.claim_pool(tx)?;
    take_open(&mut upload.open, chunk)?;
    Ok(save_or_delete_pool(tx, owner, inode, upload)?)
}

/// Renews the leases of those uploads that the session still owns. Others are skipped: the next command for one of them
/// says what became of it.
pub(crate) fn renew(
    tx: &mut Tx<'_>,
    session: SessionId,
    uploads: &[(Ino, UploadGeneration)],
) -> Result<Outcome, ApplyError> {
    at_most(uploads.len(), limits::BATCH_ROWS_MAX)?;
    for (upload, generation) in uploads {
        let owner = Owner::new(session, *upload, *generation);
        if let Some((inode, upload)) = if_allowed(owner.claim_any(tx))? {
            save(tx, owner, inode, upload)?;
        }
    }
    Ok(Outcome::Done)
}
