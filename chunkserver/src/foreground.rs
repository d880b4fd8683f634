//! Foreground work: counts it, so that background work can wait until there is none.
//!
//! Each disk has a counter of its own, for changes of its index and the jobs of its threads that read and write, including those
//! that still wait for a thread; reads from the page cache do not touch the disk and do not count. The server has one for
//! clients' requests, wherever the bytes come from.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use gabion_protocol::process::monotonic;
use tokio::sync::Notify;

/// How long the last work must be over before this counts as idle: a reader or writer asks for its next piece within it. ZFS does
/// the same (`zfs_scan_idle`).
const IDLE: Duration = Duration::from_millis(50);

/// Counts the foreground work in progress. It takes no lock, because each request of each client passes here.
#[derive(Debug, Default)]
pub(crate) struct Foreground {
    jobs: AtomicUsize,
    /// When work ended last, in nanoseconds of the monotonic clock; zero if never.
    ended: AtomicU64,
    idle: Notify,
}

/// A piece of foreground work, which ends when this is dropped.
#[derive(Debug)]
pub(crate) struct ForegroundGuard(Arc<Foreground>);

impl Drop for ForegroundGuard {
    fn drop(&mut self) {
        self.0.ended.store(nanos(), Ordering::Relaxed);
        // A reader that sees no jobs also sees when the last one ended.
        if self.0.jobs.fetch_sub(1, Ordering::Release) == 1 {
            self.0.idle.notify_waiters();
        }
    }
}

fn nanos() -> u64 {
    u64::try_from(monotonic().as_nanos()).unwrap_or(u64::MAX)
}

impl Foreground {
    /// Begins a piece of work.
    pub(crate) fn begin(self: &Arc<Self>) -> ForegroundGuard {
        self.jobs.fetch_add(1, Ordering::Relaxed);
        ForegroundGuard(Arc::clone(self))
    }

    /// Returns the time after which this counts as idle unless new work begins; `None` while there is work.
    fn idle_in(&self) -> Option<Duration> {
        if self.jobs.load(Ordering::Acquire) > 0 {
            return None;
        }
        let ended = Duration::from_nanos(self.ended.load(Ordering::Relaxed));
        if ended.is_zero() {
            return Some(Duration::ZERO);
        }
        Some((ended + IDLE).saturating_sub(monotonic()))
    }

    /// Returns whether there is work, or was so recently that more may follow.
    pub(crate) fn is_busy(&self) -> bool {
        self.idle_in() != Some(Duration::ZERO)
    }

    /// Returns whether there is work at this moment.
    #[cfg(test)]
    pub(crate) fn has_work(&self) -> bool {
        self.idle_in().is_none()
    }

    /// Waits until there is no work.
    pub(crate) async fn until_idle(&self) {
        loop {
            let ended = self.idle.notified();
            match self.idle_in() {
                None => ended.await,
                Some(Duration::ZERO) => return,
                Some(wait) => tokio::time::sleep(wait).await,
            }
        }
    }

    /// Waits until there is no work, for `patience` at most. Returns whether it had to wait.
    pub(crate) async fn wait_until_idle(&self, patience: Duration) -> bool {
        if !self.is_busy() {
            return false;
        }
        // After the timeout the caller goes on: a disk that is never idle must be scrubbed, too.
        let _ = tokio::time::timeout(patience, self.until_idle()).await;
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::time::Instant;

    const LONG: Duration = Duration::from_secs(3600);

    /// Long enough for a wait that ends too early to show.
    const MOMENT: Duration = Duration::from_millis(150);

    #[gabion_simulated_kernel::test]
    async fn waits_for_the_end_of_work_and_for_its_next_piece() {
        let disk = Arc::new(Foreground::default());
        assert!(!disk.wait_until_idle(LONG).await, "nobody works");
        let first = disk.begin();
        let second = disk.begin();
        let waiting = {
            let disk = Arc::clone(&disk);
            tokio::spawn(async move { (disk.wait_until_idle(LONG).await, Instant::now()) })
        };
        drop(first);
        tokio::time::sleep(MOMENT).await;
        assert!(!waiting.is_finished(), "one piece is still under way");
        drop(second);
        let next = disk.begin();
        tokio::time::sleep(MOMENT).await;
        assert!(!waiting.is_finished(), "the next piece came within a moment");
        let ended = Instant::now();
        drop(next);
        let (waited, at) = waiting.await.unwrap();
        // A timer of the runtime may be a millisecond early against the system's clock.
        assert!(
            waited && at + Duration::from_millis(2) >= ended + IDLE,
            "it let the next piece come"
        );
        assert!(!disk.wait_until_idle(LONG).await);
    }

    #[gabion_simulated_kernel::test]
    async fn patience_ends() {
        let disk = Arc::new(Foreground::default());
        let _work = disk.begin();
        assert!(disk.wait_until_idle(MOMENT).await);
    }
}
