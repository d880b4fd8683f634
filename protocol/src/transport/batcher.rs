//! Collects small items for one destination while others are on their way there, and sends them in one batch.
//!
//! A small chunk costs a round trip and a sync on every server, whether it holds one record or many. The first item is
//! sent at once, because a lone writer must not wait for others. Items that are added meanwhile wait until that batch
//! is finished, until they are as many as are in flight, or until they fill a chunk. The slower the destination, the
//! larger the batches: no timer is involved.
//!
//! Invariants: items are sent in the order in which they were added, each once; no item waits while none is in flight;
//! items for which no caller waits any more are dropped.

use std::collections::{BTreeMap, VecDeque};
use std::pin::Pin;
use std::sync::Arc;

use parking_lot::Mutex;

use crate::limits::{BATCH_RECORDS_MAX, SMALL_CHUNK_BYTES};

/// Batches in flight to one destination that need not be full: while one is written to disks, another goes through the
/// log.
const PARTIAL_BATCHES_MAX: usize = 2;
/// Batches in flight to one destination.
const BATCHES_IN_FLIGHT_MAX: usize = 8;
/// How often a batch yields before it takes its items. Requests that were sent together on several connections need more than
/// one turn to be read and to get here, and writers that were separated once stay in separate batches.
const TURNS_TO_JOIN: usize = 3;

/// An item that can be sent in a batch with others.
pub trait BatchItem: Send + 'static {
    /// Most bytes of a batch. A batch that has them need not wait for others.
    const BATCH_BYTES_MAX: u64 = SMALL_CHUNK_BYTES;
    /// Most items of a batch.
    const BATCH_ITEMS_MAX: usize = BATCH_RECORDS_MAX;

    /// Returns the length of the item, bytes; at most [`Self::BATCH_BYTES_MAX`].
    fn bytes(&self) -> u64;
    /// Returns whether a caller still waits for the item.
    fn has_waiter(&self) -> bool;
}

/// The items that wait and the batches in flight, by destination.
#[derive(Debug)]
pub struct Batcher<K, T> {
    queues: Mutex<BTreeMap<K, BatchQueue<T>>>,
}

impl<K, T> Default for Batcher<K, T> {
    fn default() -> Self {
        Self {
            queues: Mutex::default(),
        }
    }
}

#[derive(Debug)]
struct BatchQueue<T> {
    waiting: VecDeque<T>,
    /// Bytes of all items in `waiting`.
    bytes: u64,
    /// Number of batches in flight, including one that has not taken its items yet.
    batches_in_flight: usize,
    /// Whether there is such a batch; there is never more than one.
    is_departing: bool,
    /// Number of items in the batches that have taken theirs.
    items_in_flight: usize,
}

impl<T> Default for BatchQueue<T> {
    fn default() -> Self {
        Self {
            waiting: VecDeque::new(),
            bytes: 0,
            batches_in_flight: 0,
            is_departing: false,
            items_in_flight: 0,
        }
    }
}

impl<T: BatchItem> BatchQueue<T> {
    fn push(&mut self, item: T) {
        self.bytes += item.bytes();
        self.waiting.push_back(item);
    }

    /// Returns whether a batch may start; if so, it counts as in flight from then on.
    fn try_start_batch(&mut self) -> bool {
        let most = if self.is_full() {
            BATCHES_IN_FLIGHT_MAX
        } else if self.waiting.len() >= self.items_in_flight {
            PARTIAL_BATCHES_MAX
        } else {
            1
        };
        let may = !self.waiting.is_empty() && !self.is_departing && self.batches_in_flight < most;
        self.batches_in_flight += usize::from(may);
        self.is_departing |= may;
        may
    }

    fn is_full(&self) -> bool {
        self.bytes >= T::BATCH_BYTES_MAX || self.waiting.len() >= T::BATCH_ITEMS_MAX
    }

    /// Returns the items of the batch that starts, and counts them as in flight.
    fn take_batch(&mut self) -> Vec<T> {
        let group = self.take();
        self.is_departing = false;
        self.items_in_flight += group.len();
        group
    }

    /// Ends a batch of `count` items.
    fn finish_batch(&mut self, count: usize) {
        self.batches_in_flight -= 1;
        self.items_in_flight -= count;
    }

    /// Takes the first waiting items, as many as one batch may have, and drops those for which no caller waits.
    fn take(&mut self) -> Vec<T> {
        let (mut group, mut bytes) = (Vec::new(), 0);
        while let Some(item) = self.waiting.front() {
            let (len, is_wanted) = (item.bytes(), item.has_waiter());
            if is_wanted && (bytes + len > T::BATCH_BYTES_MAX || group.len() >= T::BATCH_ITEMS_MAX) {
                break;
            }
            self.bytes -= len;
            let item = self.waiting.pop_front();
            if is_wanted {
                bytes += len;
                group.extend(item);
            }
        }
        group
    }
}

