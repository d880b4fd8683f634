//! The files with a master's root keys, and the file in its directory that records a retirement **[format]**.

use std::path::{Path, PathBuf};

use gabion_protocol::error::{ErrorCode, WireError};
use gabion_protocol::keys::{FIRST_ROOT, KeyFileError, RootKey};

use crate::store::{StoreError, durable};

/// The name of the file that records a retirement. It exists only after the first one.
const FILE: &str = "roots";
/// The file's content up to the number of the oldest root key that is not retired.
const PREFIX: &str = "gabion roots 1\noldest ";

/// Why a master cannot use its root keys.
#[derive(Debug, thiserror::Error)]
pub enum RootsError {
    /// `key_file` cannot be used.
    #[error(transparent)]
    Current(KeyFileError),
    /// `previous_key_file` cannot be used.
    #[error(transparent)]
    Previous(KeyFileError),
    /// The two root keys belong to different clusters.
    #[error("{previous} and {current} contain the root keys of different clusters")]
    OtherCluster {
        /// The value of `previous_key_file`.
        previous: PathBuf,
        /// The value of `key_file`.
        current: PathBuf,
    },
    /// The previous root key is not older than the current one.
    #[error("{previous} contains root key {}, which is not older than root key {} in {current}", .numbers.0, .numbers.1)]
    NotOlder {
        /// The value of `previous_key_file`.
        previous: PathBuf,
        /// The value of `key_file`.
        current: PathBuf,
        /// The numbers of their keys, in the same order.
        numbers: (u32, u32),
    },
    /// The current root key has been retired.
    #[error("{path} contains root key {number}, which has been retired")]
    Retired {
        /// The value of `key_file`.
        path: PathBuf,
        /// The number of its key.
        number: u32,
    },
    /// The record of a retirement cannot be read.
    #[error(transparent)]
    Store(#[from] StoreError),
}

impl RootsError {
    /// Returns an error with `message`, and with the code and the advice for this cause.
    #[must_use]
    pub fn to_wire(&self, message: String) -> WireError {
        let help = match self {
            Self::Current(_) => {
                "set key_file to the cluster's root key; for a new cluster, create one with `gabion-master keys new \
                 --out root.key` and copy it to every master"
            }
            Self::Previous(_) => {
                "set previous_key_file to the cluster's old root key, or remove that setting if the old root key has \
                 been retired"
            }
            Self::OtherCluster { .. } | Self::NotOlder { .. } => {
                "set previous_key_file to the cluster's old root key, and key_file to the one that `gabion-master keys \
                 next` created from it"
            }
            Self::Retired { .. } => "set key_file to the cluster's current root key",
            Self::Store(error) if error.is_damage() => {
                return WireError::new(ErrorCode::Corrupt, message).help(
                    "copy that file from another master; if there is none, remove every retired root key from the \
                     configuration, and then delete the file",
                );
            }
            Self::Store(_) => return WireError::new(ErrorCode::DiskFailed, message),
        };
        WireError::new(ErrorCode::WrongKey, message).help(help)
    }
}

/// The root keys in a master's configuration.
#[derive(Debug, Clone)]
pub struct RootFiles {
    /// The key in `key_file`.
    pub current: RootKey,
    /// The key in `previous_key_file`. It belongs to the same cluster, and has a lower number.
    pub previous: Option<RootKey>,
    /// The value of `key_file`, for messages.
    path: PathBuf,
}

impl RootFiles {
    /// Reads the root keys in the files `current` and `previous`.
    ///
    /// # Errors
    /// [`RootsError`] if a file cannot be used, or if the two keys do not belong together.
    pub fn load(current: &Path, previous: Option<&Path>) -> Result<Self, RootsError> {
        let mut files = Self {
            current: RootKey::load(current).map_err(RootsError::Current)?,
            previous: None,
            path: current.to_owned(),
        };
        let Some(previous) = previous else {
            return Ok(files);
        };
        let old = RootKey::load(previous).map_err(RootsError::Previous)?;
        let (previous, current) = (previous.to_owned(), current.to_owned());
        if old.cluster != files.current.cluster {
            return Err(RootsError::OtherCluster { previous, current });
        }
        let numbers = (old.number, files.current.number);
        if numbers.0 >= numbers.1 {
            return Err(RootsError::NotOlder {
                previous,
                current,
                numbers,
            });
        }
        files.previous = Some(old);
        Ok(files)
    }

    /// Returns the keys of a master that holds only `current`, which is not from a file.
    #[must_use]
    pub fn only(current: RootKey) -> Self {
        Self {
            current,
            previous: None,
            path: PathBuf::from("key_file"),
        }
    }

    /// Returns the keys, the oldest first.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &RootKey> {
        self.previous.iter().chain([&self.current])
    }

    /// Returns the number of the oldest key.
    pub fn oldest(&self) -> u32 {
        self.previous.as_ref().unwrap_or(&self.current).number
    }

    /// Checks that the current key is usable in a cluster that has retired the root keys before `oldest`.
    ///
    /// # Errors
    /// [`RootsError::Retired`].
    pub fn check_not_retired(&self, oldest: u32) -> Result<(), RootsError> {
        let (path, number) = (self.path.clone(), self.current.number);
        match number < oldest {
            true => Err(RootsError::Retired { path, number }),
            false => Ok(()),
        }
    }

    /// Returns a warning if these keys do not suit a cluster that has retired the root keys before `oldest`.
    pub fn warning(&self, oldest: u32) -> Option<String> {
        let own = self.oldest();
        match own.cmp(&oldest) {
            std::cmp::Ordering::Less => Some(format!(
                "previous_key_file has no effect, because root key {own} has been retired; remove the setting and the file"
            )),
            std::cmp::Ordering::Equal => None,
            std::cmp::Ordering::Greater => Some(format!(
                "this master does not have root key {oldest}, and has no record of its retirement; unless it has been \
                 retired, set previous_key_file to that key"
            )),
        }
    }
}

/// Returns the number of the oldest root key that is not retired, according to the master's directory `dir`.
///
/// # Errors
/// [`StoreError`] if the file cannot be read or is damaged.
pub fn stored_oldest(dir: &Path) -> Result<u32, StoreError> {
    let path = dir.join(FILE);
    let Some(bytes) = durable::read_file(&path)? else {
        return Ok(FIRST_ROOT);
    };
    let text = String::from_utf8_lossy(&bytes);
    let number = text.strip_circumfix(PREFIX, '\n');
    let number = number.and_then(|number| number.parse().ok());
    number
        .filter(|number| *number > FIRST_ROOT)
        .ok_or_else(|| StoreError::damaged(path, "it does not say which root keys are retired"))
}

/// Records durably in the master's directory `dir` that the root keys before `oldest` are retired.
///
/// # Errors
/// [`StoreError`] if the file cannot be written.
pub fn store_oldest(dir: &Path, oldest: u32) -> Result<(), StoreError> {
    durable::write_file(&dir.join(FILE), format!("{PREFIX}{oldest}\n").as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_retirement_has_golden_bytes_and_damage_is_not_taken_for_none() {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(stored_oldest(dir.path()).unwrap(), 1);
        store_oldest(dir.path(), 12).unwrap();
        let (path, golden) = (dir.path().join("roots"), b"gabion roots 1\noldest 12\n");
        assert_eq!(std::fs::read(&path).unwrap(), golden);
        assert_eq!(stored_oldest(dir.path()).unwrap(), 12);
        for length in 0..golden.len() {
            durable::write_file(&path, &golden[..length]).unwrap();
            assert!(stored_oldest(dir.path()).unwrap_err().is_damage(), "{length} bytes");
        }
    }
}
