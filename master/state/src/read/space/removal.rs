//! Finds the chunks that removing some snapshots would free, in steps of bounded size.
//!
//! A chunk counts its references, so it is freed if all of them go. The references that can go are the extents in the history, and
//! those of deleted files that are not reclaimed yet. No other file has to be read.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use gabion_protocol::ids::{ChunkId, Ino};
use gabion_protocol::messages::master::{ReleasedChunk, RemovalCursor, RemovalStep};
use gabion_protocol::path::FsPath;

use super::holders::{Holder, Holders};
use crate::history::{SnapshotScope, lookup, pins};
use crate::namespace::snapshots;
use crate::read::ReadError;
use crate::store::key::{
    self, ChunkKey, Dentry, DentryKey, Extent, ExtentKey, HistoryKey, InodeKey, Key as _, Kind, Now, OldValue,
    PruneRequestKey, PruningKey, ReclaimKey, Revision, SnapshotRef, UnlinkedKey, Value,
};
use crate::store::rows::{Rows, RowsError};

/// The work of one step, in rows that are skipped in a scan.
pub const BUDGET: usize = 1 << 15;
/// What a row costs that causes further reads. This also keeps the result of a step within one message.
const EXAMINED: usize = 32;
/// The extents that are read at a time.
const PAGE: usize = 128;

/// Continues the search at `cursor`, or begins it if that is empty. The step ends soon after it has used up `budget`.
///
/// # Errors
/// The refusal that the removal of one of the `snapshots` would get at the time `wall_ms`; or [`ReadError::Rows`].
pub fn step(
    rows: &dyn Rows,
    snapshots: &[(FsPath, String)],
    wall_ms: i64,
    cursor: RemovalCursor,
    budget: usize,
) -> Result<RemovalStep, ReadError> {
    let now = Now {
        wall_ms,
        state: lookup::now(rows)?,
    };
    let mut removed = BTreeSet::new();
    for (directory, name) in snapshots {
        let (row, snapshot, _) = snapshots::find(rows, directory, name)?;
        snapshots::check_unlocked(&snapshot, now)?;
        // The name is a part of the item, because two snapshots may pin the same revision.
        removed.insert((snapshot.moment, row.root, row.name));
    }
    let removed = Vec::from_iter(
        removed
            .into_iter()
            .map(|(moment, root, _)| SnapshotRef { moment, root }),
    );
    let remaining = pins::without(rows, &removed)?;
    let mut search = Search {
        rows,
        before: SnapshotScope::new(rows)?,
        after: SnapshotScope::new(&remaining)?,
        removed,
        is_pruning: key::get(rows, &PruneRequestKey)?.is_some() || key::get(rows, &PruningKey)?.is_some(),
        holders: Holders::new(rows),
        ranges: cursor,
        spent: 0,
        released: BTreeMap::new(),
    };
    if search.ranges.is_empty() {
        search.push(UnlinkedKey::ALL.to_vec());
        let due = (ReclaimKey::ALL.to_vec(), ReclaimKey::prefix(now.state.plus(1)));
        search.ranges.push(due);
        // This comes first. An extent that enters the history meanwhile is then missed, and not counted twice.
        search.push(HistoryKey::extents());
    }
    while search.spent < budget
        && let Some((from, to)) = search.ranges.pop()
    {
        search.scan(&from, to)?;
    }
    Ok(search.finish()?)
}

struct Search<'a> {
    rows: &'a dyn Rows,
    /// The pins to remove, the oldest first.
    removed: Vec<SnapshotRef>,
    before: SnapshotScope<'a>,
    after: SnapshotScope<'a>,
    /// Whether the history may have values that no pin sees any more.
    is_pruning: bool,
    holders: Holders<'a>,
    /// The ranges of keys that are left to scan, the next one last.
    ranges: RemovalCursor,
    spent: usize,
    /// For each chunk, the number of its references that go, and whether one of them goes only because of the removal.
    released: BTreeMap<ChunkId, (u64, bool)>,
}

