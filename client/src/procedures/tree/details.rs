//! What an exact copy must know of an entry, beyond its kind and its length.

use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _};

use gabion_protocol::messages::master::{DeviceNumber, SpecialFile};

use super::metadata::{FileMetadata, Namespaces, SELINUX_LABEL};
use super::names;
use crate::Metadata;
use crate::procedures::transfer::exact_time;

/// Identifies an inode on one side of a transfer: its device, or 0 on the cluster, and its number.
pub(crate) type InodeId = (u64, u64);

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Details {
    pub(crate) metadata: FileMetadata,
    pub(crate) special: Option<SpecialFile>,
    pub(crate) inode: InodeId,
    /// Whether the inode has other names, which may lie outside the tree.
    pub(crate) has_other_names: bool,
    /// The first name of the same inode in the source, unless this is that name.
    pub(crate) first_name: Option<Box<str>>,
}

impl Details {
    pub(super) fn of_local(found: &std::fs::Metadata, metadata: FileMetadata) -> Self {
        let (major, minor) = (rustix::fs::major(found.rdev()), rustix::fs::minor(found.rdev()));
        let special = match found.file_type() {
            kind if kind.is_fifo() => Some(SpecialFile::Fifo),
            kind if kind.is_socket() => Some(SpecialFile::Socket),
            kind if kind.is_char_device() => Some(SpecialFile::CharacterDevice(DeviceNumber { major, minor })),
            kind if kind.is_block_device() => Some(SpecialFile::BlockDevice(DeviceNumber { major, minor })),
            _ => None,
        };
        Self {
            metadata,
            special,
            inode: (found.dev(), found.ino()),
            has_other_names: !found.is_dir() && found.nlink() > 1,
            first_name: None,
        }
    }

    /// Takes the attributes out of `found`, which must have been read with all of them and with its POSIX fields.
    pub(crate) fn of_remote(found: &mut Metadata, namespaces: Namespaces) -> Self {
        let (posix, entry) = (found.posix(), &found.entry);
        let mut attributes = std::mem::take(&mut found.attributes);
        let modified = match exact_time::known(entry.modified_ms, &attributes) {
            whole if whole == exact_time::cut_to_millis(whole) => {
                whole + i128::from(posix.map_or(0, |posix| posix.modified.nanos()))
            }
            exact => exact,
        };
        attributes
            .extended
            .retain(|(name, _)| namespaces.transfers(name) || name.starts_with(names::ATTRIBUTE_PREFIX));
        attributes.extended.shrink_to_fit();
        Self {
            metadata: FileMetadata {
                is_link: entry.target().is_some(),
                mode: entry.mode,
                modified,
                attributes,
            },
            special: posix.and_then(|posix| posix.special),
            inode: (0, entry.ino.0),
            has_other_names: !entry.is_directory() && posix.is_some_and(|posix| posix.links > 1),
            first_name: None,
        }
    }

    /// Returns the attributes of this target that `source` lacks, and that a transfer removes.
    pub(crate) fn surplus<'a>(&'a self, source: &'a Self) -> impl Iterator<Item = &'a str> {
        let wanted = &source.metadata.attributes.extended;
        let names = self.metadata.attributes.extended.iter().map(|(name, _)| name.as_str());
        names.filter(|name| {
            Namespaces::All.transfers(name) && *name != SELINUX_LABEL && wanted.iter().all(|(kept, _)| kept != name)
        })
    }

    /// Whether this target has all the metadata of `source`. `is_local` says on which side the target is.
    pub(crate) fn matches(&self, source: &Self, is_local: bool) -> bool {
        let (wanted, found) = (&source.metadata, &self.metadata);
        // A file on the cluster need not have an owner.
        let is_same = |wanted: &String, found: &String| wanted.is_empty() || wanted == found;
        let mut needed = wanted
            .attributes
            .extended
            .iter()
            .filter(|(name, _)| !is_local || Namespaces::All.transfers(name));
        wanted.modified == found.modified
            && (wanted.is_link || wanted.mode == found.mode)
            && is_same(&wanted.attributes.owner, &found.attributes.owner)
            && is_same(&wanted.attributes.group, &found.attributes.group)
            && needed.all(|attribute| found.attributes.extended.contains(attribute))
            && self.surplus(source).next().is_none()
    }
}
