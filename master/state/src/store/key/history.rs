//! Snapshots, their schedules, and the old values that they still see.

use gabion_protocol::ids::{ChunkId, Ino};
use gabion_protocol::messages::master::ScheduleRule;
use gabion_protocol::path::FsPath;
use serde::{Deserialize, Serialize};

use super::{
    Deadline, Extent, HistoryKey, Kind, Revision, Value, corrupt, decode_extended, decode_postcard, encode_extended,
    unknown_version, versioned,
};
use crate::store::rows::RowsError;

/// A snapshot.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Snapshot {
    /// The revision that it shows: everything as it was after the command of this log position.
    pub moment: Revision,
    /// Time of its creation for people, in milliseconds since 1970.
    pub created_ms: i64,
    /// Its expiry and its lock.
    #[serde(skip)]
    pub deadlines: SnapshotDeadlines,
}

/// The deadlines of a snapshot, from feature level 4 on.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct SnapshotDeadlines {
    /// When the masters remove the snapshot. Only a scheduled snapshot has this, and it never changes.
    pub expiry: Option<Deadline>,
    /// Until when nobody can remove the snapshot.
    pub lock: Option<Deadline>,
}

/// A snapshot without deadlines is written in version 1.
impl Value for Snapshot {
    const VERSION: u8 = 2;

    fn encode(&self) -> Vec<u8> {
        encode_extended(
            self,
            (self.deadlines != SnapshotDeadlines::default()).then_some(self.deadlines),
        )
    }

    fn decode(bytes: &[u8]) -> Result<Self, String> {
        decode_extended(bytes, |snapshot, deadlines| Self { deadlines, ..snapshot })
    }
}

/// The schedule of a directory.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Schedule {
    /// The rules, each with the beginning of its next period.
    pub rules: Vec<(ScheduleRule, Deadline)>,
    /// The last paths at which the directory was seen, from feature level 5 on.
    #[serde(skip)]
    pub paths: Vec<FsPath>,
}

/// A schedule without paths is written in version 1.
impl Value for Schedule {
    const VERSION: u8 = 2;

    fn encode(&self) -> Vec<u8> {
        encode_extended(self, (!self.paths.is_empty()).then_some(&self.paths))
    }

    fn decode(bytes: &[u8]) -> Result<Self, String> {
        decode_extended(bytes, |schedule, paths| Self { paths, ..schedule })
    }
}

/// A value that was valid from the revision `since` until that in its key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OldValue {
    /// The revision at which the value was set.
    pub since: Revision,
    /// The value's bytes as they were stored in the live row.
    pub value: Vec<u8>,
}

impl HistoryKey {
    /// Returns the beginning of the keys of all old extents.
    pub(crate) fn extents() -> Vec<u8> {
        vec![Kind::History as u8, Kind::Extent as u8]
    }
}

impl OldValue {
    /// Returns the chunk to which this old value of the row `key` keeps a reference, if it is an extent.
    pub(crate) fn chunk(&self, key: &[u8]) -> Result<Option<ChunkId>, RowsError> {
        let extent = (Kind::of(key) == Some(Kind::Extent)).then(|| Extent::decode(&self.value));
        let extent = extent.transpose().map_err(|why| corrupt(key, why))?;
        Ok(extent.map(|extent| extent.chunk))
    }
}

/// A snapshot reference, or *pin*: keeps all values that were below a directory at a revision.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct SnapshotRef {
    /// The revision: everything is kept as it was after the command of this log position.
    pub moment: Revision,
    /// The directory.
    pub root: Ino,
}

/// What every command must know about the pins. There is no row if there are none.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum SnapshotRefs {
    /// All pins, the oldest first. This form lasts until a pin is added or removed at feature level 4.
    Listed(Vec<SnapshotRef>),
    /// A summary of the pins, which are stored in [`DirectoryPins`].
    Indexed(PinSummary),
}

impl Value for SnapshotRefs {
    const VERSION: u8 = 2;

    fn encode(&self) -> Vec<u8> {
        match self {
            Self::Listed(pins) => versioned(1, pins),
            Self::Indexed(summary) => versioned(Self::VERSION, summary),
        }
    }

    fn decode(bytes: &[u8]) -> Result<Self, String> {
        match bytes.split_first() {
            Some((2, rest)) => decode_postcard(rest).map(Self::Indexed),
            Some((1, rest)) => decode_postcard(rest).map(Self::Listed),
            _ => Err(unknown_version(bytes)),
        }
    }
}

/// A summary of all pins, whose size does not depend on their number.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct PinSummary {
    /// The number of pins that belong to scheduled snapshots.
    pub scheduled: u32,
    /// The number of other pins.
    pub requested: u32,
    /// No pin is newer than this revision.
    pub newest: Revision,
    /// All changes after this revision are counted in [`super::Total::changes`].
    pub tracked_since: Revision,
}

/// The pinned revisions of one directory, the oldest first. A revision occurs once for each pin.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct DirectoryPins(pub Vec<Revision>);

/// The revision at which a pin was last removed. The row exists until the leader has scanned all history since then.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct PruneRequest(pub Revision);

/// A record in the journal of a large directory.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangedName {
    /// The number of changes that the directory had counted before this one.
    pub number: u64,
    /// The name of the entry.
    pub name: String,
}
