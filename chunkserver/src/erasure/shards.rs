//! Reads the same range from several shards of a stripe. If a shard fails or is slow, another one is read instead.

use std::collections::HashMap;
use std::ops::Range;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use gabion_protocol::erasure::Layout;
use gabion_protocol::messages::data::{ReplicaRecord, Request, Response};
use gabion_protocol::messages::master::{Replica, StripeInfo};
use gabion_protocol::net::Connection;
use gabion_protocol::paths::{Fault, Remote};
use gabion_protocol::token::Token;
use gabion_protocol::{ErrorCode, ServerId, WireError};
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::masters::Masters;
use crate::peers::Peers;
use crate::sources::{Failure, ask, read_blocks};
use crate::storage::{Packet, Store};

/// How long a chunkserver that has failed or was slow is asked only after the others.
const AVOID: Duration = Duration::from_secs(10);

/// Who waits for decoded bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// A client, so the shards are read without throttling.
    Client,
    /// Repair, compaction or verification.
    Background,
}

impl Purpose {
    /// Returns how long to wait for an answer before a further shard is read.
    pub(super) fn patience(self) -> Duration {
        match self {
            Self::Client => Duration::from_millis(250),
            Self::Background => Duration::from_secs(2),
        }
    }

    /// Returns the request for a read. The source may throttle it unless a client waits.
    pub(crate) fn request(self, token: Token, offset: u64, length: u32) -> Request {
        match self {
            Self::Client => Request::ReadForClient { token, offset, length },
            Self::Background => Request::Read { token, offset, length },
        }
    }
}

/// Returns the part of `range` that the shard `index` stores. It may be empty, because the last data shard is usually short.
pub(crate) fn within_shard(layout: Layout, index: usize, range: &Range<u64>) -> Range<u64> {
    let length = layout.shard_length(index);
    range.start.min(length)..range.end.min(length)
}

/// Why a range cannot be read or decoded.
#[derive(Debug)]
pub(super) struct Unreadable {
    pub(super) error: WireError,
    /// Whether a shard has damage in the range. Each block of the range may then still have enough intact shards.
    pub(super) met_damage: bool,
}

impl From<WireError> for Unreadable {
    fn from(error: WireError) -> Self {
        Self {
            error,
            met_damage: false,
        }
    }
}

impl From<Unreadable> for WireError {
    fn from(unreadable: Unreadable) -> Self {
        unreadable.error
    }
}

/// Reads shards, and remembers which chunkservers to avoid.
#[derive(Debug)]
pub(super) struct ShardReader {
    store: Store,
    masters: Masters,
    peers: Peers,
    failed: Mutex<HashMap<ServerId, Instant>>,
}

impl ShardReader {
    pub(super) fn new(store: Store, masters: Masters, peers: Peers) -> Self {
        let failed = Mutex::default();
        Self {
            store,
            masters,
            peers,
            failed,
        }
    }

    /// Returns whether the shard `index` has a healthy replica on a server that has not failed recently, and has a good path.
    pub(super) fn is_promising(&self, stripe: &StripeInfo, index: usize) -> bool {
        let mut replicas = stripe.shard(index).into_iter().flat_map(|shard| &shard.replicas);
        let has_good_path = |server| self.masters.paths().fault(&Remote::Chunkserver(server)) <= Some(Fault::Distant);
        replicas.any(|replica| replica.healthy && !self.is_avoided(replica.server) && has_good_path(replica.server))
    }

    /// Returns whether both the masters and a recent attempt say that the shard `index` cannot be read.
    pub(super) fn is_hopeless(&self, stripe: &StripeInfo, index: usize) -> bool {
        let mut replicas = stripe.shard(index).into_iter().flat_map(|shard| &shard.replicas);
        replicas.all(|replica| !replica.healthy && self.is_avoided(replica.server))
    }

    /// Sorts the shards `indexes` so that the most promising come first.
    pub(super) fn ranked(&self, stripe: &StripeInfo, indexes: impl Iterator<Item = usize>) -> Vec<usize> {
        let mut indexes: Vec<usize> = indexes.collect();
        indexes.sort_by_cached_key(|index| !self.is_promising(stripe, *index));
        indexes
    }

