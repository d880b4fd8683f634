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
}

/// An end without notes is written in version 1.
impl Value for Mirror {
    const VERSION: u8 = 2;

    fn encode(&self) -> Vec<u8> {
        match self.notes == MirrorNotes::default() {
            true => versioned(1, self),
            false => versioned(Self::VERSION, &(self, &self.notes)),
        }
    }

    fn decode(bytes: &[u8]) -> Result<Self, String> {
        match bytes.split_first() {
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
