//! The orders that wait or are in progress, and the results to report. This module uses no clock and no disk.

use std::collections::BTreeMap;

use gabion_protocol::erasure::PROXY;
use gabion_protocol::limits::{BATCH_ROWS_MAX, SMALL_CHUNK_BYTES};
use gabion_protocol::messages::master::{
    CompactOrder, EncodeOrder, OrderResult, ReplicaSource, ReplicateOrder, StripeInfo,
};
use gabion_protocol::{ChunkId, ReplicaNumber, ServerId};
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};

/// The key of an order: chunk and number of the new replica.
pub(super) type Key = (ChunkId, ReplicaNumber);

/// The weight of a replica with a file of its own; that of a small one is 1.
const LARGE_WEIGHT: usize = 8;
/// Most orders kept: a leader sends fewer.
const ORDERS_MAX: usize = 3 * 1024;

/// The latest repetition of an order in progress. Its tokens are valid longest.
pub(super) type Latest = watch::Receiver<RepairOrder>;

/// The orders that heartbeats bring and the worker executes, and their results.
#[derive(Debug, Default)]
pub(crate) struct RepairOrders {
    pub(crate) queue: Mutex<OrderQueue>,
    /// Signalled when another order may be able to start.
    pub(crate) changed: Notify,
    /// Signalled when all orders have been executed.
    pub(crate) idle: Notify,
}

/// An order that reads from other servers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum RepairOrder {
    /// Copy a replica.
    Replicate(ReplicateOrder),
    /// Build a chunk from parts of others.
    Compact(CompactOrder),
    /// Build one shard of a new stripe.
    Encode(EncodeOrder),
    /// Check all shards of a new stripe.
    Check(StripeInfo),
}

/// The classes of orders. Each has its own limit on the work in progress.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Class {
    Replication,
    Compaction,
    Stripe,
}

/// Returns the length of the chunk that a compaction builds.
pub(super) fn compacted_length(order: &CompactOrder) -> u64 {
    let lengths = order.pieces.iter().map(|piece| piece.length);
    lengths.fold(0, u64::saturating_add)
}

impl RepairOrder {
    /// Returns the length of the replica that the order creates, or 0 if it creates none.
    pub(super) fn length(&self) -> u64 {
        match self {
            Self::Replicate(order) => order.length,
            Self::Compact(order) => compacted_length(order),
            Self::Encode(order) => order.layout.shard_bytes(),
            Self::Check(_) => 0,
        }
    }

    /// Returns the replica to create. A check creates none, so its key has a number that no replica has.
    pub(super) fn key(&self) -> Key {
        match self {
            Self::Replicate(order) => (order.chunk, order.replica),
            Self::Compact(order) => (order.chunk, order.replica),
            Self::Encode(order) => (order.shard, order.replica),
            Self::Check(stripe) => (stripe.shard(0).map_or(stripe.chunk, |shard| shard.chunk), PROXY),
        }
    }

    /// Returns the source on `server`, if the order reads a single chunk.
    pub(super) fn source_on(&self, server: ServerId) -> Option<&ReplicaSource> {
        let (Self::Replicate(ReplicateOrder { sources, .. }) | Self::Encode(EncodeOrder { sources, .. })) = self else {
            return None;
        };
        sources.iter().find(|source| source.access.server == server)
    }

    fn class(&self) -> Class {
        match self {
            Self::Replicate(_) => Class::Replication,
            Self::Compact(_) => Class::Compaction,
            Self::Encode(_) | Self::Check(_) => Class::Stripe,
        }
    }

    /// The lowest number starts first: the chunk with the fewest sources, or a check, which completes a stripe and so frees space.
    fn priority(&self) -> usize {
        match self {
            Self::Replicate(order) => order.sources.len(),
            Self::Compact(_) | Self::Check(_) => 0,
            Self::Encode(_) => 1,
        }
    }

    fn weight(&self) -> usize {
        let length = match self {
            Self::Check(stripe) => stripe.layout.length(),
            _ => self.length(),
        };
        if length <= SMALL_CHUNK_BYTES { 1 } else { LARGE_WEIGHT }
    }
}

