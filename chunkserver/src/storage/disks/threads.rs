//! Threads for blocking work on one disk, so that a slow or hanging disk stops neither the async runtime nor other disks.
//!
//! Nothing can end a system call that a disk does not answer. So callers stop waiting after a timeout, and each thread records
//! since when it has been busy: from that [`super::disk::Disk::detect_hang`] concludes whether the disk hangs.
//!
//! Invariants: the accounts with waiting jobs take turns; at most [`JOBS_MAX`] jobs of one account are queued or running, and
//! more make their callers wait. Long transfers count as several jobs, so that one account cannot fill a deep queue with them.

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use gabion_protocol::process::monotonic;
use parking_lot::{Condvar, Mutex};
use tokio::sync::{Semaphore, oneshot};

use crate::account::Account;
use crate::foreground::Foreground;
use crate::storage::error::DiskError;

/// Most jobs of one account and pool that are queued or running.
const JOBS_MAX: usize = 512;

/// A job that transfers data counts as one job for each such part of it.
const JOB_BYTES: u64 = 16 << 10;

/// Timeout for one job on a disk, after which the disk counts as hanging. Jobs are short (a few MiB, or the sync of one chunk),
/// and the kernel waits 30 s for a disk before it resets it.
pub const DISK_TIMEOUT: Duration = Duration::from_secs(30);

/// The most threads that a pool starts with.
const FIRST_THREADS: usize = 4;

/// A job counts as stalled after this fraction of the timeout, which is two seconds by default.
const STALL_DIVISOR: u32 = 15;

/// Since when a thread has been busy, in nanoseconds of the monotonic clock; zero while it is idle.
#[derive(Debug, Default)]
pub(in crate::storage) struct BusySince(AtomicU64);

impl BusySince {
    /// Runs `work` and counts as busy meanwhile.
    pub(in crate::storage) fn during<T>(&self, work: impl FnOnce() -> T) -> T {
        self.0.store(monotonic().as_nanos() as u64, Ordering::Relaxed);
        let result = work();
        self.0.store(0, Ordering::Relaxed);
        result
    }

    /// Returns whether it has been busy for longer than `patience`.
    pub(in crate::storage) fn exceeds(&self, patience: Duration) -> bool {
        let since = self.0.load(Ordering::Relaxed);
        since != 0 && monotonic().saturating_sub(Duration::from_nanos(since)) > patience
    }
}

type Job = Box<dyn FnOnce() + Send>;

/// A pool of threads, which grows up to a limit while jobs would have to wait. When it is dropped, they finish the queued jobs and end.
#[derive(Debug)]
pub(crate) struct ThreadPool {
    name: &'static str,
    queue: Arc<Queue>,
    /// The permits of each account that has jobs.
    rooms: Mutex<BTreeMap<Option<Account>, Weak<Semaphore>>>,
    /// Since when each thread has been busy. This includes the threads that have not been started.
    working: Vec<Arc<BusySince>>,
    /// The timeout of callers.
    patience: Duration,
    /// Where the jobs count as foreground work, if they do.
    foreground: Option<Arc<Foreground>>,
}

/// Jobs for any idle thread: one is woken for each job, and none while all are busy.
#[derive(Default, derive_more::Debug)]
#[debug("Queue")]
struct Queue {
    state: Mutex<Jobs>,
    more: Condvar,
}

#[derive(Default)]
struct Jobs {
    /// The accounts that have waiting jobs, in the order of their next turns.
    waiting: VecDeque<(Option<Account>, VecDeque<Job>)>,
    /// The number of jobs that are waiting or running.
    count: usize,
    /// The number of threads that have been started.
    threads: usize,
    closed: bool,
}

impl Jobs {
    fn push(&mut self, account: Option<Account>, job: Job) {
        match self.waiting.iter_mut().find(|(other, _)| *other == account) {
            Some((_, jobs)) => jobs.push_back(job),
            None => self.waiting.push_back((account, VecDeque::from([job]))),
        }
    }

    fn pop(&mut self) -> Option<Job> {
        let (account, mut jobs) = self.waiting.pop_front()?;
        let job = jobs.pop_front();
        if !jobs.is_empty() {
            self.waiting.push_back((account, jobs));
        }
        job
    }
}

impl Queue {
    /// Queues `job`. If no thread is free for it and there are fewer than `threads_max`, this returns the number of one to start.
    fn push(&self, job: Job, threads_max: usize) -> Option<usize> {
        let mut jobs = self.state.lock();
        jobs.push(Account::current(), job);
        jobs.count += 1;
        let new = (jobs.threads < jobs.count.min(threads_max)).then_some(jobs.threads);
        jobs.threads += usize::from(new.is_some());
        drop(jobs);
        // It makes no system call while no thread waits.
        self.more.notify_one();
        new
    }

