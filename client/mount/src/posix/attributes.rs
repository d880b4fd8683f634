//! What `stat` shows of a file, and the changes of its attributes.

use std::sync::Arc;
use std::time::Duration;

use gabion_client::{AttributeChange, AttributeUpdate, Metadata};
use gabion_protocol::messages::master::{FileTime, MutationTimes, SpecialFile};
use gabion_protocol::permissions::{ACCESS_ACL, Permissions};

use crate::posix::nodes::Node;
use crate::posix::times::{self, Times};

/// Stands for every caller in a mount that allows ID mapping, where the kernel names none. It has no privileges.
pub(crate) const UNKNOWN_USER: u32 = u32::MAX;

/// The answer to a question about a node.
#[derive(Debug, Clone)]
pub(crate) struct Stat {
    pub(crate) node: Node,
    pub(crate) metadata: Arc<Metadata>,
    /// How long the kernel may use it.
    pub(crate) lifetime: Duration,
    /// How long the kernel may rely on the name that has led to the node. That is zero outside of snapshots, because a program that
    /// follows an outdated name would change the wrong file.
    pub(crate) name_lifetime: Duration,
    /// The link count. For a directory, 1 tells `find` that the number of subdirectories is unknown.
    pub(crate) links: u64,
    pub(crate) special: Option<SpecialFile>,
    /// The times to show, which may be newer or more precise than those in `metadata`.
    pub(crate) times: Times,
    /// `None` if the cluster stores no access times.
    pub(crate) accessed: Option<FileTime>,
    /// Bytes of a file that are known to be in holes.
    pub(crate) hole_bytes: u64,
}

impl Stat {
    /// Returns the answer about a node that is not open.
    pub(crate) fn new(node: Node, metadata: impl Into<Arc<Metadata>>, lifetime: Duration) -> Self {
        let metadata = metadata.into();
        let posix = metadata.posix;
        Self {
            node,
            lifetime,
            name_lifetime: Duration::ZERO,
            links: posix.map_or(1, |posix| posix.links),
            special: posix.and_then(|posix| posix.special),
            times: Times::of(&metadata),
            accessed: posix.map(|posix| posix.accessed),
            hole_bytes: metadata.hole_bytes,
            metadata,
        }
    }

    /// Returns the same answer, which the kernel must not keep.
    pub(crate) fn uncached(mut self) -> Self {
        self.lifetime = Duration::ZERO;
        self
    }

    /// Returns how many bytes of a file are stored, at most. Programs look for holes if that is less than its length.
    pub(crate) fn allocated_bytes(&self) -> u64 {
        let entry = &self.metadata.entry;
        // This limit also holds for older holes, which the masters have not counted.
        let in_extents = entry.children.max(1).saturating_mul(entry.chunk_bytes);
        entry.length.saturating_sub(self.hole_bytes).min(in_extents)
    }
}

/// Attributes to set. What is not given stays as it is.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Update {
    pub(crate) mode: Option<u32>,
    /// Changes of owner, group, extended attributes, setuid and setgid. They apply after `mode`.
    pub(crate) changes: Vec<AttributeChange>,
    pub(crate) modified: Option<FileTime>,
    pub(crate) accessed: Option<FileTime>,
}

impl Update {
    /// Returns whether it would leave everything but the times of `file` as it is.
    pub(crate) fn changes_only_times_of(&self, file: &Metadata) -> bool {
        let is_same = |new: &Option<String>, old| new.as_ref().is_none_or(|new| new == old);
        let changes_nothing = |change: &AttributeChange| match change {
            AttributeChange::Owner { owner, group } => {
                is_same(owner, &file.attributes.owner) && is_same(group, &file.attributes.group)
            }
            AttributeChange::DropPrivileges => Permissions::of(file).mode_without_privileges() == file.entry.mode,
            _ => false,
        };
        let is_same_mode = |mode| mode == file.entry.mode && file.attribute(ACCESS_ACL).is_none();
        self.mode.is_none_or(is_same_mode) && self.changes.iter().all(changes_nothing)
    }

    /// Returns the update by which the masters clear setuid and setgid.
    pub(crate) fn dropping_privileges() -> Self {
        Self {
            changes: vec![AttributeChange::DropPrivileges],
            ..Self::default()
        }
    }

    /// Clears setuid and setgid if `file` was last known to have them.
    pub(crate) fn drop_privileges(&mut self, file: &Metadata) {
        if Permissions::of(file).mode_without_privileges() != file.entry.mode {
            self.changes.push(AttributeChange::DropPrivileges);
        }
    }

    /// Returns the update in the form in which it is sent at this moment.
    pub(crate) fn stamp(self) -> (AttributeUpdate, MutationTimes) {
        let times = MutationTimes {
            now: times::now(),
            modified: self.modified,
            accessed: self.accessed,
        };
        let attributes = AttributeUpdate {
            mode: self.mode,
            modified_ms: None,
            changes: self.changes,
        };
        (attributes, times)
    }
}
