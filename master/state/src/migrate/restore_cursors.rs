//! Records how far a directory has left the trash, if that takes several commands.

use gabion_protocol::ids::Ino;

use crate::namespace::trashed_trees::Found;
use crate::store::key::{AttributesKey, Revision};
use crate::store::rows::RowsError;
use crate::store::tx::Tx;

/// The attribute of the directory in the trash that holds its [`Cursor`].
pub(crate) const ATTRIBUTE: &str = "\0hidden:restore";

/// The progress of a restore **[format]**. It is stored as the revision of the removal and the destination's inode number, each in eight
/// big-endian bytes, a byte for the flag, and the name.
pub(crate) struct Cursor {
    pub(crate) target: Ino,
    /// Whether the destination existed before.
    pub(crate) is_merge: bool,
    /// The name that was examined last.
    pub(crate) last: String,
}

impl Cursor {
    /// Returns the cursor of `directory`, unless it belongs to an earlier removal.
    pub(crate) fn of(tx: &Tx<'_>, directory: &Found) -> Result<Option<Self>, RowsError> {
        let attributes = tx.get(&AttributesKey(directory.ino))?.unwrap_or_default();
        Ok(attributes.extended.get(ATTRIBUTE).and_then(|cursor| {
            let rest = cursor.strip_prefix(&directory.removal.removed.0.to_be_bytes())?;
            let (target, rest) = rest.split_first_chunk()?;
            let (is_merge, last) = rest.split_first()?;
            Some(Self {
                target: Ino(u64::from_be_bytes(*target)),
                is_merge: *is_merge != 0,
                last: String::from_utf8_lossy(last).into_owned(),
            })
        }))
    }

    pub(crate) fn encode(&self, removed: Revision) -> Vec<u8> {
        let numbers = [removed.0, self.target.0].map(u64::to_be_bytes).concat();
        [&numbers[..], &[u8::from(self.is_merge)], self.last.as_bytes()].concat()
    }
}
