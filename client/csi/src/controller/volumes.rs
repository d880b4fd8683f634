//! How volumes are stored. The volume `ID` is the directory `ROOT/ID/data`. Its record is an attribute of `ROOT/ID`, which the
//! volume's key cannot change.

use gabion_client::{AttributeChange, Client, FsPath, QuotaChange, QuotaLimits};
use serde::{Deserialize, Serialize};

use super::request::{Content, is_id};
use crate::busy::Busy;
use crate::kubernetes::Kubernetes;
use crate::status::{Code, Status, found};

const RECORD_ATTRIBUTE: &str = "user.gabion.volume";

pub(crate) struct Controller {
    pub(crate) driver_name: String,
    pub(crate) client: Client,
    /// The directory that holds the volumes.
    pub(crate) root: FsPath,
    pub(crate) kubernetes: Kubernetes,
    pub(crate) busy: Busy,
}

/// What the controller knows about a volume, stored as JSON **[format]**.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Record {
    pub(super) state: State,
    /// The original size. The quota holds the current one.
    pub(super) bytes: u64,
    pub(super) content: Content,
    /// The name of the volume's key.
    pub(super) key: String,
    /// The name of the previous key, until its replacement is complete.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) fenced_key: Option<String>,
    /// The snapshots that the driver has taken under names that Kubernetes would not choose.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) snapshots: Vec<String>,
    /// Whether the volume was created with the mount option `now`, for which its key needs `manage`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) bypasses_trash: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum State {
    Creating,
    Ready,
    /// The volume may still have snapshots.
    Deleted,
}

impl Controller {
    pub(super) fn directory(&self, id: &str) -> Result<FsPath, Status> {
        Ok(self.root.join(id)?)
    }

    pub(super) fn data(&self, id: &str) -> Result<FsPath, Status> {
        Ok(self.directory(id)?.join("data")?)
    }

    /// Returns the record of a volume; `None` if the controller has not created such a volume.
    pub(super) async fn record(&self, id: &str) -> Result<Option<Record>, Status> {
        if !is_id(id) {
            return Ok(None);
        }
        let attributes = found(self.client.attributes(&self.directory(id)?).await)?.unwrap_or_default();
        let stored = attributes.extended.iter().find(|(name, _)| name == RECORD_ATTRIBUTE);
        let record = stored.map(|(_, value)| serde_json::from_slice(value)).transpose();
        record.map_err(|error| Code::Internal.because(format!("cannot read the record of the volume {id}: {error}")))
    }

    /// Returns the directory of a volume that is ready for use.
    pub(super) async fn ready_data(&self, id: &str) -> Result<FsPath, Status> {
        self.ready_record(id).await?;
        self.data(id)
    }

    pub(super) async fn ready_record(&self, id: &str) -> Result<Record, Status> {
        match self.record(id).await? {
            Some(record) if record.state == State::Ready => Ok(record),
            _ => Err(Code::NotFound.because(format!("there is no provisioned volume {id:?} in {}", self.root))),
        }
    }

    /// Stores a record. The first one is stored only if there is none yet, so two controllers cannot choose different keys.
    pub(super) async fn store(&self, id: &str, record: &Record) -> Result<(), Status> {
        let name = RECORD_ATTRIBUTE.to_owned();
        let value = serde_json::to_vec(record).expect("a record is valid JSON");
        let change = match record.state {
            State::Creating => AttributeChange::Create { name, value },
            State::Ready | State::Deleted => AttributeChange::Replace { name, value },
        };
        self.client.change_attributes(&self.directory(id)?, change).await?;
        Ok(())
    }

    pub(super) async fn set_size(&self, data: &FsPath, bytes: u64) -> Result<(), Status> {
        let limits = QuotaLimits {
            bytes: Some(bytes),
            entries: None,
        };
        Ok(self.client.set_quota(data, QuotaChange::Set(limits)).await?)
    }
}
