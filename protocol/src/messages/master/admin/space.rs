//! Operators' questions about the use of space. They need [`crate::Feature::SpaceAccounting`].

use serde::{Deserialize, Serialize};

use crate::ids::Ino;
use crate::messages::master::QuotaUse;

/// A question about space. It gets the [`SpaceAnswer`] of the same name. Append only.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum SpaceRequest {
    /// Lists quotas with their use.
    Quotas {
        /// The directory after which the page begins.
        after: Option<Ino>,
    },
}

/// The answer to a [`SpaceRequest`]. Append only.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum SpaceAnswer {
    /// A page of quotas. It can be empty even if it is not the last one.
    Quotas {
        /// The quotas, in the order of their directories' inode numbers.
        quotas: Vec<DirectoryQuota>,
        /// The directory after which the next page begins, or `None` if this is the last one.
        next: Option<Ino>,
    },
}

/// A directory that has a quota.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DirectoryQuota {
    /// The directory.
    pub directory: Ino,
    /// Its path.
    pub path: String,
    /// Its limits, and what counts against them.
    pub usage: QuotaUse,
}
