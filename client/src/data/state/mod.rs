//! The state that the clones of a client and its open files share.
//!
//! | module | contents |
//! |---|---|
//! | `upload_leases` | the uploads whose leases must be renewed |
//! | `chunk_pools` | chunks that are allocated in advance for small files |
//! | `chunk_batches` | small chunks that wait to be written |
//! | `record_batches` | small records that wait to be appended |
//! | `open_readers` | the files that are open for reading |

mod chunk_batches;
mod chunk_pools;
mod open_readers;
mod record_batches;
mod upload_leases;

use std::sync::{Arc, Weak};
use std::time::Duration;

use gabion_protocol::ids::ServerId;
use gabion_protocol::limits::{STREAMS_PER_CONNECTION_MAX, UPLOAD_LEASE_MS};
use gabion_protocol::net::Dialer;
use gabion_protocol::paths::PathMonitor;
use tokio::sync::Semaphore;

use crate::Config;
use crate::connections::chunkservers::Servers;
use crate::connections::masters::{Masters, Terms};
use crate::data::bandwidth::Bandwidth;
use crate::data::disk_cache::DiskCache;
use crate::data::memory::Memory;
use chunk_batches::ChunkBatches;
pub(crate) use chunk_batches::WaitingChunk;
use chunk_pools::ChunkPools;
pub(crate) use chunk_pools::{ChunkPool, PooledChunk, ReadyChunks};
pub(crate) use open_readers::OpenReader;
use open_readers::OpenReaders;
use record_batches::RecordBatches;
pub(crate) use record_batches::{BatchKey, Record};
use upload_leases::UploadLeases;

/// Time between lease renewals: three of them may be lost before the lease ends.
const RENEW: Duration = Duration::from_millis(UPLOAD_LEASE_MS / 4);

/// The state that all clones of a client and all its open files share.
#[derive(Debug)]
pub(crate) struct ClientState {
    pub(crate) config: Config,
    pub(crate) masters: Arc<Masters>,
    pub(crate) servers: Servers,
    pub(crate) memory: Arc<Memory>,
    pub(crate) bandwidth: Bandwidth,
    pub(crate) disk_cache: Option<Arc<DiskCache>>,
    /// Limits the chunks that queue at chunkservers, so that they cannot use up the streams of a connection.
    pub(crate) queue_places: Semaphore,
    pub(crate) upload_leases: Arc<UploadLeases>,
    pub(crate) open_readers: OpenReaders,
    pub(crate) chunk_pools: ChunkPools,
    pub(crate) chunk_batches: Arc<ChunkBatches>,
    pub(crate) record_batches: Arc<RecordBatches>,
}

impl ClientState {
    /// Creates the state of a client that identifies itself as `dialer` does. Nothing is sent yet.
    pub(crate) fn new(config: Config, dialer: Dialer) -> Self {
        let masters = Masters::new(&config, dialer);
        let memory = Memory::new(config.memory_bytes_max);
        let disk_cache = config.disk_cache.clone().map(DiskCache::new).map(Arc::new);
        Self::with(config, masters, memory, PathMonitor::default(), disk_cache)
    }

    /// Creates the state of another client of the same process, with its own connections and memory limit.
    pub(crate) fn sibling(&self) -> Self {
        self.derive(
            self.masters.with_own_connections(self.config.wait),
            Memory::new(self.config.memory_bytes_max),
        )
    }

    /// Returns the state of a client that shares the memory and the connections to the masters, and whose terms `change` adjusts.
    pub(crate) fn with_terms(&self, change: impl FnOnce(&mut Terms)) -> Self {
        self.derive(self.masters.with_terms(change), Arc::clone(&self.memory))
    }

    fn derive(&self, masters: Arc<Masters>, memory: Arc<Memory>) -> Self {
        Self::with(
            self.config.clone(),
            masters,
            memory,
            self.servers.paths.clone(),
            self.disk_cache.clone(),
        )
    }

    fn with(
        config: Config,
        masters: Arc<Masters>,
        memory: Arc<Memory>,
        paths: PathMonitor,
        disk_cache: Option<Arc<DiskCache>>,
    ) -> Self {
        Self {
            servers: Servers::new(masters.dialer().clone(), config.bounded_stall_timeout(), paths),
            masters,
            memory,
            bandwidth: Bandwidth::new(config.bandwidth),
            disk_cache,
            upload_leases: Arc::default(),
            open_readers: OpenReaders::default(),
            queue_places: Semaphore::new(STREAMS_PER_CONNECTION_MAX / 4),
            chunk_pools: ChunkPools::default(),
            chunk_batches: Arc::default(),
            record_batches: Arc::default(),
            config,
        }
    }

    /// Tests the links to these chunkservers in the background, if a transfer has `waited` unusually long for them.
    pub(crate) fn test_speed_if_late(self: &Arc<Self>, ids: &[ServerId], waited: Duration) {
        let late = self.servers.stall_timeout() / 4;
        if waited > late
            && waited > late + 16 * self.servers.distance(&self.masters)
            && self.servers.may_test_speed(ids)
        {
            let (client, ids) = (Arc::clone(self), ids.to_vec());
            tokio::spawn(async move { client.servers.test_speed(&client.masters, &ids).await });
        }
    }

    /// Renews leases in the background as long as the client lives. It also gives back chunks and connections that are not used,
    /// keeps connections to all masters, and watches the network paths.
    pub(crate) fn start_background_tasks(self: &Arc<Self>) {
        let weak = Arc::downgrade(self);
        let watching = Masters::watch_paths(Arc::downgrade(&self.masters), self.servers.paths.clone());
        tokio::spawn(futures_util::future::select(
            Box::pin(renew_leases(weak)),
            Box::pin(watching),
        ));
    }
}

async fn renew_leases(weak: Weak<ClientState>) {
    let mut ticks = tokio::time::interval_at(tokio::time::Instant::now() + RENEW, RENEW);
    loop {
        ticks.tick().await;
        let Some(client) = weak.upgrade() else {
            return;
        };
        client.chunk_pools.release_idle();
        client.servers.close_idle();
        client.masters.connect_spares();
        client.upload_leases.renew(&client.masters).await;
    }
}
