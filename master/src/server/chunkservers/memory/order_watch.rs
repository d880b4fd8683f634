//! Remembers which chunkservers have no orders, so that their heartbeats are answered without reading a row. Each view of the
//! rows waits for the thread that applies the log, and makes it write its changes early.
//!
//! It also remembers the replicas that each server is to copy. A large repair leaves so many deleted rows behind that a scan for
//! them would cost more than the copy's other work.
//!
//! Finally, it is the only index from a server to its uncommitted stripes, so it is more than a cache.
//!
//! Invariant: a server counts as idle only if no entry has given it an order since the rows were last read for it, or if all its
//! copies are known and have ended.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use gabion_protocol::ids::{ChunkId, ReplicaNumber, ServerId};
use parking_lot::Mutex;

use gabion_state::key::{DroppingKey, EncodingKey, Key as _, Kind, ReplicaKey, ReplicaState, ReplicationKey};
use gabion_state::rows::{Changes, Rows, RowsError, changes_of_kind};
use gabion_state::{compaction, read, repair};

/// The kinds of order that are found by a scan of rows.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum OrderKind {
    Drop,
    Copy,
    Compact,
}

/// When each chunkserver last got an order of each kind, and when it was last found to have none.
#[derive(Debug, Default)]
pub(crate) struct OrderWatch(Mutex<Indexes>);

/// Log indexes.
#[derive(Debug, Default)]
struct Indexes {
    /// The marks of each server, in the order of [`OrderKind`].
    servers: HashMap<ServerId, [Marks; 3]>,
    /// The copies that have begun since this process started or installed a snapshot, and have not ended.
    copies: BTreeSet<(ServerId, ChunkId, ReplicaNumber)>,
    /// The last entry that may have given orders to any server; `u64::MAX` while that is not known.
    any_ordered: u64,
    /// The servers of each uncommitted stripe, and the same by server. Stripes from before this process started or installed a
    /// snapshot are left out. They need no orders, because a new leader abandons the stripes that it finds.
    stripes: BTreeMap<ChunkId, Vec<ServerId>>,
    shards: BTreeSet<(ServerId, ChunkId)>,
}

/// When a server last got an order of one kind, and when it was last found to have none.
#[derive(Debug, Default, Clone, Copy)]
struct Marks {
    ordered: u64,
    idle: Option<u64>,
}

impl Indexes {
    fn marks(&mut self, server: ServerId, kind: OrderKind) -> &mut Marks {
        &mut self.servers.entry(server).or_default()[kind as usize]
    }

    /// Returns the copies that `server` is to make; `None` if it may have older ones, because it has not been found without any.
    fn copies_on(&self, server: ServerId) -> Option<impl Iterator<Item = ReplicationKey>> {
        let idle = self.servers.get(&server)?[OrderKind::Copy as usize].idle?;
        let first = (server, ChunkId::from_bytes([0; ChunkId::BYTES]), ReplicaNumber(0));
        let own = self.copies.range(first..).take_while(move |(of, ..)| *of == server);
        (idle >= self.any_ordered).then(|| own.map(|&(server, chunk, number)| ReplicationKey { server, chunk, number }))
    }
}

impl OrderWatch {
    /// Takes note of the `changes` of the log entry `index`. Must be called before that entry is answered.
    pub(crate) fn observe(&self, changes: &Changes, index: u64) {
        let written = |kind: Kind| {
            let changed = changes_of_kind(changes, kind as u8);
            changed.filter(|(_, value)| value.is_some()).map(|(key, _)| key)
        };
        let drops = written(Kind::Dropping).filter_map(|key| Some(DroppingKey::decode(key)?.server));
        let mut indexes = self.0.lock();
        drops.for_each(|server| indexes.marks(server, OrderKind::Drop).ordered = index);
        for (key, value) in changes_of_kind(changes, Kind::Replication as u8) {
            if let Some(ReplicationKey { server, chunk, number }) = ReplicationKey::decode(key) {
                match value {
                    Some(_) => indexes.copies.insert((server, chunk, number)),
                    None => indexes.copies.remove(&(server, chunk, number)),
                };
            }
        }
        // The rows of compactions and encodings do not name their servers, but the same entry opens their replicas.
        let targets = || written(Kind::Replica).filter_map(|key| Some(ReplicaKey::decode(key)?.server));
        if written(Kind::Compaction).next().is_some() {
            targets().for_each(|server| indexes.marks(server, OrderKind::Compact).ordered = index);
        }
        for (key, value) in changes_of_kind(changes, Kind::Encoding as u8) {
            let Some(EncodingKey(chunk)) = EncodingKey::decode(key) else {
                continue;
            };
            for server in indexes.stripes.remove(&chunk).into_iter().flatten() {
                indexes.shards.remove(&(server, chunk));
            }
            if value.is_some() {
                indexes.shards.extend(targets().map(|server| (server, chunk)));
                indexes.stripes.insert(chunk, targets().collect());
            }
        }
        if indexes.any_ordered == u64::MAX {
            indexes.any_ordered = index;
        }
    }

    /// Forgets everything, because the rows were replaced as a whole.
    pub(crate) fn forget(&self) {
        *self.0.lock() = Indexes {
            any_ordered: u64::MAX,
            ..Indexes::default()
        };
    }

