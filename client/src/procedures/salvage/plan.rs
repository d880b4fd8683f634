//! The files to create for one inode: the paths that they may get, and the commands that create them. Nothing here does
//! input or output.
//!
//! Small files are created by one command. Others are built in the directory of unfinished files, under a name that
//! follows from their extents, and one last command moves them to their paths. So a later run with the same plan
//! continues where an interrupted one has stopped, and no file is ever visible at its path in part.

use std::collections::HashMap;

use gabion_protocol::keys::{hex, sha256};
use gabion_protocol::limits::SALVAGED_STRIPES_MAX;
use gabion_protocol::messages::encode;
use gabion_protocol::messages::master::{FoundChunk, SalvageStep, SalvagedExtent, UNFINISHED_DIRECTORY};
use gabion_protocol::path::PathError;

use super::found::Piece;
use super::layout::Content;
use super::notes::{self, Note};
use crate::{ChunkId, FsPath, Ino};

/// Most extents in a command. With ten replicas of each chunk, it still fits a message.
const EXTENTS_MAX: usize = 500;
/// Most names that are tried for a file in the directory of inode numbers.
const NUMBERED_NAMES_MAX: u32 = 100;

/// Where a file was, as far as that is known.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Original {
    Path(FsPath),
    /// The path from a directory whose own path is lost.
    Below(Ino, FsPath),
    Unknown,
}

/// What salvage creates for one inode.
#[derive(Debug)]
pub(super) struct Plan {
    pub(super) ino: Ino,
    pub(super) original: Original,
    /// The salvaged file, the file of its extra chunks, or both.
    pub(super) files: Vec<Content>,
    pub(super) replicas: u8,
    pub(super) modified_ms: Option<i64>,
    /// The chunks that `files` need and that have still to be adopted.
    pub(super) lost: HashMap<ChunkId, FoundChunk>,
    /// Whether any chunk of the file is erasure-coded, which makes its commands longer.
    pub(super) has_stripes: bool,
}

/// Returns those of `pieces` that are lost and that `files` need.
pub(super) fn lost_chunks(pieces: &[Piece], files: &[Content]) -> HashMap<ChunkId, FoundChunk> {
    let lost = pieces.iter().filter(|piece| piece.is_lost);
    let mut lost: HashMap<_, _> = lost.map(|piece| (piece.found.chunk, piece.found.clone())).collect();
    let extents = files.iter().flat_map(|file| file.extents.values());
    extents.filter_map(|extent| lost.remove_entry(&extent.chunk)).collect()
}

impl Plan {
    /// Returns the paths to try below `to`, the best first. Each item has a path for each of the files.
    pub(super) fn paths(&self, to: &FsPath) -> impl Iterator<Item = Vec<FsPath>> {
        let ino = self.ino;
        let named = match &self.original {
            Original::Path(path) => Some(format!("{to}/by-path{path}")),
            Original::Below(directory, path) => Some(format!("{to}/by-directory/{directory}{path}")),
            Original::Unknown => None,
        };
        let is_superseded = self.files.iter().any(|file| file.notes.contains(&Note::Superseded));
        let plain = named.clone().filter(|_| !is_superseded);
        let numbered = (1..=NUMBERED_NAMES_MAX).map(move |attempt| match attempt {
            1 => format!("{to}/by-inode/{ino}"),
            _ => format!("{to}/by-inode/{ino}~{attempt}"),
        });
        let stems = plain.into_iter().chain(named.map(|named| format!("{named}~{ino}")));
        let paths = stems.chain(numbered).filter_map(|stem| self.paths_from(&stem).ok());
        paths.filter(|paths| !paths.iter().any(FsPath::is_in_snapshot))
    }

    fn extents_max(&self) -> usize {
        if self.has_stripes {
            SALVAGED_STRIPES_MAX
        } else {
            EXTENTS_MAX
        }
    }

    fn paths_from(&self, stem: &str) -> Result<Vec<FsPath>, PathError> {
        let path = |file: &Content| match file.notes.contains(&Note::Extra) {
            true => FsPath::parse(&format!("{stem}.extra")),
            false => FsPath::parse(stem),
        };
        self.files.iter().map(path).collect()
    }

    /// Returns the paths at which the files are built; `None` if one command creates them.
    pub(super) fn unfinished_paths(&self, to: &FsPath) -> Result<Option<Vec<FsPath>>, PathError> {
        if self.files.iter().map(|file| file.extents.len()).sum::<usize>() <= self.extents_max() {
            return Ok(None);
        }
        let mut digest = [0; 32];
        for file in &self.files {
            digest = sha256(&[&digest, &encode(&(file.length, &file.extents))]);
        }
        let stem = format!("{to}/{UNFINISHED_DIRECTORY}/{}-{}", self.ino, hex(&digest[..8]));
        self.paths_from(&stem).map(Some)
    }

