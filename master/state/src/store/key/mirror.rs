//! The ends of mirrors.

use std::collections::BTreeSet;
use std::ops::Range;

use gabion_protocol::ids::Ino;
use gabion_protocol::messages::master::mirrors::{Displacement, MirrorState};
use gabion_protocol::path::FsPath;
use serde::{Deserialize, Serialize};

use super::{Deadline, Value, decode_postcard, unknown_version, versioned};

/// One end of a mirror.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mirror {
    /// The part that clients see.
    pub state: MirrorState,
    /// The inode numbers that the writer may still give to new files, in ascending order.
    pub reserved: Vec<Range<u64>>,
    /// The directory, and the name in it, after which the deletion of displaced entries continues.
    pub swept: Option<(Ino, String)>,
    /// The fields that are set from feature level 5 on.
    #[serde(skip)]
    pub notes: MirrorNotes,
    /// The work that the current round has put off. It is set from feature level 6 on.
    #[serde(skip)]
    pub pending: PendingWork,
    /// The paths that have left the notes, but at which grants wait for the directory. It is set from feature level 6 on.
    #[serde(skip)]
    pub granted_paths: BTreeSet<FsPath>,
}

impl Mirror {
    /// Returns all paths of the directory that the end remembers.
    pub(crate) fn known_paths(&self) -> Vec<FsPath> {
        Vec::from_iter(self.notes.paths.iter().chain(&self.granted_paths).cloned())
    }
}

/// An end is written in the first version that has all its fields.
impl Value for Mirror {
    const VERSION: u8 = 3;

    fn encode(&self) -> Vec<u8> {
        match self.notes == MirrorNotes::default() {
            _ if self.pending != PendingWork::default() || !self.granted_paths.is_empty() => {
                versioned(Self::VERSION, &(self, &self.notes, &self.pending, &self.granted_paths))
            }
            true => versioned(1, self),
            false => versioned(2, &(self, &self.notes)),
        }
    }

    fn decode(bytes: &[u8]) -> Result<Self, String> {
        match bytes.split_first() {
            Some((3, rest)) => decode_postcard(rest).map(|(mirror, notes, pending, granted_paths)| Self {
                notes,
                pending,
                granted_paths,
                ..mirror
            }),
            Some((2, rest)) => decode_postcard(rest).map(|(mirror, notes)| Self { notes, ..mirror }),
            Some((1, rest)) => decode_postcard(rest),
            _ => Err(unknown_version(bytes)),
        }
    }
}

/// What an end stores from feature level 5 on.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct MirrorNotes {
    /// The error of the last round, if it has failed.
    pub error: Option<String>,
    /// Whether a process has found both ends writable.
    pub are_both_writable: bool,
    /// Set if the other end's directory was displaced during the last round.
    pub peer_displacement: Option<Displacement>,
    /// The last paths at which the directory was seen.
    pub paths: Vec<FsPath>,
    /// The client key that needs only `read` to copy from this end.
    pub allowed_key: Option<String>,
    /// The rescue of the retained versions that the current round has harmed.
    pub rescue: Rescue,
}

/// The work that a round has put off. See `mirrors::pending`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct PendingWork {
    /// The closed inodes, in ascending order of their depths.
    pub closed: Vec<ClosedInode>,
    /// A file that wants more replicas, and the offset from which its chunks do not know that yet.
    pub raising: Option<(Ino, u64)>,
    /// The directories whose quotas must hold before the round ends. See `mirrors::quota`.
    pub overdrawn: BTreeSet<Ino>,
}

/// An inode that stays private until the round has passed it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClosedInode {
    /// The inode.
    pub ino: Ino,
    /// The number of names in its path from the mirror's directory, or 0 if it stays closed until the round ends.
    pub depth: u32,
    /// The mode that it gets then.
    pub mode: u32,
}

/// The progress of a rescue. See `mirrors::rescue`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Rescue {
    /// No harmed version is retained beyond this deadline.
    pub harmed_until: Option<Deadline>,
    /// The directory with the copies so far, and the end of their longest retention.
    pub copies: Option<(Ino, Deadline)>,
}

/// The progress of one task of a rescue.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct RescueTask {
    /// The name after which a search continues.
    pub after: String,
    /// An unfinished copy, and the offset at which it continues.
    pub copy: Option<(Ino, u64)>,
}

impl RescueTask {
    /// Searches a directory for versions that have lost their protection. Searches sort first, so no version is copied twice.
    pub const SEARCH: u8 = 0;
    /// Copies a version.
    pub const COPY: u8 = 1;
}

/// The directories that mirrors keep read-only. There is no row without any.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct ReadOnlyTrees(pub BTreeSet<Ino>);
