//! Log garbage collection: it frees the space of removed small chunks. Segments of the log that are not needed are recycled or
//! removed, and those with few live bytes are emptied first.
//!
//! A segment is needed by the chunks whose bytes are in it, and by every start until RocksDB has flushed the rows of its entries.
//! Most garbage is in segments that hold nothing else, because what is written together is often removed together. From the
//! others the live bytes are moved to the end of the log once half of the whole log is garbage. So a freed byte costs at most
//! one that is written again; more on a disk whose free space is smaller than that garbage. Known garbage is reported to the
//! masters as free space: otherwise they would move chunks away in vain.
//!
//! Invariants: a segment is removed only when no chunk's bytes are in it and no start would read it; bytes are moved by the one
//! writer, which knows whether they are still live.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};

use bytes::Bytes;
use gabion_protocol::ChunkId;
use tokio::sync::{mpsc, oneshot};

use super::change::{Change, CommitRequest};
use super::database::room_to_flush;
use super::index_state::Shared;
use super::rows::blob_locations_in;
use crate::storage::disks::reserve_file::ReserveFile;
use crate::storage::disks::space::Space;
use crate::storage::error::{DiskError, index_error};
use crate::storage::log::{BlobLocation, SegmentUsage};

/// RocksDB is flushed after so many segments were filled: a start replays no more than these.
const SEGMENTS_TO_REPLAY: u32 = 4;
/// Most segments that one round empties. More could not all be recycled, and their successors would need zeros.
const EMPTIED_MAX: usize = 4;
/// Most segments that wait for their reuse: those that a flush of RocksDB and a round can free together.
const SPARES_MAX: u64 = SEGMENTS_TO_REPLAY as u64 + EMPTIED_MAX as u64;
/// Most bytes that one round moves before the segments are selected anew.
const MOVED_MAX: u64 = 128 << 20;
/// Most bytes and chunks moved with one sync: other commits wait for it.
const STEP_BYTES: usize = 1 << 20;
const STEP_CHUNKS: usize = 1024;
/// Bytes that must have become garbage before the cleaner is woken for them, unless a write found no space.
const FREED_MIN: u64 = 16 << 20;

/// Wakes the cleaner, which ends when the last handle is dropped.
#[derive(Debug, Clone)]
pub(in crate::storage) struct CleanerHandle {
    since: Arc<WakeReason>,
    wake: SyncSender<()>,
}

/// What has happened since the cleaner was woken last.
#[derive(Debug, Default)]
struct WakeReason {
    freed: AtomicU64,
    room_wanted: AtomicBool,
}

/// The cleaner's end of a [`CleanerHandle`].
#[derive(Debug)]
pub(in crate::storage) struct CleanerWakeups {
    since: Arc<WakeReason>,
    woken: Receiver<()>,
}

/// Returns a handle and the end on which the cleaner waits for it.
pub(super) fn waker() -> (CleanerHandle, CleanerWakeups) {
    let (wake, woken) = sync_channel(1);
    let since = Arc::<WakeReason>::default();
    let waker = CleanerHandle {
        since: Arc::clone(&since),
        wake,
    };
    (waker, CleanerWakeups { since, woken })
}

impl CleanerHandle {
    /// Reports that `bytes` of the log became garbage; `filled` says that a segment is full.
    pub(super) fn freed(&self, bytes: u64, filled: bool) {
        let freed = self.since.freed.fetch_add(bytes, Ordering::Relaxed) + bytes;
        if filled || freed >= FREED_MIN {
            self.wake();
        }
    }

    /// Reports that a write found no space.
    pub(in crate::storage) fn want_room(&self) {
        self.since.room_wanted.store(true, Ordering::Relaxed);
        self.wake();
    }

    fn wake(&self) {
        // If a wake-up is pending already, the cleaner will see this one with it.
        let _ = self.wake.try_send(());
    }
}

impl CleanerWakeups {
    /// Waits for a wake-up and returns whether a write found no space; `None` after the last handle was dropped.
    fn wait(&self) -> Option<bool> {
        self.woken.recv().ok()?;
        self.since.freed.store(0, Ordering::Relaxed);
        Some(self.since.room_wanted.swap(false, Ordering::Relaxed))
    }
}

