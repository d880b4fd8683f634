//! Copies a range of one file into an existing file by reference, for `copy_file_range`.
//!
//! The target gets extents that name the source's chunks. Sealed chunks never change, so later writes to one file do not show in
//! the other. Holes in the range become holes in the target.

use gabion_protocol::checksum::{self, RunningCrc};
use gabion_protocol::ids::Ino;
use gabion_protocol::limits::BATCH_ROWS_MAX;
use gabion_protocol::messages::master::SharedRange;

use crate::chunks;
use crate::files::{changes, uploads, write_leases};
use crate::history::{self, lookup};
use crate::namespace::names;
use crate::namespace::symlinks::{self, FinalSymlink};
use crate::read::{self, Place};
use crate::store::key::{self, Content, Extent, ExtentKey, Key as _};
use crate::store::reply::Refusal;
use crate::store::rows::RowsError;
use crate::store::tx::{ApplyError, Tx};

/// Replaces bytes of `file` with `range`, or with its beginning, and returns how many. That is 0 only if the range is empty or
/// begins at or after the end of its source.
pub(crate) fn share(
    tx: &mut Tx<'_>,
    file: Ino,
    range: &SharedRange,
    no_symlinks: bool,
    wall_ms: i64,
) -> Result<u64, ApplyError> {
    write_leases::check(tx, file, None)?;
    let old = names::reachable(tx, file)?;
    let (source, content) = source(tx, range, no_symlinks)?;
    // A file has one number of replicas for all its chunks.
    if content.replicas != old.replicas {
        return Err(Refusal::ReplicaCountsDiffer {
            path: range.source.path.clone(),
            replicas: content.replicas,
            others: old.replicas,
        }
        .into());
    }
    let asked = range.length.min(content.length.saturating_sub(range.source_offset));
    if asked == 0 {
        return Ok(0);
    }
    let (pieces, length) = pieces(tx, &source, range.source_offset, asked)?;
    let (start, end) = (range.offset, uploads::end_in_file(range.offset, length)?);
    crate::namespace::trash_rule::before_write(tx, file, &[(start, end)])?;
    // The references come first, because the range that is cleared may hold the only other ones.
    for (_, extent) in &pieces {
        chunks::add_reference(tx, extent.chunk)?;
    }
    let cleared = changes::clear(tx, file, start, end.min(old.length))?;
    for (offset, extent) in &pieces {
        tx.put(&ExtentKey::at(file, start + offset), extent);
    }
    let stored = pieces.iter().map(|(_, extent)| extent.length).sum();
    changes::update(tx, file, wall_ms, (stored, cleared.bytes), |target| {
        target.crc = crc(&pieces, length).and_then(|new| changes::crc_after(target, start, new));
        target.length = target.length.max(end);
        target.extents = target.extents + cleared.added + pieces.len() as u64 - cleared.removed;
        target.chunk_bytes = target.chunk_bytes.max(content.chunk_bytes);
    })?;
    Ok(length)
}

/// Returns the source of `range`, which the sender must be allowed to read.
fn source(tx: &Tx<'_>, range: &SharedRange, no_symlinks: bool) -> Result<(Place, Content), ApplyError> {
    let (base, path) = (range.source.base, &range.source.path);
    if no_symlinks && !path.is_root() {
        symlinks::refuse_any(
            tx.rows(),
            &names::absolute(tx.rows(), base, path)?,
            FinalSymlink::Follow,
        )?;
    }
    let place = read::open(tx.rows(), Some(base), path)?.place;
    let (ino, generation) = range.expected;
    if place.ino != ino || generation.is_some_and(|generation| generation != place.inode.generation) {
        return Err(Refusal::SourceChanged { path: path.clone() }.into());
    }
    match place.inode.file() {
        Some(content) => Ok((place, content)),
        None => Err(Refusal::IsDirectory { path: path.clone() }.into()),
    }
}

/// Returns the extents that hold `length` bytes of `source` from the offset `from` on, with offsets that count from there. If
/// they are too many, it returns those of fewer bytes. The second value is the number of bytes that they stand for.
fn pieces(tx: &Tx<'_>, source: &Place, from: u64, length: u64) -> Result<(Vec<(u64, Extent)>, u64), RowsError> {
    let at = |offset| ExtentKey::at(source.ino, offset).encode();
    let mut to = from + length;
    let mut found = history::scan::<ExtentKey>(tx.rows(), &at(from), &at(to), BATCH_ROWS_MAX + 1, source.at)?;
    let first = lookup::extent_before(tx.rows(), source.ino, source.at, from)?;
    found.splice(..0, first.filter(|(row, extent)| row.offset + extent.length > from));
    if let Some((row, _)) = found.get(BATCH_ROWS_MAX) {
        to = row.offset;
    }
    key::cut(&mut found, BATCH_ROWS_MAX);
    let since = tx.moment();
    let pieces = found.into_iter().map(|(row, extent)| {
        let (start, end) = (row.offset.max(from), (row.offset + extent.length).min(to));
        let piece = match end - start == extent.length {
            true => Extent { since, ..extent },
            false => extent.part(start - row.offset, end - start, since),
        };
        (start - from, piece)
    });
    Ok((pieces.collect(), to - from))
}

/// Returns the CRC of `length` bytes that consist of `pieces` and holes, if that of every piece is known.
fn crc(pieces: &[(u64, Extent)], length: u64) -> Option<RunningCrc> {
    let zeros_until = |whole: RunningCrc, end: u64| whole.with(checksum::zeros(end - whole.len()), end - whole.len());
    let mut whole = RunningCrc::default();
    for (offset, extent) in pieces {
        whole = zeros_until(whole, *offset).with(extent.crc?, extent.length);
    }
    Some(zeros_until(whole, length))
}
