//! Decides how well a disk suits a chunk.

use gabion_protocol::StorageClass;
use gabion_protocol::limits::SMALL_CHUNK_BYTES;

use crate::storage::disks::disk::Disk;

/// How well a disk suits a chunk, from worst to best.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::storage) enum Fit {
    /// The chunk would take some of the disk's margin, if it fits at all.
    LastResort,
    OtherClass,
    WantedClass,
}

impl Disk {
    /// Returns the class of the disk. If that is unknown, it counts as a hard disk.
    pub(crate) fn class(&self) -> StorageClass {
        self.known_class.unwrap_or_default()
    }

    /// Returns how many bytes chunks of `length` may still take.
    pub(super) fn room_for(&self, length: u64) -> u64 {
        let space = self.space.last();
        self.usable(space)
            .saturating_sub(self.class().margin(space.total, length))
    }

    /// Returns how well the disk suits a chunk of at most `length` bytes whose file wants `class`.
    pub(in crate::storage) fn fit(&self, class: StorageClass, length: u64) -> Fit {
        // Open chunks stay within their own margin, so small chunks need not make way for them.
        let promised = if length > SMALL_CHUNK_BYTES {
            self.promises.bytes()
        } else {
            0
        };
        if self.room_for(length) < length.saturating_add(promised) {
            Fit::LastResort
        } else if self.class() == class.for_length(length) {
            Fit::WantedClass
        } else {
            Fit::OtherClass
        }
    }
}
