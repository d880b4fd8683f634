//! Lists the differences between two states of a directory.

use std::mem::discriminant;

use super::states::{States, name_of};
use crate::procedures::Control;
use crate::{Client, Entry, Error, FsPath};

/// What has happened to an entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Change {
    /// Only the newer state has it.
    Added,
    /// Only the older state has it.
    Removed,
    /// Its content, mode or modification time differs.
    Modified,
}

/// A difference between two states of a directory.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Difference {
    /// What has happened.
    pub change: Change,
    /// The path relative to the directory.
    pub name: String,
    /// The entry in the newer state, or in the older one if it was removed.
    pub entry: Entry,
}

/// Calls `each` for every difference between the directories `older` and `newer`. Use
/// [`snapshot_path`](crate::snapshot_path) to name a snapshot.
///
/// An added or removed directory is reported without its contents. An entry that was renamed, or has changed its kind,
/// is reported as removed and added.
///
/// Between two states of the same directory, the time depends on the number of changes, not on the size of the tree. That needs
/// snapshots that were taken by release 0.3.0 or later.
///
/// # Errors
/// The first error of `each` or of listing a directory.
pub async fn diff<E: From<Error>>(
    client: &Client,
    older: &FsPath,
    newer: &FsPath,
    control: &Control,
    mut each: impl FnMut(Difference) -> Result<(), E>,
) -> Result<(), E> {
    let states = States {
        client: client.clone(),
        older: older.clone(),
        newer: newer.clone(),
    };
    // Directories still to be compared, by their paths below the two roots.
    let (mut todo, mut found) = (vec![String::new()], Vec::new());
    while let Some(below) = todo.pop() {
        let mut record = |change, entry: Entry| {
            let name = name_of(&below, &entry);
            found.push(Difference { change, name, entry });
        };
        let add = |old: Option<Entry>, new: Option<Entry>, is_same: bool| match (old, new) {
            (Some(old), Some(new)) if discriminant(&old.kind) == discriminant(&new.kind) => {
                if old.is_directory() {
                    todo.push(name_of(&below, &new));
                }
                if (old.mode, old.modified_ms) != (new.mode, new.modified_ms) || !is_same {
                    record(Change::Modified, new);
                }
            }
            (old, new) => {
                old.into_iter().for_each(|old| record(Change::Removed, old));
                new.into_iter().for_each(|new| record(Change::Added, new));
            }
        };
        control.until_cancelled(states.names(&below, add)).await?;
        found.drain(..).try_for_each(&mut each)?;
    }
    Ok(())
}
