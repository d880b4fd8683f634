//! Makes a copy of the state for a backup, and serves its files. Any master does this, without pausing.
//!
//! The copy is a RocksDB checkpoint. It takes no space at first, but keeps table files that the master would delete. So it is
//! removed as soon as the backup is complete, or nobody has asked for it for a while.

use std::fs::File;
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use gabion_protocol::backup::{Manifest, hash_file};
use gabion_protocol::error::{Action, ErrorCode, WireError};
use gabion_protocol::limits::BACKUP_PART_BYTES;
use gabion_protocol::messages::master::{
    BackupFile, BackupRequest, BackupSource, ExportPage, RecoveryAnswer, Response,
};
use gabion_protocol::process::{monotonic, wall_ms};

use crate::server::recovery::exports::Export;
use crate::server::shared::{Master, just_beginning};
use crate::server::workers::worker::{Pace, Round, Worker};
use gabion_raft::blocking::blocking;
use gabion_raft::store::{StoreError, durable};
use gabion_raft::{EXPORT_DIR, RaftHandle};
use gabion_state::recovery::RecoveryStep;
use gabion_state::{Command, read};

/// Most copies at one time. One more replaces the one that has been idle longest, which is usually that of a killed command.
const EXPORTS_MAX: usize = 4;
/// A copy that nobody has asked for during this time is removed.
const IDLE_MAX: Duration = Duration::from_secs(300);
const IDLE_CHECK: Duration = Duration::from_secs(30);
/// How long a request waits for a copy to become ready.
const WAIT: Duration = Duration::from_millis(500);
/// Files that one answer lists.
const PAGE_FILES: usize = 1000;

impl Master {
    /// Carries out a step of a backup.
    pub(in crate::server) async fn backup(&self, request: BackupRequest) -> Result<Response, WireError> {
        let answer = match request {
            BackupRequest::Prepare { export, index, first } => {
                RecoveryAnswer::Export(self.prepare_export(export, index, first as usize).await?)
            }
            BackupRequest::Read { export, file, offset } => {
                let export = self.export(export).ok_or_else(|| self.export_is_gone())?;
                let part = blocking(move || read_part(&export, file as usize, offset)).await;
                RecoveryAnswer::Part(part.map_err(cannot_export)??.into())
            }
            BackupRequest::Release { export } => {
                let released = self.memory.exports.lock().remove(&export);
                blocking(move || drop(released)).await.map_err(cannot_export)?;
                return Ok(Response::Done);
            }
            BackupRequest::Record => {
                self.propose(&Command::Recovery(RecoveryStep::BackedUp)).await?;
                return Ok(Response::Done);
            }
        };
        Ok(Response::Recovery(answer))
    }

    /// Returns the copy `number`, and records that it is still in use.
    fn export(&self, number: u64) -> Option<Arc<Export>> {
        let export = self.memory.exports.lock().get(&number).cloned()?;
        *export.used.lock() = monotonic();
        Some(export)
    }

    fn export_is_gone(&self) -> WireError {
        let message = format!(
            "m{} no longer has the temporary copy of the metadata that this backup was reading",
            self.id
        );
        WireError::new(ErrorCode::Unreachable, message)
            .help("run the backup again; files that were already copied are kept")
    }

    /// Begins the copy `number` once the log is applied up to `index`. Returns its files from `first` on when it is ready.
    async fn prepare_export(&self, number: u64, index: u64, first: usize) -> Result<Option<ExportPage>, WireError> {
        let export = match self.export(number) {
            Some(export) => export,
            None if first > 0 => return Err(self.export_is_gone()),
            None if self.read_stale(|view| view.applied_index()).await? < index => {
                let message = format!("m{} has not caught up with the leader", self.id);
                return Err(WireError::new(ErrorCode::Busy, message));
            }
            None => self.begin_export(number),
        };
        let mut made = export.made.subscribe();
        let _ = tokio::time::timeout(WAIT, made.wait_for(Option::is_some)).await;
        let made = made.borrow();
        let Some(made) = made.as_ref() else {
            return Ok(None);
        };
        let Manifest { source, files } = made.as_ref().map_err(WireError::clone)?;
        Ok(Some(ExportPage {
            source: *source,
            files: files.iter().skip(first).take(PAGE_FILES).cloned().collect(),
            more: files.len() > first.saturating_add(PAGE_FILES),
        }))
    }

