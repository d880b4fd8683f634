//! The orders that wait or are in progress, and the results to report. This module uses no clock and no disk.

use std::collections::BTreeMap;

use gabion_protocol::erasure::PROXY;
use gabion_protocol::limits::{BATCH_ROWS_MAX, SMALL_CHUNK_BYTES};
use gabion_protocol::messages::master::{CompactOrder, EncodeOrder, OrderResult, ReplicateOrder, StripeInfo};
use gabion_protocol::{ChunkId, ReplicaNumber};
use tokio::sync::watch;

/// The key of an order: chunk and number of the new replica.
pub(super) type Key = (ChunkId, ReplicaNumber);

/// The weight of a replica with a file of its own; that of a small one is 1.
const LARGE_WEIGHT: usize = 8;
/// Most orders kept: a leader sends fewer.
const ORDERS_MAX: usize = 1024;

/// An order to create a replica.
pub(super) trait ReplicaOrder {
    /// Returns the replica to create.
    fn key(&self) -> Key;

    /// Returns its length in bytes.
    fn length(&self) -> u64;

    /// Returns its priority: the lowest number comes first.
    fn priority(&self) -> usize;

    /// Returns its weight in the limit of replicas in progress.
    fn weight(&self) -> usize {
        if self.length() <= SMALL_CHUNK_BYTES {
            1
        } else {
            LARGE_WEIGHT
        }
    }
}

impl ReplicaOrder for ReplicateOrder {
    fn key(&self) -> Key {
        (self.chunk, self.replica)
    }

    fn length(&self) -> u64 {
        self.length
    }

    /// The chunk with the fewest sources left comes first.
    fn priority(&self) -> usize {
        self.sources.len()
    }
}

impl ReplicaOrder for CompactOrder {
    fn key(&self) -> Key {
        (self.chunk, self.replica)
    }

    fn length(&self) -> u64 {
        self.pieces
            .iter()
            .map(|piece| piece.length)
            .fold(0, u64::saturating_add)
    }

    fn priority(&self) -> usize {
        0
    }
}

/// An order for a stripe that is not committed yet.
#[derive(Debug, Clone)]
pub(crate) enum StripeOrder {
    /// Build one shard.
    Encode(EncodeOrder),
    /// Check all shards.
    Check(StripeInfo),
}

impl ReplicaOrder for StripeOrder {
    /// A check creates no replica, so its key has a number that no replica has.
    fn key(&self) -> Key {
        match self {
            Self::Encode(order) => (order.shard, order.replica),
            Self::Check(stripe) => (stripe.shard(0).map_or(stripe.chunk, |shard| shard.chunk), PROXY),
        }
    }

    fn length(&self) -> u64 {
        match self {
            Self::Encode(order) => order.layout.shard_bytes(),
            Self::Check(stripe) => stripe.layout.length(),
        }
    }

    /// Checks come first, because they complete stripes and so free space.
    fn priority(&self) -> usize {
        usize::from(matches!(self, Self::Encode(_)))
    }
}

/// Replicas that are ordered, in progress, or created and not reported yet.
#[derive(Debug)]
pub(super) struct OrderQueue<O> {
    waiting: BTreeMap<Key, O>,
    /// The latest order for each replica, because its tokens are valid longest.
    running: BTreeMap<Key, watch::Sender<O>>,
    reports: Vec<OrderResult>,
}

impl<O> Default for OrderQueue<O> {
    fn default() -> Self {
        Self {
            waiting: BTreeMap::new(),
            running: BTreeMap::new(),
            reports: Vec::new(),
        }
    }
}

/// Returns the replica that a result is about; `None` if the result is not that of an order in a queue.
fn reported(done: &OrderResult) -> Option<Key> {
    match done {
        OrderResult::Replicated { chunk, replica, .. } | OrderResult::ReplicationFailed { chunk, replica, .. } => {
            Some((*chunk, *replica))
        }
        OrderResult::StripeChecked { first_shard, .. } => Some((*first_shard, PROXY)),
        OrderResult::Dropped { .. } | OrderResult::SourceDiffers { .. } | OrderResult::Intact { .. } => None,
    }
}

