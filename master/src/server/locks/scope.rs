//! The setting `cluster.locks`, which tells new mounts where their locks should apply.

use gabion_protocol::error::WireError;
use gabion_protocol::health::{self, Finding};

use crate::server::shared::Master;
use crate::settings::ClusterState;

impl Master {
    /// Returns the finding for an upgraded cluster whose operator has not chosen a scope yet.
    pub(in crate::server) async fn lock_scope_finding(&self) -> Result<Option<Finding>, WireError> {
        self.read_stale(|view| {
            let cluster = ClusterState::read(view)?;
            Ok(cluster.and_then(|cluster| health::lock_scope_finding(cluster.chosen_locks())))
        })
        .await
    }
}
