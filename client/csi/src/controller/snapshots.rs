//! Snapshots of volumes. The id `VOLUME@NAME` names a native snapshot of the volume's directory.

use gabion_client::{FsPath, snapshot_path};

use super::request::{id_for, split_snapshot_id};
use super::volumes::{Controller, Record, State};
use crate::messages::{CreateSnapshotRequest, CreateSnapshotResponse, Id, Snapshot, Timestamp};
use crate::status::{Code, Status, found, require};

/// Kubernetes names every snapshot with this prefix and a UUID.
const KUBERNETES_PREFIX: &str = "snapshot-";
const UUID_BYTES: usize = 36;

impl Record {
    /// Returns whether the snapshot `name` was taken through the driver.
    pub(super) fn owns_snapshot(&self, name: &str) -> bool {
        let uuid = name.strip_prefix(KUBERNETES_PREFIX);
        uuid.is_some_and(|uuid| uuid.len() == UUID_BYTES) || self.snapshots.iter().any(|own| own == name)
    }
}

impl Controller {
    pub(super) async fn create_snapshot(
        &self,
        request: CreateSnapshotRequest,
    ) -> Result<CreateSnapshotResponse, Status> {
        let (volume, name) = (&request.source_volume_id, id_for(&request.name));
        require("name", &request.name)?;
        require("source volume id", volume)?;
        let _turn = self.busy.enter(volume)?;
        // CSI demands that a name is unique among the snapshots of all volumes.
        let mut all = self.client.snapshots(None).await?.into_iter();
        let existing = all.find(|other| other.name == name && self.root.holds(&other.directory));
        let info = match existing {
            Some(info) if info.directory == self.data(volume)? => info,
            Some(_) => return Err(Code::AlreadyExists.because(format!("another volume has a snapshot named {name}"))),
            None => {
                let mut record = self.ready_record(volume).await?;
                if !record.owns_snapshot(&name) {
                    record.snapshots.push(name.clone());
                    self.store(volume, &record).await?;
                }
                self.client.create_snapshot(&self.data(volume)?, &name).await?
            }
        };
        let snapshot = Some(Snapshot {
            size_bytes: info.bytes as i64,
            snapshot_id: format!("{volume}@{name}"),
            source_volume_id: volume.clone(),
            creation_time: Some(Timestamp {
                seconds: info.created_ms.div_euclid(1000),
                nanos: info.created_ms.rem_euclid(1000) as i32 * 1_000_000,
            }),
            ready_to_use: true,
        });
        Ok(CreateSnapshotResponse { snapshot })
    }

    pub(super) async fn delete_snapshot(&self, Id { id }: Id) -> Result<(), Status> {
        require("snapshot id", &id)?;
        let Some((volume, name)) = split_snapshot_id(&id) else {
            return Ok(());
        };
        let _turn = self.busy.enter(volume)?;
        found(self.client.remove_snapshot(&self.data(volume)?, name).await)?;
        let Some(mut record) = self.record(volume).await? else {
            return self.require_snapshot_gone(volume, name).await;
        };
        if let Some(index) = record.snapshots.iter().position(|own| own == name) {
            record.snapshots.remove(index);
            self.store(volume, &record).await?;
        }
        match record.state {
            State::Deleted => self.clean_up(volume, record).await,
            State::Creating | State::Ready => Ok(()),
        }
    }

    /// Fails if the snapshot exists below another root.
    async fn require_snapshot_gone(&self, volume: &str, name: &str) -> Result<(), Status> {
        let (all, end) = (self.client.snapshots(None).await?, format!("/{volume}/data"));
        match all
            .iter()
            .find(|found| found.name == name && found.directory.as_str().ends_with(&end))
        {
            Some(found) => Err(Code::FailedPrecondition.because(format!(
                "the snapshot {}@{name} is not in {}; check `driver.root`, or remove it yourself",
                found.directory, self.root
            ))),
            None => Ok(()),
        }
    }

    /// Returns the path at which the snapshot `id` can be read, if it exists.
    pub(super) fn snapshot_data(&self, id: &str) -> Result<FsPath, Status> {
        let missing = || Code::NotFound.because(format!("there is no snapshot {id:?}"));
        let (volume, name) = split_snapshot_id(id).ok_or_else(missing)?;
        Ok(snapshot_path(&self.data(volume)?, name)?)
    }
}