    /// Waits for the next job of a thread that `has_finished` one, or has just started. Returns `None` once the queue is closed and
    /// empty.
    fn pop(&self, has_finished: bool) -> Option<Job> {
        let mut jobs = self.state.lock();
        jobs.count -= usize::from(has_finished);
        loop {
            if let Some(job) = jobs.pop() {
                return Some(job);
            }
            if jobs.closed {
                return None;
            }
            self.more.wait(&mut jobs);
        }
    }
}

impl Drop for ThreadPool {
    fn drop(&mut self) {
        self.queue.state.lock().closed = true;
        self.queue.more.notify_all();
    }
}

impl ThreadPool {
    /// Starts a pool of up to `count` threads with this name. Callers wait for `patience` at most.
    pub(crate) fn start(name: &'static str, count: usize, patience: Duration) -> std::io::Result<Self> {
        let threads = Self {
            name,
            queue: Arc::default(),
            rooms: Mutex::default(),
            working: (0..count).map(|_| Arc::default()).collect(),
            patience,
            foreground: None,
        };
        let first = count.min(FIRST_THREADS);
        threads.queue.state.lock().threads = first;
        (0..first).try_for_each(|number| threads.start_thread(number))?;
        Ok(threads)
    }

    fn start_thread(&self, number: usize) -> std::io::Result<()> {
        let (queue, working) = (Arc::clone(&self.queue), Arc::clone(&self.working[number]));
        let work = move || {
            let mut has_finished = false;
            while let Some(job) = queue.pop(std::mem::replace(&mut has_finished, true)) {
                working.during(job);
            }
        };
        let thread = std::thread::Builder::new().name(format!("{}-{number}", self.name));
        thread.spawn(work).map(drop)
    }

    /// Returns the most threads that the pool can have.
    #[cfg(test)]
    pub(crate) fn threads_max(&self) -> usize {
        self.working.len()
    }

    /// Makes the jobs of these threads count as foreground work, for which background work waits.
    pub(crate) fn before_background(mut self, foreground: &Arc<Foreground>) -> Self {
        self.foreground = Some(Arc::clone(foreground));
        self
    }

    /// Returns whether a thread has been busy with one job for longer than callers wait.
    pub(super) fn is_hung(&self) -> bool {
        self.working.iter().any(|working| working.exceeds(self.patience))
    }

    /// Returns whether a thread has been busy with one job for so long that the disk may be about to hang.
    pub(in crate::storage) fn is_stalled(&self) -> bool {
        let limit = self.patience / STALL_DIVISOR;
        self.working.iter().any(|working| working.exceeds(limit))
    }

    /// Queues `job` and returns at once, without a limit. Apart from [`Self::run`], a caller has at most one such job
    /// at a time.
    pub(in crate::storage) fn begin(&self, job: impl FnOnce() + Send + 'static) {
        if let Some(number) = self.queue.push(Box::new(job), self.working.len())
            && let Err(error) = self.start_thread(number)
        {
            tracing::warn!(%error, "cannot start another thread for a disk; continuing with fewer");
        }
    }

    /// Runs `job` on a thread and returns its result. Once begun it runs to its end, also if the caller stops waiting.
    ///
    /// # Errors
    /// [`DiskError::Timeout`] after the timeout; any error of the job.
    pub(crate) async fn run<T, F>(&self, job: F) -> Result<T, DiskError>
    where
        T: Send + 'static,
        F: FnOnce() -> Result<T, DiskError> + Send + 'static,
    {
        self.run_boxed(Box::new(job), 1).await
    }

    /// Does what [`Self::run`] does, for a job that transfers so many `bytes`.
    pub(crate) async fn transfer(
        &self,
        bytes: u64,
        job: impl FnOnce() -> Result<(), DiskError> + Send + 'static,
    ) -> Result<(), DiskError> {
        let weight = (bytes / JOB_BYTES).clamp(1, (JOBS_MAX / FIRST_THREADS) as u64);
        self.run_boxed(Box::new(job), weight as u32).await
    }

    /// Returns the permits of the running task's account.
    fn room(&self) -> Arc<Semaphore> {
        let (mut rooms, account) = (self.rooms.lock(), Account::current());
        rooms.get(&account).and_then(Weak::upgrade).unwrap_or_else(|| {
            let room = Arc::new(Semaphore::new(JOBS_MAX));
            rooms.retain(|_, other| other.strong_count() > 0);
            rooms.insert(account, Arc::downgrade(&room));
            room
        })
    }

