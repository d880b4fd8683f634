//! Keeps compaction from multiplying data that a snapshot, a version, a copy or the trash also uses.
//!
//! Copying from a shared chunk frees nothing. But a file with regular snapshots shares nearly all its chunks all the time, and would
//! collect small chunks and dead space without limit. [Scraps](is_scrap) and the last bytes of a nearly dead chunk may therefore be
//! copied. Only the file that wrote the chunk does so, however many copies it has.

use std::collections::HashMap;

use gabion_protocol::ids::{ChunkId, Ino};

use super::budget::DISK_BLOCK;
use super::round::Round;
use gabion_state::key::{Content, Extent, Revision};
use gabion_state::rows::RowsError;
use gabion_state::{compaction, read};

/// In a file that was never overwritten, shorter extents are scraps.
const APPENDED_SCRAP_BYTES: u64 = 64 << 10;
/// The most chunks whose extents a scan remembers. Other chunks with several references count as shared.
const REMEMBERED_MAX: usize = 1 << 18;

/// Returns whether `extent` is so short that it may be merged even if it is shared.
pub(super) fn is_scrap(extent: &Extent, content: &Content) -> bool {
    match content.crc {
        Some(_) => extent.length < APPENDED_SCRAP_BYTES,
        None => extent.length < DISK_BLOCK,
    }
}

/// What one scan knows about the other users of a file's chunks.
#[derive(Debug, Default)]
pub(super) struct Sharing {
    /// The number of the file's extents in each chunk that has several.
    extents: HashMap<ChunkId, u64>,
    /// The revision of the newest snapshot that contains the file.
    snapshot: Option<Revision>,
    /// The chunks that have been examined in this round.
    examined: HashMap<ChunkId, Holders>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Holders {
    OnlyThisFile,
    /// The chunk is shared, and was written for this file.
    Lent,
    /// The chunk is shared, and was written for another file.
    Borrowed,
}

impl Sharing {
    /// Records the number of extents that a census has found in each chunk.
    pub(super) fn record(&mut self, counts: impl Iterator<Item = (ChunkId, u64)>) {
        if self.extents.len() >= REMEMBERED_MAX {
            self.extents.clear();
        }
        self.extents.extend(counts.filter(|(_, extents)| *extents > 1));
    }

    /// Forgets the answers of the previous round, because a snapshot or a copy may have been created since.
    pub(super) fn begin_round(&mut self, round: &Round<'_>, file: Ino) -> Result<(), RowsError> {
        self.snapshot = compaction::newest_snapshot(round.rows, file)?;
        self.examined.clear();
        Ok(())
    }

    /// Returns whether the `extent` at `offset` of `file` may be copied. It `is_exempt` if one of the two exceptions applies.
    pub(super) fn may_copy(
        &mut self,
        round: &mut Round<'_>,
        file: Ino,
        (offset, extent): (u64, &Extent),
        is_exempt: bool,
    ) -> Result<bool, RowsError> {
        if !is_exempt && self.predates_snapshot(extent) {
            return Ok(false);
        }
        let holders = match self.examined.get(&extent.chunk) {
            Some(holders) => *holders,
            None => self.examine(round, file, offset, extent)?,
        };
        self.examined.insert(extent.chunk, holders);
        Ok(holders == Holders::OnlyThisFile || is_exempt && holders == Holders::Lent)
    }

    /// A snapshot adds a reference only when an extent changes, so the chunk's row does not show this.
    fn predates_snapshot(&self, extent: &Extent) -> bool {
        Some(extent.since) <= self.snapshot
    }

    fn examine(&self, round: &mut Round<'_>, file: Ino, offset: u64, extent: &Extent) -> Result<Holders, RowsError> {
        round.rows_left = round.rows_left.saturating_sub(1);
        let Some(chunk) = read::chunk(round.rows, extent.chunk)? else {
            return Ok(Holders::Borrowed);
        };
        let counted = self.extents.get(&extent.chunk).copied().unwrap_or(1);
        let mut is_shared = self.predates_snapshot(extent) || chunk.references > counted;
        // Extents may have been overwritten since they were counted, which would hide the snapshot's reference.
        if let Some(snapshot) = self.snapshot.filter(|_| !is_shared && counted > 1) {
            is_shared = compaction::chunk_in_snapshot(round.rows, file, snapshot, offset)? == Some(extent.chunk);
        }
        Ok(match (is_shared, chunk.owner == file) {
            (false, _) => Holders::OnlyThisFile,
            (true, true) => Holders::Lent,
            (true, false) => Holders::Borrowed,
        })
    }
}
