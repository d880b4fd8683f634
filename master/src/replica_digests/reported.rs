//! The digests that one chunkserver has reported. A leader receives over 100,000 digests a second from a thousand servers, so
//! they are kept in an array.

use gabion_protocol::inventory::{BUCKETS, Bucket};

/// The last reported digest of each bucket.
#[derive(Debug, Clone)]
pub(crate) struct ReportedDigests {
    digests: Box<[Option<u64>]>,
    len: usize,
}

impl Default for ReportedDigests {
    fn default() -> Self {
        Self {
            digests: vec![None; usize::from(BUCKETS)].into(),
            len: 0,
        }
    }
}

impl ReportedDigests {
    pub(crate) fn insert(&mut self, bucket: Bucket, digest: u64) {
        let before = self.digests[usize::from(bucket.number())].replace(digest);
        self.len += usize::from(before.is_none());
    }

    /// Returns the number of buckets that were reported.
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    pub(crate) fn get(&self, bucket: Bucket) -> Option<u64> {
        self.digests[usize::from(bucket.number())]
    }

    /// Returns the buckets that were reported, with their digests.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (Bucket, u64)> {
        Bucket::all().filter_map(|bucket| Some((bucket, self.get(bucket)?)))
    }
}
