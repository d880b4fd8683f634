//! What a server tells its HTTP port.

use futures_util::future::BoxFuture;
use gabion_protocol::WireError;
use gabion_protocol::health::{Event, Overview};
use gabion_protocol::messages::master::{DiskInfo, OverviewParts};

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

/// What a master knows of the cluster.
pub trait ClusterSource: std::fmt::Debug + Send + Sync {
    /// Returns whether this master leads, with a majority behind it.
    fn is_leading(&self) -> bool;

    /// Returns the leader's overview, or this master's own if no leader answers. The `parts` are always this master's own. Fails if
    /// it cannot read its state.
    fn overview(&self, parts: OverviewParts) -> BoxFuture<'_, Result<Overview, WireError>>;

    /// Returns the newest `count` events, the oldest first. Fails if it cannot read its state.
    fn events(&self, count: u32) -> BoxFuture<'_, Result<Vec<Event>, WireError>>;
}
