//! What a successor needs in order to resume a mount. The records hold keys, so their directory should be in memory.

use std::path::{Path, PathBuf};
use std::{fs, io};

use gabion_protocol::durable;
use gabion_protocol::keys::{hex, sha256};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::capability::Access;
use crate::status::{Status, cannot};

/// A staged volume, stored as JSON **[format]**.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Staged {
    pub(super) mount_point: PathBuf,
    /// The directory on the cluster.
    pub(super) directory: String,
    pub(super) options: Vec<String>,
    /// The id of the volume's reservation, if only one node may write it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) reservation: Option<String>,
    /// Whether the node does without that reservation, because it has published the volume only for reading.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) only_reads: bool,
}

/// How a volume was published, stored as JSON **[format]**. The mount table cannot tell a successor that, because a remount does
/// not propagate out of this container.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Published {
    pub(super) staging: PathBuf,
    pub(super) access: Access,
    pub(super) read_only: bool,
}

/// The directory that holds the records.
#[derive(Clone)]
pub(super) struct Records(pub(super) PathBuf);

impl Records {
    fn file(&self, mount_point: &Path, extension: &str) -> PathBuf {
        let name = hex(&sha256(&[mount_point.as_os_str().as_encoded_bytes()]));
        self.0.join(format!("{name}.{extension}"))
    }

    pub(super) fn key_file(&self, mount_point: &Path) -> PathBuf {
        self.file(mount_point, "key")
    }

    pub(super) fn store(&self, staged: &Staged, key: &str) -> Result<(), Status> {
        let key_file = self.key_file(&staged.mount_point);
        durable::replace_file(&key_file, key.as_bytes(), 0o600).map_err(cannot("write", &key_file))?;
        self.update(staged)
    }

    pub(super) fn update(&self, staged: &Staged) -> Result<(), Status> {
        write(&self.file(&staged.mount_point, "json"), staged)
    }

    pub(super) fn load(&self, mount_point: &Path) -> Result<Option<Staged>, Status> {
        read(&self.file(mount_point, "json"))
    }

    pub(super) fn store_published(&self, target: &Path, published: &Published) -> Result<(), Status> {
        write(&self.file(target, "published"), published)
    }

    pub(super) fn published(&self, target: &Path) -> Result<Option<Published>, Status> {
        read(&self.file(target, "published"))
    }

    pub(super) fn remove(&self, mount_point: &Path) -> Result<(), Status> {
        for file in ["json", "key", "published"].map(|extension| self.file(mount_point, extension)) {
            unless_missing(fs::remove_file(&file)).map_err(cannot("remove", &file))?;
        }
        Ok(())
    }
}

fn write(file: &Path, record: &impl Serialize) -> Result<(), Status> {
    let json = serde_json::to_vec(record).map_err(cannot("write", file))?;
    durable::replace_file(file, &json, 0o600).map_err(cannot("write", file))
}

fn read<T: DeserializeOwned>(file: &Path) -> Result<Option<T>, Status> {
    let json = unless_missing(fs::read(file)).map_err(cannot("read", file))?;
    json.map(|json| serde_json::from_slice(&json))
        .transpose()
        .map_err(cannot("read", file))
}

pub(super) fn unless_missing<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}
