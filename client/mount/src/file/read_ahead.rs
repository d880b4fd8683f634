//! Fetching what a program will probably read next. The kernel's own read-ahead is too short to keep a network busy.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::FutureExt as _;
use futures_util::future::{BoxFuture, Shared, try_join_all};
use gabion_client::{Error, FileReader};
use gabion_protocol::limits::PACKET_BYTES;
use parking_lot::Mutex;
use tokio::sync::{OnceCell, OwnedSemaphorePermit, Semaphore};
use tokio_util::task::AbortOnDropHandle;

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

/// Reads one generation of a file.
#[derive(Debug)]
pub(crate) struct Reader {
    file: FileReader,
    /// The ranges that are no holes, once a program has asked for them.
    data: OnceCell<Vec<Range<u64>>>,
}

impl Reader {
    pub(super) fn new(file: FileReader) -> Self {
        Self {
            file,
            data: OnceCell::new(),
        }
    }

    /// Returns the first offset from `offset` on at which there is data, or else a hole. The end of the file counts as
    /// a hole, and behind it is nothing.
    pub(super) async fn seek(&self, offset: u64, wants_data: bool) -> Result<Option<u64>, Error> {
        let locate = || async {
            let extents = self.file.all_extents().await?.1;
            let runs = extents.chunk_by(|left, right| left.offset + left.length == right.offset);
            let runs = runs.map(|run| run[0].offset..run[0].offset + run.iter().map(|part| part.length).sum::<u64>());
            Ok::<_, Error>(runs.collect())
        };
        let data = self.data.get_or_try_init(locate).await?;
        let next = data.get(data.partition_point(|run| run.end <= offset));
        Ok(match next {
            _ if offset >= self.file.entry().length => None,
            _ if wants_data => next.map(|run| run.start.max(offset)),
            Some(run) if run.start <= offset => Some(run.end),
            _ => Some(offset),
        })
    }
}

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
pub(super) struct ReadAhead(Mutex<Option<Window>>);

#[derive(Debug)]
struct Window {
    reader: Arc<Reader>,
    pattern: Pattern,
    pieces: BTreeMap<u64, (Fetch, OwnedSemaphorePermit)>,
    used: Instant,
}

impl ReadAhead {
    /// Returns the bytes of `range`, or fewer at the end of the file. Fails as [`FileReader::read_at`] does.
    pub(super) async fn read(
        &self,
        reader: &Arc<Reader>,
        range: Range<u64>,
        memory: &Arc<Semaphore>,
    ) -> Result<Bytes, Error> {
        let range = range.start..range.end.min(reader.file.entry().length);
        if range.is_empty() {
            return Ok(Bytes::new());
        }
        let Some(fetches) = self.advance(reader, &range, memory) else {
            return reader.file.read_at(range.start, range.end - range.start).await;
        };
        let mut parts = try_join_all(fetches).await?;
        for (part, number) in parts.iter_mut().zip(range.start / PIECE..) {
            let within = |offset: u64| offset.saturating_sub(number * PIECE).min(PIECE) as usize;
            *part = part.slice(within(range.start)..within(range.end));
        }
        Ok(if parts.len() == 1 {
            parts.remove(0)
        } else {
            parts.concat().into()
        })
    }

    /// Moves the window to `range`, and returns the pieces that hold it, if all of them are in the window.
    fn advance(&self, reader: &Arc<Reader>, range: &Range<u64>, memory: &Arc<Semaphore>) -> Option<Vec<Fetch>> {
        let mut window = self.0.lock();
        window.take_if(|window| !Arc::ptr_eq(&window.reader, reader));
        let window = window.get_or_insert_with(|| Window {
            reader: Arc::clone(reader),
            pattern: Pattern::default(),
            pieces: BTreeMap::new(),
            used: Instant::now(),
        });
        window.used = Instant::now();
        let wanted = window.pattern.advance(range, reader.file.reads_in_flight() as u64);
        // A read that was overtaken finds its piece still there, and a failure of the past is not its answer.
        // A window that shrinks keeps the pieces that it has requested.
        let is_kept = |number: u64| !wanted.is_empty() && number + 2 >= wanted.start;
        let has_failed = |fetch: &Fetch| matches!(fetch.clone().now_or_never(), Some(Err(_)));
        window
            .pieces
            .retain(|number, (fetch, _)| is_kept(*number) && !has_failed(fetch));
        for number in wanted.take_while(|number| number * PIECE < reader.file.entry().length) {
            if window.pieces.contains_key(&number) {
                continue;
            }
            let Ok(held) = Arc::clone(memory).try_acquire_many_owned(PIECE as u32) else {
                break;
            };
            let file = reader.file.clone();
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
    pub(super) fn free_if_idle(&self) {
        self.0.lock().take_if(|window| window.used.elapsed() > IDLE);
    }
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
