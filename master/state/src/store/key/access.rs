//! The rows of keys, their grants and their audit trails **[format]**.

use std::collections::{BTreeMap, BTreeSet};

use gabion_protocol::access::DirectoryGrant;
use gabion_protocol::ids::{Ino, SessionId, StateTime};
use gabion_protocol::keys::Identity;
use gabion_protocol::messages::master::mirrors::SentPin;
use gabion_protocol::messages::master::{AuditEntry, DefaultAccess, KeyUse, ProviderAccount, Tenure};
use gabion_protocol::path::FsPath;
use serde::{Deserialize, Serialize};

use super::{GapKey, GrantedPathKey, Key as _, Value, corrupt, decode_postcard, unknown_version, versioned};
use crate::store::rows::RowsError;

/// The cluster's access policy. The row exists once an operator has confined or revoked a key, or changed the default.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct AccessPolicy {
    /// The revision of the last change to this row or to any [`KeyRestriction`], so that a master can cache them.
    pub version: u64,
    /// What client keys may do that have never been granted a directory.
    pub default: DefaultAccess,
    /// The number of keys that have been granted a directory.
    pub confined_keys: u64,
}

/// All client keys are suspended. The row exists from a restore until an operator resumes them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Suspension;

/// The restrictions that operators have placed on a key.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct KeyRestriction {
    /// Whether the key has been revoked.
    pub is_revoked: bool,
    /// The key's grants, sorted by path; `None` if it has never been granted a directory.
    pub grants: Option<Vec<DirectoryGrant>>,
    /// The paths of the grants whose directories are not there, from feature level 6 on.
    #[serde(skip)]
    pub suspended: BTreeSet<FsPath>,
    /// The paths of the grants that it has lost, until an operator accepts that. From feature level 6 on.
    #[serde(skip)]
    pub lost: BTreeSet<FsPath>,
}

impl KeyRestriction {
    /// Returns the grants that are not suspended.
    #[must_use]
    pub fn into_working_grants(self) -> Option<Vec<DirectoryGrant>> {
        let mut grants = self.grants?;
        grants.retain(|grant| !self.suspended.contains(&grant.path));
        Some(grants)
    }
}

/// Only a row with suspended or lost grants has version 2.
impl Value for KeyRestriction {
    fn encode(&self) -> Vec<u8> {
        match self.suspended.is_empty() && self.lost.is_empty() {
            true => versioned(1, self),
            false => versioned(2, &(self, &self.suspended, &self.lost)),
        }
    }

    fn decode(bytes: &[u8]) -> Result<Self, String> {
        match bytes.split_first() {
            Some((1, rest)) => decode_postcard(rest),
            Some((2, rest)) => decode_postcard(rest).map(|(row, suspended, lost)| Self { suspended, lost, ..row }),
            _ => Err(unknown_version(bytes)),
        }
    }
}

/// The client keys that have a grant on one path, by name.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct GrantedPath(pub BTreeMap<String, Binding>);

impl GrantedPathKey {
    /// Returns the key for `path`. It is the beginning of the keys for all paths below.
    #[must_use]
    pub fn of(path: &FsPath) -> Self {
        Self(format!("{}/", path.as_str().trim_end_matches('/')))
    }

    pub(crate) fn path(&self) -> Result<FsPath, RowsError> {
        FsPath::parse(self.0.trim_end_matches('/')).map_err(|error| corrupt(&self.encode(), error.to_string()))
    }
}

/// The directory that a grant was given for.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Binding {
    /// There has been none at its path since, so the first one counts, unless a restore brings that back to its old path.
    Awaited,
    /// There has been one.
    Bound {
        /// The inodes that the directory has had. A restore from a snapshot gives it another one.
        inodes: Vec<Ino>,
    },
}

impl Binding {
    pub(crate) fn to(directory: Option<Ino>) -> Self {
        directory.map_or(Self::Awaited, |ino| Self::Bound { inodes: vec![ino] })
    }

    /// Returns whether the grant works while `directory` is at its path.
    pub(crate) fn admits(&self, directory: Option<Ino>) -> bool {
        match self {
            Self::Awaited => directory.is_none(),
            Self::Bound { inodes } => directory.is_some_and(|ino| inodes.contains(&ino)),
        }
    }
}

/// A period in which the directory of a [`Binding`] was not at the granted path.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Gap {
    /// Its first revision.
    pub first: u64,
}

impl GapKey {
    /// Returns the first field for the grant that `holder` has on `path`.
    #[must_use]
    pub fn grant_of(path: &str, holder: &str) -> Vec<u8> {
        format!("{path}\0{holder}").into_bytes()
    }
}

/// The last use of a key for each kind of connection, the newest first.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct KeyUses(pub Vec<KeyUse>);

/// The groups of a person that had a grant at the last sign-in, sorted by name. There is no row if there were none.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Membership(pub Vec<String>);

/// The account that has the name of a console user.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AccountPin {
    /// The account.
    pub account: ProviderAccount,
    /// The revision at which the provider last refused the person, or an operator moved the pin; 0 if neither has happened.
    pub since: u64,
    /// Whether the provider has refused the person, and has not confirmed them again.
    pub is_refused: bool,
    /// The pin that the site of a guest has last sent through any mirror. Any difference from it is a change by this site.
    pub at_home: Option<SentPin>,
}

/// The tenure of whoever has a name now.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct StoredTenure {
    /// The tenure.
    pub tenure: Tenure,
    /// The revision at which it has begun at this site.
    pub since: u64,
}

/// The key that a session belongs to.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SessionOwner(pub Identity);

/// Something that counts for the confined key that has created it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Held {
    /// A session.
    Session(SessionId),
    /// The upload of a file, or a chunk pool.
    Upload(Ino),
}

/// The key that a [`Held`] counts for.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Charge(pub Identity);

/// The number of [`Charge`]s of a key. There is no row if it has none.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Holdings {
    /// Sessions that have not expired.
    pub sessions: u64,
    /// Uploads that have not ended.
    pub uploads: u64,
}

impl Holdings {
    /// Returns the count that includes `held`.
    pub(crate) fn count_of(&mut self, held: Held) -> &mut u64 {
        match held {
            Held::Session(_) => &mut self.sessions,
            Held::Upload(_) => &mut self.uploads,
        }
    }
}

/// The last path of an unlinked inode, which decides who may still use it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FormerPath(pub FsPath);

/// The number of the newest audit record of any key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct AuditCounter(pub u64);

/// The extent of one key's audit trail.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct AuditTrail {
    /// Identifies the trail in the keys of its records. It is the number of the first record that the trail ever had.
    pub id: u64,
    /// The state time of the oldest record that is kept.
    pub oldest_at: StateTime,
    /// The size of the records that are kept, in bytes.
    pub bytes: u64,
    /// The number of the newest record that was dropped; 0 if none was.
    pub dropped: u64,
    /// The wall-clock time of that record, in milliseconds since 1970.
    pub dropped_until_ms: i64,
}

/// An audit record. Its row's key contains its number and its trail.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredAudit {
    /// The state time of the change, which decides when the record is dropped.
    pub at: StateTime,
    /// The change.
    pub entry: AuditEntry,
}

/// The overwrites that were recorded lately, the oldest first.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Overwrites(pub Vec<Overwrite>);

/// Says that the audit trail has a record about a file and a writer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Overwrite {
    /// The file.
    pub file: Ino,
    /// The writer's key.
    pub key: Identity,
    /// The user that it has claimed to act for.
    pub user: Option<String>,
    /// The state time of the record.
    pub at: StateTime,
}
