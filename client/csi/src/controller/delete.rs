//! Deletes a volume. Its key loses access immediately, and its directory goes to the trash with its last snapshot.

use gabion_client::{FsPath, SnapshotInfo};

use super::volumes::{Controller, Record, State};
use crate::kubernetes::text;
use crate::messages::{Id, PATH_ENTRY};
use crate::status::{Code, Status, found, require};

impl Controller {
    pub(super) async fn delete_volume(&self, Id { id }: Id) -> Result<(), Status> {
        require("volume id", &id)?;
        let _turn = self.busy.enter(&id)?;
        let Some(mut record) = self.record(&id).await? else {
            return self.require_gone(&id).await;
        };
        let snapshots = self.snapshots_of(&id).await?;
        let foreign = snapshots.iter().find(|found| !record.owns_snapshot(&found.name));
        record.state = State::Deleted;
        self.store(&id, &record).await?;
        self.clean_up(&id, record).await?;
        // Kubernetes would never ask to delete such a snapshot, so the volume would stay for ever.
        if let Some(SnapshotInfo { directory, name, .. }) = foreign {
            return Err(Code::FailedPrecondition.because(format!(
                "the snapshot {directory}@{name} is not a VolumeSnapshot; remove it and any schedule with `gabion snapshot`"
            )));
        }
        Ok(())
    }

    /// Succeeds if a volume without a record has no data either.
    async fn require_gone(&self, id: &str) -> Result<(), Status> {
        for spec in self.kubernetes.persistent_volumes(&self.driver_name).await? {
            if spec["csi"]["volumeHandle"] == id
                && let Ok(path) = FsPath::parse(text(&spec["csi"]["volumeAttributes"][PATH_ENTRY]))
                && found(self.client.stat(&path).await)?.is_some()
            {
                return Err(Code::FailedPrecondition.because(format!(
                    "{path} is not a provisioned volume in {}; check `driver.root`, or remove the directory yourself, or keep it \
                     with the reclaim policy Retain",
                    self.root
                )));
            }
        }
        Ok(())
    }

    async fn snapshots_of(&self, id: &str) -> Result<Vec<SnapshotInfo>, Status> {
        Ok(found(self.client.snapshots(Some(&self.data(id)?)).await)?.unwrap_or_default())
    }

    /// Removes what is left of a deleted volume. The directory is last, because it holds the record.
    pub(super) async fn clean_up(&self, id: &str, record: Record) -> Result<(), Status> {
        for key in record.fenced_key.iter().chain([&record.key]) {
            self.shut_out(id, key).await?;
        }
        self.kubernetes.delete(&format!("secrets/{id}")).await?;
        let snapshots = self.snapshots_of(id).await?.len();
        if snapshots == 0 {
            found(self.client.move_all_to_trash(&self.directory(id)?).await)?;
            tracing::info!(id, "deleted a volume");
        } else {
            tracing::info!(id, snapshots, "a volume will be deleted with its last snapshot");
        }
        Ok(())
    }
}