    /// Returns the command that creates the files at `paths`.
    pub(super) fn create(&self, paths: &[FsPath]) -> Vec<SalvageStep> {
        let mut lost = self.lost.clone();
        let step = |(file, path)| self.step(file, path, 0, &mut lost);
        self.files.iter().zip(paths).map(step).collect()
    }

    /// Returns the steps that build the files at `unfinished`, a command for each. `lengths` says how far they are.
    pub(super) fn build(&self, unfinished: &[FsPath], lengths: &[u64]) -> Vec<SalvageStep> {
        let (mut lost, mut steps) = (self.lost.clone(), Vec::new());
        for ((file, path), &(mut start)) in self.files.iter().zip(unfinished).zip(lengths) {
            while start < file.length {
                let step = self.step(file, path, start, &mut lost);
                start = step.end;
                steps.push(step);
            }
        }
        steps
    }

    /// Returns the command that moves the files from `unfinished` to `paths`.
    pub(super) fn publish(&self, unfinished: &[FsPath], paths: &[FsPath]) -> Vec<SalvageStep> {
        let step = |((file, from), to): ((&Content, _), &FsPath)| SalvageStep {
            move_to: Some(to.clone()),
            ..self.step(file, from, file.length, &mut HashMap::new())
        };
        self.files.iter().zip(unfinished).zip(paths).map(step).collect()
    }

    /// Returns the step that continues `file` at `start`. It takes the chunks that it adopts out of `lost`.
    fn step(&self, file: &Content, path: &FsPath, start: u64, lost: &mut HashMap<ChunkId, FoundChunk>) -> SalvageStep {
        let mut rest = file.extents.range(start..).map(|(_, extent)| *extent);
        let extents: Vec<SalvagedExtent> = rest.by_ref().take(self.extents_max()).collect();
        SalvageStep {
            path: path.clone(),
            start,
            end: rest.next().map_or(file.length, |next| next.offset),
            chunks: extents.iter().filter_map(|extent| lost.remove(&extent.chunk)).collect(),
            extents,
            replicas: self.replicas,
            modified_ms: self.modified_ms,
            notes: notes::joined(&file.notes),
            move_to: None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::layout::lay_out;
    use super::super::layout::tests::{Written, file};
    use super::*;

    fn plan(chunks: &[Written<'_>], original: Original) -> Plan {
        let found = file(chunks);
        let files: Vec<_> = lay_out(&found, None)
            .into_iter()
            .filter(|file| file.length > 0)
            .collect();
        Plan {
            ino: Ino(7),
            original,
            lost: lost_chunks(&found.pieces, &files),
            files,
            replicas: 3,
            modified_ms: None,
            has_stripes: false,
        }
    }

    fn path(text: &str) -> FsPath {
        FsPath::parse(text).unwrap()
    }

    fn first_paths(plan: &Plan) -> Vec<String> {
        plan.paths(&path("/s"))
            .take(3)
            .flatten()
            .map(|path| path.to_string())
            .collect()
    }

    #[test]
    fn a_name_that_cannot_be_used_falls_back_to_the_inode_number() {
        let named = |name: &str| plan(&[(0, "a", None)], Original::Path(path(name)));
        assert_eq!(
            first_paths(&named("/d/f")),
            ["/s/by-path/d/f", "/s/by-path/d/f~7", "/s/by-inode/7"]
        );
        let longest = format!("/{}", "n".repeat(255));
        assert_eq!(first_paths(&named(&longest))[1..], ["/s/by-inode/7", "/s/by-inode/7~2"]);
        assert_eq!(first_paths(&named("/.snapshot/a/f"))[0], "/s/by-inode/7");
    }

    #[test]
    fn a_large_file_is_built_in_steps_that_can_be_resumed_after_each() {
        let chunks: Vec<Written<'_>> = (0..1200).map(|n| (2 * n + 1, "a", None)).collect();
        let plan = plan(&chunks, Original::Unknown);
        let unfinished = plan.unfinished_paths(&path("/s")).unwrap().unwrap();
        let steps = plan.build(&unfinished, &[0]);
        let sizes: Vec<_> = steps
            .iter()
            .map(|step| (step.start, step.end, step.chunks.len()))
            .collect();
        assert_eq!(sizes, [(0, 1001, 500), (1001, 2001, 500), (2001, 2400, 200)]);
        for (done, step) in (1..).zip(&steps) {
            assert_eq!(plan.build(&unfinished, &[step.end]), steps[done..]);
        }
        let other = self::plan(&chunks[1..], Original::Unknown);
        assert_ne!(other.unfinished_paths(&path("/s")).unwrap().unwrap(), unfinished);
    }
}
