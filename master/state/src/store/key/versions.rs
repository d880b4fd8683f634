//! Versioned directories, and the versions in them.

use gabion_protocol::ids::StateTime;
use gabion_protocol::messages::master::{Retention, RetentionMode, VersionInfo, Versioning};
use serde::{Deserialize, Serialize};

use super::deadline::{Deadline, Now};

/// The part that an inode has in versioning.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum VersionRole {
    /// It is a versioned directory.
    Directory(Versioning),
    /// It is a version. The box keeps all other inodes small.
    File(Box<Version>),
}

/// A [`VersionInfo`] as the masters store it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Version {
    pub number: u64,
    pub null_number: u64,
    pub created_ms: i64,
    pub is_marker: bool,
    pub is_old: bool,
    /// The state time at which a draft becomes permanent.
    pub draft_until: Option<StateTime>,
    pub retention: Option<(RetentionMode, Deadline)>,
    pub has_legal_hold: bool,
}

impl Version {
    /// Returns whether this is the null version of its key.
    #[must_use]
    pub fn is_null(&self) -> bool {
        self.number == self.null_number
    }

    /// Returns whether this is still a draft.
    #[must_use]
    pub fn is_draft(&self, now: StateTime) -> bool {
        self.draft_until.is_some_and(|until| now < until)
    }

    /// Returns the retention, unless it has expired.
    #[must_use]
    pub fn active_retention(&self, now: Now) -> Option<(RetentionMode, Deadline)> {
        self.retention.filter(|(_, until)| !until.has_passed(now))
    }

    /// Returns the version as clients see it.
    #[must_use]
    pub fn info(&self, now: StateTime) -> VersionInfo {
        VersionInfo {
            number: self.number,
            null_number: self.null_number,
            created_ms: self.created_ms,
            is_marker: self.is_marker,
            is_old: self.is_old,
            is_draft: self.is_draft(now),
            retention: self.retention.map(|(mode, until)| Retention {
                mode,
                until_ms: until.wall_ms,
            }),
            has_legal_hold: self.has_legal_hold,
        }
    }
}

/// The row of a directory that is versioned, or is above a versioned one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct VersionedTree {
    /// The number of versioned directories at or below this one.
    pub directories: u64,
    /// For a versioned directory, the latest deadline that any of its versions has had in compliance mode.
    pub compliance_until: Option<Deadline>,
}

/// How long a versioned directory keeps its old versions.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct VersionExpiry {
    /// The milliseconds for which a version must have been old.
    pub after_ms: u64,
}
