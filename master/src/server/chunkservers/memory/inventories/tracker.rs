//! What the leader remembers of one server's inventory: which buckets differ, and which one is being compared.
//!
//! Pure: the digests of the rows and the time are arguments.
//!
//! A bucket is compared when its two digests have differed and have not changed for a while. A difference that persists,
//! because it waits for a deadline, a repair or an operator, is compared again after ever longer waits.
//!
//! The newest bucket of a busy cluster never stands still. It is listed nevertheless, once it has differed for as long: that
//! proves no difference, since what is made or removed at that moment differs without being wrong, but it proves which
//! replicas the server holds. Without it, no replica of a chunk that is not much older than the leader could be dropped
//! because of the others, and a drain would wait for the load to end.

use std::collections::BTreeMap;
use std::time::Duration;

use gabion_protocol::ReplicaNumber;
use gabion_protocol::ids::ChunkId;
use gabion_protocol::inventory::{BUCKETS, Bucket};
use gabion_protocol::messages::master::{BucketPage, BucketRequest, InventoryReport};

use crate::replica_digests::{BucketDigest, ReportedDigests};
use gabion_plan::inventory::{Differences, is_sound};
use gabion_plan::verified_replicas::VerifiedReplicas;

/// Wait after the first comparison of a bucket before the next one.
const REST: Duration = Duration::from_secs(10);
/// Longest wait between comparisons of a bucket whose difference persists.
const REST_MAX: Duration = Duration::from_secs(600);
/// A server that has not listed a requested bucket within this time is asked for another one.
const LIST_MAX: Duration = Duration::from_secs(30);

/// The inventory of one server, as this leader knows it.
#[derive(Debug, Clone, Default)]
pub(crate) struct Tracker {
    /// The term in which the reports came: a new leader starts anew.
    pub(crate) term: u64,
    /// The beginning of the present server session, monotonic.
    since: Duration,
    /// Monotonic time of the last report.
    pub(crate) heard: Duration,
    /// From the last report: the number of replicas that the server can serve.
    pub(crate) replicas: u64,
    /// From the last report: whether all disks of the server are in service.
    pub(crate) complete: bool,
    /// From the last report: the number of orders that the server refused because their leader was overruled.
    pub(crate) refused: u64,
    /// Whether the differences that the last comparison has proven are not logged yet.
    pub(crate) is_logging: bool,
    /// Whether the expected number of replicas was known when the last report arrived.
    has_baseline: bool,
    /// Whether the server has lost replicas that the rows still count; `None` until this leader can tell.
    pub(crate) lacks_replicas: Option<bool>,
    /// Number of buckets compared replica by replica.
    pub(crate) compared: u64,
    /// Number of replicas found missing.
    pub(crate) missing: u64,
    /// The digests that the server has reported in its present session.
    theirs: ReportedDigests,
    differing: BTreeMap<Bucket, Differing>,
    /// The buckets that were equal, or were compared replica by replica, at some time in the present session.
    checked: BucketSet,
    /// Number of replicas that were never given out, by the bucket in which they were found.
    forgotten: BTreeMap<Bucket, u64>,
    asked: Option<Asked>,
    /// Number of requests sent; it identifies the last one.
    number: u64,
    /// A bucket of which every expected replica was listed or is proven to be missing, and when its list was requested.
    pub(crate) listed: Option<(Bucket, Duration)>,
}

/// A set of buckets, with one bit for each.
#[derive(Debug, Clone, Default)]
struct BucketSet([u64; BUCKETS as usize / 64]);

impl BucketSet {
    fn insert(&mut self, bucket: Bucket) {
        self.0[usize::from(bucket.number() / 64)] |= 1 << (bucket.number() % 64);
    }

    fn is_full(&self) -> bool {
        self.0.iter().all(|bits| *bits == u64::MAX)
    }
}

/// A bucket whose digests differ.
#[derive(Debug, Clone, Copy)]
struct Differing {
    /// The server's digest, and that of the rows.
    pair: (u64, u64),
    /// Since when neither has changed.
    since: Duration,
    /// Since when they have differed, whatever they were.
    began: Duration,
    /// The earliest time at which the bucket is listed again although it keeps changing.
    next_busy: Duration,
    /// The earliest time of the next comparison.
    next: Duration,
    /// The wait after the next comparison.
    rest: Duration,
}

/// The part of a bucket that is being compared.
#[derive(Debug, Clone)]
struct Asked {
    bucket: Bucket,
    ask: BucketRequest,
    at: Duration,
    /// The differences when this page was listed for the first time.
    first: Option<Differences>,
    /// The result of the bucket's pages before this one.
    before: Pages,
}

/// The result of comparing a bucket's pages.
#[derive(Debug, Clone, Copy)]
struct Pages {
    /// When the first page was requested.
    since: Duration,
    /// Number of replicas that were never given out.
    forgotten: u64,
    /// Whether every expected replica was listed or is proven to be missing.
    clear: bool,
    /// Set if the bucket keeps changing: replicas with this number and higher ones are not expected, because they were made
    /// in this server session, and no difference counts.
    busy: Option<ReplicaNumber>,
}

