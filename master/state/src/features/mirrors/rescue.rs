//! Copies the retained versions that a round has harmed, so that they stay locked without the rest of the tree.
//!
//! This runs after all steps of the round, when no client can change the target any more. The copies share their chunks with the
//! mirror's snapshot, and are collected in a directory inside the target. One last command moves that directory out, and takes a
//! locked snapshot of it. The mirror releases its own snapshot only after that.

use gabion_protocol::ids::Ino;
use gabion_protocol::limits::{DEPTH_MAX, PATH_BYTES_MAX};
use gabion_protocol::path::FsPath;

use super::bases::{Bases, free_row};
use super::kept::{self, Kept};
use super::retained::retained_until;
use super::sharing::{self, Original};
use super::{ROWS_MAX, ends};
use crate::history;
use crate::history::pins::Origin;
use crate::history::slot::Slot;
use crate::namespace::{entries, names, snapshots};
use crate::store::key::{
    self, AttributesKey, Body, Content, Deadline, DentryKey, Inode, InodeKey, Key as _, Mirror, Rescue, RescueKey,
    RescueTask, SnapshotDeadlines, Total, TotalKey,
};
use crate::store::rows::RowsError;
use crate::store::tx::{ApplyError, Tx};

/// The name of the locked snapshot **[format]**.
const SNAPSHOT: &str = "retained";
/// The most tasks that one command works on, and the most entries that it searches in each **[format]**.
const TASKS_MAX: usize = 16;
const SEARCHED_MAX: usize = 256;
/// The names and bytes by which a copy's path in the snapshot can be longer than the original path **[format]**.
const EXTRA_NAMES: usize = 3;
const EXTRA_BYTES: usize = 160;

/// Adds `task`, unless it is there already.
pub(super) fn request(tx: &mut Tx<'_>, task: &RescueKey) -> Result<(), RowsError> {
    if tx.get(task)?.is_none() {
        tx.put(task, &RescueTask::default());
    }
    Ok(())
}

/// Deletes some tasks of an end that is removed. A later end at `root` deletes the others, because it lacks their snapshot.
pub(super) fn cancel(tx: &mut Tx<'_>, root: Ino) -> Result<(), RowsError> {
    for (task, _) in key::scan_prefix::<RescueKey>(tx.rows(), &RescueKey::prefix(root), ROWS_MAX)? {
        tx.delete(&task);
    }
    Ok(())
}

/// Does a part of the rescue for the end `row`. It changes no other row if nothing is left to do.
pub(super) fn advance(tx: &mut Tx<'_>, row: &mut Mirror, kept: &Kept, bases: Bases) -> Result<(), ApplyError> {
    for _ in 0..TASKS_MAX {
        let Some((task, progress)) = key::scan_prefix::<RescueKey>(tx.rows(), &RescueKey::prefix(bases.root), 1)?.pop()
        else {
            return finish(tx, std::mem::take(&mut row.notes.rescue), kept, bases.wall_ms);
        };
        let rest = match task.task {
            _ if row.state.snapshots().all(|own| own.revision != task.revision.0) => None,
            RescueTask::SEARCH => search(tx, &task, &progress.after, bases.wall_ms)?,
            _ => copy(tx, &task, progress.copy, &mut row.notes.rescue, bases.wall_ms)?,
        };
        tx.set(&task, rest.as_ref());
        if tx.changes().len() >= ROWS_MAX {
            break;
        }
    }
    Ok(())
}

fn finish(tx: &mut Tx<'_>, rescue: Rescue, kept: &Kept, wall_ms: i64) -> Result<(), ApplyError> {
    if let Some((root, until)) = rescue.copies {
        kept.take_versions(tx, root)?;
        let row = free_row(tx, root, SNAPSHOT.to_owned())?;
        let deadlines = SnapshotDeadlines {
            expiry: None,
            lock: Some(until),
        };
        snapshots::insert_as_of(tx, &row, (None, Origin::Mirror), wall_ms, deadlines)?;
    }
    Ok(())
}

/// Returns the end of the compliance retention of `inode`, unless that has passed.
fn retention(tx: &Tx<'_>, inode: &Inode, wall_ms: i64) -> Option<Deadline> {
    let until = retained_until(&inode.stored_version()?)?;
    (!until.has_passed(tx.clocks(wall_ms))).then_some(until)
}

