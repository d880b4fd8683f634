//! Which replicas of a server are known to be on it, so that others may be dropped because of them.
//!
//! Rows say which replicas a server was given. One that comes back may have fewer: its disk was emptied, or is an older
//! copy of itself. So its rows count for readers, and prevent needless repair, but they are no reason to drop another
//! replica until the server has proved, in its present server session, that it holds what the row names. A proof is one
//! of these:
//!
//! * the replica's number was given out after the session began: it was made in it;
//! * the bucket it falls into had the same digest on the server as in the rows, or was listed and compared replica by
//!   replica, after the row became a live one.

use gabion_protocol::ids::{ChunkId, ReplicaNumber};
use gabion_protocol::inventory::{BUCKETS, Bucket};

const WORD_BITS: usize = u64::BITS as usize;
const WORDS: usize = BUCKETS as usize / WORD_BITS;

/// The verified replicas of one server.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct VerifiedReplicas {
    /// The first replica number that had not been given out when the server session began.
    since: ReplicaNumber,
    /// A bit for each bucket, set if its older replicas are verified.
    buckets: [u64; WORDS],
}

impl Default for VerifiedReplicas {
    /// Returns a set without any verified replicas.
    fn default() -> Self {
        Self::since(ReplicaNumber(u64::MAX))
    }
}

impl VerifiedReplicas {
    /// Returns a set of the replicas with the number `number` and higher ones.
    #[must_use]
    pub fn since(number: ReplicaNumber) -> Self {
        Self {
            since: number,
            buckets: [0; WORDS],
        }
    }

    /// Returns whether the server is known to hold the replica `number` of `chunk`, which has a live row.
    #[must_use]
    pub fn holds(&self, chunk: ChunkId, number: ReplicaNumber) -> bool {
        self.is_new(number) || self.has(Bucket::of(chunk))
    }

    /// Returns the lowest number of a replica that was made since the server session began.
    #[must_use]
    pub fn first_new(&self) -> ReplicaNumber {
        self.since
    }

    /// Returns whether the replica was made since the server session began.
    #[must_use]
    pub fn is_new(&self, number: ReplicaNumber) -> bool {
        number >= self.since
    }

    /// Returns whether all older replicas of `bucket` are verified.
    #[must_use]
    pub fn has(&self, bucket: Bucket) -> bool {
        let (word, bit) = place(bucket);
        self.buckets[word] & bit != 0
    }

    /// Returns whether all buckets are verified.
    #[must_use]
    pub fn is_complete(&self) -> bool {
        self.buckets == [u64::MAX; WORDS]
    }

    /// Marks all replicas of `bucket` as verified.
    pub fn mark_verified(&mut self, bucket: Bucket) {
        let (word, bit) = place(bucket);
        self.buckets[word] |= bit;
    }

    /// Marks `bucket` as having an older replica that is not verified.
    pub fn mark_unverified(&mut self, bucket: Bucket) {
        let (word, bit) = place(bucket);
        self.buckets[word] &= !bit;
    }
}

/// Returns the word and the bit of `bucket`.
fn place(bucket: Bucket) -> (usize, u64) {
    let number = usize::from(bucket.number());
    (number / WORD_BITS, 1 << (number % WORD_BITS))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn buckets_are_a_set(steps in proptest::collection::vec((0..BUCKETS, any::<bool>()), 0..200)) {
            let (mut vouched, mut naive) = (VerifiedReplicas::default(), BTreeSet::new());
            for (number, proved) in steps {
                let bucket = Bucket::new(number).unwrap();
                if proved {
                    vouched.mark_verified(bucket);
                    naive.insert(bucket);
                } else {
                    vouched.mark_unverified(bucket);
                    naive.remove(&bucket);
                }
            }
            for bucket in Bucket::all() {
                prop_assert_eq!(vouched.has(bucket), naive.contains(&bucket));
            }
        }
    }
}