impl Pages {
    fn new(now: Duration, busy: Option<ReplicaNumber>) -> Self {
        Self {
            since: now,
            forgotten: 0,
            clear: true,
            busy,
        }
    }
}

impl Tracker {
    /// Returns a tracker that knows nothing yet, for the leader of `term`.
    pub(crate) fn new(term: u64) -> Self {
        Self {
            term,
            ..Self::default()
        }
    }

    /// Records whether all disks of the server are in service, and returns whether one has just gone out of service.
    pub(crate) fn loses_disk(&mut self, complete: bool) -> bool {
        std::mem::replace(&mut self.complete, complete) && !complete
    }

    /// Compares the last report with the fewest replicas that were `expected` since the one before, and returns whether that
    /// reveals a new loss. Once the server's inventory `is_verified`, losses are left to the digests.
    pub(crate) fn begins_to_lack(&mut self, expected: Option<u64>, is_verified: bool) -> bool {
        let has_baseline = std::mem::replace(&mut self.has_baseline, expected.is_some());
        let Some(expected) = expected.filter(|_| has_baseline) else {
            return false;
        };
        let has_lacked = self.lacks_replicas == Some(true);
        let lacks_replicas = self.replicas < expected && (has_lacked || !is_verified);
        self.lacks_replicas = Some(lacks_replicas);
        lacks_replicas && !has_lacked
    }

    /// Starts a new server session if `since` is not the beginning of the present one: earlier reports do not count any more.
    pub(crate) fn start_session(&mut self, since: Duration) {
        if self.since != since {
            self.since = since;
            self.theirs = ReportedDigests::default();
            self.checked = BucketSet::default();
            self.differing.clear();
            self.asked = None;
        }
    }

    /// Returns the digests that the server has reported in its present session.
    pub(crate) fn theirs(&self) -> &ReportedDigests {
        &self.theirs
    }

    /// Records the digests of `report`, and compares them with `ours`, which returns the digest of a bucket by the rows.
    pub(crate) fn take(
        &mut self,
        report: &InventoryReport,
        ours: impl Fn(Bucket) -> Option<BucketDigest>,
        now: Duration,
    ) {
        self.heard = now;
        (self.replicas, self.complete, self.refused) = (report.replicas, report.complete, report.refused);
        for (number, digest) in (report.first..).zip(&report.digests) {
            if let Some(bucket) = Bucket::new(number) {
                self.theirs.insert(bucket, u64::from_be_bytes(*digest));
                self.compare_bucket(bucket, &ours, now);
            }
        }
        let differing: Vec<_> = self.differing.keys().copied().collect();
        for bucket in differing {
            self.compare_bucket(bucket, &ours, now);
        }
    }

    /// Compares the two digests of a bucket, and records since when they have differed.
    fn compare_bucket(&mut self, bucket: Bucket, ours: impl Fn(Bucket) -> Option<BucketDigest>, now: Duration) {
        let (Some(theirs), Some(ours)) = (self.theirs.get(bucket), ours(bucket)) else {
            return;
        };
        let pair = (theirs, ours.digest);
        if pair.0 == pair.1 {
            self.checked.insert(bucket);
            self.differing.remove(&bucket);
            self.forgotten.remove(&bucket);
            return;
        }
        // The rows' digest may have changed, and back, since the last comparison.
        let changed = ours.changed.unwrap_or_default();
        let seen = self.differing.entry(bucket).or_insert(Differing {
            pair,
            since: now,
            began: now,
            next_busy: now,
            next: now,
            rest: REST,
        });
        if seen.pair != pair {
            (seen.pair, seen.since, seen.next, seen.rest) = (pair, now, now, REST);
        }
        seen.since = seen.since.max(changed);
    }

    /// Returns what the server has to list: what was requested already, or a bucket whose digests have differed without a
    /// change for `quiet`.
    pub(crate) fn ask(&mut self, quiet: Duration, now: Duration) -> Option<BucketRequest> {
        if let Some(asked) = &self.asked {
            if now.saturating_sub(asked.at) < LIST_MAX {
                return Some(asked.ask);
            }
            // The server did not answer.
            self.back_off(asked.bucket, now);
            self.asked = None;
        }
        let due = |differing: &Differing| now.saturating_sub(differing.since) >= quiet && differing.next <= now;
        let due = self.differing.iter().filter(|(_, differing)| due(differing));
        let bucket = due
            .min_by_key(|(_, differing)| differing.next)
            .map(|(bucket, _)| *bucket)?;
        Some(self.begin(bucket, None, Pages::new(now, None), now))
    }

    /// Returns the request for a bucket that keeps changing: one whose digests have differed for `quiet`, and that has
    /// replicas which are not in `verified`. Returns `None` while another request is open.
    pub(crate) fn ask_busy(
        &mut self,
        quiet: Duration,
        verified: &VerifiedReplicas,
        now: Duration,
    ) -> Option<BucketRequest> {
        if self.asked.is_some() {
            return None;
        }
        let (bucket, differing) = self.differing.iter_mut().find(|(bucket, differing)| {
            let changes = now.saturating_sub(differing.since) < quiet;
            let is_due = now.saturating_sub(differing.began) >= quiet && differing.next_busy <= now;
            changes && is_due && !verified.has(**bucket)
        })?;
        differing.next_busy = now + REST;
        let bucket = *bucket;
        Some(self.begin(bucket, None, Pages::new(now, Some(verified.first_new())), now))
    }

