//! Re-reads replicas one after the other, because a client has reported them as corrupt or the masters want to drop another replica.
//! The result goes with a heartbeat, as a damage report or as "intact".

use gabion_protocol::ids::ReplicaId;
use gabion_protocol::messages::data::ReplicaCheck;

use super::handle::Masters;

impl Masters {
    /// Reads the replicas that are ordered. It never returns.
    pub(super) async fn run_rechecks(self) {
        loop {
            let ordered = self.0.recheck_ordered.notified();
            // It stays in the set while it is read, because the order is repeated meanwhile.
            let Some(id) = self.0.rechecks.list().first().copied() else {
                ordered.await;
                continue;
            };
            self.recheck(id).await;
            self.0.rechecks.remove(&[id]);
        }
    }

    /// Re-reads one replica and keeps or reports the result.
    async fn recheck(&self, id: ReplicaId) {
        let (chunk, replica) = id;
        let store = &self.0.store;
        let verdict = match store.verify(chunk, replica).await {
            Ok(verdict) => verdict,
            // The result is unknown: the masters repeat the order.
            Err(error) => {
                tracing::warn!(
                    %chunk, %replica, %error,
                    "cannot verify a replica; it will be checked again later"
                );
                return;
            }
        };
        match verdict {
            // The client compared it with the checksum that the masters have, which may differ from the one stored here.
            ReplicaCheck::Good { length, crc } => match self.differs(chunk, replica, (length, crc)).await {
                Ok(None) => {
                    tracing::debug!(%chunk, %replica, "verified a replica; it is intact");
                    self.0.intact.add(&[id]);
                }
                Ok(Some(what)) => store.set_aside(chunk, replica, &what).await,
                Err(error) => tracing::debug!(
                    %chunk, %error,
                    "cannot get the expected checksum of a suspect replica from the masters"
                ),
            },
            // The store has set it aside and reported it.
            ReplicaCheck::Damaged { .. } | ReplicaCheck::Unreadable { .. } => {}
            ReplicaCheck::Missing => store.report(chunk, replica, "the chunkserver does not have this replica"),
            ReplicaCheck::Unsealed { .. } => store.report(chunk, replica, "the replica was never completely written"),
        }
    }
}
