//! Decides whether a restore puts a former content back into its file, so that all hard links get it.

use std::collections::BTreeSet;

use gabion_protocol::ids::Ino;
use gabion_protocol::permissions::Guard;

use crate::history::{lookup, trail};
use crate::store::key::{self, DentryKey, Inode, InodeKey, TrashKey};
use crate::store::rows::{Rows, RowsError};

/// Returns whether `content`, which is in the trash or an old version, may go back into `file`. It is restored in `directory`.
pub(crate) fn is_possible(rows: &dyn Rows, file: Ino, (content, directory): (Ino, Ino)) -> Result<bool, RowsError> {
    let (Some(present), Some(former)) = (key::get(rows, &InodeKey(file))?, key::get(rows, &InodeKey(content))?) else {
        return Ok(false);
    };
    let copied = former.trail.as_ref().and_then(|trail| trail.copied);
    let (revision, home) = match key::get(rows, &TrashKey(content))? {
        Some(removal) if removal.is_content_of(file) && present.has_several_names() => {
            (removal.revision(), Some(directory))
        }
        None if copied.is_some_and(|(original, _)| original == file) => (former.parent.since.0, None),
        _ => return Ok(false),
    };
    let both = present.file().zip(former.file());
    Ok(
        both.is_some_and(|(present, former)| present.replicas == former.replicas)
            && !has_spread(rows, &present, (&former, revision), home)?,
    )
}

/// Returns whether a name of `file` may have other readers than its `former` content had at `revision`. That holds if the name is in a
/// directory where the file had none, other than `home`, or in one that has opened since.
fn has_spread(
    rows: &dyn Rows,
    file: &Inode,
    (former, revision): (&Inode, u64),
    home: Option<Ino>,
) -> Result<bool, RowsError> {
    let mut known = BTreeSet::from_iter(home);
    for name in file.names() {
        let dentry = key::get(rows, &DentryKey::new(name.ino, &name.name))?;
        known.extend(dentry.filter(|dentry| dentry.since.0 <= revision).map(|_| name.ino));
    }
    for directory in BTreeSet::from_iter(file.names().map(|name| name.ino)) {
        if !known.contains(&directory) || may_have_opened(rows, directory, former, revision)? {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Returns whether `directory` or one above it has changed or moved since `revision`, and they lack a guard that `former` had then.
fn may_have_opened(rows: &dyn Rows, directory: Ino, former: &Inode, revision: u64) -> Result<bool, RowsError> {
    let mut has_changed = false;
    for ino in lookup::above(rows, directory)?.into_iter().chain([directory]) {
        has_changed |= key::require(rows, &InodeKey(ino))?.since.0 >= revision;
    }
    let now = trail::closed_from(rows, directory, None)?.unwrap_or_default();
    let is_kept = |then: &Guard| {
        now.iter()
            .any(|(_, now)| now.owner == then.owner && !now.permissions().admits_more_than(&then.permissions()))
    };
    let closed = former.last_place().and_then(|last| last.closed.as_ref());
    Ok(has_changed && closed.is_none_or(|closed| closed.iter().any(|(_, then)| !is_kept(then))))
}
