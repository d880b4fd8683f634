//! Chunks that are ready for small files: the pools that the masters have granted, and what is left of them.
//!
//! Invariants: a chunk is taken once; the lease of a pool is kept until its last chunk is used or given up.

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Instant;

use gabion_protocol::ServerId;
use gabion_protocol::WireError;
use gabion_protocol::ids::{Ino, UploadGeneration};
use gabion_protocol::limits::{GRANT_CHUNKS_MAX, REPLY_SLOTS};
use gabion_protocol::messages::master::{ChunkGrant, Op, Response};
use parking_lot::Mutex;

use super::upload_leases::UploadLeases;
use crate::connections::chunkservers::Servers;
use crate::connections::masters::{Masters, Session};

/// Most chunks that are requested at once: one for each command that a session may have in flight.
const AHEAD_CHUNKS_MAX: usize = REPLY_SLOTS as usize;

/// The chunks that a client has ready, by their number of replicas.
#[derive(Debug, Default)]
pub(crate) struct ChunkPools(Mutex<BTreeMap<u8, Arc<ReadyChunks>>>);

/// Ready chunks that have the same number of replicas.
#[derive(Debug, Default)]
pub(crate) struct ReadyChunks {
    state: Mutex<ReadyState>,
    /// Held while a chunk pool is requested, so that many writers request one together.
    pub(crate) fetching: tokio::sync::Mutex<()>,
}

#[derive(Debug, Default)]
struct ReadyState {
    ready: VecDeque<PooledChunk>,
    /// Number of chunks that were requested last, minus those discarded since. Discarded chunks are no sign of demand.
    last: usize,
    /// Whether a writer has found no chunk since then.
    has_run_out: bool,
    /// Whether a chunk was taken since the last [`ChunkPools::release_idle`].
    used: bool,
}

/// A ready chunk.
#[derive(Debug)]
pub(crate) struct PooledChunk {
    pub(crate) pool: Arc<ChunkPool>,
    /// The inode of the file that it can become.
    pub(crate) file: Ino,
    pub(crate) grant: ChunkGrant,
    /// The chunkservers that the masters were asked to avoid, as [`Servers::avoided_servers`] returned them. If one is in the
    /// chain all the same, the masters had no other; when it fails again, they may have one.
    pub(crate) avoided: BTreeMap<ServerId, Instant>,
}

/// The chunks that the masters granted with one command.
#[derive(Debug)]
pub(crate) struct ChunkPool {
    masters: Weak<Masters>,
    leases: Weak<UploadLeases>,
    pub(crate) ino: Ino,
    pub(crate) generation: UploadGeneration,
    session: Arc<Session>,
    pub(crate) chunk_bytes: u64,
    /// Number of chunks that are not used yet.
    left: AtomicU64,
}

impl ChunkPools {
    /// Returns the ready chunks with this number of replicas.
    pub(crate) fn of(&self, replicas: u8) -> Arc<ReadyChunks> {
        Arc::clone(self.0.lock().entry(replicas).or_default())
    }

    /// Gives back the chunks of which none was taken since the last call.
    pub(crate) fn release_idle(&self) {
        let all: Vec<_> = self.0.lock().values().cloned().collect();
        for ready in all {
            let idle = {
                let mut state = ready.state.lock();
                if std::mem::take(&mut state.used) {
                    continue;
                }
                std::mem::take(&mut *state)
            };
            // Not under the lock: the last chunk of a pool gives the pool back.
            drop(idle);
        }
    }
}

impl ReadyChunks {
    /// Returns a ready chunk if there is one. It abandons the chunks of sessions that may have expired, and those on
    /// chunkservers that have failed since they were granted.
    pub(crate) fn take(&self, servers: &Servers) -> Option<PooledChunk> {
        let mut unfit = Vec::new();
        let taken = {
            let mut state = self.state.lock();
            state.used = true;
            let troubles = servers.avoided_servers();
            loop {
                let Some(item) = state.ready.pop_front() else {
                    state.has_run_out |= unfit.is_empty();
                    break None;
                };
                let has_failed_since = |server| troubles.get(&server) > item.avoided.get(&server);
                if !item.pool.session.is_fresh()
                    || item
                        .grant
                        .replicas
                        .iter()
                        .any(|replica| has_failed_since(replica.server))
                {
                    state.last = state.last.saturating_sub(1);
                    unfit.push(item);
                } else {
                    break Some(item);
                }
            }
        };
        drop(unfit);
        taken
    }

