//! Totals of directories.

use gabion_protocol::messages::master::FileTime;
use serde::{Deserialize, Serialize};

use super::{Revision, Value, decode_postcard, versioned};
use crate::migrate::old_rows;

/// Sums over everything below a directory, without the directory itself.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Total {
    /// Number of files and symlinks.
    pub files: u64,
    /// Number of directories.
    pub directories: u64,
    /// Bytes of the files and of the symlinks' targets.
    pub bytes: u64,
    /// Bytes that writes in progress reserve against quotas; 0 as long as there are no quotas.
    pub reserved: u64,
    /// Upper bound for the number of names in the deepest path below. It only grows, until the directory is empty.
    pub deepest: u16,
    /// Upper bound for the bytes of the longest path below, each name with its slash. It only grows, as `deepest` does.
    pub longest: u16,
    /// The revision at which the total was set, if there were snapshots then.
    pub since: Revision,
    /// Number of files and directories that writes in progress reserve against quotas.
    pub reserved_entries: u64,
    /// When the directory last gained or lost an entry, in milliseconds since 1970, unless its modification time was set
    /// since. It is here and not in the inode, because such a command writes this row anyway.
    #[serde(skip)]
    pub modified_ms: Option<i64>,
    /// The nanoseconds that `modified_ms` leaves out.
    #[serde(skip)]
    pub modified_nanos: u32,
    /// Number of direct subdirectories, if there are any and they were counted from the first one on. Counting began with
    /// feature level 3. Read it with [`Self::subdirectories`].
    #[serde(skip)]
    pub counted_subdirectories: Option<u64>,
    /// Counts the changes below the directory while the cluster has snapshots.
    #[serde(skip)]
    pub changes: ChangeCount,
}

/// How often the entries of a directory have changed. See `state::history::tracking`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct ChangeCount {
    /// The number of all counted changes.
    pub all: u64,
    /// The number of changes after `snapshot`.
    pub recent: u64,
    /// The revision of the cluster's newest snapshot at the time of the last change.
    pub snapshot: Revision,
}

impl Total {
    /// Returns when the directory last gained or lost an entry, unless its modification time was set since.
    #[must_use]
    pub fn modified(&self) -> Option<FileTime> {
        self.modified_ms.map(|ms| FileTime::new(ms, self.modified_nanos))
    }

    /// Sets or clears the time that [`Self::modified`] returns.
    pub fn set_modified(&mut self, time: Option<FileTime>) {
        (self.modified_ms, self.modified_nanos) = (time.map(FileTime::ms), time.map_or(0, FileTime::nanos));
    }

    /// Returns the number of direct subdirectories, if it is known.
    #[must_use]
    pub fn subdirectories(&self) -> Option<u64> {
        (self.directories == 0).then_some(0).or(self.counted_subdirectories)
    }
}

impl Value for Total {
    const VERSION: u8 = 6;

    fn encode(&self) -> Vec<u8> {
        let fields = (self, self.modified(), self.counted_subdirectories, self.changes);
        versioned(Self::VERSION, &fields)
    }

    fn encode_before_upgrade(&self) -> Vec<u8> {
        old_rows::encode_total(self)
    }

    fn decode(bytes: &[u8]) -> Result<Self, String> {
        let Some((&Self::VERSION, rest)) = bytes.split_first() else {
            return old_rows::decode_total(bytes);
        };
        let (mut total, modified, counted, changes): (Self, _, _, _) = decode_postcard(rest)?;
        total.set_modified(modified);
        (total.counted_subdirectories, total.changes) = (counted, changes);
        Ok(total)
    }
}