/// Selects the segments to empty while `free` bytes are free. There are none while little of the log is garbage, nor if that is
/// less than `least` bytes. If the disk `is_full`, any share of garbage is worth the work.
fn select_segments(held: &[SegmentUsage], free: u64, least: u64, is_full: bool) -> BTreeSet<u32> {
    let total: u64 = held.iter().map(|held| held.size).sum();
    let garbage: u64 = held.iter().map(SegmentUsage::garbage).sum();
    let is_crowded = is_full || garbage >= free;
    if garbage < least || !(garbage >= total / 2 || is_crowded) {
        return BTreeSet::new();
    }
    let is_worth_it = |held: &&SegmentUsage| is_crowded && held.garbage() > 0 || held.garbage() >= held.size / 2;
    let mut worth: Vec<_> = held.iter().filter(is_worth_it).collect();
    // Those with the largest fraction of garbage come first.
    worth.sort_by(|a, b| (b.garbage() * a.size).cmp(&(a.garbage() * b.size)));
    let mut room = MOVED_MAX.min(free / 2);
    let fits = worth.into_iter().take_while(|held| {
        let fits = held.live <= room;
        room = room.saturating_sub(held.live);
        fits
    });
    fits.take(EMPTIED_MAX).map(|held| held.segment).collect()
}

/// The thread that frees the space of one disk's log.
pub(in crate::storage) struct Cleaner {
    shared: Arc<Shared>,
    kept: Arc<ReserveFile>,
    /// To the writer; weak, so that it does not keep the writer running.
    queue: mpsc::WeakSender<CommitRequest>,
    /// All rows of segments before this one are in RocksDB's tables.
    flushed: u32,
    /// Segments that could not be emptied, as when the disk cannot read them: they stay until their chunks are dropped.
    stuck: BTreeSet<u32>,
}

impl Cleaner {
    pub(in crate::storage) fn new(
        shared: Arc<Shared>,
        kept: Arc<ReserveFile>,
        queue: mpsc::WeakSender<CommitRequest>,
        flushed: u32,
    ) -> Self {
        Self {
            shared,
            kept,
            queue,
            flushed,
            stuck: BTreeSet::new(),
        }
    }

    pub(in crate::storage) fn run(mut self, woken: &CleanerWakeups) {
        let mut wanted = Some(false);
        while let Some(room_wanted) = wanted {
            match self.collect_garbage(room_wanted) {
                Ok(()) | Err(DiskError::Stopping) => {}
                Err(error) => {
                    let dir = self.shared.dir.display();
                    tracing::warn!(%dir, %error, "cannot reclaim space from deleted small chunks at the moment");
                }
            }
            wanted = woken.wait();
        }
    }

    /// Maintains the segments, and empties those with much garbage until there are none left that are worth it. `room_wanted`
    /// says that a write found no space.
    fn collect_garbage(&mut self, room_wanted: bool) -> Result<(), DiskError> {
        self.maintain_segments(room_wanted)?;
        while !self.shared.rows()?.is_to_read() {
            let mut held = self.shared.log.held(self.flushed);
            held.retain(|held| !self.stuck.contains(&held.segment));
            let chosen = select_segments(&held, self.free(), self.shared.log.segment_bytes(), room_wanted);
            if chosen.is_empty() {
                break;
            }
            let bytes = self.relocate_live_blobs(&chosen)?;
            self.flush(true)?;
            let removed = self.remove_dead()?;
            let left = self.shared.log.held(self.flushed).into_iter().map(|held| held.segment);
            self.stuck.extend(left.filter(|segment| chosen.contains(segment)));
            tracing::info!(dir = %self.shared.dir.display(), bytes, removed, "reclaimed log segments");
        }
        if room_wanted {
            self.shared.log.remove_spares(1)?;
        }
        Ok(())
    }

    /// Does what costs little: creates the next segment, flushes RocksDB's rows, and removes segments that are not needed.
    fn maintain_segments(&mut self, room_wanted: bool) -> Result<(), DiskError> {
        self.remove_dead()?;
        if self.shared.rows()?.is_to_read() {
            // The writer opens the index for writing again when there is space.
            return Ok(());
        }
        let last = self.written()?;
        let held = self.shared.log.held(last);
        let wins_room = held.iter().any(|held| held.live == 0 && held.segment >= self.flushed);
        if (room_wanted && wins_room) || last >= self.flushed + SEGMENTS_TO_REPLAY {
            match self.flush(wins_room) {
                // The log keeps these rows meanwhile, and the next round tries again.
                Err(DiskError::Full { .. }) if !wins_room => {}
                flushed => flushed?,
            }
            self.remove_dead()?;
        }
        if self.free() / 16 > self.shared.log.segment_bytes() {
            // In advance, so that no commit waits for it. This comes last, because a recycled segment is better.
            self.shared.log.make_segment(last + 1)?;
        }
        Ok(())
    }

