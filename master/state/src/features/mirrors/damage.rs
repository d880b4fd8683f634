//! Lists the data that a mirror's snapshot has lost, and replaces it with the other end's copy.
//!
//! A repair changes no byte of any file, so it rewrites the extents in place, and snapshots are repaired too. It could therefore
//! defeat a lock. That is why it accepts only data whose replicas are all damaged or on retired chunkservers, and compares the checksum.

use std::collections::BTreeSet;

use gabion_protocol::ids::{Ino, ServerId, SessionId};
use gabion_protocol::messages::encode;
use gabion_protocol::messages::master::Seal;
use gabion_protocol::messages::master::mirrors::{
    DamagePage, DamagedRange, LostExtent, MirrorEnd, MirrorSnapshot, MirrorState, REPAIRED_COPIES_MAX, Replacement,
};

use super::changes::Budget;
use super::ends;
use crate::chunks::{self, chunk_lookup};
use crate::features::mirror_guard;
use crate::features::recovery::is_readable;
use crate::files::ranges;
use crate::history;
use crate::store::invocation::Purpose;
use crate::store::key::{
    self, Body, ChunkKey, Extent, ExtentKey, HistoryKey, InodeKey, Key as _, Kind, OldValue, Revision, Value as _,
};
use crate::store::reply::{MirrorRefusal, Refusal};
use crate::store::rows::{Rows, RowsError};
use crate::store::tx::{ApplyError, Tx, at_most};

/// The most live extents, and the most old ones, that one repair examines **[format]**.
const EXTENTS_MAX: usize = 10_000;

/// The extents that are examined for one page of lost ones. Even if all are lost, they fit a message.
const PAGE_EXTENTS: usize = 4000;

/// Tells whether a chunkserver can be expected to answer.
pub type Answers<'a> = dyn Fn(ServerId) -> bool + 'a;

/// Returns the chunkservers that have not been replaced by one with empty disks.
fn unretired(rows: &dyn Rows) -> Result<BTreeSet<ServerId>, RowsError> {
    let all = chunk_lookup::servers(rows)?.into_iter();
    Ok(all.filter(|(_, server)| !server.retired).map(|(id, _)| id).collect())
}

/// Returns whether `extent` may be replaced. The disks of a retired chunkserver can return, so its replica is given up only for data
/// whose checksum can be compared.
fn is_lost(rows: &dyn Rows, unretired: &BTreeSet<ServerId>, extent: &Extent) -> Result<bool, RowsError> {
    let counts = |server| extent.crc.is_none() || unretired.contains(&server);
    Ok(!is_readable(rows, &counts, extent.chunk)?)
}

/// Returns a page of the ranges in `snapshot` that no chunkserver which `answers` can serve. No index leads from a chunk to its
/// files, so this examines all extents of the cluster. Pass `None` if no chunk is missing.
///
/// # Errors
/// A refusal if the end does not have the snapshot, or if the key may not copy from it.
pub fn page(
    rows: &dyn Rows,
    (end, snapshot): (MirrorEnd, &MirrorSnapshot),
    after: Option<(Ino, u64)>,
    mut left: Budget,
    answers: Option<&Answers<'_>>,
) -> Result<DamagePage, ApplyError> {
    ends::require_snapshot(&ends::find_for_peer(rows, end)?.state, snapshot)?;
    let Some(answers) = answers else {
        return Ok(DamagePage::default());
    };
    let (at, unretired) = (Revision(snapshot.revision), unretired(rows)?);
    let from = after.map_or_else(
        || ExtentKey::ALL.to_vec(),
        |(file, offset)| key::after(&ExtentKey::at(file, offset)),
    );
    let to = key::prefix_end(ExtentKey::ALL);
    let scanned = history::scan_some::<ExtentKey>(rows, &from, &to, left.rows, Some(at), &mut left.rows)?;
    let (mut last, mut ranges) = (
        scanned.last.map(|last| key::decode::<ExtentKey>(&last)).transpose()?,
        Vec::new(),
    );
    for (row, extent) in scanned.found {
        if !is_readable(rows, answers, extent.chunk)?
            && let Some(inode) = history::get(rows, &InodeKey(row.ino), Some(at))?
            && let Some(content) = inode.file()
            && let Some(path) = ends::path_within(rows, end.root, &inode, at)?
        {
            let range = DamagedRange {
                path,
                file: row.ino,
                offset: row.offset,
                length: extent.length,
                replicas: key::require(rows, &ChunkKey(extent.chunk))?.wanted,
                chunk_bytes: content.chunk_bytes,
                is_lost: is_lost(rows, &unretired, &extent)?,
            };
            left.bytes = left.bytes.saturating_sub(encode(&range).len());
            ranges.push(range);
            if left.bytes == 0 {
                last = Some(row);
                break;
            }
        }
    }
    let next = last.map(|row| (row.ino, row.offset));
    Ok(DamagePage { ranges, next })
}

