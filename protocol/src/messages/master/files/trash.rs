//! The trash: removed files and directories that can be restored.

use serde::{Deserialize, Serialize};

use crate::access::s3::UPLOADS_DIRECTORY;
use crate::ids::{Ino, StateTime};
use crate::keys::Identity;
use crate::messages::master::{Entry, FileVersion};
use crate::path::FsPath;

/// Identifies one removal. A file that was removed, restored and removed again has the same inode, but another removal.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct TrashId {
    /// The inode of the removed file or directory, by which people name it.
    pub ino: Ino,
    /// The log position of the removal, or a higher number if a log entry has removed its path several times. It orders the
    /// removals of one path.
    pub removed: u64,
}

/// Names an entry of the trash.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum TrashRef {
    /// The entry with this inode.
    Ino(Ino),
    /// The entry that was removed last from this path.
    Path(FsPath),
    /// What was removed from this path, whether alone or together with a directory above it.
    Within {
        /// The path.
        path: FsPath,
        /// Chooses the first removal from this time on, in milliseconds since 1970. The default is the last removal.
        at_ms: Option<i64>,
    },
    /// One of the entries among which [`Self::Within`] chooses. Several removals can have the same time, so only this is exact.
    /// It needs feature level 6.
    Through {
        /// The path that the entry had.
        path: FsPath,
        /// The inode of the entry, or of a directory that holds it in the trash.
        ino: Ino,
    },
}

impl std::fmt::Display for TrashRef {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Ino(ino) => write!(f, "{ino}"),
            Self::Path(path) | Self::Within { path, .. } | Self::Through { path, .. } => write!(f, "{path}"),
        }
    }
}

/// A path from which a directory was removed that the trash remembers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DirectoryRemoval {
    /// The path that the directory had.
    pub path: FsPath,
    /// When it was created, in milliseconds since 1970.
    pub created_ms: i64,
    /// When it was removed, in milliseconds since 1970.
    pub removed_ms: i64,
}

/// Where removed files are kept, together with the permissions of their directories.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum KeptIn {
    /// The trash.
    Trash,
    /// The old versions of a versioned directory.
    Versions,
}

/// A file or a whole tree in the trash.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TrashEntry {
    /// The removal that put it there.
    pub id: TrashId,
    /// The path that it was removed from.
    pub path: FsPath,
    /// The removed file or directory.
    pub entry: Entry,
    /// Time of the removal, milliseconds since 1970 on the leader's wall clock; for people only.
    pub removed_ms: i64,
    /// State time at which it is permanently deleted.
    pub goes: StateTime,
    /// How it came to the trash; `None` if that happened before feature level 6.
    #[serde(skip)]
    pub origin: Option<TrashOrigin>,
}

/// Why something is in the trash **[format]**.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, derive_more::Display)]
#[display(rename_all = "lowercase")]
#[serde(rename_all = "kebab-case")]
pub enum TrashCause {
    /// It was removed. For an S3 key that ends in a slash, the entry is an empty copy of its directory.
    Removed,
    /// Something else has taken its name. For an S3 key that ends in a slash, the entry is an empty copy of its directory.
    Replaced,
    /// The file was truncated to nothing. The entry is a copy of its former content.
    Truncated,
    /// A key that may not empty the trash has restored something, and then overwritten this file in place. The entry is a copy of the
    /// file's former content.
    Overwritten,
    /// A restore has changed its permissions or attributes. The entry is a copy with the former ones, and that of a directory is empty.
    Changed,
    /// A restore has renamed it. The entry is such a copy too.
    Renamed,
}

/// How an entry came to the trash **[format]**.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TrashOrigin {
    /// The directory that held it. That one may have been renamed or removed since.
    pub directory: Ino,
    /// What happened to it.
    pub cause: TrashCause,
    /// The log position of the change, or of the beginning of a mirror's round.
    pub revision: u64,
    /// The key that made the change.
    pub key: Option<Identity>,
    /// The user that the client claimed to act for, as in the audit trail.
    pub user: Option<String>,
    /// The local user id that a mount has reported.
    pub uid: Option<u32>,
    /// Identifies the client that made the change, and in a mount also the program. For a gateway, it identifies the user. All entries of one `rm -r` have the same number.
    pub operation: u64,
    /// The file of which the entry is a copy, if that file lived on: it had other hard links, was open or was truncated.
    pub original: Option<FileVersion>,
    /// How long it had existed, in milliseconds. For a truncated file, this is the time since its last change.
    pub lived_ms: Option<u64>,
    /// The modification time that the directory had before.
    pub directory_modified: Option<super::time::FileTime>,
    /// Whether the round of a mirror made the change.
    pub is_mirrored: bool,
}

impl TrashOrigin {
    /// Returns whether the entry only records how its original was before a restore changed or renamed that.
    #[must_use]
    pub fn is_record(&self) -> bool {
        matches!(self.cause, TrashCause::Changed | TrashCause::Renamed)
    }
}

/// The local program on whose behalf a mount makes a change **[format]**.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Actor {
    /// Its user id.
    pub uid: u32,
    /// A number that identifies its process, or 0 if that is unknown.
    pub process: u32,
}

/// Entries that the masters have deleted before their time, because space was lacking **[format]**.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TrashLoss {
    /// The entries were removed from this directory or from below it.
    pub directory: FsPath,
    /// The number of entries.
    pub entries: u64,
    /// The bytes of their files.
    pub bytes: u64,
    /// When the first of them came to the trash, in milliseconds since 1970.
    pub first_removed_ms: i64,
    /// When the last of them came to the trash.
    pub last_removed_ms: i64,
    /// The state time at which the last of them would have expired. The loss is forgotten then.
    pub goes: StateTime,
}

/// The last entry of a page of the trash, after which the next page begins.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct TrashAfter {
    /// State time at which that entry is permanently deleted.
    pub goes: StateTime,
    /// The inode of that entry.
    pub ino: Ino,
}

/// Totals of the whole trash.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct TrashTotals {
    /// Number of removals; a whole tree is one.
    pub entries: u64,
    /// Number of files, those in trees included.
    pub files: u64,
    /// Number of directories, those in trees included.
    pub directories: u64,
    /// Bytes of the files.
    pub bytes: u64,
}

/// A page of the trash.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TrashPage {
    /// The entries, those that expire first in front.
    pub entries: Vec<TrashEntry>,
    /// Whether more entries follow the last.
    pub more: bool,
    /// State time of the answer: an entry expires after its `goes` less this.
    pub now: StateTime,
    /// How long an entry that is added at this time stays in the trash, milliseconds; 0 if the cluster has no trash.
    pub keep_ms: u64,
    /// Totals of the whole trash. Expired entries count until their reclaim begins.
    pub totals: TrashTotals,
    /// What was deleted for lack of space, as far as it concerns the listing.
    #[serde(skip)]
    pub given_up: Vec<TrashLoss>,
}

/// The number of hexadecimal digits in the id of a multipart upload.
const UPLOAD_ID_DIGITS: usize = 44;

/// Returns whether `path` is a multipart upload, a part of one, or a file that a gateway has staged beside them **[format]**. The trash
/// does not protect these.
#[must_use]
pub fn is_temporary(path: &FsPath) -> bool {
    let is_id = |name: &str| {
        let id = name.strip_prefix(".staged-").unwrap_or(name);
        id.len() == UPLOAD_ID_DIGITS && id.bytes().all(|digit| digit.is_ascii_hexdigit())
    };
    let below = path.names().skip_while(|name| *name != UPLOADS_DIRECTORY);
    below.take(3).any(is_id)
}
