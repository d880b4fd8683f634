//! Tracks which of the replicas that the rows name one server was found to hold, in its current server session and under the
//! current leader.
//!
//! A verification is revoked only when a replica becomes live although its number was issued before the session. That happens
//! to a chunk that was being written when the server went away: its client may seal it long after the server, which came back
//! with an older disk, was compared.

use std::time::Duration;

use gabion_protocol::ids::ReplicaNumber;
use gabion_protocol::inventory::Bucket;

use super::{BucketDigest, ReportedDigests};
use gabion_plan::verified_replicas::VerifiedReplicas;

/// A server session: the uninterrupted presence of a server, without a gap, a restart or a lost disk, as the leader of one
/// term sees it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ServerSession {
    /// The leader's term. Another leader has not made the comparisons of this one.
    pub(crate) term: u64,
    /// When the session began, in monotonic time.
    pub(crate) since: Duration,
}

/// The verified replicas of one server.
#[derive(Debug)]
pub(super) struct VerificationState {
    pub(super) session: ServerSession,
    pub(super) verified_replicas: VerifiedReplicas,
    /// When a verification was last revoked; the beginning of the session if none was.
    doubted: Duration,
}

impl VerificationState {
    /// Creates the state at the beginning of a session. Only replicas with numbers from `next` on, which will be made during
    /// the session, count as verified.
    pub(super) fn new(session: ServerSession, next: ReplicaNumber) -> Self {
        Self {
            session,
            verified_replicas: VerifiedReplicas::since(next),
            doubted: session.since,
        }
    }

    /// Records that the server should hold one more replica. If the replica is older than the session, its bucket loses its
    /// verification.
    pub(super) fn gained(&mut self, bucket: Bucket, number: ReplicaNumber, now: Duration) {
        if !self.verified_replicas.is_new(number) {
            self.verified_replicas.mark_unverified(bucket);
            self.doubted = now;
        }
    }

    /// Compares the digests that the server has reported in this session with those of the rows. Returns whether more buckets
    /// are verified than before.
    pub(super) fn compare(&mut self, told: &ReportedDigests, ours: impl Fn(Bucket) -> Option<BucketDigest>) -> bool {
        if self.verified_replicas.is_complete() {
            return false;
        }
        let mut news = false;
        for (bucket, digest) in told.iter() {
            if !self.verified_replicas.has(bucket) && ours(bucket).is_some_and(|known| known.digest == digest) {
                self.verified_replicas.mark_verified(bucket);
                news = true;
            }
        }
        news
    }

    /// Records that the server's list of the bucket was requested at `asked` or later and compared with rows that were read
    /// after that, and that the missing replicas are logged. The bucket counts as verified then, unless a verification was
    /// revoked since `asked`.
    pub(super) fn listed(&mut self, bucket: Bucket, asked: Duration) {
        if self.doubted < asked {
            self.verified_replicas.mark_verified(bucket);
        }
    }
}