    /// Requests the part of `bucket` after the chunk `after`; `before` is the result of the earlier pages.
    fn begin(&mut self, bucket: Bucket, after: Option<ChunkId>, before: Pages, now: Duration) -> BucketRequest {
        self.number += 1;
        let ask = BucketRequest {
            bucket: bucket.number(),
            after,
            number: self.number,
        };
        self.asked = Some(Asked {
            bucket,
            ask,
            at: now,
            first: None,
            before,
        });
        ask
    }

    /// Returns whether `page` answers the last request and can be compared: its bucket has not changed for `quiet`, unless it
    /// was requested although it keeps changing.
    pub(crate) fn takes(&mut self, page: &BucketPage, quiet: Duration, now: Duration) -> bool {
        let Some(asked) = self.asked.as_ref().filter(|asked| is_sound(page, &asked.ask)) else {
            return false;
        };
        if asked.before.busy.is_none() && Duration::from_millis(page.quiet_ms) < quiet {
            if let Some(differing) = self.differing.get_mut(&asked.bucket) {
                differing.since = now;
            }
            self.asked = None;
            return false;
        }
        true
    }

    /// Records the differences `found` between a page and the rows. Returns those that are proven, because they were there when
    /// the page was listed for the first time, too.
    pub(crate) fn compared(&mut self, page: &BucketPage, found: Differences, now: Duration) -> Differences {
        let Some(asked) = self.asked.as_mut().filter(|asked| asked.ask == page.ask) else {
            return Differences::default();
        };
        let bucket = asked.bucket;
        if let Some(first_new) = asked.before.busy {
            let mut pages = asked.before;
            pages.clear &= found.missing.iter().all(|(_, number)| *number >= first_new);
            match page.replicas.last().filter(|_| page.more && pages.clear) {
                Some((last, _)) => drop(self.begin(bucket, Some(*last), pages, now)),
                None => {
                    self.asked = None;
                    self.listed = pages.clear.then_some((bucket, pages.since));
                }
            }
            return Differences::default();
        }
        if asked.first.is_none() && !found.is_empty() {
            // The page is listed once more, after these rows were read.
            self.number += 1;
            asked.ask.number = self.number;
            asked.at = now;
            asked.first = Some(found);
            return Differences::default();
        }
        let proven = asked
            .first
            .take()
            .map(|first| first.confirmed_by(&found))
            .unwrap_or_default();
        let mut pages = asked.before;
        pages.forgotten += proven.forgotten.len() as u64;
        pages.clear &= proven.missing == found.missing;
        self.missing += proven.missing.len() as u64;
        match page.replicas.last().filter(|_| page.more) {
            Some((last, _)) => drop(self.begin(bucket, Some(*last), pages, now)),
            None => self.finish(bucket, pages, now),
        }
        proven
    }

    /// Ends the comparison of `bucket` after its last page.
    fn finish(&mut self, bucket: Bucket, pages: Pages, now: Duration) {
        self.asked = None;
        self.compared += 1;
        self.listed = pages.clear.then_some((bucket, pages.since));
        if pages.forgotten > 0 {
            self.forgotten.insert(bucket, pages.forgotten);
        } else {
            self.forgotten.remove(&bucket);
        }
        self.checked.insert(bucket);
        self.back_off(bucket, now);
    }

    /// Sets the time of the next comparison of `bucket`, and doubles the wait after it.
    fn back_off(&mut self, bucket: Bucket, now: Duration) {
        if let Some(differing) = self.differing.get_mut(&bucket) {
            differing.next = now + differing.rest;
            differing.rest = (differing.rest * 2).min(REST_MAX);
        }
    }

    /// Compares all differing buckets again without a wait, because an operator has made a decision.
    pub(crate) fn reset_backoff(&mut self) {
        for differing in self.differing.values_mut() {
            (differing.next, differing.rest) = (Duration::ZERO, REST);
        }
    }

    /// Forgets the results of all comparisons, and repeats them without a wait.
    pub(crate) fn compare_again(&mut self) {
        self.forgotten.clear();
        self.checked = BucketSet::default();
        self.reset_backoff();
    }

    /// Returns whether every bucket has been checked once in the present session, and the results are logged.
    pub(crate) fn is_compared(&self) -> bool {
        !self.is_logging && self.checked.is_full()
    }

    /// Returns the number of buckets whose digests the server has reported.
    pub(crate) fn reported_buckets(&self) -> usize {
        self.theirs.len()
    }

    /// Returns the number of buckets that differ.
    pub(crate) fn differing(&self) -> usize {
        self.differing.len()
    }

    /// Returns the number of replicas that were never given out.
    pub(crate) fn forgotten(&self) -> u64 {
        self.forgotten.values().sum()
    }
}

#[cfg(test)]
mod tests;
