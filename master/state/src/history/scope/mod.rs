//! Finds a pin that sees a value. A pin sees it if, at the pin's revision, the value was valid and its inode was in the pin's tree.

mod indexed;
mod listed;

use std::ops::Range;

use gabion_protocol::ids::Ino;

use self::indexed::IndexedScope;
use self::listed::ListedScope;
use crate::store::key::{self, Revision, SnapshotRef, SnapshotRefs, SnapshotRefsKey};
use crate::store::rows::{Rows, RowsError};

/// Answers questions about what the pins see, and remembers the rows that it has read.
pub(crate) struct SnapshotScope<'a>(Option<Form<'a>>);

enum Form<'a> {
    Listed(Vec<SnapshotRef>, ListedScope<'a>),
    Indexed(IndexedScope<'a>),
}

/// Returns the inode to which a row belongs, if snapshots see rows of its kind. Each such key begins with the inode's number.
pub(crate) fn inode_of(key: &[u8]) -> Option<Ino> {
    let number = key.get(1..9)?.first_chunk::<8>()?;
    Some(Ino(u64::from_be_bytes(*number)))
}

impl<'a> SnapshotScope<'a> {
    /// Returns the scope of the pins in `rows`.
    pub(crate) fn new(rows: &'a dyn Rows) -> Result<Self, RowsError> {
        Self::during_command(rows, rows)
    }

    /// Returns the scope of the pins in `rows`, which a command is changing. Its old values are not in history yet, so inodes are
    /// read from the rows `before` it.
    pub(crate) fn during_command(before: &'a dyn Rows, rows: &'a dyn Rows) -> Result<Self, RowsError> {
        Ok(Self(key::get(rows, &SnapshotRefsKey)?.map(|refs| match refs {
            SnapshotRefs::Listed(pins) => Form::Listed(pins, ListedScope::new(before)),
            SnapshotRefs::Indexed(summary) => Form::Indexed(IndexedScope::new(before, rows, summary.newest)),
        })))
    }

    /// Returns the newest pin whose revision is in `during`, and whose tree contains `ino`.
    pub(crate) fn newest(&mut self, ino: Ino, during: Range<Revision>) -> Result<Option<SnapshotRef>, RowsError> {
        match &mut self.0 {
            None => Ok(None),
            Some(Form::Indexed(scope)) => scope.newest(ino, during, 0),
            Some(Form::Listed(pins, scope)) => {
                for pin in pins.iter().rev().take_while(|pin| pin.moment >= during.start) {
                    if pin.moment < during.end && scope.holds(pin, ino)? {
                        return Ok(Some(*pin));
                    }
                }
                Ok(None)
            }
        }
    }

    /// Returns whether a pin sees the value that the row `key` had `during` these revisions.
    pub(crate) fn sees(&mut self, key: &[u8], during: Range<Revision>) -> Result<bool, RowsError> {
        match inode_of(key) {
            Some(ino) => Ok(self.newest(ino, during)?.is_some()),
            None => Ok(false),
        }
    }
}
