//! Computes how much file data still fits, from the same facts that placement uses.

use gabion_protocol::error::WireError;
use gabion_protocol::keys::Identity;
use gabion_protocol::messages::master::{AdminState, Capacity, Defaults, Health, Load, Response};

use crate::server::shared::Master;
use gabion_raft::space::judge::WritePolicy;

impl Master {
    /// Tells a client how much space there is for files with `layout`.
    ///
    /// # Errors
    /// If the client's key may read nothing; or a redirect to the leader.
    pub(super) async fn answer_capacity(&self, asker: &Identity, layout: Defaults) -> Result<Response, WireError> {
        self.leading()?;
        self.check_any_grant(asker, "cannot read the free space").await?;
        Ok(Response::Capacity(self.capacity(layout).await?))
    }

    /// Returns the space for files with `layout`, as far as this master knows it.
    ///
    /// # Errors
    /// If this master cannot read its rows.
    pub(in crate::server) async fn capacity(&self, layout: Defaults) -> Result<Capacity, WireError> {
        let (rows, at) = (self.server_rows().await?, self.fleet_now());
        // Small writes use chunks of the cluster's size, whatever the size of the file's own chunks.
        let chunk_bytes = layout.chunk_bytes.max(at.chunk_bytes);
        let are_masters_full = self.memory.space.0.lock().0 == WritePolicy::Closed;
        let mut loads = Vec::new();
        for (id, row) in rows.list.iter().filter(|(_, row)| !row.retired) {
            // A suspect server is expected back, and writes wait for it.
            if at.fleet.health(*id, row.incarnation, at.now) == Health::Lost {
                continue;
            }
            let state: AdminState = rows.conditions.get(id).copied().map(Into::into).unwrap_or_default();
            let may_hold = layout.replicas > 1 || !rows.unconfirmed.contains(id);
            let seen = at.fleet.seen(*id, row.incarnation);
            let load = seen.map(|seen| seen.load).unwrap_or_default().usable_for(chunk_bytes);
            loads.push(match state == AdminState::InService && may_hold && !are_masters_full {
                true => load,
                false => Load { bytes_free: 0, ..load },
            });
        }
        Ok(Capacity::of(&loads, layout.replicas))
    }
}