    /// Returns the chunks of whose uncommitted stripes `server` gets a shard.
    pub(crate) fn stripes_on(&self, server: ServerId) -> Vec<ChunkId> {
        let (indexes, first) = (self.0.lock(), ChunkId::from_bytes([0; ChunkId::BYTES]));
        let own = indexes
            .shards
            .range((server, first)..)
            .take_while(|(of, _)| *of == server);
        own.map(|(_, chunk)| *chunk).collect()
    }

    /// Returns at most `limit` copies that `server` is to make, or `None` if only the rows can tell. A view that is taken later may
    /// no longer contain all of them.
    pub(crate) fn copies_on(&self, server: ServerId, limit: usize) -> Option<Vec<ReplicationKey>> {
        Some(self.0.lock().copies_on(server)?.take(limit).collect())
    }

    /// Returns the kinds of which `server` may have orders.
    pub(crate) fn pending(&self, server: ServerId) -> Vec<OrderKind> {
        let indexes = self.0.lock();
        let marks = indexes.servers.get(&server).copied().unwrap_or_default();
        let is_pending = |kind: &OrderKind| {
            if *kind == OrderKind::Copy {
                return indexes.copies_on(server).is_none_or(|mut own| own.next().is_some());
            }
            let Marks { ordered, idle } = marks[*kind as usize];
            idle.is_none_or(|idle| idle < ordered.max(indexes.any_ordered))
        };
        [OrderKind::Drop, OrderKind::Copy, OrderKind::Compact]
            .into_iter()
            .filter(is_pending)
            .collect()
    }

    /// Records that `server` had no orders of this `kind` when the log was applied up to `index`.
    pub(crate) fn found_idle(&self, server: ServerId, kind: OrderKind, index: u64) {
        self.0.lock().marks(server, kind).idle = Some(index);
    }
}

/// Returns whether `server` has an order of this `kind`.
///
/// # Errors
/// [`RowsError`] if the rows cannot be read.
pub(crate) fn has_orders(rows: &dyn Rows, server: ServerId, kind: OrderKind) -> Result<bool, RowsError> {
    match kind {
        OrderKind::Drop => Ok(!read::drop_orders(rows, server, 1)?.is_empty()),
        OrderKind::Copy => Ok(!repair::replications_on(rows, server, 1)?.is_empty()),
        OrderKind::Compact => {
            for (id, _) in compaction::under_way(rows)? {
                let chunk = read::chunk(rows, id)?;
                if chunk.is_some_and(|chunk| chunk.replica_on(server, ReplicaState::Copying).is_some()) {
                    return Ok(true);
                }
            }
            Ok(false)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use gabion_state::key::CompactionKey;

    #[test]
    fn an_order_wakes_its_own_server_and_no_other() {
        let (chunk, number) = (ChunkId::from_bytes([1; ChunkId::BYTES]), ReplicaNumber(1));
        let watch = OrderWatch::default();
        let awake = || Vec::from_iter((1..=100).filter(|id| !watch.pending(ServerId(*id)).is_empty()));
        let all_idle = |index| {
            for server in (1..=100).map(ServerId) {
                watch
                    .pending(server)
                    .into_iter()
                    .for_each(|kind| watch.found_idle(server, kind, index));
            }
        };
        assert_eq!(awake().len(), 100);
        all_idle(1);
        let drop = |server| DroppingKey { server, chunk, number }.row_key();
        let copy = |server| ReplicationKey { server, chunk, number }.row_key();
        let row = || Some(Vec::new());
        let changes = [
            (drop(ServerId(7)), row()),
            (copy(ServerId(8)), row()),
            (drop(ServerId(9)), None),
        ];
        watch.observe(&changes.into(), 2);
        assert_eq!(
            (awake(), watch.pending(ServerId(8))),
            (vec![7, 8], vec![OrderKind::Copy])
        );
        all_idle(1);
        assert_eq!(awake(), [7, 8], "rows that were read before the order prove nothing");
        all_idle(2);
        assert_eq!(awake(), [8], "its copy has not ended");
        assert_eq!(watch.copies_on(ServerId(8), 9).map(|own| own.len()), Some(1));
        watch.observe(&[(copy(ServerId(8)), None)].into(), 2);
        assert_eq!(awake().len(), 0);
        let server = ServerId(5);
        let opened = || (ReplicaKey { server, chunk }.row_key(), row());
        watch.observe(&[(CompactionKey(chunk).row_key(), row()), opened()].into(), 3);
        assert_eq!(awake().len(), 1);
        all_idle(3);
        let stripes = || [server, ServerId(server.0 - 1)].map(|server| watch.stripes_on(server).len());
        watch.observe(&[(EncodingKey(chunk).row_key(), row()), opened()].into(), 4);
        assert_eq!((awake().len(), stripes()), (0, [1, 0]));
        watch.observe(&[(EncodingKey(chunk).row_key(), None), opened()].into(), 5);
        assert_eq!(stripes(), [0, 0]);
        watch.forget();
        all_idle(4);
        watch.observe(&Changes::new(), 50);
        assert_eq!(awake().len(), 100, "a snapshot may have brought orders");
        assert!(watch.copies_on(ServerId(8), 9).is_none());
        all_idle(50);
        assert_eq!(awake().len(), 0);
    }
}