    /// Reads `range` from `needed` of the shards `candidates`, which are tried in order. Returns fewer if the shard `enough` is
    /// among them.
    ///
    /// # Errors
    /// [`ErrorCode::Unreachable`] with the reason for each shard, if too few can be read.
    pub(super) async fn gather(
        &self,
        (stripe, purpose): (&StripeInfo, Purpose),
        candidates: &[usize],
        (needed, enough): (usize, Option<usize>),
        range: &Range<u64>,
    ) -> Result<Vec<(usize, Packet)>, Unreadable> {
        let read = |index: usize| async move { (index, self.read(stripe, purpose, index, range).await) };
        let mut spare = candidates.iter().copied();
        let mut running: FuturesUnordered<_> = spare.by_ref().take(needed).map(read).collect();
        let (mut found, mut reasons, mut ended) = (Vec::new(), Vec::new(), Vec::new());
        let mut met_damage = false;
        while found.len() < needed && !found.iter().any(|(index, _)| Some(*index) == enough) {
            match tokio::time::timeout(purpose.patience(), running.next()).await {
                Ok(Some((index, Ok(bytes)))) => {
                    ended.push(index);
                    found.push((index, bytes));
                }
                Ok(Some((index, Err((why, is_damaged))))) => {
                    met_damage |= is_damaged;
                    ended.push(index);
                    reasons.push(format!("shard {index}: {why}"));
                    running.extend(spare.next().map(read));
                }
                Ok(None) => {
                    let (chunk, found) = (stripe.chunk, found.len());
                    let message = format!(
                        "cannot decode chunk {chunk}: only {found} of the {needed} shards needed can be read ({})",
                        reasons.join("; ")
                    );
                    let error = WireError::new(ErrorCode::Unreachable, message);
                    return Err(Unreadable { error, met_damage });
                }
                Err(_) => {
                    let started = &candidates[..candidates.len() - spare.len()];
                    let slow = started.iter().filter(|index| !ended.contains(index));
                    let shards = slow.filter_map(|index| stripe.shard(*index));
                    shards
                        .flat_map(|shard| shard.replicas.first())
                        .for_each(|replica| self.avoid(replica.server));
                    running.extend(spare.next().map(read));
                }
            }
        }
        Ok(found)
    }

    /// Reads what the shard `index` stores of `range`, from the first replica that gives the right bytes. An error has the
    /// reason, and says whether a replica has damage in the range.
    async fn read(
        &self,
        stripe: &StripeInfo,
        purpose: Purpose,
        index: usize,
        range: &Range<u64>,
    ) -> Result<Packet, (String, bool)> {
        let range = within_shard(stripe.layout, index, range);
        if range.is_empty() {
            return Ok(Packet::default());
        }
        let (mut why, mut is_damaged) = ("it has no replica".to_owned(), false);
        let Some(shard) = stripe.shard(index) else {
            return Err((why, is_damaged));
        };
        let known = (stripe.layout.shard_length(index), shard.crc);
        let mut replicas: Vec<&Replica> = shard.replicas.iter().collect();
        replicas.sort_by_cached_key(|replica| self.is_avoided(replica.server));
        for replica in replicas {
            if Some(replica.server) == self.masters.server()
                && let Some(packet) = self
                    .store
                    .read_own((shard.chunk, replica.token.grant.replica), known, range.clone())
                    .await
            {
                return Ok(packet);
            }
            let failure = match self.connect(stripe, replica).await {
                Ok(connection) => {
                    match read_blocks(&connection, purpose, (replica.token, known), range.clone()).await {
                        Ok(packet) => {
                            self.note_answer(replica);
                            return Ok(packet);
                        }
                        Err(failure) => self.after_failure(connection, replica, failure),
                    }
                }
                Err(error) => Failure::Source(error),
            };
            if failure.is_damage() {
                is_damaged = true;
                self.note_answer(replica);
            } else if !matches!(&failure, Failure::Source(error) if error.code == ErrorCode::BadToken) {
                // An expired token is not the server's fault.
                self.avoid(replica.server);
            }
            why = format!("chunkserver number {}: {failure}", replica.server);
        }
        Err((why, is_damaged))
    }

    /// Drops a connection that has timed out, or asks a server that sent wrong bytes to verify its replica. That server reports any
    /// damage to the masters itself. Returns `failure`.
    fn after_failure(&self, connection: Connection, replica: &Replica, failure: Failure) -> Failure {
        match &failure {
            Failure::Source(error) => self.peers.drop_timed_out(replica.server, &connection, error),
            Failure::Wrong(what) => {
                let token = replica.token;
                tracing::warn!(shard = %token.grant.chunk, from = %replica.server, what, "received incorrect data of a shard");
                tokio::spawn(async move { ask(&connection, &Request::Verify { token }).await.map(drop) });
            }
            Failure::Own(_) | Failure::Dropped => {}
        }
        failure
    }

    /// Returns what the server of the shard `index` has recorded about it, if that server answers.
    pub(super) async fn describe(&self, stripe: &StripeInfo, index: usize) -> Option<ReplicaRecord> {
        let replica = stripe.shard(index)?.replicas.first()?;
        let connection = self.connect(stripe, replica).await.ok()?;
        match ask(&connection, &Request::DescribeReplica { token: replica.token }).await {
            Ok((Response::Replica(record), _)) => Some(record),
            _ => None,
        }
    }

    async fn connect(&self, stripe: &StripeInfo, replica: &Replica) -> Result<Connection, WireError> {
        let access = stripe.servers.iter().find(|access| access.server == replica.server);
        self.peers.connection(replica.server, access).await
    }

    fn is_avoided(&self, server: ServerId) -> bool {
        self.failed.lock().get(&server).is_some_and(|at| at.elapsed() < AVOID)
    }

    /// Records that the server of `replica` has answered. A damaged replica is asked last anyway, and must not count as hopeless
    /// because its server was slow once.
    fn note_answer(&self, replica: &Replica) {
        if !replica.healthy {
            self.failed.lock().remove(&replica.server);
        }
    }

    fn avoid(&self, server: ServerId) {
        let mut failed = self.failed.lock();
        failed.retain(|_, at| at.elapsed() < AVOID);
        failed.insert(server, Instant::now());
    }
}