/// Returns whether `file` is in the directory `root` of an end with this `state`, now or in one of its snapshots.
fn belongs_to(rows: &dyn Rows, (root, state): (Ino, &MirrorState), file: Ino) -> Result<bool, RowsError> {
    let revisions = state.snapshots().map(|snapshot| Some(Revision(snapshot.revision)));
    for at in revisions.chain([None]) {
        if mirror_guard::any_within_as_of(rows, vec![file], &[root].into(), at)? {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Returns a page of the lost extents of the files of `end`, and the row after which the next one begins. It examines the live extents
/// of the cluster, and then those in history.
///
/// # Errors
/// A refusal if the key does not manage the end.
pub fn lost_extents(
    rows: &dyn Rows,
    end: MirrorEnd,
    after: Option<&[u8]>,
) -> Result<(Vec<LostExtent>, Option<Vec<u8>>), ApplyError> {
    let (state, unretired, old) = (ends::find(rows, end)?.state, unretired(rows)?, HistoryKey::extents());
    let is_old = after.is_some_and(|after| *after >= *old);
    let all = if is_old { &old[..] } else { ExtentKey::ALL };
    let from = after
        .map(|after| [after, &[0]].concat())
        .unwrap_or_default()
        .max(all.to_vec());
    let (page, mut found) = (
        rows.scan(&from, &key::prefix_end(all).max(from.clone()), PAGE_EXTENTS)?,
        Vec::new(),
    );
    let next = page.get(PAGE_EXTENTS - 1).map(|(last, _)| last.clone());
    for (mut row, mut value) in page {
        if is_old {
            value = OldValue::decode(&value).map_err(|why| key::corrupt(&row, why))?.value;
            row = key::decode::<HistoryKey>(&row)?.key;
        }
        let extent = Extent::decode(&value).map_err(|why| key::corrupt(&row, why))?;
        let ExtentKey { ino: file, offset } = key::decode(&row)?;
        if is_lost(rows, &unretired, &extent)? && belongs_to(rows, (end.root, &state), file)? {
            found.push(LostExtent {
                chunk: extent.chunk,
                chunk_offset: extent.chunk_offset,
                file,
                offset,
            });
        }
    }
    Ok((found, next.or_else(|| (!is_old).then_some(old))))
}

/// Replaces a lost extent of the end at `root`. Every live or old extent of the file that is a part of it is replaced too, and so are
/// those that `copies` names by their file and their offset.
pub(super) fn repair(
    tx: &mut Tx<'_>,
    session: SessionId,
    (root, state): (Ino, &MirrorState),
    Replacement {
        snapshot,
        file,
        offset,
        chunk,
    }: &Replacement,
    copies: &[(Ino, u64)],
) -> Result<(), ApplyError> {
    at_most(copies.len(), REPAIRED_COPIES_MAX)?;
    ends::require_snapshot(state, snapshot)?;
    let (file, at, seal) = (*file, Some(Revision(snapshot.revision)), &chunk.seal);
    let is_inside = mirror_guard::any_within_as_of(tx.rows(), vec![file], &[root].into(), at)?;
    let lost = history::get(tx.rows(), &ExtentKey::at(file, *offset), at)?;
    let lost = lost.filter(|_| is_inside).ok_or(Refusal::FileGone { file })?;
    if !is_lost(tx.rows(), &unretired(tx.rows())?, &lost)? {
        return Err(MirrorRefusal::NotLost.into());
    }
    if seal.length != lost.length || lost.crc.is_some_and(|crc| crc != seal.crc) {
        return Err(MirrorRefusal::Differs.into());
    }
    let replicas = tx.require(&ChunkKey(lost.chunk))?.wanted;
    if ranges::take_chunk(tx, session, (file, replicas), chunk)?
        && let Some(mut inode) = tx.get(&InodeKey(file))?
        && let Body::File(content) = &mut inode.body
    {
        content.degraded += 1;
        tx.put(&InodeKey(file), &inode);
    }

    tx.command.purpose = Purpose::Repair;
    redirect_range(tx, file, [*offset, offset + lost.length], &lost, seal)?;
    for &(copy, offset) in copies {
        // The sender manages only this directory, and a checksum would not stop it from forging the data of other files.
        if belongs_to(tx.base(), (root, state), copy)? {
            redirect_range(tx, copy, [offset, offset.saturating_add(1)], &lost, seal)?;
        }
    }
    // The seal has counted a reference of its own.
    Ok(chunks::remove_reference(tx, seal.chunk)?)
}

/// Applies [`redirect`] to the live and the old extents of `file` that begin in `range`.
fn redirect_range(tx: &mut Tx<'_>, file: Ino, range: [u64; 2], lost: &Extent, seal: &Seal) -> Result<(), RowsError> {
    let [from, to] = range.map(|offset| ExtentKey::at(file, offset).encode());
    for (row, extent) in key::scan::<ExtentKey>(tx.rows(), &from, &to, EXTENTS_MAX)? {
        if let Some(new) = redirect(tx, extent, lost, seal)? {
            tx.put(&row, &new);
        }
    }
    let [from, to] = [from, to].map(|row| [&[Kind::History as u8], &row[..]].concat());
    for (row, mut old) in key::scan::<HistoryKey>(tx.rows(), &from, &to, EXTENTS_MAX)? {
        let extent = Extent::decode(&old.value).map_err(|why| key::corrupt(&row.key, why))?;
        if let Some(new) = redirect(tx, extent, lost, seal)? {
            old.value = new.encode();
            tx.put(&row, &old);
        }
    }
    Ok(())
}

/// Moves the reference of `extent` to the chunk of `seal` if it is a part of `lost`, and returns the extent that the caller must store.
fn redirect(tx: &mut Tx<'_>, extent: Extent, lost: &Extent, seal: &Seal) -> Result<Option<Extent>, RowsError> {
    let skip = extent.chunk_offset.checked_sub(lost.chunk_offset);
    let Some(chunk_offset) = skip.filter(|skip| extent.chunk == lost.chunk && skip + extent.length <= lost.length)
    else {
        return Ok(None);
    };
    chunks::add_reference(tx, seal.chunk)?;
    chunks::remove_reference(tx, lost.chunk)?;
    let crc = if extent.length == seal.length {
        Some(seal.crc)
    } else {
        extent.crc
    };
    Ok(Some(Extent {
        chunk: seal.chunk,
        chunk_offset,
        crc,
        ..extent
    }))
}
