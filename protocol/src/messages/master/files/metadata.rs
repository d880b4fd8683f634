//! All that the masters know about a file, directory or symlink, as one answer: what a mount or a gateway needs.

use serde::{Deserialize, Serialize};

use crate::ids::{Ino, SessionId};
use crate::messages::master::{Attributes, Entry, FileVersion};
use crate::path::FsPath;

/// An [`Entry`] with its version, its times, its directory and its attributes, all of one moment.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Metadata {
    /// The entry. Here the modification time of a directory follows the creates, removes and renames in it.
    pub entry: Entry,
    /// Counts the changes of a file's content, from 0 on. Attributes, renames and compaction do not count. From feature
    /// level 3 on the count wraps around to 1, so compare generations only for equality. Below that level it stops at its
    /// maximum.
    pub generation: u32,
    /// Time of the last change of content, attributes or name, milliseconds since 1970. It comes from the leader's wall
    /// clock, which may go back: versions say what is newer, times never do.
    pub changed_ms: i64,
    /// The directory that holds it; `None` for the root and for what was removed.
    pub parent: Option<Ino>,
    /// Owner and group, and the extended attributes that were asked for. Answers to commands have none of the latter,
    /// because they are stored for retries.
    pub attributes: Attributes,
}

impl Metadata {
    /// Returns the version of the content.
    #[must_use]
    pub fn version(&self) -> FileVersion {
        FileVersion {
            ino: self.entry.ino,
            generation: self.generation,
        }
    }

    /// Returns the value of an extended attribute, if it exists and was asked for.
    #[must_use]
    pub fn attribute(&self, name: &str) -> Option<&[u8]> {
        let found = self.attributes.extended.iter().find(|(other, _)| other == name);
        found.map(|(_, value)| value.as_slice())
    }
}

/// How long an entry has had its path and its content. It is measured in state time, so no client and no wrong clock can increase it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Age {
    /// The milliseconds since the entry was written, or since it or a directory above it got its name.
    pub ms: Option<u64>,
    /// Whether the entry itself is included. It is not if it predates feature level 6.
    pub is_complete: bool,
}

/// Why a directory exists. This decides whether an object store may remove it once it is empty.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub enum DirectoryUse {
    /// It was created only to hold something else.
    #[default]
    Implicit,
    /// Somebody has created or moved the directory itself.
    Explicit,
    /// It has a storage policy, a snapshot schedule, versioning or a user's attributes.
    Configured,
}

/// A page of a directory. It is shorter than asked for if the attributes fill a message.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MetadataPage {
    /// Entries in name order.
    pub entries: Vec<Metadata>,
    /// Whether more entries follow the last.
    pub more: bool,
}

/// The extended attributes that an answer shall have.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub enum AttributeFilter {
    /// None of them.
    #[default]
    None,
    /// Those with these names, at most [`crate::limits::ATTRIBUTE_NAMES_MAX`].
    Named(Vec<String>),
    /// All of them.
    All,
}

/// A query that is answered with [`Metadata`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MetadataQuery {
    /// The inode at which the path begins.
    pub base: Ino,
    /// The path. `/` is the base itself, which is found in the trash too, and while it is kept open.
    pub path: FsPath,
    /// The extended attributes to return.
    pub filter: AttributeFilter,
    /// As [`crate::messages::master::ChangeOptions::no_symlinks`].
    pub no_symlinks: bool,
    /// What to read there.
    pub read: MetadataRead,
}

/// What a [`MetadataQuery`] reads. The order is the format: append only.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum MetadataRead {
    /// What is at the path; a symlink at its end is not followed. Answer: `Response::Metadata`.
    Stat,
    /// A page of the directory. Answer: `Response::MetadataPage`.
    List {
        /// The name after which the page begins; from the first if `None`.
        after: Option<String>,
        /// The most entries to return; [`crate::limits::LIST_PAGE_MAX`] at most.
        limit: u32,
    },
    /// The file and its first extents. Answer: `Response::Opened`.
    Open {
        /// The client's session, for which the tokens to read are signed.
        session: SessionId,
    },
    /// What is at each name of the path, as [`Self::Stat`] would find it in the directory before. Since feature level 3.
    ///
    /// Answer: `Response::MetadataPage`, with an entry for each of the first names. It ends after an entry that is not a directory,
    /// or before a name that does not exist. If it ends early for any other reason, it has `more` set. Only an error at the first
    /// name refuses the query.
    Walk,
    /// A page of the directory, without the entries that a stalled write-back queue adds or changes. A client may ask for it after
    /// [`Self::List`] has failed with [`crate::ErrorCode::NoSpace`]. Since [`crate::Feature::Stall`]. Answer: `Response::MetadataPage`.
    ListStored {
        /// The name after which the page begins; from the first if `None`.
        after: Option<String>,
    },
    /// One of the versions at the path. Since [`crate::Feature::Versions`]. Answer: `Response::Version`.
    Version {
        /// The version; the newest if `None`.
        id: Option<super::versions::VersionId>,
    },
}