    /// Returns how many segments may wait for their reuse. They take only a small part of the free space.
    fn spares_max(&self) -> u32 {
        let affordable = self.free() / 8 / self.shared.log.segment_bytes();
        affordable.min(SPARES_MAX) as u32
    }

    /// Returns the free bytes of the disk; 0 if that is unknown.
    fn free(&self) -> u64 {
        Space::of(&self.shared.dir).map_or(0, |space| space.free)
    }

    /// Returns the segment that holds the last row known to RocksDB.
    fn written(&self) -> Result<u32, DiskError> {
        let position = self.shared.rows()?.position()?;
        Ok(position.map_or(0, |position| position.segment))
    }

    /// Flushes all rows of RocksDB to tables. It uses the space of the reserve file only if the flush frees space, as `wins_room`
    /// says.
    ///
    /// # Errors
    /// [`DiskError::Full`] if there is too little space for it.
    fn flush(&mut self, wins_room: bool) -> Result<(), DiskError> {
        let written = self.written()?;
        let rows = self.shared.rows()?;
        let room = room_to_flush(rows.db());
        if self.free() < room {
            self.shared.log.remove_spares(0)?;
        }
        // On a full disk RocksDB would refuse all later writes.
        if self.free() < room && !(wins_room && self.kept.release() && self.free() >= room) {
            return Err(DiskError::Full {
                path: self.shared.dir.clone(),
            });
        }
        let flushed = rows.db().flush();
        flushed.map_err(|e| index_error(&self.shared.dir, e.into_string()))?;
        debug_assert!(self.flushed <= written, "the index has lost rows that it had flushed");
        self.flushed = written;
        Ok(())
    }

    /// Recycles or removes the segments that are not needed and returns how many there were.
    fn remove_dead(&self) -> Result<usize, DiskError> {
        let held = self.shared.log.held(self.flushed);
        let dead = held.iter().filter(|held| held.live == 0);
        dead.map(|held| self.shared.log.retire(held.segment, self.spares_max()))
            .try_fold(0, |count, removed| removed.map(|()| count + 1))
    }

    /// Moves the live bytes of the `chosen` segments to the end of the log and returns how many bytes that were.
    fn relocate_live_blobs(&self, chosen: &BTreeSet<u32>) -> Result<u64, DiskError> {
        let mut moved = 0;
        let mut step = Step::default();
        for segment in chosen {
            let mut spots = Vec::new();
            self.shared.log.rows_in(*segment, |_, entry| {
                spots.extend(blob_locations_in(entry));
                Ok(())
            })?;
            for (chunk, spot) in spots {
                if !self.shared.rows()?.is_at(chunk, spot)? {
                    continue;
                }
                match self.shared.log.read(spot) {
                    Ok(Some(blob)) => step.add(chunk, spot, blob),
                    Ok(None) => {}
                    Err(error) => tracing::warn!(
                        %chunk, %error,
                        "cannot move a small chunk out of a log segment that is being reclaimed"
                    ),
                }
                if step.is_full() {
                    moved += self.take(&mut step)?;
                }
            }
        }
        Ok(moved + self.take(&mut step)?)
    }

    /// Sends the moves of `step` to the writer, waits until they are durable, and returns how many bytes they have.
    fn take(&self, step: &mut Step) -> Result<u64, DiskError> {
        let Step { changes, bytes } = std::mem::take(step);
        let (done, answer) = oneshot::channel();
        let queue = self.queue.upgrade().ok_or(DiskError::Stopping)?;
        let sent = queue.blocking_send(CommitRequest { changes, done });
        drop(queue);
        sent.map_err(|_| DiskError::Stopping)?;
        answer.blocking_recv().map_err(|_| DiskError::Stopping)??;
        Ok(bytes as u64)
    }
}

/// Moves of small chunks' bytes that share a sync.
#[derive(Debug, Default)]
struct Step {
    changes: Vec<Change>,
    bytes: usize,
}

impl Step {
    fn add(&mut self, chunk: ChunkId, from: BlobLocation, blob: Bytes) {
        self.bytes += blob.len();
        self.changes.push(Change::Move { chunk, from, blob });
    }

    fn is_full(&self) -> bool {
        self.bytes >= STEP_BYTES || self.changes.len() >= STEP_CHUNKS
    }
}

#[cfg(test)]
mod tests;
