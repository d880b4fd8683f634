//! Recovery at a start: compares records and files, and deletes nothing.
//!
//! After a crash there may be open records without a file (it was not created yet), files without a record (it was not committed
//! yet) and open chunks whose writers are gone. All are kept until a master orders them dropped. A sealed record whose file is
//! gone or has another length is damage, never absence.

use std::path::Path;

use gabion_protocol::ChunkId;

use super::parallel::ProgressCounter;
use crate::storage::checks::disk_inventory::DiskInventory;
use crate::storage::chunks::data_dirs::{chunk_path, for_each_file};
use crate::storage::error::DiskError;
use crate::storage::index::Index;
use crate::storage::index::record::{Place, Record, State};

/// What a start found on one disk.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Recovered {
    /// Number of records.
    pub chunks: u64,
    /// Bytes of the sealed chunks among them.
    pub sealed_bytes: u64,
    /// Number of open chunks among them: their writers are gone.
    pub open: u64,
    /// Number of files without a record.
    pub orphans: u64,
    /// Number of files in the data directories whose names are no chunk ids.
    pub strangers: u64,
    /// Sealed chunks whose file is gone or has another length, with what is wrong.
    pub damaged: Vec<(ChunkId, Record, String)>,
}

/// Compares the index and the files of the disk in `dir`, and adds the records to `holdings`.
///
/// # Errors
/// [`DiskError::Index`] if a record does not decode; any error of reading the index or the directories.
pub(in crate::storage) fn recover(
    dir: &Path,
    index: &Index,
    holdings: &DiskInventory,
    pulse: &ProgressCounter,
) -> Result<Recovered, DiskError> {
    let mut found = Recovered::default();
    index.records_from(None, |chunk, record| {
        found.chunks += 1;
        pulse.tick();
        holdings.found(chunk, &record);
        see_record(dir, chunk, record, &mut found);
        true
    })?;
    for_each_file(dir, |chunk, name| {
        pulse.tick();
        match chunk {
            Some(chunk) if index.record(chunk)?.is_some() => {}
            Some(_) => found.orphans += 1,
            None => {
                tracing::warn!(name = %name.display(), "ignoring unexpected file in the chunk directory");
                found.strangers += 1;
            }
        }
        Ok(())
    })?;
    Ok(found)
}

/// Counts a record, and compares that of a sealed large chunk with its file.
fn see_record(dir: &Path, chunk: ChunkId, record: Record, found: &mut Recovered) {
    if record.state == State::Sealed {
        found.sealed_bytes += record.length;
    }
    match (record.state, record.place) {
        (State::Open, _) => found.open += 1,
        (State::Sealed, Place::File) => {
            let what = match std::fs::metadata(chunk_path(dir, chunk)) {
                Ok(meta) if meta.len() == record.length => return,
                Ok(meta) => format!("the chunk file has {} bytes instead of {}", meta.len(), record.length),
                Err(e) => format!("cannot stat the chunk file: {e}"),
            };
            found.damaged.push((chunk, record, what));
        }
        (State::Sealed, Place::Blob) | (State::SetAside, _) => {}
    }
}
