//! Carries the leader's overview of the cluster to followers, over the masters' own connections. Making it is up to the
//! layer above, which takes the requests from a queue.

use std::time::Duration;

use gabion_protocol::error::{ErrorCode, WireError};
use gabion_protocol::health::Overview;
use tokio::sync::mpsc;

use crate::handle::RaftHandle;
use crate::network::connections::{OverviewRequest, Purpose};
use crate::network::wire::{Request, Response};
use crate::space::DiskSpace;
use crate::types::KnownLeader;

/// Most requests that wait for an overview: each follower has one at a time.
const WAITING_MAX: usize = 16;

impl RaftHandle {
    /// Returns the queue of other masters' requests for this one's overview. It replaces any earlier queue.
    #[must_use]
    pub fn overview_requests(&self) -> mpsc::Receiver<OverviewRequest> {
        let (sender, requests) = mpsc::channel(WAITING_MAX);
        *self.0.links.overview_requests.lock() = Some(sender);
        requests
    }

    /// Returns the free space on this master's disk as it was last measured, which an overview shows also without a leader.
    #[must_use]
    pub fn disk_space(&self) -> DiskSpace {
        self.0.space.room()
    }

    /// Asks the leader for its overview.
    ///
    /// # Errors
    /// If it does not answer within `deadline`, or does not lead any more.
    pub async fn overview_of(&self, (id, node): KnownLeader, deadline: Duration) -> Result<Overview, WireError> {
        // It can be large, so it shares the connection of snapshots, which a follower does not use, and delays no vote.
        let asked = self
            .0
            .links
            .ask((id, &node), Purpose::Snapshot, &Request::Overview, deadline);
        match asked.await? {
            Response::Overview(overview) => Ok(*overview),
            _ => Err(WireError::new(
                ErrorCode::Protocol,
                format!("master {id} did not return a cluster overview"),
            )),
        }
    }
}
