//! Digests of the replicas that each chunkserver should hold according to the rows, kept in memory and updated by every write
//! of rows. Also tracks which of these replicas each server was found to hold ([`verification`]).
//!
//! A server's digests are first computed by a scan of its rows, when this master needs them as the leader. From then on every
//! write updates them, whichever master leads. So neither a start nor a change of leaders waits for them. In a small cluster,
//! a master that never led has none, and its writes cost nothing. In a large one, followers compute them in advance.
//!
//! Invariants: digests are ready only if they include every row change up to the newest write; when a snapshot replaces all
//! rows, all digests are dropped. They decide nothing by themselves: where they differ from what a server reports, the rows
//! are read.

mod reported;
mod verification;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use gabion_protocol::ids::{ChunkId, ReplicaNumber, ServerId};
use gabion_protocol::inventory::{Bucket, Digests, fingerprint};
use gabion_protocol::process::monotonic;
use parking_lot::Mutex;

use gabion_plan::verified_replicas::VerifiedReplicas;
use gabion_raft::store::staged_write::StagedWrite;
use gabion_raft::store::state_db::View;
use gabion_state::inventory::expected;
use gabion_state::key::{DamageKey, Key, Kind, ReplicaKey, UnknownKey, Value as _, prefix_end};
use gabion_state::rows::{Rows, RowsError};
pub(crate) use reported::ReportedDigests;
pub(crate) use verification::ServerSession;
use verification::VerificationState;

/// The digests of the servers for which this master has needed them.
#[derive(Debug, Default)]
pub(crate) struct ReplicaDigests(Mutex<Inner>);

#[derive(Debug, Default)]
struct Inner {
    servers: BTreeMap<ServerId, ServerDigests>,
    verifications: BTreeMap<ServerId, VerificationState>,
    /// The servers in `servers`, so that a write can check them without holding the lock.
    kept: Arc<BTreeSet<ServerId>>,
    /// Number of scans so far. It identifies a scan, so that one over rows that were replaced meanwhile is recognized.
    walks: u64,
    /// The log index of the newest write that was taken into account; its rows may not be stored yet.
    seen: u64,
}

#[derive(Debug)]
enum ServerDigests {
    /// The scan with this number is in progress; `since` has the changes since it began, each with the log index of its
    /// write.
    Walked {
        number: u64,
        since: Vec<(u64, BucketDelta)>,
    },
    Ready(Summary),
}

/// The replicas that a server should hold.
#[derive(Debug, Default)]
struct Summary {
    digests: Digests,
    /// When each bucket last changed.
    changed: BTreeMap<Bucket, Duration>,
    /// The number of live replicas that are not known to be damaged.
    replicas: u64,
    /// The lowest such number since [`Self::take_fewest`] was last called.
    fewest: u64,
}

impl Summary {
    fn apply(&mut self, delta: &BucketDelta, now: Duration) {
        self.digests.add_delta(delta.bucket, delta.by);
        self.changed.insert(delta.bucket, now);
        self.replicas = self.replicas.saturating_add_signed(delta.replicas);
        self.fewest = self.fewest.min(self.replicas);
    }

    fn take_fewest(&mut self) -> u64 {
        std::mem::replace(&mut self.fewest, self.replicas)
    }
}

/// A scan of a server's rows that is to be made.
#[derive(Debug)]
#[must_use]
pub(crate) struct Walk {
    server: ServerId,
    number: u64,
    /// A write up to this log index may have come before the scan was registered, so the view that is scanned must contain
    /// it.
    not_before: u64,
}

/// The digest of one bucket of a server's replicas, according to the rows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct BucketDigest {
    /// Its digest.
    pub(crate) digest: u64,
    /// When the bucket changed last, in monotonic time; `None` if it has not changed since the scan.
    pub(crate) changed: Option<Duration>,
}

impl ReplicaDigests {
    /// Registers a scan of the rows of `server` and returns it, or `None` if the digests are ready or a scan is in progress.
    /// The view for [`Self::walk`] must be taken after this call.
    pub(crate) fn begin(&self, server: ServerId) -> Option<Walk> {
        let mut inner = self.0.lock();
        if inner.servers.contains_key(&server) {
            return None;
        }
        inner.walks += 1;
        let number = inner.walks;
        let since = Vec::new();
        inner.servers.insert(server, ServerDigests::Walked { number, since });
        inner.keep();
        Some(Walk {
            server,
            number,
            not_before: inner.seen,
        })
    }

