//! What a tree consists of, whether it is on this machine or on the cluster.
//!
//! Names below the root of a tree are text with slashes; that of the root is empty.
//!
//! Invariant: what could not be listed is reported, and never counts as absent.

use std::borrow::Cow;
use std::collections::{BTreeMap, HashMap};
use std::ffi::{OsStr, OsString};
use std::fmt::Display;

use gabion_protocol::messages::master::SpecialFile;
use gabion_protocol::permissions::WINDOWS_ACL;

use super::details::{Details, Keep};
use super::local;
use crate::base::options::options;
use crate::local::content_hash::ContentHash;
use crate::procedures::filter::Filter;
use crate::{Entry, EntryKind, Error, ErrorCode, FileVersion, Metadata};

/// A file, directory or symlink.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Node {
    pub(crate) kind: EntryKind,
    /// Length in bytes; that of its target for a symlink.
    pub(crate) length: u64,
    /// Milliseconds since 1970, if they are known.
    pub(crate) modified_ms: Option<i64>,
    /// The permission bits, narrowed so that they allow nobody more than a POSIX ACL does.
    pub(crate) mode: u32,
    /// Whether it is known to have an ACL of Windows, which may deny what the mode allows.
    pub(crate) has_foreign_acl: bool,
    /// The CRC of a file, if it is known without reading it.
    pub(crate) crc: Option<u32>,
    /// The version of an entry on the cluster, if that was read.
    pub(crate) version: Option<FileVersion>,
    /// The hash that the cluster has recorded for that version.
    pub(crate) hash: Option<Box<ContentHash>>,
    /// Whether it is a pipe: its length is not known, and it can be read only once.
    pub(crate) is_pipe: bool,
    /// Whether it is a directory that the key can only pass through.
    pub(crate) is_bare: bool,
    /// Everything else about it, if more than its content is kept.
    pub(crate) details: Option<Box<Details>>,
}

impl Node {
    /// Describes an entry of the cluster that was read with the [filter](Keep::filter) of `keep`.
    pub(crate) fn of_remote(mut found: Metadata, keep: Keep) -> Self {
        Self {
            is_bare: found.is_bare,
            version: Some(found.version()),
            hash: ContentHash::recorded(&found).map(Box::new),
            has_foreign_acl: found.attribute(WINDOWS_ACL).is_some(),
            details: (keep != Keep::Content).then(|| Box::new(Details::of_remote(&mut found, keep))),
            ..Self::from(found.entry)
        }
    }

    /// Returns the details, if the entry was listed for an exact copy.
    pub(crate) fn exact(&self) -> Option<&Details> {
        self.details
            .as_deref()
            .filter(|details| details.keep == Keep::Everything)
    }

    pub(crate) fn is_directory(&self) -> bool {
        self.kind == EntryKind::Directory
    }

    pub(crate) fn is_file(&self) -> bool {
        self.kind == EntryKind::File
    }

    pub(crate) fn is_same_kind(&self, other: &Self) -> bool {
        self.kind_name() == other.kind_name()
    }

    /// Returns the target of a symlink.
    pub(crate) fn target(&self) -> Option<&str> {
        match &self.kind {
            EntryKind::Link { target } => Some(target),
            EntryKind::File | EntryKind::Directory => None,
        }
    }

    /// Returns the target of a symlink as this machine stores it.
    pub(crate) fn local_target(&self) -> Cow<'_, OsStr> {
        let target = self.target().unwrap_or_default();
        match self.exact() {
            Some(_) => crate::name_encoding::decode(target),
            None => OsStr::new(target).into(),
        }
    }

    /// Returns the kind of a special file in an exact copy. Its [`Self::kind`] is that of a regular one.
    pub(crate) fn special(&self) -> Option<SpecialFile> {
        self.exact()?.special
    }

    /// Returns the word for this kind of entry.
    pub(crate) fn kind_name(&self) -> &'static str {
        self.special().map_or_else(|| kind_name(&self.kind), |_| "special file")
    }

    /// Returns the name of which this is a hard link.
    pub(crate) fn first_name(&self) -> Option<&str> {
        self.details.as_ref()?.first_name.as_deref()
    }

    /// Whether both have the same modification time, as exactly as that is known.
    pub(crate) fn has_time_of(&self, other: &Self) -> bool {
        match self.details.as_ref().zip(other.details.as_ref()) {
            Some((own, other)) => own.metadata.modified == other.metadata.modified,
            None => self.modified_ms == other.modified_ms,
        }
    }

    /// Returns an entry of which only the kind is known.
    pub(crate) fn of(kind: EntryKind) -> Self {
        Self {
            kind,
            length: 0,
            modified_ms: None,
            mode: 0,
            has_foreign_acl: false,
            crc: None,
            version: None,
            hash: None,
            is_pipe: false,
            is_bare: false,
            details: None,
        }
    }
}

