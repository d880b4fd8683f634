//! Replicas that readers reported as damaged and that their servers have not read again yet: the leader orders that.
//!
//! Reports are rows by chunk, and a heartbeat's answer needs them by server. So a scan over all reports, off the request path,
//! groups them; its result is used for twenty times as long as it took. Before an order is given its row is read again, so
//! that a report which was answered meanwhile causes no order.
//!
//! The order changes nothing on the server, so it needs no read barrier: a needless one costs one more reading.

use std::sync::Arc;

use gabion_protocol::error::WireError;
use gabion_protocol::ids::{ReplicaId, ServerId};
use gabion_protocol::messages::master::Order;
use gabion_protocol::process::monotonic;

use super::memory::suspect_replicas::ORDERS_MAX;
use crate::server::shared::Master;
use gabion_state::read;
use gabion_state::rows::{Rows, RowsError};

impl Master {
    /// Returns orders for `server` to re-read the replicas that readers reported as damaged, and those that repair waits for.
    ///
    /// # Errors
    /// If the rows cannot be read.
    pub(super) async fn verify_orders(&self, server: ServerId) -> Result<Vec<Order>, WireError> {
        let (mut replicas, walk) = self.memory.servers.suspect_replicas.known(server, monotonic());
        if walk {
            let (suspects, raft) = (Arc::clone(&self.memory.servers.suspect_replicas), self.raft.clone());
            // The scan must run even if this heartbeat is cancelled, or no later one would begin.
            tokio::spawn(async move {
                let view = raft.stale_view().await;
                tokio::task::spawn_blocking(move || suspects.walk(&view));
            });
        }
        if !replicas.is_empty() {
            replicas = self.read_stale(move |view| unanswered(view, server, &replicas)).await?;
        }
        replicas.extend(self.memory.repairs.rereads.on(server));
        let order = |(chunk, replica)| Order::Verify { chunk, replica };
        Ok(replicas.into_iter().take(ORDERS_MAX).map(order).collect())
    }
}

/// Returns those of `replicas` whose damage `server` has neither confirmed nor cleared.
fn unanswered(rows: &dyn Rows, server: ServerId, replicas: &[ReplicaId]) -> Result<Vec<ReplicaId>, RowsError> {
    let mut open = Vec::new();
    for &(chunk, number) in replicas {
        if read::damage(rows, chunk, server)?.is_some_and(|damage| !damage.confirmed && damage.number == number) {
            open.push((chunk, number));
        }
    }
    Ok(open)
}
