//! The digests that one chunkserver has reported. A leader receives over 100,000 digests a second from a thousand servers, so
//! they are kept in an array.

use gabion_protocol::inventory::{BUCKETS, Bucket};

/// The last reported digest of each bucket.
#[derive(Debug, Clone)]
pub(crate) struct ReportedDigests(Box<[Option<u64>]>);

impl Default for ReportedDigests {
    fn default() -> Self {
        Self(vec![None; usize::from(BUCKETS)].into())
    }
}

impl ReportedDigests {
    pub(crate) fn insert(&mut self, bucket: Bucket, digest: u64) {
        self.0[usize::from(bucket.number())] = Some(digest);
    }

    pub(crate) fn get(&self, bucket: Bucket) -> Option<u64> {
        self.0[usize::from(bucket.number())]
    }

    /// Returns the buckets that were reported, with their digests.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (Bucket, u64)> {
        Bucket::all().filter_map(|bucket| Some((bucket, self.get(bucket)?)))
    }
}
