//! Whether the servers' disks are encrypted.

use serde::{Deserialize, Serialize};

use crate::ids::{Incarnation, ServerId};

/// Whether a disk is encrypted. A volume that spans several devices has the least of their values.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum DiskEncryption {
    /// Data can reach a device without passing through dm-crypt.
    No,
    /// The file system cannot be traced to its devices.
    Unknown,
    /// The server's configuration says so.
    Declared,
    /// Every path to a device passes through dm-crypt.
    Yes,
}

impl DiskEncryption {
    /// Returns the word that operators see.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::No => "no",
            Self::Unknown => "unknown",
            Self::Declared => "declared",
            Self::Yes => "yes",
        }
    }

    /// Returns the value with this [name](Self::name), or else [`Self::Unknown`].
    #[must_use]
    pub fn from_name(name: &str) -> Self {
        let mut known = [Self::No, Self::Declared, Self::Yes].into_iter();
        known.find(|value| value.name() == name).unwrap_or(Self::Unknown)
    }
}

/// The disks that a chunkserver has opened.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct EncryptionReport {
    /// The chunkserver.
    pub server: ServerId,
    /// The incarnation of its directories.
    pub incarnation: Incarnation,
    /// The id and the encryption of each disk; at most [`crate::limits::DISKS_MAX`].
    pub disks: Vec<([u8; 16], DiskEncryption)>,
}

/// A request about the encryption of disks. Append only.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum EncryptionCall {
    /// A chunkserver sends this once on each connection to a master. Answer: `Response::Done`.
    Report(EncryptionReport),
    /// Asks whether encryption is expected, and no disk is known to lack it. Answer: [`EncryptionAnswer::IsComplete`].
    IsComplete,
    /// An operator asks for a page of the reports. Answer: [`EncryptionAnswer::Reports`].
    Reports {
        /// The chunkserver after which the page begins.
        after: Option<ServerId>,
    },
}

/// The answer to an [`EncryptionCall`]. Append only.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum EncryptionAnswer {
    /// Whether stored data is encrypted.
    IsComplete(bool),
    /// The next reports, sorted by chunkserver; none after the last page.
    Reports(Vec<EncryptionReport>),
}
