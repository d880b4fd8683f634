//! Checking the directory of a stopped chunkserver without a master or any other server.
//!
//! Every record is decoded, the bytes of every sealed chunk are read and compared block by block, and files are compared with
//! records. Nothing is changed: masters and operators decide what to do about a finding (a damaged replica is replaced from
//! another server).

use std::path::{Path, PathBuf};

use gabion_protocol::ChunkId;
use gabion_protocol::buffer::Pool;
use gabion_protocol::messages::data::ReplicaCheck;

use crate::storage::{
    DirLock, DiskError, DiskIdentity, Index, Place, Record, State, check_blob, check_file, chunk_path, for_each_file,
};

/// Most findings listed in a report; further ones are only counted.
const FINDINGS_MAX: usize = 10_000;

/// The kind of a finding.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, derive_more::Display)]
#[display(rename_all = "kebab-case")]
pub enum FindingKind {
    /// `disk.id` is damaged or missing.
    Identity,
    /// The index cannot be opened or read to its end, or the log entries that it lacks are damaged.
    Index,
    /// A record of the index does not decode.
    Record,
    /// A sealed small chunk's bytes are damaged or gone.
    Blob,
    /// A sealed large chunk's file is gone.
    FileMissing,
    /// A sealed large chunk's file is damaged or has another length.
    FileDamaged,
    /// A file or blob cannot be read.
    Unreadable,
    /// The server itself has found this replica damaged before.
    SetAside,
    /// A file without a record: a crash left it before the write was acknowledged.
    FileWithoutRecord,
    /// A file whose name is no chunk id, or that is in the wrong directory.
    Stranger,
}

impl FindingKind {
    /// Returns whether it means that a replica the masters rely on is not good.
    #[must_use]
    pub fn is_damage(self) -> bool {
        !matches!(self, Self::FileWithoutRecord | Self::Stranger)
    }
}

/// One thing that is wrong in a data directory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Finding {
    /// The kind of the finding.
    pub kind: FindingKind,
    /// The chunk, if it is about one.
    pub chunk: Option<ChunkId>,
    /// The file, if it is about one.
    pub path: Option<PathBuf>,
    /// A description for people.
    pub what: String,
}

/// The result of checking one data directory.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Report {
    /// Number of sealed chunks.
    pub sealed: u64,
    /// Number of open chunks: they were being written when the server stopped, and were never acknowledged.
    pub open: u64,
    /// Bytes of sealed chunks that passed the check.
    pub bytes_good: u64,
    /// The findings, at most 10,000.
    pub findings: Vec<Finding>,
    /// Number of findings beyond those.
    pub findings_more: u64,
    /// Number of findings that are damage, listed or not.
    pub damaged: u64,
}

impl Report {
    fn add(&mut self, kind: FindingKind, chunk: Option<ChunkId>, path: Option<&Path>, what: impl ToString) {
        self.damaged += u64::from(kind.is_damage());
        if self.findings.len() >= FINDINGS_MAX {
            self.findings_more += 1;
            return;
        }
        self.findings.push(Finding {
            kind,
            chunk,
            path: path.map(Path::to_owned),
            what: what.to_string(),
        });
    }
}

/// Checks the data directory `dir` of a stopped chunkserver.
///
/// # Errors
/// [`DiskError::Locked`] if a server runs on it, [`DiskError::Identity`] if it is no chunkserver's directory.
pub fn verify(dir: &Path) -> Result<Report, DiskError> {
    if !["disk.id", "index", "data"].iter().any(|name| dir.join(name).exists()) {
        return Err(DiskError::Identity {
            path: dir.join("disk.id"),
            why: "this is not a chunkserver's data directory".to_owned(),
        });
    }
    let _lock = DirLock::acquire(dir)?;
    let mut report = Report::default();
    let identity = DiskIdentity::load(dir).map_err(|error| error.to_string());
    if let Err(why) = identity.and_then(|identity| identity.ok_or_else(|| "the file is missing".to_owned())) {
        report.add(FindingKind::Identity, None, Some(&dir.join("disk.id")), why);
    }
    let checked = Index::open_read_only(dir).and_then(|index| check_chunks(dir, &index, &mut report));
    if let Err(error) = checked {
        // Without the whole index, files without records are no finding.
        report.add(FindingKind::Index, None, Some(&dir.join("index")), error);
    }
    Ok(report)
}

/// Checks every record of the index with its bytes, and then searches for files without a record.
fn check_chunks(dir: &Path, index: &Index, report: &mut Report) -> Result<(), DiskError> {
    let pool = Pool::new(4 << 20);
    for what in index.log_damage() {
        report.add(FindingKind::Index, None, None, what);
    }
    index.for_each_record(|chunk, record| match record {
        Ok(record) => check_chunk(dir, index, &pool, chunk, &record, report),
        Err(why) => report.add(FindingKind::Record, Some(chunk), None, why),
    })?;
    for_each_file(dir, |chunk, path| {
        let (kind, what) = match chunk {
            None => (
                FindingKind::Stranger,
                "unexpected file; it does not belong to any chunk",
            ),
            Some(chunk) if !matches!(index.record(chunk), Ok(None)) => return Ok(()),
            Some(_) => (
                FindingKind::FileWithoutRecord,
                "the chunk file is not listed in the index",
            ),
        };
        report.add(kind, chunk, Some(path), what);
        Ok(())
    })
}

fn check_chunk(dir: &Path, index: &Index, pool: &Pool, chunk: ChunkId, record: &Record, report: &mut Report) {
    match record.state {
        State::Open => report.open += 1,
        State::SetAside => {
            let what = "quarantined by the chunkserver because it was damaged";
            report.add(FindingKind::SetAside, Some(chunk), None, what);
        }
        State::Sealed => {
            report.sealed += 1;
            check_sealed(dir, index, pool, chunk, record, report);
        }
    }
}

fn check_sealed(dir: &Path, index: &Index, pool: &Pool, chunk: ChunkId, record: &Record, report: &mut Report) {
    let (verdict, kind, path) = match record.place {
        Place::Blob => (check_blob(index, chunk, record), FindingKind::Blob, None),
        Place::File => {
            let path = chunk_path(dir, chunk);
            let kind = if path.exists() {
                FindingKind::FileDamaged
            } else {
                FindingKind::FileMissing
            };
            (check_file(path.clone(), record, pool), kind, Some(path))
        }
    };
    let (kind, what) = match verdict {
        Ok(ReplicaCheck::Good { length, .. }) => {
            report.bytes_good += length;
            return;
        }
        Ok(ReplicaCheck::Damaged { offset, what }) => (kind, format!("at byte {offset}: {what}")),
        Ok(ReplicaCheck::Missing | ReplicaCheck::Unsealed { .. }) => (kind, "the replica's data is missing".to_owned()),
        Ok(ReplicaCheck::Unreadable { what }) => (FindingKind::Unreadable, what),
        Err(error) => (FindingKind::Unreadable, error.to_string()),
    };
    report.add(kind, Some(chunk), path.as_deref(), what);
}
