//! Rights and places of those who write: resumable uploads, their target directories, write leases.

use gabion_protocol::ids::{Ino, StateTime};
use gabion_protocol::keys::Identity;
use serde::{Deserialize, Serialize};

/// Who may resume an upload, and for how long.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Resumable {
    /// The identity of the key of the client that began it.
    pub owner: Identity,
    /// How long it is kept after its lease has ended, in milliseconds of state time.
    pub keep_ms: u64,
}

/// The place that the path of an upload led to when the upload began.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct UploadTarget {
    /// The directory.
    pub directory: Ino,
    /// The name that the file gets in it.
    pub name: String,
}

/// A write lease of a file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct WriteLease {
    /// Its number: the revision of the command that took it.
    pub number: u64,
    /// State time at which it ends, unless it is renewed.
    pub until: StateTime,
    /// Name of the holder, as the client gave it.
    pub holder: String,
}
