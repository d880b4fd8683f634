//! Collects the requests that share one sync.
//!
//! A batch takes all requests that have queued up during the previous sync. On a slow disk that is not enough: concurrent writers
//! fall into small groups that take turns, and the disk does nothing but sync. There a batch also waits for as many writers as were
//! active during the previous sync. A lone writer never waits, and neither does anybody on a fast disk.

use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use std::thread::Thread;
use std::time::{Duration, Instant};

use tokio::sync::mpsc;

use crate::storage::index::change::CommitRequest;

/// Most requests queued for the writer; senders of further ones wait.
pub(in crate::storage::index) const QUEUE_MAX: usize = 1024;
/// Most bytes of chunks in one entry: bounds the memory of a burst and the wait of its first change.
const ENTRY_BYTES_MAX: usize = 8 << 20;
/// A batch stops waiting if no request arrives for as long as two syncs take, or for this long.
const PAUSE_MAX: Duration = Duration::from_millis(50);
/// A batch waits for at most this many such pauses in total.
const PAUSES_MAX: u32 = 4;

/// The writer's end of its queue.
pub(super) struct Batches {
    queue: mpsc::Receiver<CommitRequest>,
    /// A request that could not join the previous batch.
    postponed: Option<CommitRequest>,
    /// The number of requests with new chunks in the previous batch.
    previous_writers: usize,
}

impl Batches {
    pub(super) fn new(queue: mpsc::Receiver<CommitRequest>) -> Self {
        Self {
            queue,
            postponed: None,
            previous_writers: 0,
        }
    }

    /// Waits for the next batch, or returns `None` when all senders are gone. `queued` requests had arrived before the previous
    /// batch was answered, so they come from other writers.
    pub(super) fn next(&mut self, queued: usize, slow_sync_time: Option<Duration>) -> Option<Vec<CommitRequest>> {
        let first = self.postponed.take().or_else(|| self.queue.blocking_recv())?;
        if first.reads_rows() {
            return Some(vec![first]);
        }
        let pause = (2 * slow_sync_time.unwrap_or_default()).min(PAUSE_MAX);
        let deadline = Instant::now() + pause * PAUSES_MAX;
        let mut bytes = first.blob_len();
        let mut batch = vec![first];
        while bytes < ENTRY_BYTES_MAX && batch.len() < QUEUE_MAX {
            let request = if batch.len() < self.previous_writers + queued {
                self.receive_until(deadline.min(Instant::now() + pause))
            } else {
                self.queue.try_recv().ok()
            };
            let Some(request) = request else { break };
            if request.reads_rows() {
                self.postponed = Some(request);
                break;
            }
            bytes += request.blob_len();
            batch.push(request);
        }
        self.previous_writers = batch.iter().filter(|request| request.adds_blob()).count();
        Some(batch)
    }

    /// Returns how many requests are waiting.
    pub(super) fn queued(&self) -> usize {
        self.queue.len()
    }

    /// Waits for a request until `deadline`. The channel has no blocking call with a timeout.
    fn receive_until(&mut self, deadline: Instant) -> Option<CommitRequest> {
        let waker = Waker::from(Arc::new(Unpark(std::thread::current())));
        loop {
            if let Poll::Ready(request) = self.queue.poll_recv(&mut Context::from_waker(&waker)) {
                return request;
            }
            let left = deadline.checked_duration_since(Instant::now());
            std::thread::park_timeout(left.filter(|left| !left.is_zero())?);
        }
    }
}

struct Unpark(Thread);

impl Wake for Unpark {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}
