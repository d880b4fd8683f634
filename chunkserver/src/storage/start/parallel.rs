//! The start of several disks at once, which does not wait for one that hangs.
//!
//! How long a disk takes depends on what it holds, so that no total time is too long as long as there is progress. The work
//! reports progress through a [`ProgressCounter`]; a disk without any within the timeout is left out if others can serve. Nothing
//! can end a system call that a disk does not answer: its thread stays behind, and a disk that it opens after all is closed
//! again.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::time::{Duration, Instant};

use crate::storage::error::DiskError;

/// The timeout of a start, as a multiple of the timeout for one piece of work in service: a disk that is reset continues to
/// serve, but one that is left out of a start is out of service until the next.
const PATIENCES: u32 = 3;

/// Counts the steps that work on a disk has done.
#[derive(Debug, Clone, Default)]
pub(in crate::storage) struct ProgressCounter(Arc<AtomicU64>);

impl ProgressCounter {
    pub(in crate::storage) fn tick(&self) {
        self.0.fetch_add(1, Ordering::Relaxed);
    }

    fn steps(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

/// The work on one disk.
struct Pending<T> {
    dir: PathBuf,
    pulse: ProgressCounter,
    /// The value of the counter at the last check.
    steps: u64,
    result: Option<Result<T, DiskError>>,
}

/// Runs `work` for each directory and its item, each in a thread of its own, and returns the results in the same order. A disk
/// that makes no progress for three times `patience` gets [`DiskError::Timeout`] if another disk has succeeded.
pub(in crate::storage) fn for_each_disk<I, T>(
    items: Vec<(PathBuf, I)>,
    patience: Duration,
    work: impl Fn(PathBuf, I, &ProgressCounter) -> Result<T, DiskError> + Clone + Send + 'static,
) -> Vec<(PathBuf, Result<T, DiskError>)>
where
    I: Send + 'static,
    T: Send + 'static,
{
    let (done, results) = channel();
    let mut all = Vec::new();
    for (number, (dir, item)) in items.into_iter().enumerate() {
        let pulse = ProgressCounter::default();
        let begun = std::thread::Builder::new().name("disk-start".to_owned()).spawn({
            let (done, work, dir, pulse) = (done.clone(), work.clone(), dir.clone(), pulse.clone());
            // The result of a disk that was left out is dropped.
            move || drop(done.send((number, work(dir, item, &pulse))))
        });
        let result = begun.err().map(|e| Err(DiskError::io("start a thread for", &dir, e)));
        all.push(Pending {
            dir,
            pulse,
            steps: 0,
            result,
        });
    }
    drop(done);
    let patience = patience * PATIENCES;
    let mut look = Instant::now() + patience;
    while all.iter().any(|one| one.result.is_none()) {
        match results.recv_timeout(look.saturating_duration_since(Instant::now())) {
            Ok((number, result)) => all[number].result = Some(result),
            Err(RecvTimeoutError::Timeout) => {
                let others_serve = all.iter().any(|one| matches!(one.result, Some(Ok(_))));
                all.iter_mut().for_each(|one| one.fail_if_stalled(others_serve));
                // From here on: while the machine was suspended, no disk could make progress.
                look = Instant::now() + patience;
            }
            // A thread has panicked, which it has logged itself.
            Err(RecvTimeoutError::Disconnected) => break,
        }
    }
    let result = |one: Pending<T>| (one.dir, one.result.unwrap_or(Err(DiskError::Stopping)));
    all.into_iter().map(result).collect()
}

impl<T> Pending<T> {
    /// Marks work without progress since the last check as timed out, if other disks serve.
    fn fail_if_stalled(&mut self, others_serve: bool) {
        let steps = self.pulse.steps();
        if self.result.is_none() && others_serve && steps == self.steps {
            self.result = Some(Err(DiskError::Timeout));
        }
        self.steps = steps;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::testing::until;
    use std::sync::mpsc::Receiver;

    #[gabion_simulated_kernel::test]
    fn who_gets_on_is_waited_for_and_who_does_not_is_left_out() {
        let (end, ended) = channel::<()>();
        let kinds = ["fast", "slow", "hangs", "fails"];
        let mut ended = Some(ended);
        let items = kinds.map(|kind| (PathBuf::from(kind), ended.take_if(|_| kind == "hangs")));
        let patience = Duration::from_millis(500);
        let dropped = Arc::new(());
        let held = Arc::clone(&dropped);
        let began = Instant::now();
        let all = for_each_disk(
            items.into(),
            patience,
            move |dir, ended: Option<Receiver<()>>, pulse| {
                match dir.to_str() {
                    Some("slow") => {
                        for _ in 0..60 {
                            std::thread::sleep(Duration::from_millis(50));
                            pulse.tick();
                        }
                    }
                    Some("hangs") => drop(ended.map(|ended| ended.recv())),
                    Some("fails") => return Err(DiskError::NoDisk),
                    _ => {}
                }
                Ok(Arc::clone(&held))
            },
        );
        assert!(began.elapsed() >= Duration::from_secs(3), "the slow one took that long");
        let results: Vec<_> = all
            .iter()
            .map(|(dir, result)| (dir.to_str().unwrap(), result.is_ok()))
            .collect();
        assert_eq!(
            results,
            [("fast", true), ("slow", true), ("hangs", false), ("fails", false)]
        );
        assert!(matches!(all[2].1, Err(DiskError::Timeout)));
        drop(all);
        // What it makes after all is dropped.
        drop(end);
        until("the late result is dropped", || Arc::strong_count(&dropped) == 1);
    }
}
