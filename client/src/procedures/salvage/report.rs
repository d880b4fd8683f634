//! The files that salvage has found, and their totals. They serialise to the JSON that the `gabion` command prints.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;

use super::layout::Content;
use super::notes::Note;
use super::plan::{Original, Plan};
use crate::procedures::Outcome;
use crate::{FsPath, Ino};

/// A file that salvage has created, or would create.
#[derive(Debug, Clone, Serialize)]
#[non_exhaustive]
pub struct SalvagedFile {
    /// Its new path.
    pub path: FsPath,
    /// The inode that its chunks were written for.
    pub inode: Ino,
    /// Its former path, if that is known.
    pub original_path: Option<FsPath>,
    /// Its length in bytes.
    pub length: u64,
    /// How it may differ from the original.
    pub notes: BTreeSet<Note>,
    /// The ranges that read as zeros, because no data was found for them.
    pub gaps: Vec<ByteRange>,
    /// The range of each chunk in a file with [`Note::Extra`]; empty for other files.
    pub pieces: Vec<ByteRange>,
}

/// A part of a [`SalvagedFile`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub struct ByteRange {
    /// The offset of its first byte.
    pub offset: u64,
    /// Its length in bytes.
    pub length: u64,
}

/// What a salvage has found.
#[derive(Debug, Default, Serialize)]
#[non_exhaustive]
#[must_use = "single files may have failed; check `outcome`"]
pub struct Report {
    /// Which inodes succeeded.
    #[serde(skip)]
    pub outcome: Outcome,
    /// Whether salvage stopped before it had tried all files, because of the failures in `outcome`.
    #[serde(skip)]
    pub stopped_early: bool,
    /// Whether the files were created, and not only listed.
    pub applied: bool,
    /// The number of salvaged files.
    pub files: u64,
    /// The number of those without notes. Each has all the bytes of an upload, which need not be the last state of its file.
    pub complete_files: u64,
    /// The number of those for which no name was found.
    pub unnamed_files: u64,
    /// The number of orphaned chunks that are adopted.
    pub chunks: u64,
    /// The bytes of those chunks.
    pub bytes: u64,
    /// The number of chunks in restored files whose shards are reattached.
    #[serde(skip_serializing_if = "is_zero")]
    pub stripes: u64,
    /// The number of files with each note.
    pub notes: BTreeMap<Note, u64>,
    /// The number of inodes that have no usable replica.
    pub unreadable_files: u64,
    /// The number of inodes that can be salvaged only after the lease of their upload has expired.
    pub waiting_files: u64,
    /// The chunkservers that have listed their replicas.
    pub servers: Vec<String>,
    /// The chunkservers that have not listed all their replicas, each with the reason.
    pub incomplete_servers: BTreeMap<String, String>,
}

impl Report {
    /// Counts and returns the files of `plan`, which have these paths.
    pub(super) fn add(&mut self, plan: &Plan, paths: Vec<FsPath>) -> Vec<SalvagedFile> {
        self.outcome.succeeded += 1;
        self.chunks += plan.lost.len() as u64;
        self.bytes += plan.lost.values().map(|chunk| chunk.length).sum::<u64>();
        for file in &plan.files {
            self.files += 1;
            self.complete_files += u64::from(file.notes.is_empty());
            self.unnamed_files += u64::from(plan.original == Original::Unknown);
            for note in &file.notes {
                *self.notes.entry(*note).or_default() += 1;
            }
        }
        let files = plan.files.iter().zip(paths);
        files.map(|(file, path)| describe(plan, file, path)).collect()
    }
}

fn describe(plan: &Plan, file: &Content, path: FsPath) -> SalvagedFile {
    let pieces = file.extents.values().filter(|_| file.notes.contains(&Note::Extra));
    let (gaps, range) = (file.gaps().into_iter(), |offset, length| ByteRange { offset, length });
    SalvagedFile {
        path,
        inode: plan.ino,
        original_path: match &plan.original {
            Original::Path(path) => Some(path.clone()),
            Original::Below(..) | Original::Unknown => None,
        },
        length: file.length,
        notes: file.notes.clone(),
        gaps: gaps.map(|gap| range(gap.start, gap.end - gap.start)).collect(),
        pieces: pieces.map(|piece| range(piece.offset, piece.length)).collect(),
    }
}

fn is_zero(count: &u64) -> bool {
    *count == 0
}