impl<O: ReplicaOrder> OrderQueue<O> {
    /// Replaces the waiting orders by those of a leader, and updates the ones in progress. Returns whether any order waits.
    pub(super) fn replace_orders(&mut self, orders: Vec<O>) -> bool {
        self.waiting.clear();
        for order in orders.into_iter().take(ORDERS_MAX) {
            let key = order.key();
            if let Some(running) = self.running.get(&key) {
                running.send_replace(order);
            } else if !self.reports.iter().any(|done| reported(done) == Some(key)) {
                self.waiting.insert(key, order);
            }
        }
        !self.waiting.is_empty()
    }

    /// Starts the most urgent order, if replicas of less than the weight `most` are in progress. The receiver returned always has
    /// the latest order.
    pub(super) fn start(&mut self, most: usize) -> Option<(Key, watch::Receiver<O>)> {
        let running = self.running.values().map(|order| order.borrow().weight());
        if running.sum::<usize>() >= most {
            return None;
        }
        // Among equal priorities the oldest chunk comes first.
        let neediest = self.waiting.iter().min_by_key(|(key, order)| (order.priority(), **key));
        let key = neediest.map(|(key, _)| *key)?;
        let order = self.waiting.remove(&key)?;
        let (sender, receiver) = watch::channel(order);
        self.running.insert(key, sender);
        Some((key, receiver))
    }

    /// Ends an order, if it is in progress here, and keeps its result, if there is one to report.
    pub(super) fn end(&mut self, key: Key, done: Option<OrderResult>) {
        if self.running.remove(&key).is_some() {
            self.add(done);
        }
    }

    /// Returns whether no order waits or is in progress.
    pub(super) fn is_idle(&self) -> bool {
        self.waiting.is_empty() && self.running.is_empty()
    }

    /// Keeps a result for the next heartbeats. If the list is full it can be omitted: the order is repeated.
    pub(super) fn add(&mut self, done: Option<OrderResult>) {
        if let Some(done) = done.filter(|done| self.reports.len() < BATCH_ROWS_MAX && !self.reports.contains(done)) {
            self.reports.push(done);
        }
    }

    /// Returns the results that no leader has accepted yet.
    pub(super) fn reports(&self) -> Vec<OrderResult> {
        self.reports.clone()
    }

