//! One limit for the bytes that all readers and writers of a client hold: [`crate::Config::memory_bytes_max`].
//!
//! A program may be unable to give its bytes a second time. So they are kept until their chunk is sealed: its chain may
//! fail before that, and another chain then needs all of them. Two writers keep two chunks each, and a hundred would
//! keep twelve gigabytes. When the limit is reached, one of three things has to give way:
//!
//! * The writers, who would wait until others are done. But the others may be written by the same task, which waits
//!   here and does not continue them; and if each is fed slowly, as uploads from far away are, a few of them would keep
//!   all others out.
//! * The bytes that all chunkservers of a chain have, but have not sealed. Then a chunkserver that fails costs the
//!   file.
//! * The length of chunks. That costs no file, and compaction makes large chunks of small ones when there is time.
//!
//! So chunks are ended before they are full: always the longest one of all writers, so that chunks become as long as
//! the limit allows, about twice as long as if each writer had an equal part. With few writers this does not happen:
//! the bytes that they wait for are in flight already. A writer that can read its bytes again, as the upload of a local
//! file can, keeps nothing, waits only for what it has sent, and gets whole chunks.
//!
//! Invariants:
//! * Each open file has [`OWN_BYTES`] that no other file uses. At most half of the limit is kept free for that.
//! * A wait here is a wait for tasks, never for the program: the bytes that are counted belong to a chunk that a task
//!   is sending, or to one that may be ended from here, or were read ahead, which is limited to a quarter. So no order
//!   in which a program continues its files, leaves them or drops them can block another file for ever.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;

use bytes::Bytes;
use gabion_protocol::limits::PACKET_BYTES;
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};

/// Bytes that an open file may always hold: the packet that is being filled, or the piece that is being read.
pub(crate) const OWN_BYTES: u64 = PACKET_BYTES as u64;

/// The memory that the readers and writers of a client hold together.
#[derive(Debug)]
pub(crate) struct Memory {
    bytes_max: u64,
    state: Mutex<State>,
    /// Notified when bytes were freed.
    freed: Notify,
}

#[derive(Debug, Default)]
struct State {
    /// Bytes that open files may always hold. The other counts do not include them.
    own: u64,
    /// Bytes that are held.
    held: u64,
    /// The part of `held` that was read ahead.
    ahead: u64,
    /// The part of `held` that lies in growing chunks.
    growing: u64,
    chunks: BTreeMap<u64, Chunk>,
    chunks_begun: u64,
}

/// A growing chunk: its writer may add to it, and it keeps what it has.
#[derive(Debug)]
struct Chunk {
    length: u64,
    /// Receives the length at which the chunk is ended early.
    end: watch::Sender<Option<u64>>,
}

impl Memory {
    pub(crate) fn new(bytes_max: u64) -> Arc<Self> {
        Arc::new(Self {
            bytes_max,
            state: Mutex::default(),
            freed: Notify::new(),
        })
    }

    /// Counts a file that is open and may always hold `own` bytes.
    pub(crate) fn open(self: &Arc<Self>, own: u64) -> OpenFile {
        self.state.lock().own += own;
        OpenFile {
            memory: Arc::clone(self),
            own,
        }
    }

    /// Ends the oldest chunk that is growing, so that its stream closes. Chunkservers take only so many streams, and those
    /// that are open may wait for the very memory that the refused chunks hold.
    pub(crate) fn end_oldest_chunk(&self) {
        let mut state = self.state.lock();
        let oldest = state.chunks.iter().find(|(_, chunk)| chunk.length > 0);
        if let Some(number) = oldest.map(|(number, _)| *number) {
            state.end(number);
        }
    }

    /// Returns whether a writer would have to wait for the memory of another packet.
    pub(crate) fn is_exhausted(&self) -> bool {
        let state = self.state.lock();
        state.held + OWN_BYTES > state.limit(self.bytes_max)
    }

    fn try_take(self: &Arc<Self>, bytes: u64) -> Option<Held> {
        let mut state = self.state.lock();
        let limit = state.limit(self.bytes_max);
        state.end_chunks(limit, bytes);
        // With a very low limit there may be nothing left to wait for.
        let is_alone = state.held == state.ahead;
        (state.held + bytes <= limit || is_alone).then(|| {
            state.held += bytes;
            self.held(bytes, false)
        })
    }

    fn held(self: &Arc<Self>, bytes: u64, is_ahead: bool) -> Held {
        Held {
            memory: Arc::clone(self),
            bytes,
            is_ahead,
        }
    }

