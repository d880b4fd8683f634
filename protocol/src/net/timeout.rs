//! A timeout for peers that do not answer, without a timer for each wait.
//!
//! Reads and writes wait thousands of times a second, and hardly any of these waits times out. To create, register and
//! remove a timer for each would cost more than many a frame. So one timer ticks periodically, and each wait counts its
//! ticks.

use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::task::Poll;
use std::time::Duration;

use tokio::time::{Instant, Sleep, sleep};

/// Ticks within the limit: more of them make the timeout more precise, and wake an idle connection more often.
const TICKS: u32 = 2;

/// The timeout for all waits of one task.
#[derive(Debug)]
pub(super) struct CoarseTimeout {
    every: Duration,
    tick: Pin<Box<Sleep>>,
}

impl CoarseTimeout {
    /// Returns a timeout that ends waits after `limit` at the earliest, and after half as long again at the latest.
    pub(super) fn new(limit: Duration) -> Self {
        let every = limit / TICKS;
        Self {
            every,
            tick: Box::pin(sleep(every)),
        }
    }

    /// Waits for `wait` and returns its result; `None` if it has timed out. Cancel-safe if `wait` is.
    pub(super) async fn run<T>(&mut self, wait: impl Future<Output = T>) -> Option<T> {
        let mut wait = pin!(wait);
        let mut ticks = 0;
        poll_fn(|context| {
            if let Poll::Ready(done) = wait.as_mut().poll(context) {
                return Poll::Ready(Some(done));
            }
            while self.tick.as_mut().poll(context).is_ready() {
                // The next tick counts from this time, not from when the last one was due: there may have been no wait
                // since.
                self.tick.as_mut().reset(Instant::now() + self.every);
                ticks += 1;
                // The first tick had begun before this wait did.
                if ticks > TICKS {
                    return Poll::Ready(None);
                }
            }
            Poll::Pending
        })
        .await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMIT: Duration = Duration::from_millis(40);

    #[gabion_simulated_kernel::test]
    async fn every_wait_in_vain_ends_and_none_before_the_limit() {
        let mut patience = CoarseTimeout::new(LIMIT);
        // Whatever time passed before: the tick may be anywhere, or long due.
        for before in [0, 5, 15, 20, 25, 35, 100] {
            sleep(Duration::from_millis(before)).await;
            let begun = Instant::now();
            assert_eq!(patience.run(std::future::pending::<()>()).await, None);
            let taken = begun.elapsed();
            assert!(taken >= LIMIT, "{before} ms before: gave up after {taken:?}");
        }
    }

    #[gabion_simulated_kernel::test]
    async fn what_comes_in_time_comes_however_often() {
        let mut patience = CoarseTimeout::new(Duration::from_secs(60));
        for _ in 0..20 {
            assert_eq!(patience.run(sleep(Duration::from_millis(1))).await, Some(()));
        }
    }
}
