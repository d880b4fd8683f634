//! Proves that a backup can be restored, in memory that does not grow with the number of files.
//!
//! It checks every file against the manifest, opens the database as a master would, and decodes every row. It also follows the
//! references that lead from a name to its bytes: from entries to inodes, from extents to chunks, and from chunks to shards and servers.

use std::collections::BTreeSet;
use std::fs::File;
use std::path::Path;
use std::sync::Arc;

use gabion_protocol::backup::{BackupDirectory, Manifest};
use gabion_protocol::error::WireError;
use gabion_protocol::ids::ServerId;
use gabion_protocol::keys::hex;
use tempfile::TempDir;

use super::error::Failed;
use gabion_raft::store::StoreError;
use gabion_raft::store::memory::{Memory, MemoryLimits};
use gabion_raft::store::state_db::{StateDb, View};
use gabion_state::check::row_decodes;
use gabion_state::key::{self, Chunk, ChunkKey, Dentry, Extent, InodeKey, Kind, Stripe, Value as _};
use gabion_state::rows::{Rows, RowsError};
use gabion_state::{level, read};

/// What an intact backup contains.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Contents {
    /// Number of rows.
    pub rows: u64,
    /// Number of files.
    pub files: u64,
    /// Number of directories.
    pub directories: u64,
    /// Bytes of all files.
    pub bytes: u64,
}

/// Verifies the backup that `manifest` describes. It changes nothing in `directory`.
///
/// # Errors
/// The first defect that is found; [`gabion_protocol::ErrorCode::Corrupt`] if the backup is damaged.
pub fn backup(directory: &BackupDirectory, manifest: &Manifest) -> Result<Contents, WireError> {
    let verify = || {
        let opened = OpenBackup::new(directory, manifest, &Memory::new(MemoryLimits::default()))?;
        Ok::<_, Failed>(rows(&opened.db.view())?)
    };
    verify().map_err(|failed| failed.0)
}

/// The rows of a backup whose files match its manifest, opened for reading where they lie.
#[derive(Debug)]
pub(super) struct OpenBackup {
    pub(super) db: Arc<StateDb>,
    /// Symlinks that give the files the names which RocksDB expects.
    _names: TempDir,
    _lock: Option<File>,
}

impl OpenBackup {
    pub(super) fn new(directory: &BackupDirectory, manifest: &Manifest, memory: &Memory) -> Result<Self, Failed> {
        let lock = directory.lock_for_reading();
        let names = tempfile::tempdir().map_err(StoreError::file("create a directory in", std::env::temp_dir()))?;
        for file in &manifest.files {
            directory.check(file)?;
            let link =
                |stored: &Path| std::os::unix::fs::symlink(std::path::absolute(stored)?, names.path().join(&file.name));
            link(&directory.file_path(file)).map_err(StoreError::file("create a symlink in", names.path()))?;
        }
        Ok(Self {
            db: Arc::new(StateDb::open_read_only(names.path(), memory)?),
            _names: names,
            _lock: lock,
        })
    }
}

/// Reads and checks all rows.
pub(super) fn rows(view: &View) -> Result<Contents, RowsError> {
    level::check_rows(view)?;
    let servers: BTreeSet<ServerId> = read::servers(view)?.into_iter().map(|(id, _)| id).collect();
    let mut rows = 0;
    view.for_each(|key, value| {
        rows += 1;
        check_row(view, &servers, key, value).map_err(|why| RowsError::Corrupt { key: hex(key), why })
    })?;
    let total = read::totals(view)?;
    Ok(Contents {
        rows,
        files: total.files,
        directories: total.directories,
        bytes: total.bytes,
    })
}

/// Checks that a row decodes, and that the rows to which it refers exist.
fn check_row(rows: &dyn Rows, servers: &BTreeSet<ServerId>, key: &[u8], value: &[u8]) -> Result<(), String> {
    let found = match row_decodes(key, value)? {
        Kind::Dentry => key::require(rows, &InodeKey(Dentry::decode(value)?.ino)).map(drop),
        Kind::Extent => key::require(rows, &ChunkKey(Extent::decode(value)?.chunk)).map(drop),
        Kind::Chunk => {
            let chunk = Chunk::decode(value)?;
            if !chunk.kept().all(|replica| servers.contains(&replica.server)) {
                return Err("it refers to a chunkserver that is not registered".to_owned());
            }
            let mut shards = chunk.stripe().into_iter().flat_map(Stripe::ids);
            shards.try_for_each(|shard| key::require(rows, &ChunkKey(shard)).map(drop))
        }
        _ => Ok(()),
    };
    found.map_err(|error| format!("it refers to a row that cannot be read: {error}"))
}
