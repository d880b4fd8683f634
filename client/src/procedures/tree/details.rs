//! What a transfer keeps of each entry, and the details that it must know for that.

use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _};

use gabion_protocol::messages::master::{Computed, DeviceNumber, SpecialFile};
use gabion_protocol::permissions::{ACL_ATTRIBUTES, WINDOWS_ACL};

use super::metadata::{FileMetadata, Namespaces, SELINUX_LABEL};
use super::names;
use crate::local::content_hash;
use crate::{AttributeFilter, Metadata};

/// The attribute in which releases up to 0.4.0 stored a modification time, as decimal nanoseconds since 1970 **[format]**. It counts
/// only while the inode has the same millisecond.
pub(crate) const EXACT_TIME: &str = "gabion.modified";
pub(crate) const NANOS_PER_MILLI: i128 = 1_000_000;

/// What a transfer keeps. Each choice includes the one before it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Keep {
    /// The content and the modification time of files. Listings have no [`Details`].
    Content,
    /// Modes, owners, groups, ACLs, exact times and `user.*` attributes, as `--preserve` asks for.
    Metadata,
    /// Hard links, special files, unusual names and all attributes, as `--archive` asks for.
    Everything,
}

impl Keep {
    /// Returns the choice that the options `preserve` and `archive` stand for.
    pub(crate) fn of(preserve: bool, archive: bool) -> Self {
        match (preserve, archive) {
            (_, true) => Self::Everything,
            (true, false) => Self::Metadata,
            (false, false) => Self::Content,
        }
    }

    /// Returns the attributes that are transferred, of those that are `accessible`.
    pub(super) fn namespaces(self, accessible: Namespaces) -> Namespaces {
        match self {
            Self::Everything => accessible,
            Self::Content | Self::Metadata => Namespaces::User,
        }
    }

    /// Returns what must be read with each entry of the cluster.
    pub(crate) fn filter(self) -> AttributeFilter {
        let fields: &[Computed] = match self {
            Self::Content => &[Computed::Bare],
            Self::Metadata | Self::Everything => &[Computed::Bare, Computed::Posix, Computed::Ordinary],
        };
        AttributeFilter::computed(fields, [content_hash::ATTRIBUTE, WINDOWS_ACL])
    }
}

/// Identifies an inode on one side of a transfer: its device, or 0 on the cluster, and its number.
pub(crate) type InodeId = (u64, u64);

/// What is known of an entry beyond its kind and its length.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Details {
    pub(crate) keep: Keep,
    /// The attributes that were read.
    pub(crate) namespaces: Namespaces,
    pub(crate) metadata: FileMetadata,
    pub(crate) special: Option<SpecialFile>,
    pub(crate) inode: InodeId,
    /// The change time of a local inode, in seconds and nanoseconds.
    pub(crate) changed: Option<(i64, i64)>,
    /// Whether the inode has other names, which may lie outside the tree.
    pub(crate) has_other_names: bool,
    /// Whether this is a directory above the key's grants, which shows no attributes except its ACLs.
    pub(crate) is_bare: bool,
    /// The first name of the same inode in the source, unless this is that name.
    pub(crate) first_name: Option<Box<str>>,
}

impl Details {
    pub(crate) fn of_local(
        found: &std::fs::Metadata,
        metadata: FileMetadata,
        keep: Keep,
        namespaces: Namespaces,
    ) -> Self {
        let (major, minor) = (rustix::fs::major(found.rdev()), rustix::fs::minor(found.rdev()));
        let special = match found.file_type() {
            kind if kind.is_fifo() => Some(SpecialFile::Fifo),
            kind if kind.is_socket() => Some(SpecialFile::Socket),
            kind if kind.is_char_device() => Some(SpecialFile::CharacterDevice(DeviceNumber { major, minor })),
            kind if kind.is_block_device() => Some(SpecialFile::BlockDevice(DeviceNumber { major, minor })),
            _ => None,
        };
        Self {
            keep,
            namespaces,
            metadata,
            special,
            inode: (found.dev(), found.ino()),
            changed: Some((found.ctime(), found.ctime_nsec())),
            has_other_names: !found.is_dir() && found.nlink() > 1,
            is_bare: false,
            first_name: None,
        }
    }

