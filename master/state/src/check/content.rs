//! Files: their extents, the sums in their inodes, and their compactions.

use std::collections::BTreeMap;

use gabion_protocol::checksum::{self, RunningCrc};
use gabion_protocol::ids::Ino;

use super::{Loaded, Report};
use crate::store::key::{Body, CompactionKey, Content, Extent, ExtentKey, Inode, Phase};

/// What a walk over a file's extents finds.
#[derive(Default)]
pub(super) struct Walked {
    /// Length so far, and the CRC if that of every part is known.
    whole: RunningCrc,
    has_unknown: bool,
    holes: u64,
    overlaps: bool,
    extents: u64,
}

impl Walked {
    /// Adds the next extent of the file.
    pub(super) fn take(&mut self, offset: u64, extent: &Extent) {
        self.overlaps |= offset < self.whole.len();
        self.reach(offset);
        self.whole.append(extent.crc.unwrap_or(0), extent.length);
        self.has_unknown |= extent.crc.is_none();
        self.extents += 1;
    }

    /// Counts the bytes up to `end` that no extent holds, which are zeros.
    pub(super) fn reach(&mut self, end: u64) {
        let gap = end.saturating_sub(self.whole.len());
        self.holes += gap;
        self.whole.append(checksum::zeros(gap), gap);
    }

    /// Returns whether `content` agrees with what the walk has found.
    pub(super) fn is(&self, content: &Content) -> bool {
        let crc = match content.crc {
            Some(crc) => !self.has_unknown && crc == self.whole.crc(),
            None => true,
        };
        !self.overlaps
            && content.holes <= self.holes
            && (self.whole.len(), self.extents) == (content.length, content.extents)
            && crc
    }
}

fn content(inode: &Inode) -> Option<&Content> {
    match &inode.body {
        Body::File(content) => Some(content),
        Body::Upload(upload) => Some(&upload.content),
        Body::Directory | Body::Link { .. } => None,
    }
}

impl Loaded {
    /// Checks that the extents of each file follow each other, fit into their chunks, and make up its length and CRC,
    /// with zeros in the gaps.
    pub(super) fn check_extents(&self, report: &mut Report) {
        let mut files: BTreeMap<Ino, Walked> = BTreeMap::new();
        for (ExtentKey { ino, offset }, extent) in self.all() {
            files.entry(ino).or_default().take(offset, &extent);
            self.check_extent(ino, offset, &extent, report);
        }
        for (ino, inode) in &self.inodes {
            let Some(content) = content(inode) else {
                continue;
            };
            let mut walked = files.remove(ino).unwrap_or_default();
            walked.reach(content.length);
            if !walked.is(content) && !self.is_coming_apart(*ino) {
                report.find(format!(
                    "file {ino} is recorded as {content:?}, but its {} extents have {} bytes with CRC {:08x}{}{}",
                    walked.extents,
                    walked.whole.len(),
                    walked.whole.crc(),
                    if walked.overlaps { ", and they overlap" } else { "" },
                    if walked.holes > 0 { ", and they leave a gap" } else { "" },
                ));
            }
        }
        for ino in files.keys() {
            report.find(format!("inode {ino} has extents, but is not a file"));
        }
    }

    /// Checks that an extent's chunk is sealed, holds the range, and has the same CRC if the extent covers all of it.
    pub(super) fn check_extent(&self, ino: Ino, offset: u64, extent: &Extent, report: &mut Report) {
        let wrong = match self.chunks.get(&extent.chunk) {
            None => "is missing",
            Some(chunk) if chunk.phase != Phase::Sealed => "is not sealed",
            Some(chunk) if extent.chunk_offset.saturating_add(extent.length) > chunk.length => "is too short",
            Some(chunk) if extent.length == chunk.length && extent.crc != Some(chunk.crc) => "has a different CRC",
            Some(_) if extent.length == 0 => "contributes no bytes to it",
            Some(_) => return,
        };
        report.find(format!(
            "the extent of file {ino} at offset {offset} refers to chunk {}, which {wrong}",
            extent.chunk
        ));
    }

    /// Checks that each file counts as degraded exactly the chunks written for it that have too few live replicas.
    pub(super) fn check_degraded(&self, report: &mut Report) {
        let mut degraded: BTreeMap<Ino, u64> = BTreeMap::new();
        for chunk in self.chunks.values().filter(|chunk| chunk.is_degraded()) {
            *degraded.entry(chunk.owner).or_default() += 1;
        }
        for (ino, inode) in self.inodes.iter().filter(|(ino, _)| !self.is_coming_apart(**ino)) {
            let Some(content) = content(inode) else {
                continue;
            };
            let found = degraded.get(ino).copied().unwrap_or(0);
            if content.degraded != found {
                report.find(format!(
                    "file {ino} records {} degraded chunks, but has {found}",
                    content.degraded
                ));
            }
        }
    }

    /// Checks that the large chunk of a compaction has as many replicas as its file wants.
    pub(super) fn check_merges(&self, report: &mut Report) {
        for (CompactionKey(id), row) in self.all() {
            let chunk = self.chunks.get(&id);
            if !chunk.is_some_and(|chunk| chunk.owner == row.file && chunk.replicas.len() == usize::from(chunk.wanted))
            {
                report.find(format!(
                    "chunk {id} is being compacted for file {}, but has the wrong owner or replica count: {chunk:?}",
                    row.file
                ));
            }
        }
    }
}