    /// Scans the rows in `view` and stores the digests; it takes long, so it must not delay a request. If it fails or the
    /// view is too old, nothing is stored, and the server's next report starts another scan.
    pub(crate) fn walk(&self, walk: &Walk, view: &View) -> Result<(), RowsError> {
        let walked = sum(view, walk.server).and_then(|digests| Ok((digests, view.applied_index()?)));
        let mut inner = self.0.lock();
        let is_same = |account: &&mut ServerDigests| matches!(account, ServerDigests::Walked { number, .. } if *number == walk.number);
        let Some(account) = inner.servers.get_mut(&walk.server).filter(is_same) else {
            return Ok(());
        };
        let (mut digests, applied) = match walked {
            Ok((digests, applied)) if applied >= walk.not_before => (digests, applied),
            other => {
                inner.servers.remove(&walk.server);
                inner.keep();
                return other.map(drop);
            }
        };
        if let ServerDigests::Walked { since, .. } = account {
            let now = monotonic();
            for (_, delta) in since.iter().filter(|(index, _)| *index > applied) {
                digests.apply(delta, now);
            }
        }
        *account = ServerDigests::Ready(digests);
        Ok(())
    }

    /// Returns how many replicas `server` should hold; `None` while its digests are not ready.
    pub(crate) fn expected_replicas(&self, server: ServerId) -> Option<u64> {
        match self.0.lock().servers.get(&server)? {
            ServerDigests::Walked { .. } => None,
            ServerDigests::Ready(summary) => Some(summary.replicas),
        }
    }

    /// Returns the fewest replicas that `server` should have held at any time since the previous call. The server has made its
    /// report at some moment of that period, and commits may have overtaken it.
    pub(crate) fn take_fewest_expected(&self, server: ServerId) -> Option<u64> {
        match self.0.lock().servers.get_mut(&server)? {
            ServerDigests::Walked { .. } => None,
            ServerDigests::Ready(summary) => Some(summary.take_fewest()),
        }
    }

    /// Calls `work` with a function that returns the digest of each bucket of `server`, or `None` while they are not ready.
    pub(crate) fn with_known(&self, server: ServerId, work: impl FnOnce(&dyn Fn(Bucket) -> Option<BucketDigest>)) {
        let inner = self.0.lock();
        let digests = inner.servers.get(&server);
        work(&|bucket| digests?.known(bucket));
    }

    /// Returns whether the verification of `server` in the server session `stay` has begun.
    pub(crate) fn has_session(&self, server: ServerId, stay: ServerSession) -> bool {
        self.0.lock().verification(server, stay).is_some()
    }

    /// Begins the verification of `server` in the server session `stay`, unless it has begun. `next` is the next replica number
    /// to be issued, read after the session began.
    pub(crate) fn begin_session(&self, server: ServerId, stay: ServerSession, next: ReplicaNumber) {
        let audits = &mut self.0.lock().verifications;
        if audits.get(&server).is_none_or(|audit| audit.session != stay) {
            audits.insert(server, VerificationState::new(stay, next));
        }
    }

    /// Compares the digests `told` that a server has reported in the server session `stay` with those of the rows. Returns
    /// whether more replicas are verified than before.
    pub(crate) fn compare(&self, server: ServerId, stay: ServerSession, told: &ReportedDigests) -> bool {
        let inner = &mut *self.0.lock();
        let (account, audit) = (inner.servers.get(&server), inner.verifications.get_mut(&server));
        let audit = audit.filter(|audit| audit.session == stay);
        audit.is_some_and(|audit| audit.compare(told, |bucket| account?.known(bucket)))
    }

    /// Records that a server's list of the replicas in `bucket` was requested at `asked` or later and compared with the rows,
    /// and that the missing ones are logged.
    pub(crate) fn listed(&self, server: ServerId, stay: ServerSession, bucket: Bucket, asked: Duration) {
        if let Some(audit) = self.0.lock().verification(server, stay) {
            audit.listed(bucket, asked);
        }
    }

    /// Returns the verified replicas of a server in the server session `stay`.
    pub(crate) fn verified_replicas(&self, server: ServerId, stay: ServerSession) -> VerifiedReplicas {
        let mut inner = self.0.lock();
        let audit = inner.verification(server, stay);
        audit.map(|audit| audit.verified_replicas.clone()).unwrap_or_default()
    }

    /// Updates the digests with the changes of `write`, which ends at log index `index` and is not stored yet.
    pub(crate) fn apply_changes(&self, write: &StagedWrite<'_>, index: u64) -> Result<(), RowsError> {
        let kept = {
            let mut inner = self.0.lock();
            inner.seen = index;
            Arc::clone(&inner.kept)
        };
        if kept.is_empty() {
            return Ok(());
        }
        let moved = moves(&kept, write)?;
        if moved.is_empty() {
            return Ok(());
        }
        let mut inner = self.0.lock();
        // Read under the lock: a comparison that was made before this moment did not include these changes.
        let now = monotonic();
        for delta in moved {
            if let Some((audit, number)) = inner.verifications.get_mut(&delta.server).zip(delta.gained) {
                audit.gained(delta.bucket, number, now);
            }
            match inner.servers.get_mut(&delta.server) {
                Some(ServerDigests::Walked { since, .. }) => since.push((index, delta)),
                Some(ServerDigests::Ready(summary)) => summary.apply(&delta, now),
                None => {}
            }
        }
        Ok(())
    }