impl From<&std::fs::Metadata> for Node {
    fn from(found: &std::fs::Metadata) -> Self {
        let (kind, length) = match found.is_dir() {
            true => (EntryKind::Directory, 0),
            false => (EntryKind::File, found.len()),
        };
        Self {
            length,
            modified_ms: local::modified_ms(found),
            mode: local::mode_of(found),
            ..Self::of(kind)
        }
    }
}

impl From<Entry> for Node {
    fn from(entry: Entry) -> Self {
        Self {
            length: entry.length,
            modified_ms: Some(entry.modified_ms),
            mode: entry.mode,
            crc: entry.known_crc(),
            ..Self::of(entry.kind)
        }
    }
}

options! {
    /// Which entries of a tree take part in a procedure.
    Selection {
        /// Follow symlinks, and use their targets in their place.
        dereference: bool,
        /// The patterns that exclude entries.
        filter: Filter,
    }
}

/// Returns the word for a kind of entry.
#[must_use]
pub fn kind_name(kind: &EntryKind) -> &'static str {
    match kind {
        EntryKind::File => "file",
        EntryKind::Directory => "directory",
        EntryKind::Link { .. } => "link",
    }
}

/// The listing of a tree.
#[derive(Debug, Default)]
pub(crate) struct Listing {
    /// The entries, including the root.
    pub(crate) nodes: BTreeMap<String, Node>,
    /// What could not be listed.
    pub(crate) failures: Vec<(String, Error)>,
    /// What is left alone, with the reason: devices, pipes and the like, and what is excluded.
    pub(crate) skipped: BTreeMap<String, &'static str>,
    /// The skipped names that a pattern excludes, and whether each is a directory.
    excluded: Vec<(String, bool)>,
    /// The local form of the stored names that differ from it.
    pub(crate) local_names: HashMap<String, OsString>,
    /// Describes the attributes that could not be read.
    pub(crate) losses: Vec<String>,
    /// Notes for the user.
    pub(crate) notes: Vec<String>,
}

impl Listing {
    /// Returns the listing of something that consists of `node` alone.
    pub(crate) fn single(node: Node) -> Self {
        Self {
            nodes: BTreeMap::from([(String::new(), node)]),
            ..Self::default()
        }
    }

    /// Fails if a pattern begins with `root`, the name of the directory `source` that was listed, and so selects other
    /// files than it does in `rsync -r SOURCE TARGET`. Patterns start above that directory there, and inside it here.
    pub(crate) fn require_same_start(&self, filter: &Filter, root: &str, source: &impl Display) -> Result<(), Error> {
        let listed = self.nodes.iter().map(|(name, node)| (name, node.is_directory()));
        let excluded = self.excluded.iter().map(|(name, is_directory)| (name, *is_directory));
        let Some((pattern, name)) = filter.starts_above(root, listed.chain(excluded)) else {
            return Ok(());
        };
        Err(Error::refused(
            ErrorCode::InvalidArgument,
            format!(
                "the pattern {pattern} does not match {name} in {source}, because patterns are relative to the source \
                 directory"
            ),
            format!("leave the source directory's name out of the pattern, as in /{name}"),
        ))
    }

    /// Records that `name` is excluded.
    pub(super) fn exclude(&mut self, name: String, is_directory: bool) {
        self.skipped.insert(name.clone(), "excluded");
        self.excluded.push((name, is_directory));
    }
}
