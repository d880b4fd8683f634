//! Resumable uploads: they outlive their client. A client with the same identity finds the one that it left by its
//! path, and takes it over.
//!
//! Only what the masters recorded counts: the chunks sealed in file order, their length and CRC. The new owner compares
//! that with the beginning of its own bytes, and continues after it. Taking over raises the upload's generation, so
//! that the former owner, if it is still alive, is refused ([`crate::store::reply::Refusal::UploadFenced`]); the chunks that it had open are
//! given up.
//!
//! Invariants: an identity has at most one resumable upload to a path; the row exists as long as the upload does.

use gabion_protocol::ids::{Ino, SessionId, StateTime, UploadGeneration};
use gabion_protocol::keys::Identity;
use gabion_protocol::limits;
use gabion_protocol::messages::master::{SizeHint, UploadOptions};
use gabion_protocol::path::FsPath;

use super::uploads::{self, Owner};
use super::{upload_end, upload_targets};
use crate::chunks;
use crate::cluster::sessions::NO_OWNER;
use crate::namespace::{quotas, targets};
use crate::store::key::{
    self, Body, Inode, InodeKey, Key as _, KeyOnly, Resumable, ResumableKey, Upload, UploadLeaseKey,
};
use crate::store::reply::Outcome;
use crate::store::rows::{Rows, RowsError};
use crate::store::tx::{ApplyError, Tx, at_most};

/// Identities that may have a resumable upload to one path at the same time. It bounds the search.
pub(super) const OWNERS_MAX: usize = 64;

/// Takes over the upload to `path` that the identity in `terms` left, or begins a new one.
pub(crate) fn open(
    tx: &mut Tx<'_>,
    session: SessionId,
    path: &FsPath,
    options: &UploadOptions,
    terms: Resumable,
    room: SizeHint,
) -> Result<Outcome, ApplyError> {
    let content = uploads::empty(tx.world.cluster.settings, options)?;
    targets::check_target(tx, path, options, room)?;
    let rows = key::scan_prefix::<ResumableKey>(tx.rows(), &ResumableKey::prefix(path.clone()), OWNERS_MAX)?;
    let of_owner = rows.iter().find(|(_, row)| row.owner == terms.owner);
    if let Some((row, former)) = of_owner {
        let inode = tx.require(&InodeKey(row.upload))?;
        if let Body::Upload(upload) = inode.body.clone() {
            if fits(&upload, options) {
                schedule_lease_check(tx, row.upload, &upload, former);
                upload_targets::record(tx, row.upload, path, options)?;
                tx.put(row, &terms);
                return take_over(tx, session, row.upload, (inode, upload), options, room);
            }
            // It is stored in another way than the client asks for, so that nothing of it can be used.
            upload_end::end(tx, row.upload, inode, upload)?;
        }
    } else {
        at_most(rows.len() + 1, OWNERS_MAX)?;
    }
    let ino = tx.next_ino()?;
    let upload = uploads::begin(tx, session, path, options, content);
    upload_targets::record(tx, ino, path, options)?;
    quotas::open(tx, ino, &upload, room, 0)?;
    tx.put(&row(ino, &upload), &terms);
    uploads::insert_upload(tx, ino, options.mode.into(), upload, Vec::new())?;
    Ok(answer(ino, UploadGeneration(1), &content))
}

/// Returns whether the upload is stored as `options` ask; what they leave open fits.
fn fits(upload: &Upload, options: &UploadOptions) -> bool {
    options
        .replicas
        .is_none_or(|replicas| replicas == upload.content.replicas)
        && options
            .chunk_bytes
            .is_none_or(|bytes| bytes == upload.content.chunk_bytes)
}

