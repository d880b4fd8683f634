//! Recovery at a start: compares records and files, and deletes nothing.
//!
//! After a crash there may be open records without a file (it was not created yet), files without a record (it was not committed
//! yet) and open chunks whose writers are gone. All are kept until a master orders them dropped. A sealed record whose file is
//! gone or has another length is damage, never absence.
//!
//! Each file costs a spinning disk a seek. So a disk with many files is compared only after the start, while it serves
//! (`checks::files`). The same holds for a disk with many small chunks, whose records the start does not read, and for one
//! whose log has lost some.

use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::sync::Arc;

use gabion_protocol::ChunkId;
use gabion_protocol::buffer::Pool;

use super::parallel::ProgressCounter;
use crate::storage::checks::disk_inventory::DiskInventory;
use crate::storage::checks::reread::{check_file, damage_in};
use crate::storage::chunks::data_dirs::{DATA, chunk_path, data_dir, for_each_file, open_data_dirs};
use crate::storage::disks::durable::sync_parent;
use crate::storage::disks::reserve_file::ReserveFile;
use crate::storage::disks::space::first_hole;
use crate::storage::error::{DiskError, index_error};
use crate::storage::index::record::{Record, State};
use crate::storage::index::{Index, database, rebuild};
use crate::storage::log;
use crate::storage::scheduler::Scheduler;

/// Most files of one disk that a start compares with their records: a few seconds on a spinning disk.
pub(in crate::storage) const FILES_AT_START_MAX: usize = 1000;

/// What a start found on one disk.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Recovered {
    /// Number of records.
    pub chunks: u64,
    /// Number of open chunks among them: their writers are gone.
    pub open: u64,
    /// Number of files without a record.
    pub orphans: u64,
    /// Number of files in the data directories whose names are no chunk ids.
    pub strangers: u64,
    /// Sealed chunks whose file is gone or has another length, with what is wrong.
    pub damaged: Vec<(ChunkId, Record, String)>,
    /// Whether the disk has too many files or records to check at the start, or its log has lost chunks. No orphans, strangers
    /// or damage are known then.
    pub has_unchecked_files: bool,
}

/// Opens the index of the disk in `dir` as [`Index::open`] does, and compares it with the files. A damaged index is rebuilt.
pub(in crate::storage) fn open_index(
    dir: &Path,
    make: bool,
    kept: &Arc<ReserveFile>,
    scheduler: &Arc<Scheduler>,
    pulse: &ProgressCounter,
) -> Result<(Index, DiskInventory, Recovered), DiskError> {
    let open = || {
        let (index, holdings) = (
            Index::open(dir, make, kept, scheduler, pulse)?,
            DiskInventory::default(),
        );
        pulse.tick();
        // The records name files, and RocksDB creates its own files for everybody to read.
        if let Err(error) = std::fs::set_permissions(dir.join(database::DIR_NAME), PermissionsExt::from_mode(0o700)) {
            tracing::warn!(dir = %dir.display(), %error, "cannot make the index private");
        }
        let recovered = recover(dir, &index, &holdings, pulse)?;
        Ok((index, holdings, recovered))
    };
    rebuild::finish(dir)?;
    if !make {
        create_missing_dirs(dir)?;
    }
    match open() {
        Err(error @ DiskError::IndexDamaged { .. }) => {
            tracing::error!(%error, "found a damaged index at startup");
            rebuild::rebuild(dir, pulse)?;
            open()
        }
        opened => opened,
    }
}

/// Creates the directories that the disk in `dir` has lost. Their former contents then count as damage, like any missing file.
fn create_missing_dirs(dir: &Path) -> Result<(), DiskError> {
    let tops = [database::DIR_NAME, log::DIR_NAME, DATA].map(|name| dir.join(name));
    for path in tops.into_iter().chain((0..=u8::MAX).map(|low| data_dir(dir, low))) {
        if !path.try_exists().map_err(|e| DiskError::io("stat", &path, e))? {
            tracing::error!(path = %path.display(), "a directory is missing; creating an empty one");
            std::fs::create_dir(&path).map_err(|e| DiskError::io("create", &path, e))?;
            sync_parent(&path)?;
        }
    }
    Ok(())
}

/// Compares the index and the files of the disk in `dir`, and adds the records to `holdings`.
///
/// # Errors
/// [`DiskError::IndexDamaged`] if a record does not decode; any error of reading the index or the directories.
fn recover(
    dir: &Path,
    index: &Index,
    holdings: &DiskInventory,
    pulse: &ProgressCounter,
) -> Result<Recovered, DiskError> {
    let (mut found, mut files) = (Recovered::default(), Vec::new());
    let has_read_records = index.for_each_summary(|chunk, summary| {
        found.chunks += 1;
        pulse.tick();
        holdings.found(chunk, summary);
        found.open += u64::from(summary.state == State::Open);
        if summary.has_sealed_file() && files.len() <= FILES_AT_START_MAX {
            files.push(chunk);
        }
    })?;
    if index.lost_blobs > 0 {
        let (dir, chunks) = (dir.display(), index.lost_blobs);
        tracing::error!(%dir, chunks, "small chunks may be lost, because a log segment is missing or incomplete");
    }
    if files.len() > FILES_AT_START_MAX || !has_read_records || index.lost_blobs > 0 {
        found.has_unchecked_files = true;
        // A disk whose directories cannot be read must stay out of service, instead of reporting all its replicas as damaged.
        return open_data_dirs(dir, || pulse.tick()).map(|()| found);
    }
    for chunk in files {
        pulse.tick();
        let missing = || index_error(dir, format!("the record of chunk {chunk} is missing"));
        let record = index.record(chunk)?.ok_or_else(missing)?;
        let damage = file_damage(dir, chunk, &record);
        found.damaged.extend(damage.map(|what| (chunk, record, what)));
    }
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

/// Compares the file of a sealed chunk with its record, and returns what is wrong with it. Only a file with holes is read.
pub(in crate::storage) fn file_damage(dir: &Path, chunk: ChunkId, record: &Record) -> Option<String> {
    let path = chunk_path(dir, chunk);
    match std::fs::metadata(&path) {
        Ok(meta) if meta.len() == record.length => {
            first_hole(&path, &meta)?;
            damage_in(check_file(path, record, &Pool::new(0)).ok()?)
        }
        Ok(meta) => Some(format!(
            "the chunk file has {} bytes instead of {}",
            meta.len(),
            record.length
        )),
        Err(e) => Some(format!("cannot stat the chunk file: {e}")),
    }
}
