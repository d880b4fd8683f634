//! Snapshots: complete, durable copies of the state rows, one directory each.
//!
//! A snapshot is a RocksDB checkpoint: hard links to table files, made while writes continue. Which log entries it covers is
//! read from the copy itself, never from the live rows, so name and content cannot differ. It is made under a temporary name
//! and published by a rename.
//!
//! Invariant: one snapshot is current; a replaced one is removed when the last stream that reads it has ended.

pub(crate) mod receiver;
pub(crate) mod sender;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use crate::log::codec::AppliedState;
use crate::store::damage::DamageAlarm;
use crate::store::memory::{Memory, MemoryLimits};
use crate::store::state_db::StateDb;
use crate::store::{StoreError, durable};
use crate::types::SnapshotMeta;

/// Bytes that are read at a time to compute a file's CRC.
const READ_BYTES: usize = 1 << 20;

/// One file of a snapshot, as a receiver compares it with what it already has.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SnapshotFile {
    pub(crate) name: String,
    pub(crate) bytes: u64,
    pub(crate) crc: u32,
}

/// A complete snapshot on disk. Its directory is removed on drop if another snapshot has replaced it.
#[derive(Debug)]
pub(crate) struct SnapshotDir {
    path: PathBuf,
    applied: AppliedState,
    files: OnceLock<Vec<SnapshotFile>>,
    replaced: AtomicBool,
}

impl Drop for SnapshotDir {
    fn drop(&mut self) {
        if self.replaced.load(Ordering::Acquire)
            && let Err(error) = durable::remove_dir(&self.path)
        {
            // Harmless: the next start removes it.
            tracing::warn!(%error, "cannot remove an obsolete raft snapshot");
        }
    }
}

/// Reads the file `path` and returns its length and CRC.
pub(crate) fn measure(path: &Path) -> Result<(u64, u32), StoreError> {
    let read = || -> std::io::Result<(u64, u32)> {
        let mut file = std::fs::File::open(path)?;
        let mut hasher = crc32fast::Hasher::new();
        let mut buffer = vec![0; READ_BYTES];
        let mut bytes = 0;
        loop {
            let count = std::io::Read::read(&mut file, &mut buffer)?;
            if count == 0 {
                return Ok((bytes, hasher.finalize()));
            }
            hasher.update(&buffer[..count]);
            bytes += count as u64;
        }
    };
    read().map_err(StoreError::file("read", path))
}

impl SnapshotDir {
    /// Opens a complete snapshot and reads which log entries it covers.
    fn open(path: PathBuf, memory: &Memory) -> Result<Self, StoreError> {
        let applied = StateDb::open_read_only(&path, memory)?.applied()?;
        Ok(Self::new(path, applied))
    }

    fn new(path: PathBuf, applied: AppliedState) -> Self {
        Self {
            path,
            applied,
            files: OnceLock::new(),
            replaced: AtomicBool::new(false),
        }
    }

    /// Returns the snapshot's directory.
    #[must_use]
    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    pub(crate) fn applied(&self) -> &AppliedState {
        &self.applied
    }

    pub(crate) fn meta(&self) -> SnapshotMeta {
        SnapshotMeta {
            last_log_id: self.applied.last,
            last_membership: self.applied.membership.clone(),
        }
    }

    /// Returns the snapshot's files with length and CRC. The first call reads all of them.
    pub(crate) fn files(&self) -> Result<&[SnapshotFile], StoreError> {
        if let Some(files) = self.files.get() {
            return Ok(files);
        }
        let mut files = Vec::new();
        for name in durable::database_files(&self.path)? {
            let (bytes, crc) = measure(&self.path.join(&name))?;
            files.push(SnapshotFile { name, bytes, crc });
        }
        Ok(self.files.get_or_init(|| files))
    }

    /// Reads all rows, which verifies their checksums. Damage raises `alarm`.
    pub(crate) fn verify(&self, alarm: &DamageAlarm) -> std::io::Result<()> {
        // The shared cache may have intact copies of blocks that were damaged later.
        let memory = Memory::new(MemoryLimits::default());
        let db = StateDb::open_read_only(&self.path, &memory).inspect_err(|error| {
            if error.is_damage() {
                alarm.raise(error);
            }
        })?;
        let rows = Arc::new(db.with_alarm(alarm)).view();
        rows.for_each(|_, _| Ok(())).map_err(std::io::Error::other)
    }

    fn name(applied: &AppliedState) -> String {
        match applied.last {
            Some(id) => format!("snap-{:020}-{}-{}", id.index, id.leader_id.term, id.leader_id.node_id),
            // Sorts before all others.
            None => "snap--empty".to_owned(),
        }
    }
}

