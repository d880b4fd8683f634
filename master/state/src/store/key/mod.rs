//! The key space of the state **[format]**: [`table`] declares each kind of row, with its number, its key and the type
//! of its value. A new row is one entry there.
//!
//! A key is its kind's number, then its fields ([`Field`]), so that byte order is meaning: all rows of a directory, of
//! a file, of a chunkserver lie together and in order. A value is a version byte and a postcard struct; a changed
//! struct is a new version. First bytes below 1 belong to the Raft adaptor.
//!
//! The chunk row is the only truth about replicas. The indexes by chunkserver and by need are written together with it,
//! in one function (`state::chunks::store`), and [`crate::check`] compares them.

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::rows::{Row, RowKey, Rows, RowsError};

mod access;
mod attributes;
mod chunk;
mod compaction;
mod copy;
mod deadline;
mod erasure;
mod extent;
mod field;
mod health;
mod history;
mod inode;
mod locks;
mod meta;
mod mirror;
mod public_links;
mod quota;
mod recovery;
mod replica;
mod roots;
mod s3_keys;
mod server;
mod session;
mod settings;
mod table;
mod takeover;
mod total;
mod trail;
mod trash;
mod upload;
mod versions;

pub use access::{
    AccessPolicy, AccountPin, AuditCounter, AuditTrail, Binding, Charge, FormerPath, Gap, GrantedPath, Held, Holdings,
    KeyRestriction, KeyUses, Membership, Overwrite, Overwrites, SessionOwner, StoredAudit, StoredTenure, Suspension,
};
pub use attributes::Attributes;
pub use chunk::{Chunk, Phase, Replica, ReplicaState};
pub use compaction::{Compaction, Fragmented, Gathered, InputExtent};
pub use copy::{CopiedLink, FileCopy, Frame, PartFile, TreeCopy};
pub use deadline::{Deadline, Now};
pub use erasure::{ChunkRole, ErasurePolicy, Stripe, StripeState};
pub use extent::Extent;
pub use field::Field;
pub use gabion_protocol::StoragePolicy;
pub use gabion_protocol::messages::master::{Author, StoredS3Key};
pub use health::{EventCount, HealthLog, Mute, OpenFinding, StoredEvent, UsageHistory};
pub use history::{
    ChangedName, DirectoryPins, OldValue, PinSummary, PruneRequest, Schedule, Snapshot, SnapshotDeadlines, SnapshotRef,
    SnapshotRefs,
};
pub use inode::{Body, Content, Dentry, INO_FIRST, Inode, Parent, PosixFields, Upload};
pub use locks::{
    Backlog, Delegation, InitialLockScope, LockGrant, LockHolder, SessionHolder, Subscriber, WriteBackState,
};
pub use meta::*;
pub use mirror::{ClosedInode, Mirror, MirrorNotes, PendingWork, ReadOnlyTrees, Rescue, RescueTask};
pub use public_links::StoredLink;
pub use quota::{CreditedFile, LinkCredit, Quota, Recount, Reservation};
pub use recovery::{LastBackup, Restore, TokenTimeline};
pub use replica::{Damage, Excess, Move, ReplicaEntry, Unknown, UnknownStats, Wanting};
pub use roots::{OldestRoot, ServerRoot};
pub use s3_keys::{S3Bucket, S3Path, S3Root};
pub use server::{Condition, Named, Server};
pub use session::{Answered, Session};
pub use settings::{FileDefaults, OperatorSettings, RetentionLimit};
pub use table::*;
pub use takeover::{Reductions, Rehearsal, Replaced, Taken, Takeover};
pub use total::{ChangeCount, Total};
pub use trail::{Absence, Departure, FormerPlace, Holders, LastHolder, LastPlace, LastState, Trail};
pub use trash::{
    KeptOpen, NextDirectoryExpiry, Readers, ReclaimProgress, RemovedDirectory, TrashGuard, TrashLosses, TrashPath,
    TrashRecord, TrashedName, Truncation, Unlinked,
};
pub use upload::{Resumable, UploadTarget, WriteLease};
pub use versions::{Version, VersionExpiry, VersionRole, VersionedTree};

/// The typed key of a row.
pub trait Key: Sized {
    /// The kind of the row.
    const KIND: Kind;
    /// The beginning of the keys of all rows of the kind.
    const ALL: &'static [u8] = &[Self::KIND as u8];
    /// The type of the key's first field.
    type First: Field;
    /// The type of the row's value.
    type Value: Value;

    /// Appends the fields after the kind to `out`.
    fn write(&self, out: &mut RowKey);

    /// Reads the fields after the kind from the beginning of `rest`; `None` if they are malformed.
    fn read(rest: &mut &[u8]) -> Option<Self>;