    /// Removes the results in `taken`, which a leader has accepted.
    pub(super) fn confirmed(&mut self, taken: &[OrderResult]) {
        self.reports.retain(|done| !taken.contains(done));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use gabion_protocol::keys::{Identity, KeyFile, Role, Ticket};
    use gabion_protocol::messages::master::{ReplicaSource, ServerAccess};
    use gabion_protocol::token::{Grant, Mode, Token};
    use gabion_protocol::{Generation, ServerId, SessionId, StateTime};

    use crate::storage::testing::chunk;

    fn order(counter: u64) -> ReplicateOrder {
        ReplicateOrder {
            chunk: chunk(counter),
            generation: Generation(1),
            replica: ReplicaNumber(7),
            length: 10,
            crc: 1,
            sources: Vec::new(),
        }
    }

    fn replicated(key: Key) -> OrderResult {
        OrderResult::Replicated {
            chunk: key.0,
            replica: key.1,
            length: 10,
            crc: 1,
        }
    }

    #[test]
    fn an_order_repeated_is_one_replica_until_its_report_is_confirmed() {
        let mut queue = OrderQueue::<ReplicateOrder>::default();
        assert!(queue.replace_orders(vec![order(1), order(1), order(2)]));
        let (key, newest) = queue.start(1).unwrap();
        assert!(queue.start(1).is_none(), "one at a time");
        let mut renewed = order(1);
        renewed.crc = 2;
        queue.replace_orders(vec![renewed.clone(), order(2)]);
        assert_eq!(
            *newest.borrow(),
            renewed,
            "the replica under way sees the newest tokens"
        );
        assert!(!queue.is_idle(), "another waits");
        queue.end(key, Some(replicated(key)));
        assert!(queue.replace_orders(vec![order(1), order(2)]));
        let (second, _) = queue.start(9).unwrap();
        assert_eq!(second, order(2).key());
        assert!(queue.start(9).is_none(), "the first is made and reported");
        assert_eq!(queue.reports(), queue.reports(), "reports are repeated");
        queue.confirmed(&[replicated(second)]);
        assert_eq!(queue.reports(), [replicated(key)]);
        queue.confirmed(&[replicated(key)]);
        assert!(queue.reports().is_empty());
    }

    fn source(of: &ReplicateOrder, server: u32) -> ReplicaSource {
        let (server, expires) = (ServerId(server), StateTime(1));
        let grant = Grant {
            chunk: of.chunk,
            generation: of.generation,
            replica: of.replica,
            server,
            mode: Mode::Read,
            session: SessionId {
                opened: expires,
                random: 1,
            },
            expires,
        };
        let ticket = Ticket {
            bearer: Identity {
                role: Role::Chunkserver,
                id: "c9".to_owned(),
            },
            server,
            expires,
            nonce: [0; 16],
        };
        ReplicaSource {
            access: ServerAccess {
                server,
                name: "c1".to_owned(),
                address: "127.0.0.1:1".to_owned(),
                ticket,
                wrapped_key: [0; 32],
            },
            token: Token::sign(grant, &KeyFile::insecure_root().key),
        }
    }

    #[test]
    fn what_has_the_fewest_replicas_left_is_begun_first() {
        let (mut two, mut one, mut younger) = (order(1), order(2), order(3));
        two.sources = vec![source(&two, 1), source(&two, 2)];
        one.sources = vec![source(&one, 1)];
        younger.sources = vec![source(&younger, 1)];
        let mut queue = OrderQueue::<ReplicateOrder>::default();
        queue.replace_orders(vec![two.clone(), younger.clone(), one.clone()]);
        let begun: Vec<Key> = std::iter::from_fn(|| queue.start(9)).map(|(key, _)| key).collect();
        assert_eq!(begun, [one.key(), younger.key(), two.key()]);
    }

    #[test]
    fn many_small_replicas_or_few_large_ones_are_under_way() {
        let mut queue = OrderQueue::<ReplicateOrder>::default();
        let large = |counter| ReplicateOrder {
            length: SMALL_CHUNK_BYTES + 1,
            ..order(counter)
        };
        queue.replace_orders((1..=20).map(large).collect());
        assert_eq!(std::iter::from_fn(|| queue.start(4 * LARGE_WEIGHT)).count(), 4);
        let mut queue = OrderQueue::<ReplicateOrder>::default();
        queue.replace_orders((1..=20).map(order).collect());
        assert_eq!(std::iter::from_fn(|| queue.start(LARGE_WEIGHT)).count(), LARGE_WEIGHT);
    }

    #[test]
    fn what_is_ordered_no_more_is_not_begun() {
        let mut queue = OrderQueue::<ReplicateOrder>::default();
        queue.replace_orders(vec![order(1), order(2)]);
        queue.replace_orders(vec![order(2)]);
        assert_eq!(queue.start(9).unwrap().0, order(2).key());
        assert!(queue.start(9).is_none());
        assert!(!queue.replace_orders(Vec::new()));
        for counter in 0..2 * BATCH_ROWS_MAX as u64 {
            queue.add(Some(replicated(order(counter).key())));
        }
        assert_eq!(queue.reports().len(), BATCH_ROWS_MAX, "bounded");
    }
}
