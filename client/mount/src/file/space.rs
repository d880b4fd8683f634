//! Predicts whether a write fits its quotas and the disks, together with the old version that it may leave.
//!
//! Many programs ignore the result of `close`, so a write that may not fit is not buffered. The masters decide on it
//! before it returns. A wrong prediction therefore costs time, and never refuses a write that fits.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use gabion_client::{Capacity, Client, Defaults, Error, Ino};
use tokio::sync::Mutex;

/// How long the space that is left under a quota counts at most.
const QUOTA_LIFETIME: Duration = Duration::from_secs(1);
/// How long ample free space on the disks counts, for every hundred chunkservers. The leader looks at all of them for its answer.
const DISKS_LIFETIME: Duration = Duration::from_secs(5);
/// Free space is ample if it is at least this many bytes, and at least a hundredth of the cluster.
const AMPLE_BYTES_MIN: u64 = 4 << 30;
/// How long a write waits for an answer of the masters. During an outage, writes are buffered by what was known before.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(2);

/// A number of bytes that are left, and how long that counts.
type Left = (u64, Duration);

/// The space that the writes of a mount use.
#[derive(Debug)]
pub(crate) struct Space {
    /// How long an answer about quotas counts. It also shows that the directory still exists, so it must not outlast the cache time.
    quota_lifetime: Duration,
    /// Bytes that all writes so far may have used. Each limit assumes that all of them count against it.
    used: AtomicU64,
    /// The space on the disks, by the replicas and the chunk size of the file.
    disks: parking_lot::Mutex<HashMap<(u8, u64), Arc<Allowance>>>,
}

/// How far [`Space::used`] may rise under one limit, and until when that counts.
#[derive(Debug, Default)]
struct Allowance(Mutex<Option<(u64, Instant)>>);

/// What a handle knows of the writes that its file accepts.
#[derive(Debug, Default)]
pub(crate) struct Room {
    growth: Allowance,
    /// Quotas do not limit these, unless the file is versioned.
    overwrites: Allowance,
    has_overwritten: AtomicBool,
}

/// What a write needs.
#[derive(Debug)]
pub(crate) struct Demand<'a> {
    /// Bytes of data.
    pub(crate) bytes: u64,
    /// Bytes by which the file grows.
    pub(crate) growth: u64,
    /// The replicas and the chunk size of the file.
    pub(crate) layout: Defaults,
    /// Bytes that must remain free on the disks afterwards.
    pub(crate) margin: u64,
    /// The inode whose quotas apply: the file, or its directory if that is delegated. It is `None` if none applies.
    pub(crate) counted_in: Option<Ino>,
    /// The file, if it may be versioned.
    pub(crate) versioned: Option<Ino>,
    pub(crate) quota: &'a Room,
}

impl Space {
    pub(crate) fn new(cache_time: Duration) -> Self {
        Self {
            quota_lifetime: QUOTA_LIFETIME.min(cache_time),
            used: AtomicU64::default(),
            disks: parking_lot::Mutex::default(),
        }
    }

    /// Records in a handle's `quota` that the masters have found none when they were asked at `asked`.
    pub(crate) async fn found_no_quota(&self, quota: &Room, asked: Instant) {
        for Allowance(known) in [&quota.growth, &quota.overwrites] {
            known
                .lock()
                .await
                .get_or_insert((u64::MAX, asked + self.quota_lifetime));
        }
    }