    /// Changes what is held, and wakes the waiting files if there may be enough free bytes for one.
    fn free(&self, change: impl FnOnce(&mut State)) {
        let is_worth_a_look = {
            let mut state = self.state.lock();
            change(&mut state);
            let has_room = state.held + OWN_BYTES <= state.limit(self.bytes_max);
            // If no bytes are in flight any more, more chunks have to end: files were opened meanwhile.
            has_room || state.held <= state.growing + state.ahead
        };
        if is_worth_a_look {
            // All of them: the next one in the queue may belong to a future that is not polled.
            self.freed.notify_waiters();
        }
    }
}

impl State {
    /// Returns how many bytes may be held besides those that are kept free for open files.
    fn limit(&self, bytes_max: u64) -> u64 {
        bytes_max - self.own.min(bytes_max / 2)
    }

    /// Ends the longest chunks while growing ones take more than three quarters of the limit. The rest is for chunks
    /// that are being sealed, so that writers can continue meanwhile.
    fn end_chunks(&mut self, limit: u64, wanted: u64) {
        while self.growing + self.ahead + wanted > limit / 4 * 3 {
            let longest = self.chunks.iter().max_by_key(|(_, chunk)| chunk.length);
            let Some((&number, _)) = longest.filter(|(_, chunk)| chunk.length > 0) else {
                return;
            };
            self.end(number);
        }
    }

    /// Ends a growing chunk at its current length.
    fn end(&mut self, number: u64) {
        if let Some(chunk) = self.remove(number) {
            chunk.end.send_replace(Some(chunk.length));
        }
    }

    fn remove(&mut self, number: u64) -> Option<Chunk> {
        let chunk = self.chunks.remove(&number)?;
        self.growing -= chunk.length;
        Some(chunk)
    }
}

/// A file that is open.
#[derive(Debug)]
pub(crate) struct OpenFile {
    memory: Arc<Memory>,
    own: u64,
}

impl OpenFile {
    /// Waits until `bytes` more may be held. Cancel-safe, and takes nothing before it returns.
    pub(crate) async fn take(&self, bytes: u64) -> Held {
        loop {
            let mut freed = pin!(self.memory.freed.notified());
            freed.as_mut().enable();
            if let Some(held) = self.memory.try_take(bytes) {
                return held;
            }
            freed.await;
        }
    }

    /// Takes `bytes` for a read that the program has not asked for yet, if so many are free.
    pub(crate) fn read_ahead(&self, bytes: u64) -> Option<Held> {
        let memory = &self.memory;
        let mut state = memory.state.lock();
        let fits = state.held + bytes <= state.limit(memory.bytes_max);
        (fits && state.ahead + bytes <= memory.bytes_max / 4).then(|| {
            state.held += bytes;
            state.ahead += bytes;
            memory.held(bytes, true)
        })
    }

    /// Begins a chunk that keeps its bytes until it is sealed, and that may be ended early.
    pub(crate) fn grow_chunk(&self) -> (GrowingChunk, EarlyEnd) {
        let (end, is_told) = watch::channel(None);
        let mut state = self.memory.state.lock();
        let number = state.chunks_begun;
        state.chunks_begun += 1;
        state.chunks.insert(number, Chunk { length: 0, end });
        let chunk = GrowingChunk {
            memory: Arc::clone(&self.memory),
            number,
        };
        let memory = Arc::clone(&self.memory);
        (
            chunk,
            EarlyEnd {
                memory,
                number,
                is_told,
            },
        )
    }
}

impl Drop for OpenFile {
    fn drop(&mut self) {
        self.memory.free(|state| state.own -= self.own);
    }
}

/// Bytes that are counted until this is dropped.
#[derive(Debug)]
pub(crate) struct Held {
    memory: Arc<Memory>,
    bytes: u64,
    is_ahead: bool,
}

impl Held {
    /// Returns `bytes`, which are counted until the last reference to them is dropped.
    pub(crate) fn by(self, bytes: Bytes) -> Bytes {
        struct Counted {
            bytes: Bytes,
            _held: Held,
        }
        impl AsRef<[u8]> for Counted {
            fn as_ref(&self) -> &[u8] {
                &self.bytes
            }
        }
        Bytes::from_owner(Counted { bytes, _held: self })
    }
}

impl Drop for Held {
    fn drop(&mut self) {
        self.memory.free(|state| {
            state.held -= self.bytes;
            state.ahead -= if self.is_ahead { self.bytes } else { 0 };
        });
    }
}

/// The writer's side of a growing chunk. The chunk stops growing when this is dropped.
#[derive(Debug)]
pub(crate) struct GrowingChunk {
    memory: Arc<Memory>,
    number: u64,
}

impl GrowingChunk {
    /// Counts bytes that the chunk gets at once. Returns `false` if the chunk was ended and must not get them.
    #[must_use]
    pub(crate) fn add(&self, bytes: u64) -> bool {
        let mut state = self.memory.state.lock();
        let Some(chunk) = state.chunks.get_mut(&self.number) else {
            return false;
        };
        chunk.length += bytes;
        state.growing += bytes;
        true
    }