    /// Returns the beginning of the keys of all rows of the kind whose first field is `first`.
    #[must_use]
    fn prefix(first: Self::First) -> Vec<u8> {
        let mut prefix = RowKey::new(Self::ALL);
        first.write(&mut prefix);
        prefix.to_vec()
    }

    /// Returns the key's bytes.
    #[must_use]
    fn encode(&self) -> Vec<u8> {
        self.row_key().to_vec()
    }

    /// Returns the key's bytes in the form in which rows are looked up.
    #[must_use]
    fn row_key(&self) -> RowKey {
        let mut out = RowKey::new(Self::ALL);
        self.write(&mut out);
        out
    }

    /// Decodes a key; `None` if the bytes are not exactly one key of this kind.
    #[must_use]
    fn decode(key: &[u8]) -> Option<Self> {
        let mut rest = key.strip_prefix(Self::ALL)?;
        let decoded = Self::read(&mut rest)?;
        rest.is_empty().then_some(decoded)
    }
}

/// The value of a row: a version byte, then postcard.
pub trait Value: Serialize + DeserializeOwned {
    /// The version that this program writes.
    const VERSION: u8 = 1;

    /// Returns the value's bytes.
    ///
    /// # Panics
    /// Never: values hold only types that postcard can write.
    #[must_use]
    fn encode(&self) -> Vec<u8> {
        versioned(Self::VERSION, self)
    }

    /// Returns the bytes that the previous release writes. All masters must store the same bytes until the upgrade is finished.
    #[must_use]
    fn encode_before_upgrade(&self) -> Vec<u8> {
        self.encode()
    }

    /// Decodes a value.
    ///
    /// # Errors
    /// A text that says which version or field does not fit.
    fn decode(bytes: &[u8]) -> Result<Self, String> {
        match bytes.split_first() {
            Some((version, rest)) if *version == Self::VERSION => decode_postcard(rest),
            _ => Err(unknown_version(bytes)),
        }
    }
}

/// Decodes what follows the version byte of a value.
pub(crate) fn decode_postcard<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, String> {
    gabion_protocol::messages::decode(bytes).map_err(|error| error.to_string())
}

/// Returns why a value does not decode that begins with no known version.
pub(crate) fn unknown_version(value: &[u8]) -> String {
    match value.first() {
        Some(version) => format!("unknown version {version}"),
        None => "it is empty".to_owned(),
    }
}

/// The empty value of rows whose key holds all there is to know.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyOnly;

impl Value for KeyOnly {}

/// A revision: the log position at which a value was set. It orders values against snapshots.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Revision(pub u64);

impl Revision {
    /// A revision that the log never reaches.
    pub const MAX: Self = Self(u64::MAX);
}

/// A value that snapshots see: it holds the revision at which it was set.
pub trait Versioned: Value {
    /// Returns the revision at which the value was set.
    fn since(&self) -> Revision;

    /// Sets the revision at which the value was set.
    fn set_since(&mut self, since: Revision);
}

macro_rules! versioned_values {
    ($($value:ty),*) => {
        $(impl Versioned for $value {
            fn since(&self) -> Revision {
                self.since
            }

            fn set_since(&mut self, since: Revision) {
                self.since = since;
            }
        })*
    };
}

versioned_values!(Inode, Dentry, Extent, Total, Attributes);

/// Capacity that most values need: it avoids a second allocation.
const VALUE_BYTES: usize = 128;

/// Returns the version byte followed by `value` in postcard.
pub(crate) fn versioned<T: Serialize + ?Sized>(version: u8, value: &T) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(VALUE_BYTES);
    bytes.push(version);
    gabion_protocol::messages::encode_onto(bytes, value)
}

/// Returns whether the key of any row begins with `prefix`.
pub(crate) fn any(rows: &dyn Rows, prefix: &[u8]) -> Result<bool, RowsError> {
    Ok(!rows.scan(prefix, &prefix_end(prefix), 1)?.is_empty())
}

/// Encodes `value` alone as version 1, or with its `extension` as version 2.
fn encode_extended(value: &impl Serialize, extension: Option<impl Serialize>) -> Vec<u8> {
    match extension {
        Some(extension) => versioned(2, &(value, extension)),
        None => versioned(1, value),
    }
}

/// Decodes what [`encode_extended`] has written. `extend` puts the extension into the value.
fn decode_extended<V: Value, E: DeserializeOwned>(bytes: &[u8], extend: fn(V, E) -> V) -> Result<V, String> {
    match bytes.split_first() {
        Some((2, rest)) => decode_postcard(rest).map(|(value, extension)| extend(value, extension)),
        Some((1, rest)) => decode_postcard(rest),
        _ => Err(unknown_version(bytes)),
    }
}