/// The snapshots of one master.
pub(crate) struct Snapshots {
    root: PathBuf,
    memory: Memory,
    /// Raft's own threads take this lock, so it is never held during disk work.
    current: Mutex<Option<Arc<SnapshotDir>>>,
    /// Held while another snapshot is made the current one.
    adopting: Mutex<()>,
    made: AtomicU64,
}

impl Snapshots {
    /// Opens `root`, keeps the newest complete snapshot and removes everything else.
    pub(crate) fn open(root: &Path, memory: &Memory) -> Result<Self, StoreError> {
        durable::create_dir(root)?;
        durable::remove_leftovers(root)?;
        let mut names = durable::list(root)?;
        names.retain(|name| name.starts_with("snap-"));
        let newest = names.pop();
        for name in names {
            durable::remove_dir(&root.join(name))?;
        }
        let current = newest
            .map(|name| SnapshotDir::open(root.join(name), memory))
            .transpose()?;
        Ok(Self {
            root: root.to_owned(),
            memory: memory.clone(),
            current: Mutex::new(current.map(Arc::new)),
            adopting: Mutex::default(),
            made: AtomicU64::new(0),
        })
    }

    /// Returns the directory of the newest snapshot in `root`, without changing anything there.
    pub(crate) fn newest(root: &Path) -> Result<Option<PathBuf>, StoreError> {
        let names = if root.exists() {
            durable::list(root)?
        } else {
            Vec::new()
        };
        Ok(names
            .iter()
            .rfind(|name| name.starts_with("snap-"))
            .map(|name| root.join(name)))
    }

    /// Returns the newest snapshot.
    pub(crate) fn current(&self) -> Option<Arc<SnapshotDir>> {
        self.current.lock().clone()
    }

    /// Opens the copy of the rows in `path`, read-only.
    pub(crate) fn open_copy(&self, path: &Path) -> Result<StateDb, StoreError> {
        StateDb::open_read_only(path, &self.memory)
    }

    /// Returns a new path, where nothing is, for a snapshot that is not complete yet.
    fn temporary(&self) -> Result<PathBuf, StoreError> {
        let number = self.made.fetch_add(1, Ordering::Relaxed);
        let path = self.root.join(format!("new-{number}.tmp"));
        durable::remove_dir(&path)?;
        Ok(path)
    }

    /// Makes a snapshot of the rows as they are, and returns the newest snapshot.
    pub(crate) fn build(&self, db: &StateDb) -> Result<Arc<SnapshotDir>, StoreError> {
        let temporary = self.temporary()?;
        db.checkpoint(&temporary)?;
        self.adopt(&temporary)
    }

    /// Moves a snapshot that was received from another master out of `source`, where all its files are verified and synced.
    pub(crate) fn adopt_received(&self, source: &Path) -> Result<Arc<SnapshotDir>, StoreError> {
        let temporary = self.temporary()?;
        durable::publish(source, &temporary)?;
        let received = SnapshotDir::open(temporary, &self.memory)?;
        // Not current yet, because Raft may still refuse it. If it is not used, its directory is removed.
        received.replaced.store(true, Ordering::Release);
        Ok(Arc::new(received))
    }

    /// Copies `snapshot`, which may be outside of this directory, and makes the copy the current one unless a newer one is.
    pub(crate) fn keep(&self, snapshot: &SnapshotDir) -> Result<Arc<SnapshotDir>, StoreError> {
        if let Some(current) = self.current().filter(|current| current.path == snapshot.path) {
            return Ok(current);
        }
        let temporary = self.temporary()?;
        durable::clone_database(&snapshot.path, &temporary)?;
        self.adopt(&temporary)
    }

    /// Makes the complete snapshot in `temporary` the current one and returns it, unless the current one covers as much or
    /// more.
    fn adopt(&self, temporary: &Path) -> Result<Arc<SnapshotDir>, StoreError> {
        let applied = StateDb::open_read_only(temporary, &self.memory)?.applied()?;
        let path = self.root.join(SnapshotDir::name(&applied));
        let _alone = self.adopting.lock();
        // A snapshot may be built while another is installed, and may then cover less than the installed one.
        let covers = |other: &AppliedState| other.last.map(|id| id.index) >= applied.last.map(|id| id.index);
        if let Some(newer) = self.current().filter(|current| covers(&current.applied)) {
            durable::remove_dir(temporary)?;
            return Ok(newer);
        }
        durable::remove_dir(&path)?;
        durable::publish(temporary, &path)?;
        let snapshot = Arc::new(SnapshotDir::new(path, applied));
        let old = self.current.lock().replace(Arc::clone(&snapshot));
        if let Some(old) = old {
            old.replaced.store(true, Ordering::Release);
        }
        Ok(snapshot)
    }
}
