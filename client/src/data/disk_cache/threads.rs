//! The threads that wait for the cache's disk. They are not the runtime's, so a hung disk delays neither other work nor the program's end.

use std::io;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::Duration;

use tokio::sync::{mpsc, oneshot};

/// The most jobs that wait for a thread.
const QUEUE: usize = 4096;

type Job = Box<dyn FnOnce() + Send>;

#[derive(Debug)]
pub(super) struct Threads {
    count: usize,
    /// The threads start with the first job, and end when this is dropped.
    queue: OnceLock<mpsc::Sender<Job>>,
    /// The number of jobs that have timed out and have not ended yet.
    overdue: Arc<AtomicUsize>,
}

impl Threads {
    pub(super) fn new(count: usize) -> Self {
        Self {
            count,
            queue: OnceLock::new(),
            overdue: Arc::default(),
        }
    }

    /// Queues `job`, unless the queue is full.
    pub(super) fn try_start(&self, job: impl FnOnce() + Send + 'static) {
        let _ = self.queue().try_send(Box::new(job));
    }

    /// Runs `work`, and waits for at most `timeout`. While an earlier job is overdue, it fails at once.
    pub(super) async fn run<T: Send + 'static>(
        &self,
        timeout: Duration,
        work: impl FnOnce() -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let timed_out = || io::Error::new(io::ErrorKind::TimedOut, "its disk does not respond");
        if self.overdue.load(Ordering::Relaxed) > 0 {
            return Err(timed_out());
        }
        let (sender, mut result) = oneshot::channel();
        let job = Box::new(move || drop(sender.send(work())));
        let running = async {
            self.queue().send(job).await.ok()?;
            (&mut result).await.ok()
        };
        if let Ok(done) = tokio::time::timeout(timeout, running).await {
            return done.unwrap_or_else(|| Err(io::Error::other("its threads are not running")));
        }
        let overdue = Arc::clone(&self.overdue);
        overdue.fetch_add(1, Ordering::Relaxed);
        tokio::spawn(async move {
            let _ = result.await;
            overdue.fetch_sub(1, Ordering::Relaxed);
        });
        Err(timed_out())
    }

    fn queue(&self) -> &mpsc::Sender<Job> {
        self.queue.get_or_init(|| {
            let (sender, receiver) = mpsc::channel::<Job>(QUEUE);
            let receiver = Arc::new(Mutex::new(receiver));
            for _ in 0..self.count {
                let receiver = Arc::clone(&receiver);
                let next = move || receiver.lock().unwrap_or_else(PoisonError::into_inner).blocking_recv();
                let thread = std::thread::Builder::new().name("disk cache".to_owned());
                // If no thread starts, the channel closes and all jobs fail.
                let _ = thread.spawn(move || std::iter::from_fn(next).for_each(|job| job()));
            }
            sender
        })
    }
}