    /// Drops all digests, because the rows were replaced as a whole.
    pub(crate) fn forget(&self) {
        let mut inner = self.0.lock();
        inner.servers.clear();
        inner.verifications.clear();
        inner.keep();
    }
}

impl Inner {
    /// Returns the verification of `server`, if it belongs to `session`.
    fn verification(&mut self, server: ServerId, session: ServerSession) -> Option<&mut VerificationState> {
        self.verifications.get_mut(&server).filter(|of| of.session == session)
    }

    /// Updates `kept` after a change of `servers`.
    fn keep(&mut self) {
        self.kept = Arc::new(self.servers.keys().copied().collect());
    }
}

impl ServerDigests {
    /// Returns the digest of a bucket; `None` while the scan is in progress.
    fn known(&self, bucket: Bucket) -> Option<BucketDigest> {
        match self {
            Self::Walked { .. } => None,
            Self::Ready(Summary { digests, changed, .. }) => Some(BucketDigest {
                digest: digests.of(bucket),
                changed: changed.get(&bucket).copied(),
            }),
        }
    }
}

/// How a write changes one bucket of a server.
#[derive(Debug)]
struct BucketDelta {
    server: ServerId,
    bucket: Bucket,
    /// What the write adds to the digest.
    by: u64,
    /// What it adds to the number of replicas.
    replicas: i64,
    /// The replica that the server should hold after the write, if it should hold one.
    gained: Option<ReplicaNumber>,
}

/// Returns how a write changes the buckets of the servers in `kept`.
fn moves(kept: &BTreeSet<ServerId>, write: &StagedWrite<'_>) -> Result<Vec<BucketDelta>, RowsError> {
    let rows = write.before();
    let mut moves = Vec::new();
    for (server, chunk) in touched(write).into_iter().filter(|(server, _)| kept.contains(server)) {
        let print = |number: Option<ReplicaNumber>| number.map_or(0, |number| fingerprint(chunk, number));
        let (lost, gained) = (expected(&rows, server, chunk)?, expected(write, server, chunk)?);
        if lost != gained {
            moves.push(BucketDelta {
                server,
                bucket: Bucket::of(chunk),
                by: print(gained).wrapping_sub(print(lost)),
                replicas: i64::from(gained.is_some()) - i64::from(lost.is_some()),
                gained,
            });
        }
    }
    for key in write.changed(UnknownKey::decode) {
        let UnknownKey { server, chunk, number } = key;
        if !kept.contains(&server) {
            continue;
        }
        let (was, is) = (
            rows.get(&key.row_key())?.is_some(),
            write.get(&key.row_key())?.is_some(),
        );
        if was != is {
            let print = fingerprint(chunk, number);
            moves.push(BucketDelta {
                server,
                bucket: Bucket::of(chunk),
                by: if is { print } else { print.wrapping_neg() },
                replicas: 0,
                gained: None,
            });
        }
    }
    Ok(moves)
}

/// Returns the replicas whose rows a write changes, by server and chunk.
fn touched(write: &StagedWrite<'_>) -> BTreeSet<(ServerId, ChunkId)> {
    let held = |key: &[u8]| ReplicaKey::decode(key).map(|key| (key.server, key.chunk));
    let damaged = |key: &[u8]| DamageKey::decode(key).map(|key| (key.server, key.chunk));
    BTreeSet::from_iter(write.changed(|key| held(key).or_else(|| damaged(key))))
}

/// Computes a server's digests by a scan of its rows.
fn sum(view: &View, server: ServerId) -> Result<Summary, RowsError> {
    let mut damaged: BTreeMap<ChunkId, ReplicaNumber> = BTreeMap::new();
    let kind = vec![Kind::Damage as u8];
    view.for_each_between(&kind, &prefix_end(&kind), |key, value| {
        let (key, damage) = decoded::<DamageKey>(key, value)?;
        if key.server == server && damage.confirmed {
            damaged.insert(key.chunk, damage.number);
        }
        Ok(())
    })?;
    let mut summary = Summary::default();
    let held = ReplicaKey::prefix(server);
    view.for_each_between(&held, &prefix_end(&held), |key, value| {
        let (key, held) = decoded::<ReplicaKey>(key, value)?;
        if held.live && damaged.get(&key.chunk) != Some(&held.number) {
            summary.digests.add(key.chunk, held.number);
            summary.replicas += 1;
        }
        Ok(())
    })?;
    let unknown = UnknownKey::prefix(server);
    view.for_each_between(&unknown, &prefix_end(&unknown), |key, value| {
        let (key, _) = decoded::<UnknownKey>(key, value)?;
        summary.digests.add(key.chunk, key.number);
        Ok(())
    })?;
    Ok(summary)
}

fn decoded<K: Key>(key: &[u8], value: &[u8]) -> Result<(K, K::Value), RowsError> {
    let both = K::decode(key).zip(K::Value::decode(value).ok());
    both.ok_or_else(|| gabion_state::key::corrupt(key, "it is malformed"))
}

#[cfg(test)]
mod tests;
