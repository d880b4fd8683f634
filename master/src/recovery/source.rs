//! What a restore starts from: a backup, the directory of a stopped master, or nothing.

use std::collections::BTreeMap;
use std::fs::{File, TryLockError};
use std::path::Path;
use std::sync::Arc;

use gabion_protocol::backup::{BackupDirectory, Manifest};
use gabion_protocol::error::{ErrorCode, WireError};
use gabion_protocol::health::EventsFrom;
use gabion_protocol::ids::{ClusterId, Timeline};
use gabion_protocol::keys::FIRST_ROOT;

use super::error::Failed;
use super::verify::{self, OpenBackup};
use gabion_raft::MasterNode;
use gabion_raft::restart::{self, Locked, LogEnd, Staged, Survivor};
use gabion_raft::root_keys::stored_oldest;
use gabion_raft::store::durable;
use gabion_raft::store::memory::Memory;
use gabion_raft::store::state_db::StateDb;
use gabion_state::{Command, events, read, roots};

/// A source that has been opened and verified.
#[derive(Debug)]
pub(super) struct Source {
    pub(super) kind: Kind,
    /// The cluster and the timeline of the state; `None` if it has no rows yet.
    pub(super) origin: Option<(ClusterId, Timeline)>,
    /// The time of the newest change that it is known to contain, in milliseconds since 1970.
    pub(super) state_of_ms: Option<i64>,
    /// The number of the oldest root key that it does not know to be retired.
    pub(super) oldest_root: u32,
    /// The masters that it names.
    pub(super) members: BTreeMap<u64, MasterNode>,
}

/// The kinds of sources.
#[derive(Debug)]
pub(super) enum Kind {
    Backup {
        directory: BackupDirectory,
        number: u64,
        manifest: Manifest,
        _opened: OpenBackup,
    },
    Survivor {
        survivor: Survivor,
        end: LogEnd,
        _lock: Option<File>,
    },
    Empty,
}

impl Source {
    /// Returns the source that has no rows.
    pub(super) fn empty() -> Self {
        Self {
            kind: Kind::Empty,
            origin: None,
            state_of_ms: None,
            oldest_root: FIRST_ROOT,
            members: BTreeMap::new(),
        }
    }

    /// Opens backup `number` in `path`, or the newest one, and reads all of it.
    pub(super) fn backup(path: &Path, number: Option<u64>, memory: &Memory) -> Result<Self, Failed> {
        let directory = BackupDirectory::at(path);
        let number = directory.choose(number)?;
        let manifest = directory.manifest(number)?;
        let opened = OpenBackup::new(&directory, &manifest, memory)?;
        verify::rows(&opened.db.view())?;
        Ok(Self {
            origin: Some((manifest.source.cluster, manifest.source.timeline)),
            state_of_ms: Some(manifest.source.made_ms),
            oldest_root: roots::oldest(&opened.db.view())?
                .max(later_oldest_root(&directory, number, &manifest, memory)),
            members: restart::members(&opened.db)?,
            kind: Kind::Backup {
                directory,
                number,
                manifest,
                _opened: opened,
            },
        })
    }

    /// Opens the master's directory `path`, and reads all of it. `is_locked` says whether this process holds its lock already.
    pub(super) fn survivor(path: &Path, is_locked: bool, memory: &Memory) -> Result<Self, Failed> {
        let lock = File::open(path.join("lock")).ok().filter(|_| !is_locked);
        if let Some(Err(TryLockError::WouldBlock)) = lock.as_ref().map(File::try_lock_shared) {
            let message = format!("a master is running and has locked {}", path.display());
            return Err(WireError::new(ErrorCode::Conflict, message)
                .help("stop all masters first")
                .into());
        }
        let survivor = Survivor::open(path, memory)?;
        let db = Arc::new(StateDb::open_read_only(&survivor.rows, memory)?);
        let view = db.view();
        let mut origin = read::cluster(&view)?.map(|cluster| (cluster.cluster, cluster.timeline));
        let mut state_of_ms = None;
        // Rows are flushed rarely, so a young cluster may have everything in its log.
        if origin.is_some() {
            verify::rows(&view)?;
            let newest = events::page(&view, EventsFrom::Newest(1), 0)?;
            state_of_ms = newest.events.last().map(|event| event.time_ms);
        }
        let mut oldest_root = roots::oldest(&view)?.max(stored_oldest(path)?);
        let end = survivor.read_log(&mut |command| match Command::decode(command) {
            Ok(Command::Bootstrap(first)) => {
                origin = origin.or(Some((first.cluster, first.timeline)));
                state_of_ms = state_of_ms.max(Some(first.wall_ms));
            }
            Ok(Command::Client { request, .. }) => state_of_ms = state_of_ms.max(Some(request.wall_ms)),
            Ok(Command::RecordEvent { event, .. }) => state_of_ms = state_of_ms.max(Some(event.time_ms)),
            Ok(Command::RetireRoots { oldest, .. }) => oldest_root = oldest_root.max(oldest),
            _ => {}
        })?;
        if origin.is_none() {
            let message = format!(
                "{} belongs to a master that never received the cluster's metadata",
                path.display()
            );
            let error = WireError::new(ErrorCode::NotFound, message);
            return Err(error
                .help("restore from another master's directory, or from a backup")
                .into());
        }
        Ok(Self {
            origin,
            state_of_ms,
            oldest_root,
            members: restart::members(&db)?,
            kind: Kind::Survivor {
                survivor,
                end,
                _lock: lock,
            },
        })
    }

    /// Copies the state into `target`, where it has no effect until it is installed.
    pub(super) fn stage(&self, target: Locked, memory: &Memory) -> Result<Staged, Failed> {
        match &self.kind {
            Kind::Backup {
                directory, manifest, ..
            } => target.stage(memory, |rows| {
                for file in &manifest.files {
                    durable::copy_file(&directory.file_path(file), &rows.join(&file.name))?;
                }
                Ok(())
            }),
            Kind::Survivor { survivor, .. } => {
                let copy = |rows: &Path| Ok::<_, Failed>(durable::clone_database(&survivor.rows, rows)?);
                let mut staged = target.stage(memory, copy)?;
                staged.replay(survivor)?;
                Ok(staged)
            }
            Kind::Empty => target.stage(memory, |_| Ok(())),
        }
    }
}

/// Returns the oldest root key that the backups after `number` accept, so that restoring an earlier backup undoes no retirement.
/// Those that cannot be read are skipped, because their damage is the usual reason for choosing an earlier one.
fn later_oldest_root(directory: &BackupDirectory, number: u64, chosen: &Manifest, memory: &Memory) -> u32 {
    let read = |later: u64| {
        let manifest = directory.manifest(later).ok();
        let manifest = manifest.filter(|manifest| manifest.source.cluster == chosen.source.cluster)?;
        let opened = OpenBackup::new(directory, &manifest, memory).ok()?;
        roots::oldest(&opened.db.view()).ok()
    };
    let mut later = directory.numbers().unwrap_or_default();
    later.retain(|later| *later > number);
    later.into_iter().rev().find_map(read).unwrap_or(FIRST_ROOT)
}
