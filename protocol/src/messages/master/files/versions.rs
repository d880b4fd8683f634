//! The versions of files, and Object Lock **[format]**.

use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::ids::Ino;
use crate::limits::NAME_BYTES_MAX;

/// The subdirectory of a versioned directory that holds the old versions. Listings omit it.
pub const VERSIONS_DIRECTORY: &str = ".versions";
/// Separates a key from the version's number. It sorts before every other character that a name can contain.
pub const VERSION_SEPARATOR: char = '\u{1}';
/// The longest name to which the separator and a version's number can be added.
pub const SHORT_NAME_BYTES_MAX: usize = NAME_BYTES_MAX - 17;
/// A draft that nobody closes becomes permanent when it has not been written to for this many milliseconds.
pub const DRAFT_MS: u64 = 60_000;
/// The longest retention, as in Amazon S3.
pub const RETENTION_MAX: RetentionPeriod = RetentionPeriod::Years(100);

/// Returns a text that sorts by key, and then from the newest version to the oldest. It is the version's position in a listing.
/// No version of a key comes after the number 0.
#[must_use]
pub fn version_position(key: &str, number: u64) -> String {
    format!("{key}{VERSION_SEPARATOR}{:016x}", !number)
}

/// Returns the path of an old version below [`VERSIONS_DIRECTORY`]. That is its [`version_position`], unless the key's last name is
/// too long for that. The name is then a directory, and the separator begins the name of the file in it.
#[must_use]
pub fn archived_path(key: &str, number: u64) -> String {
    match key
        .rsplit('/')
        .next()
        .is_some_and(|name| name.len() > SHORT_NAME_BYTES_MAX)
    {
        true => version_position(&format!("{key}/"), number),
        false => version_position(key, number),
    }
}

/// Splits a [`version_position`] into its key and its number.
#[must_use]
pub fn split_version_position(position: &str) -> Option<(&str, u64)> {
    let (key, digits) = position.rsplit_once(VERSION_SEPARATOR)?;
    Some((key, !parse_number(digits)?))
}

fn parse_number(digits: &str) -> Option<u64> {
    let is_valid = digits.len() == 16 && digits.bytes().all(|digit| digit.is_ascii_hexdigit());
    u64::from_str_radix(digits, 16).ok().filter(|_| is_valid)
}

/// Identifies one of the versions at a path.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, derive_more::Display)]
pub enum VersionId {
    /// The version that was written before versioning was enabled, or while it was suspended. A path has at most one.
    #[display("null")]
    Null,
    /// The version with this [`VersionInfo::number`].
    #[display("{_0:016x}")]
    Number(u64),
}

impl FromStr for VersionId {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text.trim() {
            text if text.eq_ignore_ascii_case("null") => Ok(Self::Null),
            text => parse_number(text)
                .map(Self::Number)
                .ok_or("a version id is either `null` or 16 hexadecimal digits"),
        }
    }
}

/// Describes a file as one of the versions at its path.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct VersionInfo {
    /// Orders the versions at one path. A file that predates versioning has the number 0.
    pub number: u64,
    /// The number that the null version had when this version was created. The masters use it to find that version.
    pub null_number: u64,
    /// When the version was created, in milliseconds since 1970.
    pub created_ms: i64,
    /// Whether this is a delete marker, which records that the file was removed.
    pub is_marker: bool,
    /// Whether the version is stored in [`VERSIONS_DIRECTORY`]. Every delete marker is.
    pub is_old: bool,
    /// Whether the file is still being written in place. The next write may then supersede this version without keeping it.
    pub is_draft: bool,
    /// The version's retention, which may have expired.
    pub retention: Option<Retention>,
    /// Whether a legal hold protects the version.
    pub has_legal_hold: bool,
}

impl VersionInfo {
    /// Returns the id that users see.
    #[must_use]
    pub fn id(&self) -> VersionId {
        match self.number == self.null_number {
            true => VersionId::Null,
            false => VersionId::Number(self.number),
        }
    }
}

