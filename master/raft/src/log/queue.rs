//! The queue of the thread that writes the log.
//!
//! A commit waits for a follower, which has to receive the entries before it can write them. The leader's own write has that much time to
//! spare, so it is postponed until the tasks that send the entries have had their turn.
//!
//! Invariants: the writer receives operations in the order in which they were pushed. A postponed one reaches it even if the runtime ends.

use std::io;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::mpsc;

/// The sending end of the queue; clones share it.
pub(crate) struct LogQueue<T> {
    sender: mpsc::Sender<T>,
    postponed: Arc<Postponed<T>>,
}

/// An operation that has its place in the queue, but has not been sent yet.
struct Postponed<T>(Mutex<Option<(mpsc::OwnedPermit<T>, T)>>);

impl<T> Postponed<T> {
    /// Sends the operation if there is one, and keeps `next` instead.
    fn replace(&self, next: Option<(mpsc::OwnedPermit<T>, T)>) {
        let mut postponed = self.0.lock();
        if let Some((permit, operation)) = std::mem::replace(&mut *postponed, next) {
            permit.send(operation);
        }
    }
}

impl<T> Drop for Postponed<T> {
    fn drop(&mut self) {
        self.replace(None);
    }
}

impl<T> Clone for LogQueue<T> {
    fn clone(&self) -> Self {
        Self {
            sender: self.sender.clone(),
            postponed: Arc::clone(&self.postponed),
        }
    }
}

impl<T: Send + 'static> LogQueue<T> {
    /// Returns a queue for at most `capacity` operations, and its receiving end.
    pub(crate) fn new(capacity: usize) -> (Self, mpsc::Receiver<T>) {
        let (sender, receiver) = mpsc::channel(capacity);
        let postponed = Arc::new(Postponed(Mutex::default()));
        (Self { sender, postponed }, receiver)
    }

    /// Queues `operation`. Waits while the queue is full.
    pub(crate) async fn push(&self, operation: T) -> io::Result<()> {
        self.postponed.replace(None);
        self.sender.send(operation).await.map_err(stopped)
    }

    /// Queues `operation`, but hands it to the writer only after the tasks that are ready have run. Waits while the queue is full.
    pub(crate) async fn push_postponed(&self, operation: T) -> io::Result<()> {
        let permit = self.sender.clone().reserve_owned().await.map_err(stopped)?;
        self.postponed.replace(Some((permit, operation)));
        let postponed = Arc::downgrade(&self.postponed);
        tokio::spawn(async move {
            tokio::task::yield_now().await;
            postponed.upgrade().inspect(|postponed| postponed.replace(None));
        });
        Ok(())
    }
}

fn stopped<T>(_: mpsc::error::SendError<T>) -> io::Error {
    io::Error::other("the raft log writer has stopped")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn an_operation_is_postponed_until_ready_tasks_have_run() {
        let (queue, mut writer) = LogQueue::new(4);
        queue.push_postponed(1).await.unwrap();
        let sending = tokio::spawn(async move { (writer.is_empty(), writer.recv().await) });
        assert_eq!(sending.await.unwrap(), (true, Some(1)));
    }

    #[test]
    fn operations_arrive_in_order_and_none_is_lost_at_the_end() {
        for seed in 0..100 {
            let mut random = fastrand::Rng::with_seed(seed);
            let ((queue, mut operations), count) = (LogQueue::new(random.usize(1..4)), random.u32(1..50));
            let writer = std::thread::spawn(move || Vec::from_iter(std::iter::from_fn(|| operations.blocking_recv())));
            let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
            runtime.block_on(async {
                for number in 0..count {
                    match random.bool() {
                        true => queue.clone().push(number).await.unwrap(),
                        false => queue.push_postponed(number).await.unwrap(),
                    }
                }
            });
            drop((runtime, queue));
            assert_eq!(writer.join().unwrap(), Vec::from_iter(0..count), "seed {seed}");
        }
    }
}
