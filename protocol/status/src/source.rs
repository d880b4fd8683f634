//! What a server tells its HTTP port.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use gabion_protocol::erasure::Scheme;
use gabion_protocol::health::{Event, Overview};
use gabion_protocol::messages::master::mirrors::MirrorState;
use gabion_protocol::messages::master::{Capacity, DiskInfo, ErasureSavings, Programs, SpaceBreakdown};
use gabion_protocol::tls::TlsMode;
use gabion_protocol::{StateTime, WireError};

use crate::metrics::Scrape;

/// A running master or chunkserver. Only [`Self::repaired`] waits for another server, so the other probes are answered in an
/// outage, too.
pub trait Source: std::fmt::Debug + Send + Sync {
    /// Checks whether the server does its work.
    ///
    /// # Errors
    /// What it lacks, as a clause that begins with "it".
    fn readiness(&self) -> Result<(), String>;

    /// Checks whether repair has finished since this server became ready. Fails like [`Self::readiness`].
    fn repaired(&self) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(std::future::ready(Ok(())))
    }

    /// Adds the server's own metrics to `scrape`.
    fn measure(&self, scrape: &mut Scrape);

    /// Returns what its pages are about.
    fn subject(&self) -> Subject<'_>;
}

/// What the pages of a server are about.
#[derive(Debug)]
pub enum Subject<'a> {
    /// A master shows the whole cluster.
    Cluster(&'a dyn ClusterSource),
    /// A chunkserver shows its disks.
    Disks(Vec<DiskInfo>),
}

/// What the status page shows besides the overview. Released programs decode an [`Overview`], so it cannot grow.
#[derive(Debug, Clone, Default)]
pub struct ClusterDetails {
    /// The space for new files with the default number of replicas.
    pub capacity: Capacity,
    /// The age of the last backup; `None` if the cluster was never backed up.
    pub backup_age: Option<Duration>,
    /// The TLS mode.
    pub tls: TlsMode,
    /// The scheme of each erasure-coding policy.
    pub schemes: Vec<Scheme>,
    /// What erasure coding saves.
    pub savings: ErasureSavings,
    /// The ends of mirrors.
    pub mirrors: Vec<MirrorState>,
    /// What fills the disks; `None` until the first count has ended.
    pub breakdown: Option<SpaceBreakdown>,
    /// The bytes in use, once a day, the oldest first.
    pub usage_history: Vec<(StateTime, u64)>,
}

/// What a master knows of the cluster.
pub trait ClusterSource: std::fmt::Debug + Send + Sync {
    /// Returns whether this master leads, with a majority behind it.
    fn is_leading(&self) -> bool;

    /// Returns the leader's overview, or this master's own if no leader answers. Fails if it cannot read its state.
    fn overview(&self) -> BoxFuture<'_, Result<Arc<Overview>, WireError>>;

    /// Returns the details as this master knows them. Fails if it cannot read its state.
    fn details(&self) -> BoxFuture<'_, Result<ClusterDetails, WireError>>;

    /// Returns the programs that the servers run. Fails if it cannot read its state.
    fn programs(&self) -> BoxFuture<'_, Result<Programs, WireError>>;

    /// Returns the newest `count` events, the oldest first. Fails if it cannot read its state.
    fn events(&self, count: u32) -> BoxFuture<'_, Result<Vec<Event>, WireError>>;
}