/// Requests tasks for some entries of a directory: for subdirectories, and for versions that Object Lock no longer covers.
fn search(tx: &mut Tx<'_>, task: &RescueKey, after: &str, wall_ms: i64) -> Result<Option<RescueTask>, RowsError> {
    let (from, to) = DentryKey::range_after(task.ino, after);
    let found = history::scan::<DentryKey>(tx.base(), &from, &to, SEARCHED_MAX, Some(task.revision))?;
    for ino in found.iter().map(|(_, dentry)| dentry.ino) {
        let old = history::require(tx.base(), &InodeKey(ino), Some(task.revision))?;
        if old.is_directory() {
            request(tx, &RescueKey { ino, ..*task })?;
        }
        if retention(tx, &old, wall_ms).is_some() && !is_covered(tx, ino)? {
            request(
                tx,
                &RescueKey {
                    ino,
                    task: RescueTask::COPY,
                    ..*task
                },
            )?;
        }
    }
    Ok(found.get(SEARCHED_MAX - 1).map(|(entry, _)| RescueTask {
        after: entry.name.clone(),
        copy: None,
    }))
}

fn is_covered(tx: &Tx<'_>, ino: Ino) -> Result<bool, RowsError> {
    let Some(live) = tx.get(&InodeKey(ino))? else {
        return Ok(false);
    };
    let slot = Slot::of_names(tx.rows(), live.names())?;
    Ok(slot.is_some_and(|slot| slot.settings.has_object_lock && !slot.settings.is_suspended))
}

/// Begins the copy of a version, or continues the `unfinished` one.
fn copy(
    tx: &mut Tx<'_>,
    task: &RescueKey,
    unfinished: Option<(Ino, u64)>,
    rescue: &mut Rescue,
    wall_ms: i64,
) -> Result<Option<RescueTask>, ApplyError> {
    let original = Original {
        ino: task.ino,
        at: task.revision,
    };
    let (file, offset) = match unfinished {
        Some(unfinished) => unfinished,
        None => match begin_copy(tx, task.root, original, rescue, wall_ms)? {
            Some(file) => (file, 0),
            None => return Ok(None),
        },
    };
    let next = sharing::share(tx, original, (file, true), offset, wall_ms)?;
    Ok(next.map(|offset| RescueTask {
        after: String::new(),
        copy: Some((file, offset)),
    }))
}

/// Creates the copy of `original` at the path that it had below `root`. Returns the copy if it is a file, which is still empty.
fn begin_copy(
    tx: &mut Tx<'_>,
    root: Ino,
    original: Original,
    rescue: &mut Rescue,
    wall_ms: i64,
) -> Result<Option<Ino>, ApplyError> {
    let at = original.at;
    let Some(inode) = history::get(tx.base(), &InodeKey(original.ino), Some(at))? else {
        return Ok(None);
    };
    let Some((until, path)) = retention(tx, &inode, wall_ms).zip(ends::path_within(tx.base(), root, &inode, at)?)
    else {
        return Ok(None);
    };
    let (top, longest) = match rescue.copies {
        Some(copies) => copies,
        None => {
            let name = kept::free_name(tx, root, format!(".mirror-{}.kept", tx.moment().0))?;
            (entries::make(tx, root, &name, kept::MODE, wall_ms)?, until)
        }
    };
    rescue.copies = Some((top, longest.extended_to(until)));

    let above = names::absolute(tx.rows(), root, &FsPath::root())?;
    let fits = above.names().count() + path.names().count() + EXTRA_NAMES <= DEPTH_MAX
        && above.as_str().len() + path.as_str().len() + EXTRA_BYTES <= PATH_BYTES_MAX;
    let (mut from, mut to) = (root, top);
    for name in path.names().filter(|_| fits) {
        let old = history::require(tx.base(), &DentryKey::new(from, name), Some(at))?;
        (from, to) = match tx.get(&DentryKey::new(to, name))? {
            None => (old.ino, create(tx, Original { ino: old.ino, at }, to, name)?),
            Some(taken) if taken.directory && old.directory => (old.ino, taken.ino),
            Some(_) => break,
        };
    }
    if from != original.ino {
        // The path is too long, or a version from another snapshot has it.
        let name = kept::free_name(tx, top, format!("inode-{}", original.ino.0))?;
        to = create(tx, original, top, &name)?;
    }
    Ok(inode.file().map(|_| to))
}

/// Creates an empty file or directory with the attributes of `original`. It is not a version.
fn create(tx: &mut Tx<'_>, original: Original, parent: Ino, name: &str) -> Result<Ino, RowsError> {
    let (ino, at) = (tx.next_ino()?, Some(original.at));
    let old = history::require(tx.base(), &InodeKey(original.ino), at)?;
    let body = match old.file() {
        Some(content) => Body::File(Content::empty(content.replicas, content.chunk_bytes)),
        None => {
            tx.put(&TotalKey(ino), &Total::default());
            Body::Directory
        }
    };
    let mut inode = Inode::new(body, old.mode, old.modified_ms, tx.moment());
    inode.set_modified(old.modified());
    let attributes = history::get(tx.base(), &AttributesKey(original.ino), at)?
        .unwrap_or_default()
        .without_hidden();
    if !attributes.is_empty() {
        tx.put_attributes(ino, attributes);
    }
    entries::attach(tx, parent, name, ino, inode)?;
    Ok(ino)
}