impl Search<'_> {
    fn push(&mut self, prefix: Vec<u8>) {
        let end = key::prefix_end(&prefix);
        self.ranges.push((prefix, end));
    }

    /// Examines the first rows of a range, and puts its rest back.
    fn scan(&mut self, from: &[u8], to: Vec<u8>) -> Result<(), RowsError> {
        // Each of the other rows adds ranges, which must fit a message.
        let limit = match Kind::of(from) {
            Some(Kind::History | Kind::Extent) => PAGE,
            _ => 1,
        };
        let page = self.rows.scan(from, &to, limit)?;
        self.spent += EXAMINED + page.len();
        if let Some((last, _)) = page.last().filter(|_| page.len() == limit) {
            self.ranges.push(([last.as_slice(), &[0]].concat(), to));
        }
        page.iter().try_for_each(|(row, value)| self.examine(row, value))
    }

    fn examine(&mut self, row: &[u8], value: &[u8]) -> Result<(), RowsError> {
        match Kind::of(row) {
            Some(Kind::History) => {
                let (old, past): (HistoryKey, OldValue) = (key::decode(row)?, decode(row, value)?);
                let during = past.since..old.until;
                if (self.is_pruning || self.has_removed_pin(&during))
                    && let Some(chunk) = past.chunk(&old.key)?
                {
                    self.release(&old.key, during, chunk)?;
                }
            }
            Some(Kind::Extent) => {
                let extent: Extent = decode(row, value)?;
                self.release(row, extent.since..Revision::MAX, extent.chunk)?;
            }
            Some(Kind::Unlinked) => self.enter(key::decode::<UnlinkedKey>(row)?.ino, None)?,
            Some(Kind::Reclaim) => self.enter(key::decode::<ReclaimKey>(row)?.ino, None)?,
            Some(Kind::Dentry) => self.enter(decode::<Dentry>(row, value)?.ino, Some(key::decode(row)?))?,
            _ => {}
        }
        Ok(())
    }

    fn has_removed_pin(&self, during: &Range<Revision>) -> bool {
        let first = self.removed.partition_point(|pin| pin.moment < during.start);
        self.removed.get(first).is_some_and(|pin| pin.moment < during.end)
    }

    /// Adds the contents of an inode to the ranges, if it is deleted. A file with hard links is entered through only one `name`.
    fn enter(&mut self, ino: Ino, name: Option<DentryKey>) -> Result<(), RowsError> {
        let inode = key::require(self.rows, &InodeKey(ino))?;
        let is_first_name = name.is_none_or(|name| name == DentryKey::new(inode.parent.ino, &inode.parent.name));
        if is_first_name && self.holders.of(ino)? == Holder::Garbage {
            self.push(match inode.is_directory() {
                true => DentryKey::prefix(ino),
                false => ExtentKey::prefix(ino),
            });
        }
        Ok(())
    }

    /// Counts the reference to `chunk` that the extent `row` had `during` some revisions, unless a remaining pin sees it.
    fn release(&mut self, row: &[u8], during: Range<Revision>, chunk: ChunkId) -> Result<(), RowsError> {
        self.spent += EXAMINED;
        if !self.after.sees(row, during.clone())? {
            let (references, is_pinned) = self.released.entry(chunk).or_default();
            *references += 1;
            *is_pinned |= self.before.sees(row, during)?;
        }
        Ok(())
    }

    fn finish(self) -> Result<RemovalStep, RowsError> {
        let mut chunks = Vec::new();
        for (chunk, (released, is_pinned)) in self.released {
            let row = key::require(self.rows, &ChunkKey(chunk))?;
            let mut bytes = row.length * row.live() as u64;
            for shard in row.stripe().into_iter().flat_map(key::Stripe::ids) {
                let shard = key::require(self.rows, &ChunkKey(shard))?;
                bytes += shard.length * shard.live() as u64;
            }
            chunks.push(ReleasedChunk {
                chunk,
                bytes,
                references: row.references,
                released,
                is_pinned,
            });
        }
        let cursor = self.ranges;
        Ok(RemovalStep { chunks, cursor })
    }
}

fn decode<V: Value>(row: &[u8], value: &[u8]) -> Result<V, RowsError> {
    V::decode(value).map_err(|why| key::corrupt(row, why))
}
