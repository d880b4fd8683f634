//! Small replicas share permits of the throttle: while clients are served, one piece of [`Throttle::piece_bytes`] moves at a
//! time, and a small chunk is much less than that. The task that gets the permit stores what waits, as much as fits into one
//! piece, with syncs that all of it shares.
//!
//! Invariant: every replica gets its result after its own synced write; none waits for a task that may be gone.

use std::collections::VecDeque;

use futures_util::future::join_all;
use parking_lot::Mutex;
use tokio::sync::oneshot;

use crate::storage::{DiskError, NewChunk, Packet, Store};
use crate::throttle::{Priority, Throttle};

/// Small replicas that wait for a permit.
#[derive(Debug)]
pub(super) struct SmallReplicaBatcher {
    store: Store,
    pace: Throttle,
    waiting: Mutex<VecDeque<Waiting>>,
}

#[derive(Debug)]
struct Waiting {
    new: NewChunk,
    packet: Packet,
    done: oneshot::Sender<Result<(), DiskError>>,
}

impl SmallReplicaBatcher {
    pub(super) fn new(store: Store, pace: Throttle) -> Self {
        Self {
            store,
            pace,
            waiting: Mutex::default(),
        }
    }

    /// Stores a small replica as soon as the throttle allows it, with a permit of its own or of another replica.
    ///
    /// # Errors
    /// [`DiskError`] if it cannot be stored.
    pub(super) async fn put(&self, share: Priority, new: NewChunk, packet: Packet) -> Result<(), DiskError> {
        let (done, mut answer) = oneshot::channel();
        self.waiting.lock().push_back(Waiting { new, packet, done });
        loop {
            let turn = tokio::select! {
                stored = &mut answer => return stored.unwrap_or(Err(DiskError::Stopping)),
                turn = self.pace.turn(share) => turn,
            };
            let piece = self.take(self.pace.piece_bytes());
            if piece.is_empty() {
                // Another task is storing this replica.
                drop(turn);
                return answer.await.unwrap_or(Err(DiskError::Stopping));
            }
            join_all(piece.into_iter().map(|one| self.store_one(one))).await;
            drop(turn);
        }
    }

    async fn store_one(&self, one: Waiting) {
        let stored = self.store.put_small(one.new, one.packet).await;
        // The caller may have stopped waiting.
        drop(one.done.send(stored.map(drop)));
    }

    /// Takes the replicas that came first and have at most `bytes` together, but at least one if any waits.
    fn take(&self, bytes: usize) -> Vec<Waiting> {
        let mut waiting = self.waiting.lock();
        let (mut taken, mut sum) = (Vec::new(), 0);
        while let Some(first) = waiting.front() {
            sum += first.packet.bytes().len();
            if !taken.is_empty() && sum > bytes {
                break;
            }
            taken.extend(waiting.pop_front());
        }
        taken
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::Duration;

    use gabion_protocol::ReplicaNumber;

    use super::*;
    use crate::foreground::Foreground;
    use crate::storage::testing::{chunk, new, open, packet};

    fn together(dir: &std::path::Path, clients: &Arc<Foreground>) -> SmallReplicaBatcher {
        SmallReplicaBatcher::new(open(&[dir]), Throttle::new(clients, Duration::ZERO))
    }

    #[tokio::test]
    async fn a_piece_is_what_came_first_and_fits_it() {
        let dir = tempfile::tempdir().unwrap();
        let together = together(dir.path(), &Arc::default());
        for (counter, len) in [(1, 90_000), (2, 30_000), (3, 30_000), (4, 120_000), (5, 1)] {
            let (done, _) = oneshot::channel();
            let (new, packet) = (new(counter, 1), packet(counter, len));
            together.waiting.lock().push_back(Waiting { new, packet, done });
        }
        let mut pieces = Vec::new();
        loop {
            let piece = together.take(121_000);
            if piece.is_empty() {
                break;
            }
            pieces.push(piece.iter().map(|one| one.new.chunk.counter).collect::<Vec<_>>());
        }
        assert_eq!(pieces, [vec![1, 2], vec![3], vec![4, 5]]);
        let (done, _) = oneshot::channel();
        let (new, packet) = (new(6, 1), packet(6, 1000));
        together.waiting.lock().push_back(Waiting { new, packet, done });
        assert_eq!(together.take(10).len(), 1, "what is larger than a piece is one");
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn each_is_stored_once_and_hears_its_own_answer() {
        let dir = tempfile::tempdir().unwrap();
        let clients = Arc::new(Foreground::default());
        let together = Arc::new(together(dir.path(), &clients));
        together.store.put_small(new(7, 9), packet(7, 10)).await.unwrap();
        let working = clients.begin();
        let turn = together.pace.turn(Priority::Normal).await;
        let puts = (1..=100).map(|counter| {
            let together = Arc::clone(&together);
            tokio::spawn(async move {
                together
                    .put(Priority::Normal, new(counter, 1), packet(counter, 5000))
                    .await
            })
        });
        let puts: Vec<_> = puts.collect();
        while together.waiting.lock().len() < 100 {
            tokio::task::yield_now().await;
        }
        drop(turn);
        for (put, counter) in puts.into_iter().zip(1..) {
            let stored = put.await.unwrap();
            assert_eq!(stored.is_err(), counter == 7, "chunk {counter}: {stored:?}");
            assert!(
                together
                    .store
                    .sealed(chunk(counter), ReplicaNumber(1))
                    .await
                    .is_ok_and(|there| there.is_some() != (counter == 7))
            );
        }
        drop(working);
    }
}