/// Replicas that are ordered, in progress, or created and not reported yet.
#[derive(Debug, Default)]
pub(crate) struct OrderQueue {
    waiting: BTreeMap<Key, RepairOrder>,
    running: BTreeMap<Key, watch::Sender<RepairOrder>>,
    reports: Vec<OrderResult>,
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

impl OrderQueue {
    /// Replaces the waiting orders by those of a leader, and updates the ones in progress. Returns whether any order waits.
    pub(crate) fn replace_orders(&mut self, orders: Vec<RepairOrder>) -> bool {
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

    /// Starts the most urgent order whose class has less than the weight `most` in progress. Under-replicated chunks come first, so
    /// nothing else starts while a replication waits or is in progress.
    pub(super) fn start(&mut self, most: usize) -> Option<(Key, Latest)> {
        let mut weights = [0; 3];
        for order in self.running.values().map(watch::Sender::borrow) {
            weights[order.class() as usize] += order.weight();
        }
        let is_replicating = weights[Class::Replication as usize] > 0
            || self.waiting.values().any(|order| order.class() == Class::Replication);
        let may_start =
            |class: Class| weights[class as usize] < most && (class == Class::Replication || !is_replicating);
        let ready = self.waiting.iter().filter(|(_, order)| may_start(order.class()));
        // Among equal priorities the oldest chunk comes first.
        let neediest = ready.min_by_key(|(key, order)| (order.priority(), **key));
        let key = neediest.map(|(key, _)| *key)?;
        let order = self.waiting.remove(&key)?;
        let (sender, receiver) = watch::channel(order);
        self.running.insert(key, sender);
        Some((key, receiver))
    }

    /// Ends an order, and keeps its result, if there is one to report.
    pub(super) fn end(&mut self, key: Key, done: Option<OrderResult>) {
        self.running.remove(&key);
        self.add(done);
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
    pub(crate) fn reports(&self) -> Vec<OrderResult> {
        self.reports.clone()
    }

    /// Removes the results in `taken`, which a leader has accepted.
    pub(crate) fn confirmed(&mut self, taken: &[OrderResult]) {
        self.reports.retain(|done| !taken.contains(done));
    }
}

#[cfg(test)]
mod tests {
    use super::RepairOrder::Replicate;
    use super::*;
    use gabion_protocol::keys::{Identity, KeyFile, Role, Ticket};
    use gabion_protocol::messages::master::ServerAccess;
    use gabion_protocol::token::{Grant, Mode, Token};
    use gabion_protocol::{Generation, Ino, SessionId, StateTime};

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
        let mut queue = OrderQueue::default();
        assert!(queue.replace_orders([order(1), order(1), order(2)].map(Replicate).into()));
        let (key, newest) = queue.start(1).unwrap();
        assert!(queue.start(1).is_none(), "one at a time");
        let mut renewed = order(1);
        renewed.crc = 2;
        queue.replace_orders([renewed.clone(), order(2)].map(Replicate).into());
        assert_eq!(
            *newest.borrow(),
            Replicate(renewed),
            "the replica under way sees the newest tokens"
        );
        assert!(!queue.is_idle(), "another waits");
        queue.end(key, Some(replicated(key)));
        assert!(queue.replace_orders([order(1), order(2)].map(Replicate).into()));
        let (second, _) = queue.start(9).unwrap();
        assert_eq!(second, Replicate(order(2)).key());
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
        let mut queue = OrderQueue::default();
        queue.replace_orders([two.clone(), younger.clone(), one.clone()].map(Replicate).into());
        let begun: Vec<Key> = std::iter::from_fn(|| queue.start(9)).map(|(key, _)| key).collect();
        assert_eq!(begun, [one, younger, two].map(|order| Replicate(order).key()));
    }

    #[test]
    fn a_compaction_waits_for_replications_but_does_not_hold_them_up() {
        let compaction = RepairOrder::Compact(CompactOrder {
            chunk: chunk(1),
            generation: Generation(1),
            replica: ReplicaNumber(1),
            owner: Ino(5),
            file_offset: 0,
            pieces: Vec::new(),
            accesses: Vec::new(),
            hint: Default::default(),
        });
        let mut queue = OrderQueue::default();
        queue.replace_orders(vec![compaction.clone(), Replicate(order(2))]);
        let (first, _) = queue.start(9).unwrap();
        assert_eq!(first.0, chunk(2));
        assert!(queue.start(9).is_none());
        queue.end(first, None);
        assert_eq!(queue.start(1).unwrap().0, compaction.key());
        queue.replace_orders(vec![compaction, Replicate(order(3))]);
        assert_eq!(queue.start(1).unwrap().0.0, chunk(3));
    }

    #[test]
    fn many_small_replicas_or_few_large_ones_are_under_way() {
        let mut queue = OrderQueue::default();
        let large = |counter| ReplicateOrder {
            length: SMALL_CHUNK_BYTES + 1,
            ..order(counter)
        };
        queue.replace_orders((1..=20).map(large).map(Replicate).collect());
        assert_eq!(std::iter::from_fn(|| queue.start(4 * LARGE_WEIGHT)).count(), 4);
        let mut queue = OrderQueue::default();
        queue.replace_orders((1..=20).map(order).map(Replicate).collect());
        assert_eq!(std::iter::from_fn(|| queue.start(LARGE_WEIGHT)).count(), LARGE_WEIGHT);
    }

    #[test]
    fn what_is_ordered_no_more_is_not_begun() {
        let mut queue = OrderQueue::default();
        queue.replace_orders([order(1), order(2)].map(Replicate).into());
        queue.replace_orders([order(2)].map(Replicate).into());
        assert_eq!(queue.start(9).unwrap().0, Replicate(order(2)).key());
        assert!(queue.start(9).is_none());
        assert!(!queue.replace_orders(Vec::new()));
        for counter in 0..2 * BATCH_ROWS_MAX as u64 {
            queue.add(Some(replicated(Replicate(order(counter)).key())));
        }
        assert_eq!(queue.reports().len(), BATCH_ROWS_MAX, "bounded");
    }
}
