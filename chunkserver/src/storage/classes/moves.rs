//! Moves a replica to the other class. It takes the same crash-safe steps as any move between disks.

use std::sync::Arc;

use gabion_protocol::{ChunkId, StorageClass};

use super::room::Fit;
use crate::storage::chunks::lookup::Found;
use crate::storage::error::DiskError;
use crate::storage::index::record::State;
use crate::storage::store::Store;
use crate::throttle::Throttle;

impl Store {
    /// Returns the class of the disk that has a sealed replica of `chunk`, if one has.
    pub async fn class_of(&self, chunk: ChunkId) -> Option<StorageClass> {
        Some(self.any_sealed(chunk).await?.disk.class())
    }

    async fn any_sealed(&self, chunk: ChunkId) -> Option<Found> {
        let seen = self.lookup_all_disks(chunk, |_| false).await;
        seen.best(|record| record.state == State::Sealed)
    }

    /// Moves the replica of `chunk` to `class`, unless it is busy or that class has no room. Only one move may run at a time.
    ///
    /// # Errors
    /// As [`Self::move_batch`].
    pub(crate) async fn move_to_class(
        &self,
        chunk: ChunkId,
        class: StorageClass,
        throttle: &Throttle,
    ) -> Result<(), DiskError> {
        let Some(Found { disk: from, record }) = self.any_sealed(chunk).await else {
            return Ok(());
        };
        let position = self.position_of_disk_for(chunk, class, record.length);
        let to = &self.disks()[position];
        if from.class() == to.class() || to.fit(class, record.length) != Fit::WantedClass {
            return Ok(());
        }
        let chosen = vec![(chunk, Arc::unwrap_or_clone(record))];
        self.copy_batch((&from, to), chosen, &throttle.for_disk(position))
            .await?;
        self.finish_moves().await
    }
}