    /// Takes the attributes out of `found`, which must have been read with the [filter](Keep::filter) of `keep`.
    pub(crate) fn of_remote(found: &mut Metadata, keep: Keep) -> Self {
        let (posix, namespaces) = (found.posix, keep.namespaces(Namespaces::All));
        let nanos = posix.map_or(0, |posix| posix.modified.nanos());
        let modified = exact_time(found.entry.modified_ms, nanos, found.attribute(EXACT_TIME));
        let (entry, mut attributes) = (&found.entry, std::mem::take(&mut found.attributes));
        // Even if a Windows ACL is not transferred, it makes the copy private.
        attributes.extended.retain(|(name, _)| {
            namespaces.transfers(name) || name == WINDOWS_ACL || name.starts_with(names::ATTRIBUTE_PREFIX)
        });
        attributes.extended.shrink_to_fit();
        Self {
            keep,
            namespaces,
            metadata: FileMetadata {
                is_link: entry.target().is_some(),
                mode: entry.mode,
                modified,
                attributes,
            },
            special: posix.and_then(|posix| posix.special),
            inode: (0, entry.ino.0),
            changed: None,
            has_other_names: !entry.is_directory() && posix.is_some_and(|posix| posix.links > 1),
            is_bare: found.is_bare,
            first_name: None,
        }
    }

    /// Whether a target of this source loses its attribute `name`. `is_local` says on which side the target is. Only an exact copy
    /// removes local attributes other than ACLs, because they cannot be recovered.
    pub(crate) fn removes(&self, name: &str, is_local: bool) -> bool {
        let is_removable = match self.is_bare || is_local && self.keep != Keep::Everything {
            true => ACL_ATTRIBUTES.contains(&name),
            false => self.namespaces.transfers(name) && name != SELINUX_LABEL,
        };
        is_removable && self.metadata.attributes.extended.iter().all(|(kept, _)| kept != name)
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
            .filter(|(name, _)| !is_local || !name.starts_with(names::ATTRIBUTE_PREFIX));
        wanted.modified == found.modified
            && (wanted.is_link || wanted.mode == found.mode)
            && is_same(&wanted.attributes.owner, &found.attributes.owner)
            && is_same(&wanted.attributes.group, &found.attributes.group)
            && needed.all(|attribute| found.attributes.extended.contains(attribute))
            && !found
                .attributes
                .extended
                .iter()
                .any(|(name, _)| source.removes(name, is_local))
    }
}

/// Returns the modification time of an inode in nanoseconds since 1970. `attribute` is the value of its [`EXACT_TIME`].
fn exact_time(modified_ms: i64, nanos: u32, attribute: Option<&[u8]>) -> i128 {
    let (millis, nanos) = (i128::from(modified_ms), i128::from(nanos));
    let stored = attribute.and_then(|value| str::from_utf8(value).ok()?.parse::<i128>().ok());
    stored
        .filter(|exact| exact / NANOS_PER_MILLI == millis)
        .unwrap_or(millis * NANOS_PER_MILLI + nanos)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_old_attribute_counts_only_with_its_own_millisecond() {
        let attribute = Some("1123456789".as_bytes());
        assert_eq!(exact_time(1123, 0, attribute), 1_123_456_789);
        assert_eq!(exact_time(1124, 7, attribute), 1_124_000_007);
        assert_eq!(exact_time(1123, 7, Some("no number".as_bytes())), 1_123_000_007);
        assert_eq!(exact_time(-1, 0, Some("-1500001".as_bytes())), -1_500_001);
        assert_eq!(exact_time(-2, 499_999, None), -1_500_001);
    }
}
