//! Quotas: how much a directory may hold with all below it, and the space that is reserved for writes in progress.

use serde::{Deserialize, Serialize};

use crate::ids::Ino;
use crate::path::FsPath;

/// The limits of a quota. The directory itself does not count.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct QuotaLimits {
    /// Most bytes of all files below, each counted once and not for each replica; unlimited if `None`.
    pub bytes: Option<u64>,
    /// Most files and directories below; unlimited if `None`.
    pub entries: Option<u64>,
}

/// A change of a directory's quota.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum QuotaChange {
    /// Sets the limits that are given; one that is `None` stays as it was.
    Set(QuotaLimits),
    /// Removes the quota of the directory.
    Clear,
}

/// What a writer knows of the space that an upload will take.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum SizeHint {
    /// A file of unknown length: space is reserved chunk by chunk.
    Growing,
    /// A file whose length has an upper limit: space for all of it is reserved at once.
    Whole {
        /// Most bytes that the file will have.
        length: u64,
    },
    /// Bytes to append to an existing file: some space is reserved for each chunk.
    Appended,
    /// Bytes to write over others: whether they fit is checked when they are put into the file.
    Overwritten,
}

/// The quota of a directory, and what counts against it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct QuotaUse {
    /// Number of names in the path of the quota's directory, which is the beginning of [`QuotaReport::path`].
    pub depth: u16,
    /// The limits; both `None` if this is the directory asked for and it has no quota.
    pub limits: QuotaLimits,
    /// Bytes of the files below. If the directory has a quota, a file with several names counts once.
    pub bytes: u64,
    /// Number of files and directories below.
    pub entries: u64,
    /// Bytes reserved by writes in progress.
    pub reserved_bytes: u64,
    /// Number of files and directories reserved by writes in progress.
    pub reserved_entries: u64,
}

impl QuotaUse {
    /// Returns how many percent of `limit` are `taken`, rounded down. A limit of 0 counts as used up.
    #[must_use]
    pub fn percent_of(taken: u64, limit: u64) -> u64 {
        let percent = (u128::from(taken) * 100).checked_div(limit.into());
        percent.map_or(100, |percent| u64::try_from(percent).unwrap_or(u64::MAX))
    }

    /// Returns how many more bytes fit; `None` if bytes are not limited.
    #[must_use]
    pub fn bytes_left(&self) -> Option<u64> {
        let taken = self.bytes.saturating_add(self.reserved_bytes);
        self.limits.bytes.map(|limit| limit.saturating_sub(taken))
    }

    /// Returns how many more files and directories fit; `None` if their number is not limited.
    #[must_use]
    pub fn entries_left(&self) -> Option<u64> {
        let taken = self.entries.saturating_add(self.reserved_entries);
        self.limits.entries.map(|limit| limit.saturating_sub(taken))
    }
}

/// All quotas that contain a name of a file.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LinkQuotas {
    /// Whether the former content that the query names would go back into the file. Otherwise it becomes a separate one.
    pub is_refilled: bool,
    /// The quotas by their directories.
    pub quotas: std::collections::BTreeMap<Ino, LinkQuota>,
}

/// One of [`LinkQuotas`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct LinkQuota {
    /// Its limits and its use. The depth is 0.
    pub usage: QuotaUse,
    /// How many names the file has in it.
    pub names: u64,
    /// The bytes and the entries that it gains if the file is refilled, because versions keep the present content.
    pub kept: [u64; 2],
}

/// All quotas that limit what is written into a directory.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct QuotaReport {
    /// The path of the directory.
    pub path: FsPath,
    /// What the directory holds, with its quota if it has one.
    pub own: QuotaUse,
    /// The quotas of directories above it, the nearest first.
    pub above: Vec<QuotaUse>,
}