    /// Starts to make the copy `number` on another thread, unless a repeated request has just done so.
    fn begin_export(&self, number: u64) -> Arc<Export> {
        let mut exports = self.memory.exports.lock();
        if let Some(export) = exports.get(&number) {
            return Arc::clone(export);
        }
        let idlest = exports.iter().min_by_key(|(_, export)| *export.used.lock());
        let idlest = idlest
            .map(|(number, _)| *number)
            .filter(|_| exports.len() >= EXPORTS_MAX);
        let replaced = idlest.and_then(|number| exports.remove(&number));
        let export = Arc::new(Export {
            path: self.config.dir.join(EXPORT_DIR).join(format!("{number:016x}")),
            made: Default::default(),
            used: monotonic().into(),
        });
        exports.insert(number, Arc::clone(&export));
        let (raft, making, id) = (self.raft.clone(), Arc::clone(&export), self.id);
        tokio::task::spawn_blocking(move || {
            drop(replaced);
            making.made.send_replace(Some(make_export(raft, id, &making.path)));
        });
        export
    }
}

/// Writes a copy of the rows to `path`, and returns its manifest.
fn make_export(raft: RaftHandle, master: gabion_protocol::MasterId, path: &Path) -> Result<Manifest, WireError> {
    let made_ms = wall_ms();
    let copy = || {
        durable::create_dir(path.parent().unwrap_or(path))?;
        raft.export_rows(path)
    };
    let view = Arc::new(copy().map_err(cannot_export)?).view();
    drop(raft);
    let cluster = read::cluster(&view)?.ok_or_else(just_beginning)?;
    let source = BackupSource {
        cluster: cluster.cluster,
        timeline: cluster.timeline,
        master,
        level: read::level(&view)?,
        index: view.applied_index()?,
        made_ms,
    };
    drop(view);
    let mut files = Vec::new();
    for name in durable::database_files(path).map_err(cannot_export)? {
        let file = path.join(&name);
        let hashed = hash_file(&file).map_err(StoreError::file("read", file));
        let (bytes, sha256) = hashed.map_err(cannot_export)?;
        files.push(BackupFile { name, bytes, sha256 });
    }
    Ok(Manifest { source, files })
}

/// Reads the part of the copy's `file` that begins at `offset`.
fn read_part(export: &Export, file: usize, offset: u64) -> Result<Vec<u8>, WireError> {
    let found = match &*export.made.borrow() {
        Some(Ok(manifest)) => manifest.files.get(file).filter(|file| offset <= file.bytes).cloned(),
        _ => None,
    };
    let file =
        found.ok_or_else(|| WireError::new(ErrorCode::InvalidArgument, "the backup has no such file or offset"))?;
    let path = export.path.join(&file.name);
    let mut part = vec![0; (file.bytes - offset).min(BACKUP_PART_BYTES as u64) as usize];
    let read = File::open(&path).and_then(|file| file.read_exact_at(&mut part, offset));
    read.map_err(StoreError::file("read", path)).map_err(cannot_export)?;
    Ok(part)
}

fn cannot_export(error: impl std::fmt::Display) -> WireError {
    WireError::new(
        ErrorCode::DiskFailed,
        format!("the master cannot copy its metadata for the backup: {error}"),
    )
    .action(Action::GiveUp)
    .help("check that master's disk")
}

/// Removes the copies that no backup reads any more.
pub(in crate::server) struct ExportCleaner;

impl Worker for ExportCleaner {
    const NAME: &str = "backup cleanup";
    const PACE: Pace = Pace::Every(IDLE_CHECK);

    async fn round(&mut self, master: &Master, _: &mut Round) -> Result<(), WireError> {
        let is_idle = |export: &Arc<Export>| monotonic().saturating_sub(*export.used.lock()) > IDLE_MAX;
        let idle: Vec<_> = {
            let mut exports = master.memory.exports.lock();
            let idle = exports.values().filter(|export| is_idle(export)).cloned().collect();
            exports.retain(|_, export| !is_idle(export));
            idle
        };
        if !idle.is_empty() {
            tokio::task::spawn_blocking(move || drop(idle));
        }
        Ok(())
    }
}