    /// Whether the chunk was ended early.
    pub(crate) fn has_ended(&self) -> bool {
        !self.memory.state.lock().chunks.contains_key(&self.number)
    }
}

impl Drop for GrowingChunk {
    fn drop(&mut self) {
        self.memory.state.lock().remove(self.number);
    }
}

/// The side of a growing chunk that belongs to the task that sends it.
#[derive(Debug)]
pub(crate) struct EarlyEnd {
    memory: Arc<Memory>,
    number: u64,
    is_told: watch::Receiver<Option<u64>>,
}

impl EarlyEnd {
    /// Ends the chunk, which must not be empty, at its current length.
    pub(crate) fn request(&self) {
        self.memory.state.lock().end(self.number);
    }

    /// Waits until the chunk is ended early with exactly `length` bytes. Cancel-safe.
    pub(crate) async fn at(&mut self, length: u64) {
        if self.is_told.wait_for(|end| *end == Some(length)).await.is_err() {
            // The writer ends the chunk itself, or it is longer.
            std::future::pending::<()>().await;
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;

    const MIB: u64 = 1 << 20;

    /// Puts so many MiB into a chunk, if there is room at once.
    fn grow(file: &OpenFile, chunk: &GrowingChunk, count: u64) -> Vec<Held> {
        let take = || {
            let held = file.take(MIB).now_or_never()?;
            chunk.add(MIB).then_some(held)
        };
        (0..count).map_while(|_| take()).collect()
    }

    #[test]
    fn the_longest_chunk_ends_first_and_whoever_waits_gets_its_room() {
        let memory = Memory::new(18 * MIB);
        let files = [memory.open(OWN_BYTES), memory.open(OWN_BYTES)];
        let (long, mut long_end) = files[0].grow_chunk();
        let (short, mut short_end) = files[1].grow_chunk();
        let kept = grow(&files[0], &long, 9);
        let more = grow(&files[1], &short, 3);
        assert_eq!((kept.len(), more.len()), (9, 3), "three quarters of 16 MiB");
        assert!(!long.has_ended() && long_end.at(9 * MIB).now_or_never().is_none());

        let more_still = grow(&files[1], &short, 9);
        assert_eq!(
            more_still.len(),
            4,
            "the rest of the 16 MiB, while the long one is being sealed"
        );
        assert!(long.has_ended() && !long.add(1), "it must not grow any more");
        assert!(long_end.at(9 * MIB).now_or_never().is_some());
        assert!(!short.has_ended() && short_end.at(7 * MIB).now_or_never().is_none());

        let mut waiting = pin!(files[1].take(MIB));
        assert!(waiting.as_mut().now_or_never().is_none());
        drop(kept);
        assert!(waiting.now_or_never().is_some());
    }

    #[test]
    fn a_future_that_nobody_polls_takes_no_room_from_others() {
        let memory = Memory::new(4 * MIB);
        let file = memory.open(OWN_BYTES);
        let held = [file.take(MIB), file.take(MIB), file.take(MIB)].map(|take| take.now_or_never().unwrap());
        let (mut left, mut polled) = (Box::pin(file.take(MIB)), Box::pin(file.take(MIB)));
        assert!((&mut left).now_or_never().is_none() && (&mut polled).now_or_never().is_none());
        let [first, ..] = held;
        drop(first);
        assert!(polled.now_or_never().is_some());
        drop(left);
    }

    #[test]
    fn reading_ahead_leaves_room_for_writers() {
        let memory = Memory::new(16 * MIB);
        let (reader, writer) = (memory.open(OWN_BYTES), memory.open(OWN_BYTES));
        let ahead: Vec<_> = std::iter::from_fn(|| reader.read_ahead(MIB)).collect();
        assert_eq!(ahead.len(), 4);
        let (chunk, _end) = writer.grow_chunk();
        assert_eq!(
            grow(&writer, &chunk, 99).len(),
            6,
            "with what was read ahead, three quarters of 14 MiB"
        );
        assert!(chunk.has_ended());
        drop((ahead, chunk));
    }

    /// However low the bound is: a file goes on, and what is dropped is given back.
    #[test]
    fn without_any_room_one_packet_goes_on_at_a_time() {
        let memory = Memory::new(0);
        let files = [memory.open(OWN_BYTES), memory.open(OWN_BYTES)];
        let held = files[0].take(MIB).now_or_never().unwrap();
        let mut next = Box::pin(files[1].take(MIB));
        assert!((&mut next).now_or_never().is_none());
        drop(held.by(Bytes::from_static(b"sent")));
        drop(next.now_or_never().unwrap());
        drop(files);
        let state = memory.state.lock();
        assert_eq!((state.own, state.held, state.ahead, state.growing), (0, 0, 0, 0));
    }
}
