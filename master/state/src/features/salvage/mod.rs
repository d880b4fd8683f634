//! Salvage: new files whose extents name chunks that the masters had lost. The chunks get rows for the replicas that
//! chunkservers hold already, so no byte is copied.
//!
//! The operator's tool finds the chunks and decides where they belong. This module only checks that they may be adopted.
//!
//! Invariants: a chunk is adopted once, in the same entry as the first extent that names it; no file changes unless it is
//! in the directory of unfinished files; no replica that a server was ordered to remove becomes live.

mod adoption;
pub mod lookup;
pub(crate) mod stripes;

use gabion_protocol::checksum;
use gabion_protocol::ids::Ino;
use gabion_protocol::limits::{BATCH_ROWS_MAX, BLOCK_BYTES};
use gabion_protocol::messages::master::{
    AttributeChange, FoundChunk, SALVAGE_ATTRIBUTE, SalvageStep, SalvagedExtent, UNFINISHED_DIRECTORY, UploadOptions,
};
use gabion_protocol::path::FsPath;

use crate::access::paths::Need;
use crate::chunks;
use crate::files::{changes, uploads};
use crate::namespace::symlinks::{self, FinalSymlink};
use crate::namespace::{attributes, names, targets};
use crate::store::key::{ChunkKey, Extent, ExtentKey};
use crate::store::reply::{Outcome, Refusal};
use crate::store::tx::{ApplyError, Tx, at_most, if_allowed};

/// The permission bits of a salvaged file. The original ones are lost, so only the owner may read it.
const MODE: u32 = 0o600;
/// The permission bits of the directories above salvaged files, whose names may have been private too.
const DIRECTORY_MODE: u32 = 0o700;
/// Most steps in a command: one for a file, and one for the chunks that have no place in it.
const STEPS_MAX: usize = 2;

/// Carries out all steps, or none of them.
pub(crate) fn run(tx: &mut Tx<'_>, steps: &[SalvageStep], wall_ms: i64) -> Result<Outcome, ApplyError> {
    at_most(steps.len(), STEPS_MAX)?;
    for step in steps {
        at_most(step.extents.len().max(step.chunks.len()), BATCH_ROWS_MAX)?;
        let file = match step.start {
            0 => create(tx, step, wall_ms)?,
            _ => unfinished(tx, step)?,
        };
        extend(tx, file, step, step.modified_ms.unwrap_or(wall_ms))?;
        if let Some(to) = &step.move_to {
            let above = to.parent_and_name().ok_or(Refusal::Root)?.0;
            make_private_parents(tx, to, wall_ms)?;
            names::mkdir(tx, &above, true, 0o755, wall_ms)?;
            names::rename(tx, &step.path, to, false)?;
        }
    }
    Ok(Outcome::Done)
}

/// Creates the missing directories above `path`. Until the upgrade is finished, the caller creates them with the mode 755.
fn make_private_parents(tx: &mut Tx<'_>, path: &FsPath, wall_ms: i64) -> Result<(), ApplyError> {
    if tx.is_upgraded()
        && let Some((above, _)) = path.parent_and_name()
        && if_allowed(names::find(tx.rows(), &above))?.is_none()
    {
        make_private_parents(tx, &above, wall_ms)?;
        names::mkdir(tx, &above, true, DIRECTORY_MODE, wall_ms)?;
    }
    Ok(())
}

/// Creates the empty file of a first step.
fn create(tx: &mut Tx<'_>, step: &SalvageStep, wall_ms: i64) -> Result<Ino, ApplyError> {
    make_private_parents(tx, &step.path, wall_ms)?;
    let options = UploadOptions {
        replicas: Some(step.replicas),
        parents: true,
        mode: MODE.into(),
        ..uploads::NO_OPTIONS
    };
    let content = uploads::empty(tx.world.cluster.settings, &options)?;
    let file = tx.next_ino()?;
    targets::publish_file(tx, &step.path, &options, file, content, wall_ms)?;
    if !step.notes.is_empty() {
        let notes = AttributeChange::Set {
            name: SALVAGE_ATTRIBUTE.to_owned(),
            value: step.notes.clone().into_bytes(),
        };
        attributes::change_of(tx, &step.path, file, &[notes], &[])?;
    }
    Ok(file)
}

