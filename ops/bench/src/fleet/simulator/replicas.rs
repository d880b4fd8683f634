//! The replicas of one simulated chunkserver, in 16 bytes each, with their digests.

use std::time::Duration;

use gabion_protocol::inventory::{BUCKETS, Bucket, Digests};
use gabion_protocol::limits::INVENTORY_PAGE;
use gabion_protocol::messages::master::{BucketPage, BucketRequest};
use gabion_protocol::process::monotonic;
use gabion_protocol::{ChunkId, ReplicaNumber};

use super::ledger::chunk_id;

#[derive(Debug, Clone, Default)]
struct Contents {
    /// Chunk counters with the numbers of their replicas, sorted.
    replicas: Vec<(u64, ReplicaNumber)>,
    /// When they last changed, in monotonic time.
    changed: Duration,
}

/// The replicas of a server, by bucket.
#[derive(Debug)]
pub(super) struct Replicas {
    buckets: Vec<Contents>,
    pub(super) digests: Digests,
    pub(super) count: u64,
    pub(super) highest: Option<ChunkId>,
    pub(super) highest_number: ReplicaNumber,
}

impl Replicas {
    pub(super) fn new() -> Self {
        Self {
            buckets: vec![Contents::default(); BUCKETS.into()],
            digests: Digests::default(),
            count: 0,
            highest: None,
            highest_number: ReplicaNumber(0),
        }
    }

    /// Returns the bucket of a replica, and its position there or the position that it would get.
    fn find(&self, chunk: ChunkId, number: ReplicaNumber) -> (usize, Result<usize, usize>) {
        let bucket = usize::from(Bucket::of(chunk).number());
        (
            bucket,
            self.buckets[bucket].replicas.binary_search(&(chunk.counter, number)),
        )
    }

    pub(super) fn contains(&self, chunk: ChunkId, number: ReplicaNumber) -> bool {
        self.find(chunk, number).1.is_ok()
    }

    /// Adds a replica, and returns whether it is new.
    pub(super) fn insert(&mut self, chunk: ChunkId, number: ReplicaNumber) -> bool {
        let (bucket, Err(at)) = self.find(chunk, number) else {
            return false;
        };
        self.buckets[bucket].replicas.insert(at, (chunk.counter, number));
        self.buckets[bucket].changed = monotonic();
        self.digests.add(chunk, number);
        self.count += 1;
        (self.highest, self.highest_number) = (self.highest.max(Some(chunk)), self.highest_number.max(number));
        true
    }

    /// Removes a replica, and returns whether it was there.
    pub(super) fn remove(&mut self, chunk: ChunkId, number: ReplicaNumber) -> bool {
        let (bucket, Ok(at)) = self.find(chunk, number) else {
            return false;
        };
        self.buckets[bucket].replicas.remove(at);
        self.buckets[bucket].changed = monotonic();
        self.digests.remove(chunk, number);
        self.count -= 1;
        true
    }

    /// Returns the chunk counter and the number of each replica.
    pub(super) fn iter(&self) -> impl Iterator<Item = (u64, ReplicaNumber)> {
        self.buckets.iter().flat_map(|bucket| &bucket.replicas).copied()
    }

    /// Returns the page that the leader asks for; `None` if there is no such bucket.
    pub(super) fn list(&self, ask: BucketRequest) -> Option<BucketPage> {
        let Contents { replicas, changed } = self.buckets.get(usize::from(ask.bucket))?;
        let rest = &replicas[replicas.partition_point(|(counter, _)| Some(chunk_id(*counter)) <= ask.after)..];
        let page = rest.iter().take(INVENTORY_PAGE);
        Some(BucketPage {
            ask,
            quiet_ms: monotonic().saturating_sub(*changed).as_millis() as u64,
            replicas: page.map(|(counter, number)| (chunk_id(*counter), *number)).collect(),
            more: rest.len() > INVENTORY_PAGE,
        })
    }
}
