//! Unlinked inodes: those that can be restored, those that clients may still read, and how far one is reclaimed.

use gabion_protocol::ids::{Ino, StateTime};
use gabion_protocol::messages::master::{TrashCause, TrashLoss, TrashOrigin};
use gabion_protocol::path::FsPath;
use serde::{Deserialize, Serialize};

use super::{Attributes, Revision, TrashedNameKey, Value, decode_extended, encode_extended};

/// A removal that can be undone.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TrashRecord {
    /// The path that was removed.
    pub path: FsPath,
    /// The revision of the removal, or a higher number if a log entry has removed the path several times.
    pub removed: Revision,
    /// Time of the removal for people, in milliseconds since 1970.
    pub removed_ms: i64,
    /// State time until which it can be restored; then it is reclaimed.
    pub deadline: StateTime,
    /// How it came to the trash, from feature level 6 on.
    #[serde(skip)]
    pub origin: Option<TrashOrigin>,
}

impl TrashRecord {
    /// Returns the position of the log entry that has made the removal.
    pub(crate) fn revision(&self) -> u64 {
        self.origin.as_ref().map_or(self.removed.0, |origin| origin.revision)
    }

    /// Returns whether this is a copy of what `file` held before it was truncated or overwritten.
    pub(crate) fn is_content_of(&self, file: Ino) -> bool {
        self.origin.as_ref().is_some_and(|origin| {
            matches!(origin.cause, TrashCause::Truncated | TrashCause::Overwritten)
                && origin.original.is_some_and(|original| original.ino == file)
        })
    }
}

impl Value for TrashRecord {
    const VERSION: u8 = 2;

    fn encode(&self) -> Vec<u8> {
        encode_extended(self, self.origin.as_ref())
    }

    fn decode(bytes: &[u8]) -> Result<Self, String> {
        decode_extended(bytes, |kept, origin| Self {
            origin: Some(origin),
            ..kept
        })
    }
}

/// The entries of the trash whose paths end in one name.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct TrashedName {
    /// Their number.
    pub entries: u64,
    /// An upper bound for their [`TrashRecord::removed`].
    pub newest: Revision,
}

impl TrashedNameKey {
    /// Returns the key for `path`. An editor's backup, whose name ends in `~`, shares it with its file.
    #[must_use]
    pub fn of(path: &FsPath) -> Self {
        Self(path.name().unwrap_or_default().trim_end_matches('~').to_owned())
    }
}

/// What the trash has given up for lack of space, by directory. Losses that have expired may still be listed.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct TrashLosses(pub Vec<TrashLoss>);

/// When a key last did something that would let it get around the trash.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct TrashGuard {
    /// When it moved something from a place that it does not manage to one where it may delete permanently.
    pub moved: Option<StateTime>,
    /// When it restored something from a place that it does not manage.
    pub restored: Option<(StateTime, Revision)>,
}

/// The truncation of a file that is too large for one command to copy.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Truncation {
    /// The copy in the trash, while it is incomplete.
    pub unfinished_copy: Option<Ino>,
    /// The state time at which it counts as abandoned, unless another step follows.
    pub until: StateTime,
}

/// An inode that was removed from the path.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct TrashPath {
    /// The inode.
    pub ino: Ino,
}

/// A directory that was removed permanently while files from it were in the trash, or by a mount at feature level 5.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemovedDirectory {
    /// Its permission bits.
    pub mode: u32,
    /// Its owner, group and extended attributes.
    pub attributes: Attributes,
    /// The time of the removal, in milliseconds since 1970.
    pub removed_ms: i64,
    /// The time of its creation, or the modification time that a program has set since. Its entries do not change this.
    pub created_ms: i64,
    /// Its inode and that of its parent. Only feature level 6 records them, as version 2 of the value.
    #[serde(skip)]
    pub inodes: Option<(Ino, Ino)>,
}

impl Value for RemovedDirectory {
    const VERSION: u8 = 2;

    fn encode(&self) -> Vec<u8> {
        encode_extended(self, self.inodes)
    }

    fn decode(bytes: &[u8]) -> Result<Self, String> {
        decode_extended(bytes, |removed, inodes| Self {
            inodes: Some(inodes),
            ..removed
        })
    }
}

/// The state time at which the first [`RemovedDirectory`] expires. The row exists as long as one of those does.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct NextDirectoryExpiry(pub StateTime);

/// How far an inode is reclaimed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReclaimProgress {
    /// Key of the last entry or extent that was removed: none lies before it.
    pub last: Vec<u8>,
}

/// How much space is freed when the inode is reclaimed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Unlinked {
    /// Bytes of all replicas, approximately: chunks that other files share are not freed.
    pub bytes: u64,
}

/// How long an unlinked inode is kept for the clients that read it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Readers {
    /// State time until which it is kept, unless a client asks for it again.
    pub until: StateTime,
}

/// How long an unlinked file is kept for the client that has it open.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeptOpen {
    /// State time from which it is an unlinked file like any other, unless the client renews this.
    pub until: StateTime,
    /// The only [client](gabion_protocol::ids::SessionId::client) that may change the file, if one has claimed it.
    #[serde(skip)]
    pub claimed_by: Option<u32>,
}

impl Value for KeptOpen {
    const VERSION: u8 = 2;

    fn encode(&self) -> Vec<u8> {
        encode_extended(self, self.claimed_by)
    }

    fn decode(bytes: &[u8]) -> Result<Self, String> {
        decode_extended(bytes, |kept, client| Self {
            claimed_by: Some(client),
            ..kept
        })
    }
}