/// Returns the first possible key after all keys that begin with `prefix`: the end of a scan.
#[must_use]
pub fn prefix_end(prefix: &[u8]) -> Vec<u8> {
    let mut end = prefix.to_vec();
    while let Some(last) = end.pop() {
        if last < u8::MAX {
            end.push(last + 1);
            return end;
        }
    }
    // Only a prefix of 0xff bytes gets here, and no kind has that number.
    vec![u8::MAX; prefix.len() + 1]
}

/// Returns the typed value under `key`, or `None` if there is no row.
///
/// # Errors
/// [`RowsError`] if the store fails or the row does not decode.
pub fn get<K: Key>(rows: &dyn Rows, key: &K) -> Result<Option<K::Value>, RowsError> {
    let (key, mut decoded) = (key.row_key(), None);
    rows.lend(&key, &mut |value| decoded = Some(K::Value::decode(value)))?;
    decoded.transpose().map_err(|why| corrupt(&key, why))
}

/// Returns the first fields of the value under `key`, without the cost of decoding the others. All its versions must begin with them.
fn first_fields<T: DeserializeOwned>(rows: &dyn Rows, key: &impl Key) -> Result<Option<T>, RowsError> {
    let (key, mut decoded) = (key.row_key(), None);
    rows.lend(&key, &mut |value| {
        decoded = Some(postcard::take_from_bytes::<(u8, T)>(value).map(|((_version, fields), _)| fields));
    })?;
    decoded.transpose().map_err(|error| corrupt(&key, error.to_string()))
}

/// Returns the typed value under `key`, which must exist because other rows refer to it.
///
/// # Errors
/// [`RowsError`] if the store fails, or the row is missing or does not decode.
pub fn require<K: Key>(rows: &dyn Rows, key: &K) -> Result<K::Value, RowsError> {
    get(rows, key)?.ok_or_else(|| corrupt(&key.encode(), "it is missing"))
}

/// Returns at most `limit` typed rows with `from <= key < to`.
///
/// # Errors
/// [`RowsError`] if the store fails or a row does not decode.
pub fn scan<K: Key>(rows: &dyn Rows, from: &[u8], to: &[u8], limit: usize) -> Result<Vec<(K, K::Value)>, RowsError> {
    let found = rows.scan(from, to, limit)?;
    // Collecting results would grow the vector step by step, and some values are large.
    let mut decoded = Vec::with_capacity(found.len());
    for row in found {
        decoded.push(typed(row)?);
    }
    Ok(decoded)
}

/// Returns at most `limit` typed rows whose key begins with `prefix`.
///
/// # Errors
/// [`RowsError`] if the store fails or a row does not decode.
pub fn scan_prefix<K: Key>(rows: &dyn Rows, prefix: &[u8], limit: usize) -> Result<Vec<(K, K::Value)>, RowsError> {
    scan_after(rows, prefix, None, limit)
}

/// Returns at most `limit` typed rows whose key begins with `prefix`: those after `after`, or from the first one on if
/// that is `None`.
///
/// # Errors
/// [`RowsError`] if the store fails or a row does not decode.
pub fn scan_after<K: Key>(
    rows: &dyn Rows,
    prefix: &[u8],
    after: Option<&K>,
    limit: usize,
) -> Result<Vec<(K, K::Value)>, RowsError> {
    let from = after.map(self::after).unwrap_or_default();
    scan(rows, prefix.max(&from), &prefix_end(prefix), limit)
}

/// Cuts `page`, which was read with one item more than `limit`, to that length. Returns whether there are more.
pub(crate) fn cut<T>(page: &mut Vec<T>, limit: usize) -> bool {
    let more = page.len() > limit;
    page.truncate(limit);
    more
}

fn typed<K: Key>((key, value): Row) -> Result<(K, K::Value), RowsError> {
    let decoded = decode(&key)?;
    let value = K::Value::decode(&value).map_err(|why| corrupt(&key, why))?;
    Ok((decoded, value))
}

/// Returns the first possible key after `key`: the beginning of a scan that continues there.
pub(crate) fn after<K: Key>(key: &K) -> Vec<u8> {
    let mut from = key.encode();
    from.push(0);
    from
}

/// Decodes a key that was read from the store; a malformed one means that the state is damaged.
pub(crate) fn decode<K: Key>(key: &[u8]) -> Result<K, RowsError> {
    K::decode(key).ok_or_else(|| corrupt(key, "its key is malformed"))
}

/// Returns the error for a damaged row, with its key in hexadecimal.
pub fn corrupt(key: &[u8], why: impl Into<String>) -> RowsError {
    let (key, why) = (gabion_protocol::keys::hex(key), why.into());
    RowsError::Corrupt { key, why }
}

#[cfg(test)]
mod tests;
