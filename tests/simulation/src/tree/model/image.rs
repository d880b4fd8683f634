//! The state of a tree at one moment, as its users see it.

use std::collections::BTreeMap;
use std::fmt;

use bytes::Bytes;

use crate::workload::next_number;

pub(crate) const SUPERUSER: u32 = 0;
/// The ordinary users. All modes give the group the same rights as others, so groups do not matter.
pub(crate) const USERS: [u32; 2] = [1001, 1002];

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct Permissions {
    pub(crate) owner: u32,
    pub(crate) mode: u32,
    /// Whether the entry has an ACL. That allows the same as the mode, so only its presence is compared.
    pub(crate) has_acl: bool,
}

impl fmt::Debug for Permissions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let acl = if self.has_acl { " with an ACL" } else { "" };
        write!(f, "{:o} of user {}{acl}", self.mode, self.owner)
    }
}

#[derive(Clone)]
pub(crate) struct Node {
    /// All names of a file have the same id. It is the inode number once the file has been observed.
    pub(crate) id: u64,
    /// A directory has none.
    pub(crate) content: Option<Bytes>,
    /// This is `None` in an expectation that leaves them open.
    pub(crate) permissions: Option<Permissions>,
    /// Whether it was observed without an owner. Its permissions then show the superuser.
    pub(crate) is_ownerless: bool,
    /// The group that was observed. It allows nothing, but all names of a file share it.
    pub(crate) group: String,
}

impl Node {
    pub(crate) fn new(content: Option<Bytes>, permissions: Option<Permissions>) -> Self {
        Self {
            id: u64::MAX - next_number(),
            content,
            permissions,
            is_ownerless: false,
            group: String::new(),
        }
    }

    fn grants(&self, user: u32, bits: u32) -> bool {
        let grants = |Permissions { owner, mode, .. }| (if owner == user { mode >> 6 } else { mode }) & bits == bits;
        self.permissions.is_some_and(grants)
    }

    pub(crate) fn owner(&self) -> Option<u32> {
        self.permissions
            .filter(|_| !self.is_ownerless)
            .map(|permissions| permissions.owner)
    }

    pub(crate) fn mode(&self) -> u32 {
        self.permissions.map_or(0o7777, |permissions| permissions.mode)
    }

    pub(crate) fn length(&self) -> usize {
        self.content.as_ref().map_or(0, Bytes::len)
    }
}

impl fmt::Debug for Node {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.content {
            Some(bytes) => write!(f, "{} bytes with CRC {:08x}", bytes.len(), crc32fast::hash(bytes))?,
            None => write!(f, "a directory")?,
        }
        let note = if self.is_ownerless { " (no owner)" } else { "" };
        self.permissions
            .map_or(Ok(()), |permissions| write!(f, ", {permissions:?}{note}"))
    }
}

/// The entries by their paths, such as `/a/f`. The top directory has the empty path.
#[derive(Clone, Default)]
pub(crate) struct Image(pub(crate) BTreeMap<String, Node>);

/// Returns the directories above `path`, the nearest first.
pub(crate) fn ancestors(path: &str) -> impl Iterator<Item = &str> {
    path.rmatch_indices('/').map(|(at, _)| &path[..at])
}

pub(crate) fn is_within(path: &str, top: &str) -> bool {
    path.strip_prefix(top)
        .is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

impl Image {
    pub(crate) fn content(&self, path: &str) -> Option<&Bytes> {
        self.0.get(path)?.content.as_ref()
    }

    pub(crate) fn is_directory(&self, path: &str) -> bool {
        self.0.get(path).is_some_and(|node| node.content.is_none())
    }

    /// Returns the entry `top` and all below it, each directory before its entries.
    pub(crate) fn within<'a>(&'a self, top: &'a str) -> impl DoubleEndedIterator<Item = (&'a String, &'a Node)> {
        self.0.iter().filter(move |(path, _)| is_within(path, top))
    }

    pub(crate) fn files<'a>(&'a self, top: &'a str) -> impl Iterator<Item = (&'a String, &'a Node)> {
        self.within(top).filter(|(_, node)| node.content.is_some())
    }

    pub(crate) fn names(&self, id: u64) -> impl Iterator<Item = &String> {
        self.0
            .iter()
            .filter(move |(_, node)| node.id == id)
            .map(|(path, _)| path)
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.0.values().map(|node| node.length() as u64).sum()
    }

    /// Returns the bytes that a quota counts: those of each file once.
    pub(crate) fn distinct_bytes(&self) -> u64 {
        let lengths = BTreeMap::from_iter(self.0.values().map(|node| (node.id, node.length() as u64)));
        lengths.values().sum()
    }

    pub(crate) fn any_file(&self, top: &str) -> Option<String> {
        fastrand::choice(Vec::from_iter(self.files(top))).map(|(path, _)| path.clone())
    }

    pub(crate) fn any_directory(&self, top: &str) -> Option<String> {
        let directories = self.within(top).filter(|(_, node)| node.content.is_none());
        fastrand::choice(Vec::from_iter(directories)).map(|(path, _)| path.clone())
    }

    /// Returns whether `user` has the permission `bits` on `path`, if it exists, and on all directories above it.
    pub(crate) fn allows(&self, user: u32, path: &str, bits: u32) -> bool {
        let mut nodes = ancestors(path).chain([path]).filter_map(|path| self.0.get(path));
        nodes.all(|node| node.grants(user, bits))
    }

    /// Returns whether `user` can open `file` with the permission `bits`.
    pub(crate) fn can_open(&self, user: u32, file: &str, bits: u32) -> bool {
        self.0[file].grants(user, bits) && ancestors(file).all(|directory| self.0[directory].grants(user, 0o1))
    }

    /// Returns whether some user can read or write the file at `path` who could not do that `before`.
    pub(crate) fn is_wider(&self, before: &Self, path: &str) -> bool {
        let is_new = |user, bits| self.can_open(user, path, bits) && !before.can_open(user, path, bits);
        let gains = |user| is_new(user, 0o4) || is_new(user, 0o2);
        self.content(path).is_some() && before.content(path).is_some() && USERS.into_iter().any(gains)
    }
}

/// Returns whether `names` are exactly the entries of `directory`.
pub(crate) fn is_listing(image: &Image, directory: &str, mut names: Vec<String>) -> bool {
    let entries = image.0.keys().filter_map(|path| path.rsplit_once('/'));
    names.sort();
    entries
        .filter(|(parent, _)| *parent == directory)
        .map(|(_, name)| name)
        .eq(&names)
}