/// Determines who can end a retention early.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, derive_more::Display)]
#[serde(rename_all = "lowercase")]
#[display(rename_all = "lowercase")]
pub enum RetentionMode {
    /// A key with the `manage` right can, if it asks for that.
    Governance,
    /// No key can.
    Compliance,
}

/// Protects a version from deletion until a date.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Retention {
    /// Who can end the retention early.
    pub mode: RetentionMode,
    /// The date, in milliseconds since 1970.
    pub until_ms: i64,
}

/// The length of a default retention.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum RetentionPeriod {
    /// A number of days.
    Days(u32),
    /// A number of years.
    Years(u32),
}

impl RetentionPeriod {
    /// Returns the length in days. Years include as many leap days as they could contain.
    #[must_use]
    pub fn days(self) -> u64 {
        match self {
            Self::Days(days) => days.into(),
            Self::Years(years) => u64::from(years) * 365 + u64::from(years.div_ceil(4)),
        }
    }

    /// Returns the length in milliseconds.
    #[must_use]
    pub fn ms(self) -> u64 {
        self.days().saturating_mul(86_400_000)
    }
}

/// The retention that each new version gets.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct DefaultRetention {
    /// Who can end the retention early.
    pub mode: RetentionMode,
    /// How long it lasts.
    pub period: RetentionPeriod,
}

/// The settings of a versioned directory. They apply to everything below it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Versioning {
    /// Whether each new version replaces the null version.
    pub is_suspended: bool,
    /// Whether versions can be locked.
    pub has_object_lock: bool,
    /// The retention of new versions.
    pub default_retention: Option<DefaultRetention>,
}

/// The part that an inode has in versioning.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum VersionState {
    /// It is a versioned directory.
    Directory(Versioning),
    /// It is a version.
    File(VersionInfo),
}

/// Changes the settings of a directory, which needs the `manage` right, or the lock of a version.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum VersionChange {
    /// Enables versioning for a directory.
    Enable,
    /// Suspends versioning for a directory without Object Lock. The existing versions stay.
    Suspend,
    /// Permanently enables Object Lock for a directory whose versioning is enabled, and replaces its default retention.
    ObjectLock(Option<DefaultRetention>),
    /// Replaces the retention of a version. In the command that creates the version, this overrides the default retention.
    Retention {
        /// The new retention.
        retention: Option<Retention>,
        /// Allows more than an extension in governance mode. This needs the `manage` right.
        bypass_governance: bool,
    },
    /// Places or lifts a legal hold. Lifting it needs the `manage` right.
    LegalHold(bool),
    /// Reports that the writer has closed the file, so that the next write keeps its content. Does nothing unless it is a draft.
    ///
    /// This and the following changes need feature level 6.
    EndDraft,
    /// Makes the masters delete the versions of a directory that have been old for this many milliseconds. `None` keeps them.
    Expiry(Option<u64>),
}

/// An edit of the versions at a path. The answer describes the version concerned.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum VersionAction {
    /// Applies the edit's options to this version.
    Update(VersionId),
    /// Deletes a version permanently. If it was the newest, the next one becomes current. The precondition is about the version.
    Delete {
        /// The version.
        id: VersionId,
        /// Overrides a retention in governance mode. This needs the `manage` right.
        bypass_governance: bool,
    },
    /// Adds a delete marker, even if no file is at the path.
    AddMarker,
    /// Moves some entries of a directory that is too large to be renamed in one step. The answer is `Response::Done` until the
    /// whole directory is at the path.
    MovePart {
        /// The directory to move.
        source: Ino,
        /// Whether it may replace an empty directory.
        replace: bool,
    },
    /// Moves some entries of a directory in the trash into the directory at the path, which is created if it is missing. The
    /// answer is `Response::Done` until only entries are left whose paths are taken.
    RestorePart {
        /// The directory, which may be inside another one in the trash.
        source: Ino,
    },
    /// As [`Self::AddMarker`], but a null version that the marker replaces does not go to the trash.
    AddMarkerWithoutTrash,
    /// Changes nothing, but is refused if the cluster's limit forbids a retention until this time. The answer is `Response::Done`.
    CheckRetention {
        /// The end of the retention, in milliseconds since 1970.
        until_ms: i64,
    },
}