    /// Does the work of [`Self::run`]. It is compiled once for each type of result instead of once for each caller.
    async fn run_boxed<T: Send + 'static>(
        &self,
        job: Box<dyn FnOnce() -> Result<T, DiskError> + Send>,
        weight: u32,
    ) -> Result<T, DiskError> {
        let run_to_end = async {
            let working = self.foreground.as_ref().map(Foreground::begin);
            let permit = self.room().acquire_many_owned(weight).await;
            let permit = permit.map_err(|_| DiskError::Stopping)?;
            let (done, answer) = oneshot::channel();
            self.begin(move || {
                let result = job();
                drop(permit);
                drop(working);
                drop(done.send(result));
            });
            answer.await.map_err(|_| DiskError::Stopping)?
        };
        let done = tokio::time::timeout(self.patience, run_to_end).await;
        done.unwrap_or(Err(DiskError::Timeout))
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;
    use crate::account::charge;
    use crate::storage::testing::until;

    #[tokio::test]
    async fn all_threads_work_at_once_and_what_is_queued_is_done_before_the_end() {
        let threads = ThreadPool::start("test", 3, DISK_TIMEOUT).unwrap();
        // Each waits for the others: fewer than three at once would never end.
        let meeting = Arc::new(std::sync::Barrier::new(3));
        let meet = || {
            let meeting = Arc::clone(&meeting);
            threads.run(move || {
                meeting.wait();
                Ok(())
            })
        };
        for _ in 0..200 {
            let (a, b, c) = tokio::join!(meet(), meet(), meet());
            assert!(a.is_ok() && b.is_ok() && c.is_ok());
        }
        let (begin, began) = std::sync::mpsc::channel::<()>();
        let began = Mutex::new(began);
        let held = tokio::spawn(async move {
            let slow = threads.run(move || {
                let _ = began.lock().recv();
                Ok(())
            });
            let queued = threads.run(|| Ok(7));
            let (slow, queued) = tokio::join!(slow, queued);
            drop(threads);
            slow.and(queued)
        });
        begin.send(()).unwrap();
        assert!(matches!(held.await.unwrap(), Ok(7)));
    }

    #[tokio::test]
    async fn threads_are_added_for_short_reads_but_one_key_gets_few_for_long_ones() {
        for (bytes, expected) in [(64 << 10, 64), (1 << 20, 8), (8 << 20, 4)] {
            let threads = ThreadPool::start("test", 64, DISK_TIMEOUT).unwrap();
            // The jobs end only if the expected number run at once, and not before this test has counted the threads.
            let meeting = Arc::new(std::sync::Barrier::new(expected + 1));
            let job = |number| {
                let meeting = (number < expected).then(|| Arc::clone(&meeting));
                let meet = move || {
                    meeting.inspect(|meeting| _ = meeting.wait());
                    Ok(())
                };
                Box::pin(tokio::task::unconstrained(threads.transfer(bytes, meet)))
            };
            let mut jobs = Vec::from_iter((0..100).map(job));
            assert!(jobs.iter_mut().all(|job| job.now_or_never().is_none()));
            assert_eq!(threads.queue.state.lock().threads, expected);
            meeting.wait();
            futures_util::future::try_join_all(jobs).await.unwrap();
        }
    }

    #[tokio::test]
    async fn a_job_waits_for_only_one_of_a_greedy_key() {
        let threads = ThreadPool::start("test", 1, DISK_TIMEOUT).unwrap();
        let (release, released) = std::sync::mpsc::channel::<()>();
        threads.begin(move || assert!(released.recv().is_err()));
        let order = Arc::new(Mutex::new(Vec::new()));
        let job = |key| {
            let order = Arc::clone(&order);
            let record = move || {
                order.lock().push(key);
                Ok(())
            };
            Box::pin(tokio::task::unconstrained(charge(
                Some(Account(key)),
                threads.run(record),
            )))
        };
        let mut jobs = Vec::from_iter(std::iter::repeat_n(1, 2 * JOBS_MAX).chain([2, 2]).map(job));
        assert!(jobs.iter_mut().all(|job| job.now_or_never().is_none()));
        drop(release);
        futures_util::future::try_join_all(jobs).await.unwrap();
        assert_eq!(order.lock()[..6], [1, 2, 1, 2, 1, 1]);
        assert!(threads.rooms.lock().values().all(|room| room.strong_count() == 0));
    }

    #[gabion_simulated_kernel::test]
    async fn a_job_that_hangs_is_noticed_and_keeps_nobody_waiting() {
        let threads = ThreadPool::start("test", 1, Duration::from_millis(200)).unwrap();
        assert!(!threads.is_hung(), "it is at no job");
        let (end, ended) = std::sync::mpsc::channel::<()>();
        let ended = Mutex::new(ended);
        let hanging = threads.run(move || {
            let _ = ended.lock().recv();
            Ok(())
        });
        let (hanging, behind) = tokio::join!(hanging, threads.run(|| Ok(())));
        for answer in [hanging, behind] {
            assert!(matches!(answer, Err(DiskError::Timeout)));
        }
        until("the thread counts as hung", || threads.is_hung());
        end.send(()).unwrap();
        threads.run(|| Ok(())).await.unwrap();
        until("the thread no longer counts as hung", || !threads.is_hung());
    }
}
