//! Asks for the capacity of the cluster, or derives it from the status if the feature level is too low for that.

use gabion_protocol::Feature;
use gabion_protocol::WireError;
use gabion_protocol::messages::master::{Call, Capacity, Defaults, Health, Query, Response};

use super::Masters;
use crate::base::error::unpack;

impl Masters {
    /// Returns the space for files with `layout`.
    pub(crate) async fn capacity(&self, layout: Defaults) -> Result<Capacity, WireError> {
        if self.has_reached(Feature::Capacity.level()) {
            let answer = self.ask(Call::Capacity(layout)).await;
            return unpack!(answer, Response::Capacity(capacity) => capacity);
        }
        // The status does not show which chunkservers are being drained, so this figure can be too high.
        let status = unpack!(self.query(Query::Status).await, Response::Status(status) => status)?;
        // A leader that supports the level lists only usable space already.
        let is_raw = self.leader_level() < Some(Feature::Capacity.level());
        let chunk_bytes = if is_raw { layout.chunk_bytes } else { 0 };
        let counted = status.servers.iter().filter(|server| server.health != Health::Lost);
        let loads = Vec::from_iter(counted.map(|server| server.load.usable_for(chunk_bytes)));
        Ok(Capacity::of(&loads, layout.replicas))
    }
}