/// Returns the file that a later step continues. Refuses the step unless the file is as the previous step left it.
fn unfinished(tx: &Tx<'_>, step: &SalvageStep) -> Result<Ino, ApplyError> {
    let path = symlinks::resolve_writable(tx.rows(), &step.path, FinalSymlink::Keep, Need::WRITE)?;
    let file = names::find(tx.rows(), &path)?.ino;
    let content = names::reachable(tx, file)?;
    if path.names().nth_back(1) != Some(UNFINISHED_DIRECTORY) || content.length != step.start {
        return Err(Refusal::Exists { path }.into());
    }
    Ok(file)
}

/// Adopts the chunks of a step, and adds its extents to the end of `file`.
fn extend(tx: &mut Tx<'_>, file: Ino, step: &SalvageStep, modified_ms: i64) -> Result<(), ApplyError> {
    let content = names::reachable(tx, file)?;
    tx.hooks().before_write(tx, file, &[])?;
    uploads::end_in_file(step.end, 0)?;
    let mut degraded = 0;
    for found in &step.chunks {
        if step.extents.iter().all(|extent| extent.chunk != found.chunk) {
            return Err(Refusal::Ranges.into());
        }
        degraded += u64::from(adopt(tx, found, file, content.replicas)?);
    }
    let (mut end, mut crc, mut stored, mut longest) = (step.start, content.crc, 0, 0);
    let zeros = |length| (Some(checksum::zeros(length)), length);
    for salvaged in &step.extents {
        let gap = salvaged.offset.checked_sub(end).ok_or(Refusal::Ranges)?;
        let extent = reference(tx, salvaged)?;
        tx.put(&ExtentKey::at(file, salvaged.offset), &extent);
        let next = uploads::end_in_file(salvaged.offset, extent.length)?;
        crc = checksum::joined([(crc, end), zeros(gap), (extent.crc, extent.length)]);
        (end, stored, longest) = (next, stored + extent.length, extent.length.max(longest));
    }
    let gap = step.end.checked_sub(end).ok_or(Refusal::Ranges)?;
    changes::update(tx, file, modified_ms, (stored, 0), |content| {
        content.crc = checksum::joined([(crc, end), zeros(gap)]);
        content.length = step.end;
        content.extents += step.extents.len() as u64;
        content.degraded += degraded;
        content.chunk_bytes = content.chunk_bytes.max(longest.next_multiple_of(BLOCK_BYTES as u64));
    })?;
    Ok(())
}

/// Adds a reference to the chunk of an extent, and returns the extent's row. A garbage chunk becomes sealed again.
fn reference(tx: &mut Tx<'_>, extent: &SalvagedExtent) -> Result<Extent, ApplyError> {
    let chunk = extent.chunk;
    let row = tx
        .get(&ChunkKey(chunk))?
        .filter(|row| row.has_data() && !row.is_shard());
    let row = row.ok_or(Refusal::NotSalvageable { chunk })?;
    if extent.length == 0 || extent.chunk_offset.saturating_add(extent.length) > row.length {
        return Err(Refusal::Ranges.into());
    }
    chunks::add_reference(tx, chunk)?;
    Ok(Extent {
        chunk,
        chunk_offset: extent.chunk_offset,
        length: extent.length,
        crc: (extent.length == row.length).then_some(row.crc),
        since: tx.moment(),
    })
}

/// Stores a lost chunk as a sealed chunk of `file`, still without references. Returns whether it is degraded.
fn adopt(tx: &mut Tx<'_>, found: &FoundChunk, file: Ino, wanted: u8) -> Result<bool, ApplyError> {
    let chunk = found.chunk;
    let (old, mut row) = adoption::rows(tx, found, file, wanted)?;
    if let Some(stripe) = &found.stripe {
        stripes::attach(tx, chunk, &mut row, stripe, !found.replicas.is_empty())?;
    }
    if !row.has_data() {
        return Err(Refusal::NotSalvageable { chunk }.into());
    }
    chunks::store(tx, chunk, old.as_ref(), Some(&row))?;
    Ok(row.is_degraded())
}
