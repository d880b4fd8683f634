//! Visits the extents of all files in a directory tree, in the order of their paths and in bounded steps.
//!
//! A step ends with a [`Position`], which consists of names and not of inodes. The next step looks those names up again, so it never
//! continues inside a directory that has been moved out of the tree, and it sees every policy that has been set since.

use gabion_protocol::ids::Ino;
use serde::{Deserialize, Serialize};

use super::{Applied, Policy};
use crate::history;
use crate::store::key::{self, Chunk, ChunkKey, Content, DentryKey, Extent, ExtentKey, InodeKey, Key as _, Revision};
use crate::store::rows::{Rows, RowsError};

/// Rows that are read at a time.
const PAGE: usize = 64;

/// Where a walk continues. The default is the beginning.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Position {
    /// The path of the next entry, relative to the top of the tree.
    names: Vec<String>,
    /// The offset of the next extent, if that entry is a file.
    offset: u64,
}

/// The top of a tree.
#[derive(Debug, Clone, Copy)]
pub struct Tree<P> {
    /// A directory or a single file.
    pub ino: Ino,
    /// Whether it is a directory.
    pub is_directory: bool,
    /// The revision of its snapshot; `None` for the live tree.
    pub at: Option<Revision>,
    /// The policy that applies to it.
    pub policy: Option<Applied<P>>,
}

/// What a visitor learns about a file.
#[derive(Debug, Clone, Copy)]
pub struct FileFacts<P> {
    /// Its length and its number of replicas.
    pub content: Content,
    /// When it was last changed, in milliseconds since 1970.
    pub changed_ms: i64,
    /// The policy that applies to it.
    pub policy: Option<Applied<P>>,
    names: u64,
}

impl<P> FileFacts<P> {
    /// Returns the part of `bytes` that one visit of `chunk` accounts for. A walk reaches a chunk through each extent that refers
    /// to it, and each of those through every name of its file.
    #[must_use]
    pub fn share(&self, chunk: &Chunk, bytes: u64) -> u64 {
        bytes / chunk.references.saturating_mul(self.names).max(1)
    }
}

/// Looks at the files that a walk finds.
pub trait Visitor<P> {
    /// Returns whether to enter a subdirectory that has a policy of its own.
    fn enters_other_policies(&self) -> bool {
        true
    }

    /// Returns whether to visit the extents of a file.
    fn wants(&self, _file: &FileFacts<P>) -> bool {
        true
    }

    /// Visits an extent and its chunk. If this returns false, the step ends, and the next step begins with the same extent.
    ///
    /// # Errors
    /// [`RowsError`] if the store fails or a row is damaged.
    fn visit(&mut self, file: &FileFacts<P>, extent: &Extent, chunk: &Chunk) -> Result<bool, RowsError>;
}

/// Continues a walk at `from`, and subtracts the entries and extents that it visits from `budget`. Returns where the next step
/// begins, or `None` at the end of the tree.
///
/// # Errors
/// [`RowsError`] if the store fails or a row is damaged.
pub fn step<P: Policy>(
    rows: &dyn Rows,
    tree: Tree<P>,
    from: &Position,
    budget: &mut usize,
    visitor: &mut dyn Visitor<P>,
) -> Result<Option<Position>, RowsError> {
    let mut walker = Walker { rows, budget, visitor };
    walker.entry(tree, &from.names, from.offset)
}

struct Walker<'a, P> {
    rows: &'a dyn Rows,
    budget: &'a mut usize,
    visitor: &'a mut dyn Visitor<P>,
}

impl<P: Policy> Walker<'_, P> {
    /// The recursion is bounded by the limit on the depth of paths.
    fn entry(&mut self, tree: Tree<P>, names: &[String], offset: u64) -> Result<Option<Position>, RowsError> {
        if !tree.is_directory {
            return self.file(tree, offset);
        }
        let mut from = DentryKey::new(tree.ino, names.first().map_or("", String::as_str)).encode();
        let end = key::prefix_end(&DentryKey::prefix(tree.ino));
        loop {
            let page = history::scan::<DentryKey>(self.rows, &from, &end, PAGE, tree.at)?;
            for (key, entry) in &page {
                let child = Tree {
                    ino: entry.ino,
                    is_directory: entry.directory,
                    ..tree
                };
                let stop = match names.split_first().filter(|(name, _)| **name == key.name) {
                    Some((_, below)) => self.child(child, below, offset)?,
                    None if self.spend() => self.child(child, &[], 0)?,
                    None => Some(Position::default()),
                };
                if let Some(mut position) = stop {
                    position.names.insert(0, key.name.clone());
                    return Ok(Some(position));
                }
            }
            match page.last().filter(|_| page.len() == PAGE) {
                Some((last, _)) => from = key::after(last),
                None => return Ok(None),
            }
        }
    }

    fn child(&mut self, mut tree: Tree<P>, names: &[String], offset: u64) -> Result<Option<Position>, RowsError> {
        if tree.is_directory
            && tree.at.is_none()
            && let Some(own) = super::of(self.rows, tree.ino)?
        {
            if !self.visitor.enters_other_policies() {
                return Ok(None);
            }
            tree.policy = Some(own);
        }
        self.entry(tree, names, offset)
    }

    fn file(&mut self, tree: Tree<P>, offset: u64) -> Result<Option<Position>, RowsError> {
        let inode = history::require(self.rows, &InodeKey(tree.ino), tree.at)?;
        let file = inode.file().map(|content| FileFacts {
            content,
            changed_ms: inode.changed_ms.unwrap_or(inode.modified_ms),
            policy: tree.policy,
            names: inode.names().count() as u64,
        });
        let Some(file) = file.filter(|file| self.visitor.wants(file)) else {
            return Ok(None);
        };
        let (mut from, end) = ExtentKey::range_from(tree.ino, offset);
        loop {
            let page = history::scan::<ExtentKey>(self.rows, &from, &end, PAGE, tree.at)?;
            for (key, extent) in &page {
                let chunk = key::require(self.rows, &ChunkKey(extent.chunk))?;
                if !self.spend() || !self.visitor.visit(&file, extent, &chunk)? {
                    let (names, offset) = (Vec::new(), key.offset);
                    return Ok(Some(Position { names, offset }));
                }
            }
            match page.last().filter(|_| page.len() == PAGE) {
                Some((last, _)) => from = key::after(last),
                None => return Ok(None),
            }
        }
    }

    /// Takes one row from the budget. Returns false if none is left.
    fn spend(&mut self) -> bool {
        let has_budget = *self.budget > 0;
        *self.budget -= usize::from(has_budget);
        has_budget
    }
}
