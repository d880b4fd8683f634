//! The inventory of a disk: digests of its replicas in memory.
//!
//! Only sealed records count: replicas that the disk can serve. The digests are summed up from the index at a start, and updated
//! after each change of a record is durable, while the chunk is locked.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use gabion_protocol::inventory::{Bucket, Digests};
use gabion_protocol::{ChunkId, ReplicaNumber};
use parking_lot::Mutex;

use crate::storage::index::record::{Record, State};
use crate::storage::index::summary::Summary;

/// The digests and the number of sealed replicas of one disk.
#[derive(Debug)]
pub(crate) struct DiskInventory(pub(in crate::storage) Mutex<Inner>);

#[derive(Debug)]
pub(in crate::storage) struct Inner {
    pub(in crate::storage) digests: Digests,
    pub(in crate::storage) replicas: u64,
    /// The bytes of those replicas, which is what a scrub pass reads.
    bytes: u64,
    pub(in crate::storage) highest: Option<ChunkId>,
    pub(in crate::storage) highest_number: ReplicaNumber,
    opened: Instant,
    changed: BTreeMap<Bucket, Instant>,
}

impl Default for DiskInventory {
    fn default() -> Self {
        Self(Mutex::new(Inner {
            digests: Digests::default(),
            replicas: 0,
            bytes: 0,
            highest: None,
            highest_number: ReplicaNumber(0),
            opened: Instant::now(),
            changed: BTreeMap::new(),
        }))
    }
}

impl Inner {
    fn add(&mut self, chunk: ChunkId, record: Summary) {
        self.highest = self.highest.max(Some(chunk));
        self.highest_number = self.highest_number.max(record.replica);
        if record.state == State::Sealed {
            self.digests.add(chunk, record.replica);
            self.replicas += 1;
            self.bytes += record.length;
        }
    }
}

impl DiskInventory {
    /// Adds a record that recovery found at a start.
    pub(crate) fn found(&self, chunk: ChunkId, record: Summary) {
        self.0.lock().add(chunk, record);
    }

    /// Adds a replica that was sealed.
    pub(crate) fn sealed(&self, chunk: ChunkId, record: &Record) {
        let mut inner = self.0.lock();
        inner.add(chunk, Summary::of(record));
        inner.changed.insert(Bucket::of(chunk), Instant::now());
    }

    /// Removes a replica that was dropped or quarantined. `record` is its former record.
    pub(crate) fn unsealed(&self, chunk: ChunkId, record: &Record) {
        if record.state == State::Sealed {
            let mut inner = self.0.lock();
            inner.digests.remove(chunk, record.replica);
            inner.replicas = inner.replicas.saturating_sub(1);
            inner.bytes = inner.bytes.saturating_sub(record.length);
            inner.changed.insert(Bucket::of(chunk), Instant::now());
        }
    }

    /// Returns the bytes of the sealed replicas.
    pub(crate) fn bytes(&self) -> u64 {
        self.0.lock().bytes
    }

    /// Returns the number of sealed replicas.
    pub(crate) fn replicas(&self) -> u64 {
        self.0.lock().replicas
    }

    /// Returns how long ago a replica of `bucket` last changed, or the disk was opened.
    pub(super) fn quiet(&self, bucket: Bucket) -> Duration {
        let inner = self.0.lock();
        inner.changed.get(&bucket).unwrap_or(&inner.opened).elapsed()
    }
}
