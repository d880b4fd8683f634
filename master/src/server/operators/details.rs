//! Collects the details of the overview, for clients and for the HTTP port.

use std::time::Duration;

use gabion_protocol::error::WireError;
use gabion_protocol::limits::ERASURE_POLICIES_MAX;
use gabion_protocol::messages::master::{OverviewDetails, OverviewParts};

use crate::server::shared::{Master, defaults, read_many};
use crate::server::workers::compaction;
use gabion_plan::search::REPLICATIONS_MAX;
use gabion_state::key::ErasurePolicy;
use gabion_state::{events, policies, repair};

/// Longest wait for a new count of the chunks while the status page is made.
const COUNT_MAX: Duration = Duration::from_secs(1);

impl Master {
    /// Returns the `parts` as this master knows them. The caller has checked who may see them.
    pub(in crate::server) async fn overview_details(&self, parts: OverviewParts) -> Result<OverviewDetails, WireError> {
        let mut details = OverviewDetails::default();
        if parts.programs {
            details.programs = self.programs().await?;
        }
        if parts.work {
            details.copying = self.copying().await?;
            details.compaction = compaction::counts(self).await?;
        }
        if parts.monitoring {
            let policies = self.read_stale(|view| policies::page::<ErasurePolicy>(view, None, ERASURE_POLICIES_MAX));
            details.schemes = policies.await?.into_iter().map(|(_, policy)| policy.scheme).collect();
            (_, (details.breakdown, _)) = tokio::join!(self.count_chunks(COUNT_MAX), self.space_breakdown(true));
            let layout = defaults(&self.settings().cluster_settings());
            details.capacity = self.capacity(layout).await?;
            details.mirrors = self.mirror_states().await?;
            details.backup_age = self.backup_age().await?;
            details.tls = self.tls.setting().mode;
            details.usage_history = self.read_stale(|view| events::usage_history(view)).await?;
        }
        if parts.space {
            let counts = self.memory.replica_counts.last();
            (details.reclaimable, details.savings) = (counts.reclaimable, counts.savings);
        }
        Ok(details)
    }

    /// Returns how many replicas repair and balance are making.
    pub(in crate::server) async fn copying(&self) -> Result<u64, WireError> {
        let view = self.raft.stale_view().await;
        read_many(view, |view| {
            Ok(repair::replications(view, REPLICATIONS_MAX)?.len() as u64)
        })
        .await
    }
}