/// Sends a batch to its destination. It runs in a task of its own, because no single caller owns a batch.
pub type SendBatch<T> = Arc<dyn Fn(Vec<T>) -> Pin<Box<dyn Future<Output = ()> + Send>> + Send + Sync>;

impl<K: Ord + Clone + Send + 'static, T: BatchItem> Batcher<K, T> {
    /// Returns whether no item waits and none is in flight.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.queues.lock().is_empty()
    }

    /// Returns whether `count` items wait for the destination `key`, or none waits and none is in flight.
    #[must_use]
    pub fn has_refilled(&self, key: &K, count: usize) -> bool {
        self.queues.lock().get(key).is_none_or(|of| of.waiting.len() >= count)
    }

    /// Queues `item` for the destination `key`, and starts a batch if one may start. `carry` is called once for each
    /// batch.
    ///
    /// # Panics
    /// Outside of a tokio runtime.
    pub fn submit(self: &Arc<Self>, key: &K, item: T, carry: &SendBatch<T>) {
        self.submit_all(key, [item], carry);
    }

    /// As [`Self::submit`] for several items, which stay in one batch unless it is full.
    pub fn submit_all(self: &Arc<Self>, key: &K, items: impl IntoIterator<Item = T>, carry: &SendBatch<T>) {
        let mut queues = self.queues.lock();
        for item in items {
            queues.entry(key.clone()).or_default().push(item);
        }
        drop(queues);
        self.try_start_batch(key, carry);
    }

    /// Starts a batch for the destination `key` if one may start.
    fn try_start_batch(self: &Arc<Self>, key: &K, carry: &SendBatch<T>) {
        if self.queues.lock().get_mut(key).is_some_and(BatchQueue::try_start_batch) {
            let batch = BatchInFlight {
                batcher: Arc::clone(self),
                key: key.clone(),
                carry: Arc::clone(carry),
                taken: None,
            };
            tokio::spawn(batch.run());
        }
    }

    fn take_batch(&self, key: &K) -> Vec<T> {
        self.queues
            .lock()
            .get_mut(key)
            .map(BatchQueue::take_batch)
            .unwrap_or_default()
    }

    /// Ends a batch of `taken` items, or one that never took its items if `taken` is `None`.
    fn finish_batch(&self, key: &K, taken: Option<usize>) {
        let mut queues = self.queues.lock();
        let Some(queue) = queues.get_mut(key) else {
            return;
        };
        queue.is_departing &= taken.is_some();
        queue.finish_batch(taken.unwrap_or(0));
        if queue.batches_in_flight == 0 && queue.waiting.is_empty() {
            queues.remove(key);
        }
    }
}

/// A batch in flight. When it is dropped, for whatever reason, the next one may start.
struct BatchInFlight<K: Ord + Clone + Send + 'static, T: BatchItem> {
    batcher: Arc<Batcher<K, T>>,
    key: K,
    carry: SendBatch<T>,
    /// Number of its items; `None` until it has taken them.
    taken: Option<usize>,
}

impl<K: Ord + Clone + Send + 'static, T: BatchItem> BatchInFlight<K, T> {
    async fn run(mut self) {
        // Tasks that are about to submit an item get their turn, so that it is part of this batch.
        for _ in 0..TURNS_TO_JOIN {
            tokio::task::yield_now().await;
        }
        let group = self.batcher.take_batch(&self.key);
        self.taken = Some(group.len());
        // Not all waiting items may have fitted.
        self.batcher.try_start_batch(&self.key, &self.carry);
        if !group.is_empty() {
            (self.carry)(group).await;
        }
    }
}

