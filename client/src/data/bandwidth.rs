//! One limit for the bytes per second that all transfers of a client move: [`crate::Config::with_bandwidth`].
//!
//! The bytes of files count, in both directions; messages do not. A transfer waits before its packet is sent or asked
//! for, never while it holds up others: [`TokenBucket`] has the order.

use std::pin::pin;
use std::time::Instant;

use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::policy::token_bucket::TokenBucket;

/// What the transfers of a client may move.
#[derive(Debug)]
pub(crate) struct Bandwidth {
    /// `None` if there is no limit.
    bucket: Option<Mutex<TokenBucket>>,
    /// Notified when waiting transfers may begin earlier than they were told.
    moved_up: Notify,
}

impl Bandwidth {
    /// Creates a limit of `bytes_per_second`; 0 stands for none.
    pub(crate) fn new(bytes_per_second: u64) -> Self {
        let bucket = || Mutex::new(TokenBucket::new(bytes_per_second, Instant::now()));
        Self {
            bucket: (bytes_per_second > 0).then(bucket),
            moved_up: Notify::new(),
        }
    }

    /// Queues a transfer of `bytes`, which may begin when [`Turn::wait`] returns.
    pub(crate) fn enqueue(&self, bytes: u64) -> Turn<'_> {
        let bucket = self.bucket.as_ref();
        Turn {
            bandwidth: self,
            number: bucket.map(|bucket| bucket.lock().enqueue(bytes, Instant::now())),
        }
    }

    /// Counts `bytes` that are moved without waiting, so that others wait for them.
    pub(crate) fn take_now(&self, bytes: u64) {
        if let Some(bucket) = &self.bucket {
            bucket.lock().take_now(bytes, Instant::now());
        }
    }
}

/// The place of a transfer in the queue. If it is dropped before the transfer may begin, others get its time.
#[derive(Debug)]
pub(crate) struct Turn<'a> {
    bandwidth: &'a Bandwidth,
    /// `None` if there is nothing to wait for.
    number: Option<u64>,
}

impl Turn<'_> {
    /// Waits until the transfer may begin. Cancel-safe: the transfer keeps its place as long as this `Turn` lives.
    pub(crate) async fn wait(&mut self) {
        while let (Some(bucket), Some(number)) = (&self.bandwidth.bucket, self.number) {
            let mut moved_up = pin!(self.bandwidth.moved_up.notified());
            moved_up.as_mut().enable();
            let begin = bucket.lock().begin(number, Instant::now());
            let Some(begin) = begin else {
                self.number = None;
                return;
            };
            tokio::select! {
                () = tokio::time::sleep_until(begin.into()) => {}
                () = moved_up => {}
            }
        }
    }
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        if let (Some(bucket), Some(number)) = (&self.bandwidth.bucket, self.number)
            && bucket.lock().cancel(number, Instant::now())
        {
            self.bandwidth.moved_up.notify_waiters();
        }
    }
}
