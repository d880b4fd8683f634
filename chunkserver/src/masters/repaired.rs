//! Finds out whether the cluster has recovered from this server's restart, so that the next server may stop.

use gabion_protocol::messages::master::{Call, ChunkserverCall, Response};
use gabion_protocol::text;
use tokio::time::Instant;

use super::handle::{ANSWER, Masters};

impl Masters {
    /// Succeeds once the leader has counted the chunks since the first call, and none needed repair. Call it only when the server
    /// is ready, because an earlier count would miss chunks that were written without it.
    pub(crate) async fn check_repaired(&self) -> Result<(), String> {
        let progress = &self.0.repair_progress;
        if progress.lock().is_finished {
            return Ok(());
        }
        let ready_since = *progress.lock().ready_since.get_or_insert_with(Instant::now);
        let within_ms = ready_since.elapsed().as_millis() as u64;
        let request = Call::Chunkserver(ChunkserverCall::CountDegraded { within_ms });
        let pick = |reply| match reply {
            Response::DegradedChunks(count) => Some(count),
            _ => None,
        };
        match self
            .ask_in_turn("count the chunks", (request, ANSWER), None, pick)
            .await
        {
            Ok(Some(0)) => {
                progress.lock().is_finished = true;
                Ok(())
            }
            Ok(Some(chunks)) => Err(format!(
                "it is waiting for the repair of {}",
                text::count(chunks, "chunk")
            )),
            Ok(None) => Err("it is waiting for the leader to count the replicas".to_owned()),
            Err(error) => Err(format!("it cannot ask the leader: {}", error.message)),
        }
    }
}
