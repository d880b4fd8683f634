//! Asks the masters about the chunk files that have no record, and restores the records of those that are live replicas.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use gabion_protocol::messages::master::{ChunkState, ReplicaState};
use gabion_protocol::{ChunkId, WireError};

use super::handle::Masters;
use crate::storage::Disk;

/// Wait before a step is repeated, because the disk or the masters do not answer.
const RETRY_DELAY: Duration = Duration::from_millis(500);

impl Masters {
    /// Searches each disk whenever it may have lost records. It never returns.
    pub(super) async fn restore_lost_records(self) {
        join_all(self.0.store.disks().iter().map(|disk| self.search(disk))).await;
    }

    async fn search(&self, disk: &Arc<Disk>) {
        loop {
            disk.may_lack_records.notified().await;
            for low in 0..=u8::MAX {
                while !disk.has_failed()
                    && let Err(error) = self.search_directory(disk, low).await
                {
                    tracing::debug!(%error, "cannot check the files that have no record; retrying");
                    tokio::time::sleep(RETRY_DELAY).await;
                }
            }
        }
    }

    async fn search_directory(&self, disk: &Arc<Disk>, low: u8) -> Result<(), WireError> {
        for chunk in disk.unrecorded_files(low).await? {
            if self.restore_if_live(disk, chunk).await? {
                tracing::warn!(%chunk, "restored the lost record of an intact replica");
            }
        }
        Ok(())
    }

    async fn restore_if_live(&self, disk: &Arc<Disk>, chunk: ChunkId) -> Result<bool, WireError> {
        let (server, _) = self.standing()?;
        let row = self.chunk_row(chunk).await?;
        let Some(row) = row.filter(|row| row.state == ChunkState::Sealed) else {
            return Ok(false);
        };
        let mut replicas = row.replicas.iter().copied();
        match replicas.find(|(holder, _, state)| (*holder, *state) == (server, ReplicaState::Live)) {
            Some((_, replica, _)) => Ok(self.0.store.restore_record(disk, &row, replica).await?),
            None => Ok(false),
        }
    }
}
