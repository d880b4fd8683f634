//! What a mount needs beyond [`Metadata`] and [`Edit`]: link counts, special files and exact times.

use serde::{Deserialize, Serialize};

use super::time::FileTime;
use crate::ids::Ino;
use crate::messages::master::{ChangedRange, Edit, FileHandle, Metadata, RangeChanges};

/// A file that only the kernel gives a meaning to **[format]**. Clients that do not ask for a [`PosixStat`] see an empty file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum SpecialFile {
    /// A named pipe.
    Fifo,
    /// A Unix domain socket.
    Socket,
    /// A character device.
    CharacterDevice(DeviceNumber),
    /// A block device.
    BlockDevice(DeviceNumber),
}

/// The number of a device. Its parts are stored separately, because systems combine them in different ways.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeviceNumber {
    /// The driver.
    pub major: u32,
    /// The device among those of the driver.
    pub minor: u32,
}

/// The parts of `stat` that [`Metadata`] lacks or rounds **[format]**.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct PosixStat {
    /// The link count. A name in a removed directory counts until that directory is reclaimed. For a directory it is two more
    /// than the number of subdirectories, or 1 if that number is not known.
    pub links: u64,
    /// The kind of a special file.
    pub special: Option<SpecialFile>,
    /// The access time. It is stored when a file is created and when a program sets it, but reads never change it.
    pub accessed: FileTime,
    /// The modification time.
    pub modified: FileTime,
    /// The time of the last change of content, attributes or names.
    pub changed: FileTime,
}

/// An edit that is stamped with its sender's time instead of the leader's **[format]**.
///
/// A mutation changes one place. It may not create missing directories, commit an upload, or create a file from other files.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mutation {
    /// The change.
    pub edit: Edit,
    /// The times that go with it.
    pub times: MutationTimes,
}

/// The times of a [`Mutation`] **[format]**.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct MutationTimes {
    /// When the change was made, on the sender's clock. Files and directories get this time, so that all the times that one
    /// machine causes are in order. The trash and the audit trail keep using the leader's clock.
    pub now: FileTime,
    /// The modification time to set on what is at the place afterwards.
    pub modified: Option<FileTime>,
    /// The access time to set on what is at the place afterwards.
    pub accessed: Option<FileTime>,
}

/// The result of the last mutation of a command **[format]**. Its metadata has the attributes of
/// [`crate::messages::master::AttributeFilter::for_stat`].
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Mutated {
    /// What is at the place afterwards; `None` after a removal.
    pub entry: Option<Metadata>,
    /// The directories of the places that the edit names by a directory's inode and a single name, if the key may read them.
    pub directories: Vec<Metadata>,
    /// Whether the file that was removed or replaced has no path left, and is kept open as the edit asked.
    pub is_kept_open: bool,
    /// How many bytes [`crate::messages::master::EditAction::Share`] has shared.
    pub shared_bytes: u64,
    /// Whether the edit has created a file, and no directory above it has a quota. A mount then need not ask before it buffers a write.
    pub is_without_quota: bool,
}

/// A range of one file whose chunks another file is to share **[format]**.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SharedRange {
    /// The file that has the range. It may be in a snapshot, or be the target itself.
    pub source: FileHandle,
    /// The inode that the source must have, and its generation if the source is in a snapshot. A snapshot can be replaced by
    /// another one of the same name.
    pub expected: (Ino, Option<u32>),
    /// The offset of the range in the source.
    pub source_offset: u64,
    /// The offset that the range gets in the target.
    pub offset: u64,
    /// The length of the range. Less is shared if the source ends before, or if the range has more than
    /// [`crate::limits::BATCH_ROWS_MAX`] extents.
    pub length: u64,
}

/// A call of `fallocate` whose effect depends on the length of the file **[format]**.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Allocation {
    /// Extends the file with zeros, unless it is long enough already.
    Extend {
        /// The least length that the file has afterwards.
        length: u64,
    },
    /// Replaces a range with zeros, as far as it lies within the file.
    Punch {
        /// The offset of the first byte.
        start: u64,
        /// The offset after the last byte.
        end: u64,
    },
}

impl Allocation {
    /// Returns the write that has the same effect on a file of `file_length` bytes.
    #[must_use]
    pub fn as_write(self, file_length: u64) -> RangeChanges {
        let (start, end) = match self {
            Self::Extend { length } => (file_length, length),
            Self::Punch { start, end } => (start, end.min(file_length)),
        };
        let hole = (start < end).then(|| ChangedRange {
            offset: start,
            length: end - start,
            crc: None,
        });
        RangeChanges {
            lease: None,
            chunk: None,
            ranges: Vec::from_iter(hole),
            length: None,
        }
    }
}

/// Returns `mode` without the bits that a write or a change of owner clears: setuid, and setgid if the group may execute the file.
#[must_use]
pub fn without_privileges(mode: u32) -> u32 {
    match mode & 0o010 {
        0 => mode & !0o4000,
        _ => mode & !0o6000,
    }
}
