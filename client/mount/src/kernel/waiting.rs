//! Ends requests that wait too long, or for a program that was killed.
//!
//! The kernel reports every signal as an interrupt, but programs do not expect `EINTR` from files. So only a fatal
//! signal ends a request, as on NFS.
//!
//! The mount cannot see which signal a thread outside its PID namespace has received. Any signal ends such a request, but only once it
//! has waited for longer than a failover or an eviction takes.

use std::time::Duration;

use procfs_core::process::Status;

use crate::kernel::callers::parse_proc;
use crate::posix::errors::{Errno, Result};

/// Time between two looks at a thread that was interrupted. A healthy cluster answers before the first.
const LOOK: Duration = Duration::from_millis(500);
/// The time that a wait for a lock is given before a signal ends it. Otherwise a program with a fast timer would start again and
/// again, and never get even a free lock.
const GRACE: Duration = Duration::from_millis(250);
/// How long a request is given before a signal ends it that may or may not be fatal.
const UNKNOWN_SIGNAL_GRACE: Duration = Duration::from_secs(15);
/// The bit of `SIGKILL` in a set of signals. The kernel sets it for every signal that ends a process.
const KILL: u64 = 1 << 8;

/// Runs `work` for the thread `thread`, and fails with `EINTR` if that is `interrupted` and dying.
pub(crate) async fn killable<T>(
    thread: Option<u32>,
    interrupted: impl Future,
    work: impl Future<Output = Result<T>>,
) -> Result<T> {
    let began = tokio::time::Instant::now();
    let killed = async {
        interrupted.await;
        loop {
            tokio::time::sleep(LOOK).await;
            let status = parse_proc::<Status>(thread, "status").await;
            if status.map_or_else(
                || began.elapsed() >= UNKNOWN_SIGNAL_GRACE,
                |status| status.sigpnd & KILL != 0,
            ) {
                return;
            }
        }
    };
    tokio::select! {
        biased;
        done = work => done,
        () = killed => Err(Errno::EINTR),
    }
}

/// Runs `work`, which waits for a lock, and fails with `EINTR` if it is `interrupted` by any signal.
pub(crate) async fn interruptible<T>(interrupted: impl Future, work: impl Future<Output = Result<T>>) -> Result<T> {
    let began = tokio::time::Instant::now();
    let signalled = async {
        interrupted.await;
        tokio::time::sleep_until(began + GRACE).await;
    };
    tokio::select! {
        biased;
        done = work => done,
        () = signalled => Err(Errno::EINTR),
    }
}

/// Runs `work`, and fails with `EIO` if it takes much longer than `wait`. Each call of the client library ends by
/// itself; this limits a request that stands in line behind many.
pub(crate) async fn limited<T>(wait: Duration, work: impl Future<Output = Result<T>>) -> Result<T> {
    let limit = wait.saturating_mul(2).saturating_add(Duration::from_secs(30));
    tokio::time::timeout(limit, work).await.unwrap_or_else(|_| {
        tracing::warn!(?limit, "request timed out");
        Err(Errno::EIO)
    })
}
