//! Finds out why the extents of an inode still exist.

use std::collections::BTreeMap;

use gabion_protocol::ids::Ino;

use crate::namespace::unlinked::{Top, top_of};
use crate::store::key::{self, Body, InodeKey, KeptOpenKey, TrashKey};
use crate::store::rows::{Rows, RowsError};

/// The most directories that are remembered.
const DIRECTORIES_MAX: usize = 1 << 16;

/// What keeps a chunk. A chunk that several of these keep counts for the last one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Holder {
    /// Nothing: it will be deleted without further action.
    Garbage,
    Snapshots,
    Trash,
    Versions,
    /// An upload in progress, or an open file without a name.
    Open,
    Files,
}

pub(super) struct Holders<'a> {
    rows: &'a dyn Rows,
    directories: BTreeMap<Ino, Holder>,
}

impl<'a> Holders<'a> {
    pub(super) fn new(rows: &'a dyn Rows) -> Self {
        let directories = BTreeMap::new();
        Self { rows, directories }
    }

    /// Returns what keeps the present extents of `ino`, apart from snapshots.
    pub(super) fn of(&mut self, ino: Ino) -> Result<Holder, RowsError> {
        let Some(inode) = key::get(self.rows, &InodeKey(ino))? else {
            return Ok(Holder::Garbage);
        };
        let mut holder = match inode.body {
            Body::Upload(_) => return Ok(Holder::Open),
            _ if inode.has_name() => Holder::Garbage,
            _ => self.of_tree(ino)?,
        };
        for name in inode.names() {
            holder = holder.max(self.of_directory(name.ino)?);
        }
        Ok(match holder {
            Holder::Files if inode.stored_version().is_some_and(|version| version.is_old) => Holder::Versions,
            Holder::Garbage if key::get(self.rows, &KeptOpenKey(ino))?.is_some() => Holder::Open,
            holder => holder,
        })
    }

    fn of_directory(&mut self, directory: Ino) -> Result<Holder, RowsError> {
        if let Some(known) = self.directories.get(&directory) {
            return Ok(*known);
        }
        if self.directories.len() == DIRECTORIES_MAX {
            self.directories.clear();
        }
        let holder = self.of_tree(directory)?;
        self.directories.insert(directory, holder);
        Ok(holder)
    }

    /// Returns what keeps the tree that `ino` belongs to.
    fn of_tree(&self, ino: Ino) -> Result<Holder, RowsError> {
        Ok(match top_of(self.rows, ino)? {
            Top::Root => Holder::Files,
            Top::Unnamed { ino, .. } if key::get(self.rows, &TrashKey(ino))?.is_some() => Holder::Trash,
            Top::Unnamed { .. } | Top::Gone => Holder::Garbage,
        })
    }
}
