//! Keeps the ids of new chunks and replicas above all that chunkservers know: masters that were started from an old copy of
//! their directories know fewer, and must not give the same ids out again.
//!
//! Every chunkserver reports its highest ids to every master before its first heartbeat on a connection. A master places
//! chunks only on servers whose heartbeat it has received, and calls [`Master::ensure_ids_unused`] before each placement. So
//! it knows the highest ids of every server it would use, also in the first moment of its leadership.

use gabion_protocol::error::WireError;

use crate::server::shared::Master;
use gabion_state::key::{ClusterKey, CountersKey};
use gabion_state::{Command, key};

impl Master {
    /// Ensures that no id is given out again that a chunkserver has reported. Each new report costs two rows; a command is
    /// logged only if the masters lost ids that they gave out, and perhaps once after an election.
    ///
    /// # Errors
    /// If the command is not logged: then no chunk may be placed.
    pub(in crate::server) async fn ensure_ids_unused(&self) -> Result<(), WireError> {
        let ids = *self.memory.servers.highest_ids.0.lock();
        let Some(highest) = ids.highest.filter(|_| ids.checked != Some((ids.highest, ids.number))) else {
            return Ok(());
        };
        let behind = self.read_stale(move |view| {
            let (Some(cluster), Some(counters)) = (key::get(view, &ClusterKey)?, key::get(view, &CountersKey)?) else {
                return Ok(None);
            };
            let behind = highest.timeline == cluster.timeline && highest.counter >= counters.chunk;
            Ok(Some(behind || ids.number.0 >= counters.replica))
        });
        let Some(is_behind) = behind.await? else {
            return Ok(());
        };
        if is_behind {
            let number = ids.number;
            // The command compares with the rows at its own place in the log, however far this master has applied it.
            self.propose(&Command::AdvanceIdCounters { highest, number }).await?;
        }
        self.memory.servers.highest_ids.0.lock().checked = Some((ids.highest, ids.number));
        Ok(())
    }
}