    /// Counts a write, and returns whether it probably fits after the `buffered` bytes that the cluster has not seen yet.
    pub(crate) async fn fits(&self, client: &Client, demand: Demand<'_>, buffered: u64) -> bool {
        let bytes = demand.bytes.max(demand.growth);
        let before = self.used.fetch_add(bytes, Ordering::Relaxed);
        let (stored, needed) = (before.saturating_sub(buffered), before.saturating_add(bytes));
        let within_quotas = async {
            let Some(inode) = demand.counted_in.filter(|_| demand.growth > 0) else {
                return true;
            };
            let ask = async || Ok((room(client.at(inode).growth_left().await)?, self.quota_lifetime));
            demand.quota.growth.covers(stored, needed, QUOTA_LIFETIME, ask).await
        };
        let keeps_version = async {
            let overwrites = demand.growth < demand.bytes;
            // A later write that grows the file must fit beside the version that an earlier, buffered one will leave.
            let has_overwritten = demand.quota.has_overwritten.fetch_or(overwrites, Ordering::Relaxed);
            let Some(file) = demand.versioned.filter(|_| overwrites || has_overwritten) else {
                return true;
            };
            let ask = async || Ok((room(client.at(file).room_for_overwrites().await)?, QUOTA_LIFETIME));
            demand
                .quota
                .overwrites
                .covers(stored, needed, QUOTA_LIFETIME, ask)
                .await
        };
        let Defaults { replicas, chunk_bytes } = demand.layout;
        let disks = Arc::clone(self.disks.lock().entry((replicas, chunk_bytes)).or_default());
        let ask = async || left_on_disks(client, demand.layout).await;
        let on_disks = disks.covers(stored, needed.saturating_add(demand.margin), DISKS_LIFETIME, ask);
        tokio::join!(within_quotas, keeps_version, on_disks) == (true, true, true)
    }
}

impl Allowance {
    /// Returns whether the count may rise to `needed`. If that is not known, `ask` says how much is left beyond `stored`. If it
    /// fails, the previous limit counts for `retry_after`.
    async fn covers(
        &self,
        stored: u64,
        needed: u64,
        retry_after: Duration,
        ask: impl AsyncFnOnce() -> Result<Left, Error>,
    ) -> bool {
        let mut known = self.0.lock().await;
        if known.is_some_and(|(limit, until)| needed <= limit && Instant::now() < until) {
            return true;
        }
        let (limit, lifetime) = match tokio::time::timeout(TIMEOUT, Box::pin(ask())).await {
            Ok(Ok((left, lifetime))) => (stored.saturating_add(left), lifetime),
            // The flush reports the cause.
            Ok(Err(_)) | Err(_) => (known.map_or(u64::MAX, |(limit, _)| limit), retry_after),
        };
        *known = Some((limit, Instant::now() + lifetime));
        needed <= limit
    }
}

/// Returns what the masters have answered about the room for a file's writes.
fn room(answer: Result<u64, Error>) -> Result<u64, Error> {
    match answer {
        // The file has been removed, or its directory has, probably together with the file.
        Err(error) if error.is_not_found() => Ok(0),
        left => left,
    }
}

async fn left_on_disks(client: &Client, layout: Defaults) -> Result<Left, Error> {
    let capacity = client.capacity(layout).await?;
    Ok((capacity.bytes_free, lifetime_of(capacity)))
}

/// Returns how long `capacity` counts. The less is free, the sooner other clients can use it up.
fn lifetime_of(capacity: Capacity) -> Duration {
    let ample = AMPLE_BYTES_MIN.max(capacity.bytes_total / 100);
    let longest = DISKS_LIFETIME * capacity.servers.div_ceil(100).max(1);
    longest.mul_f64(capacity.bytes_free.min(ample) as f64 / ample as f64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn free_space_counts_for_a_shorter_time_when_there_is_little() {
        let millis = |gib_total: u64, gib_free: u64, servers| {
            let capacity = Capacity {
                bytes_total: gib_total << 30,
                bytes_free: gib_free << 30,
                servers,
            };
            lifetime_of(capacity).as_millis()
        };
        assert_eq!([0, 1, 4, 50].map(|free| millis(100, free, 3)), [0, 1250, 5000, 5000]);
        assert_eq!([500, 5000].map(|free| millis(100_000, free, 200)), [5000, 10_000]);
    }
}