/// Makes `session` the owner of an upload, and returns what is recorded of it.
fn take_over(
    tx: &mut Tx<'_>,
    session: SessionId,
    ino: Ino,
    (mut inode, mut upload): (Inode, Upload),
    options: &UploadOptions,
    room: SizeHint,
) -> Result<Outcome, ApplyError> {
    fence(tx, &mut upload)?;
    upload.session = session;
    upload.replace = options.replace;
    upload.parents = options.parents;
    upload.modified_ms = options.modified_ms;
    inode.mode = options.mode.into();
    let (generation, content) = (upload.generation, upload.content);
    quotas::open(tx, ino, &upload, room, 0)?;
    uploads::save(tx, Owner::new(session, ino, generation), inode, upload)?;
    Ok(answer(ino, generation, &content))
}

/// Moves the row by deadline of an upload whose lease has ended. The row says how long the upload is kept; the new
/// owner has a lease again, which is to be checked when it ends.
fn schedule_lease_check(tx: &mut Tx<'_>, ino: Ino, upload: &Upload, former: &Resumable) {
    if upload.lease > tx.now() {
        return;
    }
    let deadline = upload.lease.plus(former.keep_ms);
    tx.delete(&UploadLeaseKey { deadline, ino });
    let deadline = tx.now().plus(tx.world.cluster.settings.upload_lease_ms);
    tx.put(&UploadLeaseKey { deadline, ino }, &KeyOnly);
}

/// Makes an upload one that no client owns: commands of its former owner are refused, and its open chunks are given up.
fn fence(tx: &mut Tx<'_>, upload: &mut Upload) -> Result<(), RowsError> {
    for chunk in std::mem::take(&mut upload.open) {
        chunks::fence(tx, chunk)?;
    }
    upload.generation = UploadGeneration(upload.generation.0.saturating_add(1));
    upload.session = NO_OWNER;
    Ok(())
}

/// Returns the outcome of a command that began an upload or took it over.
fn answer(upload: Ino, generation: UploadGeneration, content: &key::Content) -> Outcome {
    Outcome::Resumed {
        upload,
        generation,
        chunk_bytes: content.chunk_bytes,
        replicas: content.replicas,
        length: content.length,
        crc: content.crc.unwrap_or(0),
    }
}

/// Returns the state time until which an upload is kept after its lease has ended; `None` if it cannot be resumed.
pub(super) fn kept_until(rows: &dyn Rows, ino: Ino, upload: &Upload) -> Result<Option<StateTime>, RowsError> {
    let row = key::get(rows, &row(ino, upload))?;
    Ok(row.map(|terms| upload.lease.plus(terms.keep_ms)))
}

/// Handles the end of the lease of an upload that is kept: no client owns it until it is taken over, and it reserves no
/// space.
pub(super) fn detach_owner(tx: &mut Tx<'_>, ino: Ino, mut inode: Inode, mut upload: Upload) -> Result<(), RowsError> {
    quotas::release(tx, ino)?;
    if upload.open.is_empty() {
        return Ok(());
    }
    fence(tx, &mut upload)?;
    inode.body = Body::Upload(upload);
    inode.since = tx.moment();
    tx.put(&InodeKey(ino), &inode);
    Ok(())
}

/// Deletes the [`Resumable`] row of an upload that has become a file, or was given up.
pub(crate) fn forget(tx: &mut Tx<'_>, ino: Ino, upload: &Upload) -> Result<(), RowsError> {
    if !upload.is_chunk_pool() {
        tx.remove(&row(ino, upload))?;
    }
    Ok(())
}

/// Returns the key of an upload's [`Resumable`] row.
fn row(upload: Ino, state: &Upload) -> ResumableKey {
    ResumableKey {
        path: state.path.clone(),
        upload,
    }
}

/// Returns who may resume an upload and how long it is kept: `keep_ms`, but no longer than the limit.
pub(crate) fn terms(owner: &Identity, keep_ms: u64) -> Resumable {
    Resumable {
        owner: owner.clone(),
        keep_ms: keep_ms.min(limits::RESUME_MS_MAX),
    }
}
