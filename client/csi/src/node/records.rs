//! What a successor needs in order to resume a mount. The records hold keys, so their directory should be in memory.

use std::path::{Path, PathBuf};
use std::{fs, io};

use gabion_protocol::durable;
use gabion_protocol::keys::{hex, sha256};
use serde::{Deserialize, Serialize};

use crate::status::{Status, cannot};

/// A staged volume, stored as JSON **[format]**.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Staged {
    pub(super) mount_point: PathBuf,
    /// The directory on the cluster.
    pub(super) directory: String,
    pub(super) options: Vec<String>,
}

/// The directory that holds the records.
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
        let (key_file, file) = (
            self.key_file(&staged.mount_point),
            self.file(&staged.mount_point, "json"),
        );
        let json = serde_json::to_vec(staged).map_err(cannot("write", &file))?;
        durable::replace_file(&key_file, key.as_bytes(), 0o600).map_err(cannot("write", &key_file))?;
        durable::replace_file(&file, &json, 0o600).map_err(cannot("write", &file))
    }

    pub(super) fn load(&self, mount_point: &Path) -> Result<Option<Staged>, Status> {
        let file = self.file(mount_point, "json");
        let json = unless_missing(fs::read(&file)).map_err(cannot("read", &file))?;
        json.map(|json| serde_json::from_slice(&json))
            .transpose()
            .map_err(cannot("read", &file))
    }

    pub(super) fn remove(&self, mount_point: &Path) -> Result<(), Status> {
        for file in [self.file(mount_point, "json"), self.key_file(mount_point)] {
            unless_missing(fs::remove_file(&file)).map_err(cannot("remove", &file))?;
        }
        Ok(())
    }
}

pub(super) fn unless_missing<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}