    /// Takes back a chunk to which nothing was written.
    pub(crate) fn give_back(&self, item: PooledChunk) {
        self.state.lock().ready.push_front(item);
    }

    /// Drops all ready chunks, after the lease or the tokens of one have expired. The others are about as old.
    pub(crate) fn clear(&self) {
        let ready = {
            let mut state = self.state.lock();
            state.last = state.last.saturating_sub(state.ready.len());
            std::mem::take(&mut state.ready)
        };
        // Not under the lock: the last chunk of a pool gives the pool back.
        drop(ready);
    }

    /// Whether the next pool should be requested before this one is used up.
    pub(crate) fn is_low(&self) -> bool {
        let state = self.state.lock();
        let mark = if state.last > GRANT_CHUNKS_MAX {
            state.last
        } else {
            state.last / 2
        };
        state.last > 1 && state.ready.len() <= mark
    }

    /// Returns how many chunks to request next: twice as many as were useful, but more than one pool only if writers had to wait.
    pub(crate) fn next_request(&self) -> usize {
        let mut state = self.state.lock();
        let most = match std::mem::take(&mut state.has_run_out) {
            true => AHEAD_CHUNKS_MAX,
            false => GRANT_CHUNKS_MAX.max(state.last),
        };
        (state.last * 2).clamp(1, most)
    }

    /// Records that `chunks` chunks were granted.
    pub(crate) fn granted(&self, chunks: usize) {
        self.state.lock().last = chunks;
    }

    /// Adds chunks behind those that are ready.
    pub(crate) fn add(&self, items: VecDeque<PooledChunk>) {
        self.state.lock().ready.extend(items);
    }
}

impl ChunkPool {
    /// Keeps the lease of a pool that the masters have granted from now on, and returns its chunks.
    pub(crate) fn open(
        masters: &Arc<Masters>,
        leases: &Arc<UploadLeases>,
        (ino, generation): (Ino, UploadGeneration),
        session: Arc<Session>,
        chunk_bytes: u64,
        grants: Vec<ChunkGrant>,
    ) -> VecDeque<PooledChunk> {
        leases.keep(ino, generation, &session);
        let pool = Arc::new(Self {
            masters: Arc::downgrade(masters),
            leases: Arc::downgrade(leases),
            ino,
            generation,
            session,
            chunk_bytes,
            left: AtomicU64::new(grants.len() as u64),
        });
        let item = |(n, grant)| PooledChunk {
            pool: Arc::clone(&pool),
            file: Ino(ino.0 + 1 + n as u64),
            grant,
            avoided: BTreeMap::new(),
        };
        grants.into_iter().enumerate().map(item).collect()
    }

    /// Runs a command that uses one of the chunks.
    pub(crate) async fn used(&self, masters: &Masters, op: Op) -> Result<Response, WireError> {
        let answer = masters.command_in(&self.session, op).await?;
        self.count_used();
        Ok(answer)
    }

    /// Returns whether a command in `session` may use the chunks.
    pub(crate) fn belongs_to(&self, session: &Session) -> bool {
        self.session.id() == session.id()
    }

    /// Counts one of the chunks as used.
    pub(crate) fn count_used(&self) {
        self.left.fetch_sub(1, Ordering::Relaxed);
    }
}

impl Drop for ChunkPool {
    /// Gives back the chunks that were not used. Best effort: the lease ends the pool anyway.
    fn drop(&mut self) {
        let (Some(masters), Some(leases)) = (self.masters.upgrade(), self.leases.upgrade()) else {
            return;
        };
        leases.close(self.ino);
        if *self.left.get_mut() == 0 {
            return;
        }
        let Ok(runtime) = tokio::runtime::Handle::try_current() else {
            return;
        };
        let session = Arc::clone(&self.session);
        let op = Op::AbortUpload {
            upload: self.ino,
            generation: self.generation,
        };
        runtime.spawn(async move {
            if let Err(error) = masters.command_in(&session, op).await {
                tracing::debug!(%error, "failed to return unused preallocated chunks to the masters");
            }
        });
    }
}
