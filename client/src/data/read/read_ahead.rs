//! Fetching what a program will probably read next.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::FutureExt as _;
use futures_util::future::{BoxFuture, Shared, try_join_all};
use gabion_protocol::limits::PACKET_BYTES;
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio_util::task::AbortOnDropHandle;

use crate::{Error, FileReader};

/// Bytes that are fetched with one request.
const PIECE: u64 = PACKET_BYTES as u64;
/// The window has its full size once a program has read this many pieces in order.
const RAMP_PIECES: u64 = 4;
/// Bytes that a program must have read in order before anything is fetched ahead.
const RUN_MIN: u64 = PIECE / 4;
/// The kernel sends several reads at once, so one that is this many of its lengths out of place still counts as in order.
const DISORDER: u64 = 4;
/// Time without a read after which the memory is given to others.
const IDLE: Duration = Duration::from_secs(5);

/// Recognises reading in order.
#[derive(Debug, Default)]
struct Pattern {
    /// Where the reads of this run end.
    end: u64,
    /// Bytes of this run, without its first read.
    run: u64,
}

impl Pattern {
    /// Records a read, and returns the numbers of the pieces that are worth having. At most `ahead_max` follow the read.
    fn advance(&mut self, read: &Range<u64>, ahead_max: u64) -> Range<u64> {
        let length = read.end - read.start;
        *self = match read.start.abs_diff(self.end) <= DISORDER * length {
            true => Self {
                end: self.end.max(read.end),
                run: self.run + length,
            },
            false => Self { end: read.end, run: 0 },
        };
        match self.run {
            ..RUN_MIN => 0..0,
            run => read.start / PIECE..(self.end + ahead_max * PIECE.min(run / RAMP_PIECES)).div_ceil(PIECE),
        }
    }
}

type Fetch = Shared<BoxFuture<'static, Result<Bytes, Error>>>;

/// The read-ahead of one handle.
#[derive(Debug, Default)]
pub struct ReadAhead(Mutex<Option<Window>>);

#[derive(Debug)]
struct Window {
    reader: FileReader,
    pattern: Pattern,
    pieces: BTreeMap<u64, (Fetch, OwnedSemaphorePermit)>,
    used: Instant,
}

impl ReadAhead {
    /// Returns the bytes of `range`, or fewer at the end of the file. Fails as [`FileReader::read_at`] does.
    pub async fn read(&self, reader: &FileReader, range: Range<u64>, memory: &Arc<Semaphore>) -> Result<Bytes, Error> {
        let range = range.start..range.end.min(reader.entry().length);
        if range.is_empty() {
            return Ok(Bytes::new());
        }
        let Some(fetches) = self.advance(reader, &range, memory) else {
            return reader.read_at(range.start, range.end - range.start).await;
        };
        let mut parts = parts_of(&range, fetches).await?;
        Ok(if parts.len() == 1 {
            parts.remove(0)
        } else {
            parts.concat().into()
        })
    }

    /// Reads as [`Self::read`] does, but passes the bytes to `sink` in order instead of joining them.
    pub async fn read_into(
        &self,
        reader: &FileReader,
        range: Range<u64>,
        memory: &Arc<Semaphore>,
        mut sink: impl FnMut(&[u8]),
    ) -> Result<(), Error> {
        let range = range.start..range.end.min(reader.entry().length);
        let length = range.end.saturating_sub(range.start);
        // A longer read keeps the network busy without help.
        let uses_window = (1..=reader.reads_in_flight() as u64 * PIECE).contains(&length);
        let Some(fetches) = uses_window.then(|| self.advance(reader, &range, memory)).flatten() else {
            return reader.read_into(range.start, length, sink).await;
        };
        parts_of(&range, fetches).await?.iter().for_each(|part| sink(part));
        Ok(())
    }

    /// Moves the window to `range`, and returns the pieces that hold it, if all of them are in the window.
    fn advance(&self, reader: &FileReader, range: &Range<u64>, memory: &Arc<Semaphore>) -> Option<Vec<Fetch>> {
        let mut window = self.0.lock();
        window.take_if(|window| !window.reader.is_clone_of(reader));
        let window = window.get_or_insert_with(|| Window {
            reader: reader.clone(),
            pattern: Pattern::default(),
            pieces: BTreeMap::new(),
            used: Instant::now(),
        });
        window.used = Instant::now();
        let wanted = window.pattern.advance(range, reader.reads_in_flight() as u64);
        // A read that was overtaken finds its piece still there, and a failure of the past is not its answer.
        // A window that shrinks keeps the pieces that it has requested.
        let is_kept = |number: u64| !wanted.is_empty() && number + 2 >= wanted.start;
        let has_failed = |fetch: &Fetch| matches!(fetch.clone().now_or_never(), Some(Err(_)));
        window
            .pieces
            .retain(|number, (fetch, _)| is_kept(*number) && !has_failed(fetch));
        for number in wanted.take_while(|number| number * PIECE < reader.entry().length) {
            if window.pieces.contains_key(&number) {
                continue;
            }
            let Ok(held) = Arc::clone(memory).try_acquire_many_owned(PIECE as u32) else {
                break;
            };
            let file = reader.clone();
            let task = AbortOnDropHandle::new(tokio::spawn(async move { file.read_at(number * PIECE, PIECE).await }));
            let fetch = task.map(|ended| ended.unwrap_or_else(|_| Err(Error::interrupted("read"))));
            window.pieces.insert(number, (fetch.boxed().shared(), held));
        }
        let needed = range.start / PIECE..range.end.div_ceil(PIECE);
        needed
            .map(|number| Some(window.pieces.get(&number)?.0.clone()))
            .collect()
    }

    /// Frees what was fetched if nothing has been read for a while.
    pub fn free_if_idle(&self) {
        self.0.lock().take_if(|window| window.used.elapsed() > IDLE);
    }
}

/// Waits for the pieces that hold `range`, and cuts them to it.
async fn parts_of(range: &Range<u64>, fetches: Vec<Fetch>) -> Result<Vec<Bytes>, Error> {
    let mut parts = try_join_all(fetches).await?;
    for (part, number) in parts.iter_mut().zip(range.start / PIECE..) {
        let within = |offset: u64| offset.saturating_sub(number * PIECE).min(PIECE) as usize;
        *part = part.slice(within(range.start)..within(range.end));
    }
    Ok(parts)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn wanted_after(pieces: &[u64]) -> Range<u64> {
        let mut pattern = Pattern::default();
        pieces.iter().fold(0..0, |_, number| {
            pattern.advance(&(number * PIECE..(number + 1) * PIECE), 8)
        })
    }

    #[test]
    fn the_window_grows_to_its_limit_although_reads_overtake_each_other() {
        assert_eq!(wanted_after(&[0]), 0..3);
        assert_eq!(wanted_after(&[0, 2, 1, 3, 5, 4, 6]), 6..15);
    }

    #[test]
    fn the_window_follows_the_reads_that_the_link_can_carry() {
        let mut pattern = Pattern::default();
        assert_eq!(pattern.advance(&(0..PIECE), 64), 0..17);
        assert_eq!(pattern.advance(&(PIECE..5 * PIECE), 64), 1..69);
    }

    #[test]
    fn scattered_reads_fetch_nothing_ahead() {
        assert!(wanted_after(&[0, 1, 2, 90]).is_empty());
        assert!(Pattern::default().advance(&(0..16_384), 8).is_empty());
    }
}
