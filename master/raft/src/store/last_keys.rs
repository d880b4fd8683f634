//! The last key of each group of rows, by which most rows that do not exist need no lookup in the database.
//!
//! Numbers of inodes and chunks only grow, and many kinds of rows (damage, quotas, moves) have few rows or none. So most absent
//! rows that a command looks for lie behind all others of their group.
//!
//! Invariant: the database has no row in a group behind the key that is kept for it.

use std::collections::HashMap;

use foldhash::fast::RandomState;

use gabion_state::rows::{RowKey, RowsError};

/// The first bytes that the keys of a group share: kind and server, or kind and the upper half of an inode's number.
pub(super) type Group = [u8; 5];

/// Most groups that are kept. Keys that begin with a path can make any number of them.
const GROUPS_MAX: usize = 4096;

/// Where the rows of a group end.
#[derive(Debug)]
pub(super) enum LastKey {
    /// It has no rows.
    None,
    /// No row is behind this key.
    AtMost(RowKey),
    /// It would take long to find out.
    Unknown,
}

/// The last keys of the groups in which rows were looked for.
#[derive(Debug, Default)]
pub(super) struct LastKeys(HashMap<Group, LastKey, RandomState>);

impl LastKeys {
    /// Returns whether the database certainly has no row at `key`, or behind it in its group. Calls `find` for a group that is
    /// not known yet, and fails if that does.
    pub(super) fn end_before(
        &mut self,
        key: &[u8],
        find: impl FnOnce(&Group) -> Result<LastKey, RowsError>,
    ) -> Result<bool, RowsError> {
        let Some(group) = key.first_chunk() else {
            return Ok(false);
        };
        let is_before = |last: &LastKey| match last {
            LastKey::None => true,
            LastKey::AtMost(last) => last[..] < *key,
            LastKey::Unknown => false,
        };
        if let Some(last) = self.0.get(group) {
            return Ok(is_before(last));
        }
        if self.0.len() >= GROUPS_MAX {
            self.0.clear();
        }
        let last = find(group)?;
        Ok(is_before(self.0.entry(*group).or_insert(last)))
    }

    /// Records that a row is about to be stored under `key`.
    pub(super) fn raise(&mut self, key: &RowKey) {
        let Some(last) = key.first_chunk().and_then(|group: &Group| self.0.get_mut(group)) else {
            return;
        };
        match last {
            LastKey::AtMost(known) if *known >= *key => {}
            LastKey::None | LastKey::AtMost(_) => *last = LastKey::AtMost(key.clone()),
            LastKey::Unknown => {}
        }
    }
}