impl<K: Ord + Clone + Send + 'static, T: BatchItem> Drop for BatchInFlight<K, T> {
    fn drop(&mut self) {
        self.batcher.finish_batch(&self.key, self.taken);
        // A batch that never took its items was dropped by a runtime that is shutting down. Starting another would recurse.
        if self.taken.is_some() && tokio::runtime::Handle::try_current().is_ok() {
            self.batcher.try_start_batch(&self.key, &self.carry);
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use tokio::sync::oneshot;

    use super::*;

    /// Its length, who waits for it, and its number.
    struct Record(u64, oneshot::Sender<()>, usize);

    impl BatchItem for Record {
        fn bytes(&self) -> u64 {
            self.0
        }

        fn has_waiter(&self) -> bool {
            !self.1.is_closed()
        }
    }

    fn record(len: u64, number: usize) -> (Record, oneshot::Receiver<()>) {
        let (told, answer) = oneshot::channel();
        (Record(len, told, number), answer)
    }

    /// How many go now, if some do.
    fn depart(queue: &mut BatchQueue<Record>) -> Option<usize> {
        queue.try_start_batch().then(|| queue.take_batch().len())
    }

    #[test]
    fn a_few_go_at_once_and_more_go_together_when_one_is_back() {
        let mut queue = BatchQueue::default();
        let mut answers = Vec::new();
        let mut come = |queue: &mut BatchQueue<Record>| {
            let (record, answer) = record(4096, 0);
            answers.push(answer);
            queue.push(record);
            depart(queue)
        };
        assert_eq!(come(&mut queue), Some(1));
        assert_eq!(come(&mut queue), Some(1), "as many as are on their way");
        for _ in 0..31 {
            assert_eq!(come(&mut queue), None);
        }
        assert_eq!(come(&mut queue), Some(32), "a full chunk need not wait");
        assert_eq!(come(&mut queue), None);
        assert_eq!(come(&mut queue), None);
        queue.finish_batch(1);
        queue.finish_batch(1);
        assert_eq!(depart(&mut queue), None, "two behind 32 wait for more");
        assert_eq!(come(&mut queue), None);
        queue.finish_batch(32);
        assert_eq!(depart(&mut queue), Some(3));
        assert_eq!(depart(&mut queue), None);
        assert_eq!((queue.bytes, queue.items_in_flight, queue.batches_in_flight), (0, 3, 1));
    }

    /// The next one to go would be dropped at once, and the next one after that: on one stack.
    #[test]
    fn items_that_wait_when_their_runtime_ends_stay_behind() {
        let runtime = tokio::runtime::Runtime::new().unwrap();
        let batcher = Arc::new(Batcher::default());
        let (left, departed) = std::sync::mpsc::channel();
        let carry: SendBatch<Record> = Arc::new(move |group| {
            left.send(group.len()).unwrap();
            Box::pin(std::future::pending())
        });
        let mut answers = Vec::new();
        let inside = runtime.enter();
        for number in 0..10 {
            let (record, answer) = record(4096, number);
            answers.push(answer);
            batcher.submit(&(), record, &carry);
            if number < PARTIAL_BATCHES_MAX {
                assert_eq!(departed.recv(), Ok(1), "it goes at once, alone");
            }
        }
        drop(inside);
        drop(runtime);
        drop(carry);
        assert_eq!(departed.iter().count(), 0, "the others have waited to the end");
    }

    #[tokio::test]
    async fn concurrent_callers_share_a_batch() {
        let (batcher, batches) = (Arc::new(Batcher::default()), Arc::new(Mutex::new(Vec::new())));
        let seen = Arc::clone(&batches);
        let carry: SendBatch<Record> = Arc::new(move |group| {
            seen.lock().push(group.len());
            Box::pin(async move {
                tokio::task::yield_now().await;
                drop(group);
            })
        });
        let send = async |number| {
            let (record, answer) = record(1, number);
            batcher.submit(&(), record, &carry);
            let _ = answer.await;
        };
        send(0).await;
        tokio::join!(send(1), send(2), send(3), send(4));
        assert_eq!(*batches.lock(), [1, 4]);
        assert!(batcher.is_empty());
    }

    #[test]
    fn one_group_takes_its_items_before_the_next_starts() {
        let mut queue = BatchQueue::default();
        let (first, _first) = record(4096, 0);
        queue.push(first);
        assert!(queue.try_start_batch());
        let (second, _second) = record(4096, 0);
        queue.push(second);
        assert!(!queue.try_start_batch(), "it goes along");
        assert_eq!(queue.take_batch().len(), 2);
    }

    proptest! {
        /// Items go in their order, each once, in groups that fit; none waits while nothing is on its way.
        #[test]
        fn everything_goes_once(steps in prop::collection::vec((0u8..3, 1..=SMALL_CHUNK_BYTES), 1..100)) {
            let mut queue = BatchQueue::<Record>::default();
            let (mut answers, mut on_their_way) = (Vec::new(), Vec::<usize>::new());
            let (mut come, mut gone, mut left) = (0, Vec::new(), 0);
            for (step, len) in steps {
                match step {
                    0 if !on_their_way.is_empty() => {
                        queue.finish_batch(on_their_way.remove(0));
                    }
                    1 if !queue.waiting.is_empty() => {
                        // The last one gives up.
                        queue.waiting.back_mut().unwrap().1 = oneshot::channel().0;
                        left += 1;
                    }
                    _ => {
                        let (record, answer) = record(len, come);
                        come += 1;
                        answers.push(answer);
                        queue.push(record);
                    }
                }
                while queue.try_start_batch() {
                    let group = queue.take_batch();
                    prop_assert!(group.iter().map(Record::bytes).sum::<u64>() <= SMALL_CHUNK_BYTES);
                    on_their_way.push(group.len());
                    gone.extend(group.iter().map(|record| record.2));
                    prop_assert!(on_their_way.len() <= BATCHES_IN_FLIGHT_MAX);
                }
                let waiting: u64 = queue.waiting.iter().map(Record::bytes).sum();
                prop_assert_eq!(waiting, queue.bytes);
                prop_assert_eq!(queue.batches_in_flight, on_their_way.len());
                prop_assert!(queue.waiting.is_empty() || !on_their_way.is_empty());
            }
            let all = gone.len() + queue.waiting.len();
            prop_assert!(all <= come && all + left >= come);
            prop_assert!(gone.is_sorted_by(|one, next| one < next));
        }
    }
}
