//! Keeps the permissions of removed directories, so that old versions come back into directories that are as private as before.
//!
//! The archive repeats each directory that has old versions below it. When the real directory is removed or renamed, this *twin*
//! gets its mode, its owner and its attributes. They thus last exactly as long as the versions do, and mirrors copy them.

use gabion_protocol::Feature;
use gabion_protocol::ids::Ino;
use gabion_protocol::limits::{ATTRIBUTES_BYTES_MAX, BATCH_ROWS_MAX};
use gabion_protocol::path::FsPath;

use super::slot::Slot;
use crate::key::{self, Attributes, AttributesKey, DentryKey, Inode, InodeKey, Key as _};
use crate::namespace::entries;
use crate::rows::{Rows, RowsError};
use crate::tx::{ApplyError, Tx};

/// The attribute of a twin that says from when and until when its permissions were those of the path **[format]**. It holds two
/// decimal times in milliseconds since 1970, with a space between them.
const PERIOD: &str = "gabion.period";
/// The most entries of a departing tree that are searched for directories.
const ENTRIES_MAX: usize = 10 * BATCH_ROWS_MAX;

/// What a twin knows about the last directory at its path.
pub(crate) struct Remembered {
    pub(crate) mode: u32,
    pub(crate) attributes: Attributes,
    /// Before this time, the path had a directory with other permissions.
    pub(crate) from_ms: i64,
    /// When the directory left the path.
    pub(crate) until_ms: i64,
}

impl Remembered {
    /// Returns what is known about the directory that was at `slot`.
    pub(crate) fn at(rows: &dyn Rows, slot: &Slot) -> Result<Option<Self>, RowsError> {
        slot.archive_directory(rows)?
            .map_or(Ok(None), |twin| Self::of(rows, twin))
    }

    fn of(rows: &dyn Rows, twin: Ino) -> Result<Option<Self>, RowsError> {
        let mut attributes = key::get(rows, &AttributesKey(twin))?.unwrap_or_default();
        let period = attributes.extended.remove(PERIOD).and_then(|period| {
            let (from, until) = str::from_utf8(&period).ok()?.split_once(' ')?;
            Some((from.parse().ok()?, until.parse().ok()?))
        });
        let Some((from_ms, until_ms)) = period else {
            return Ok(None);
        };
        let mode = key::require(rows, &InodeKey(twin))?.mode;
        Ok(Some(Self {
            mode,
            attributes,
            from_ms,
            until_ms,
        }))
    }
}

/// Remembers `inode`, which has just lost the name `path`, and the directories below it. Does nothing unless it is a directory with
/// old versions.
pub(crate) fn remember(tx: &mut Tx<'_>, path: &FsPath, ino: Ino, inode: &Inode) -> Result<(), RowsError> {
    if !inode.is_directory() || tx.is_verbatim || tx.world.level < Feature::TreeRestores.level() {
        return Ok(());
    }
    let Some(slot) = Slot::of(tx.rows(), path)? else {
        return Ok(());
    };
    let mut pending = Vec::from_iter(slot.archive_directory(tx.rows())?.map(|twin| (ino, twin)));
    let mut budget = ENTRIES_MAX;
    while let Some((directory, twin)) = pending.pop() {
        stamp(tx, directory, twin)?;
        let below = key::scan_prefix::<DentryKey>(tx.rows(), &DentryKey::prefix(directory), budget)?;
        budget -= below.len();
        for (row, dentry) in below.into_iter().filter(|(_, dentry)| dentry.directory) {
            let twin = tx.get(&DentryKey::new(twin, &row.name))?.filter(|twin| twin.directory);
            pending.extend(twin.map(|twin| (dentry.ino, twin.ino)));
        }
    }
    Ok(())
}

fn stamp(tx: &mut Tx<'_>, directory: Ino, twin: Ino) -> Result<(), RowsError> {
    let mode = tx.require(&InodeKey(directory))?.mode;
    let mut attributes = tx.get(&AttributesKey(directory))?.unwrap_or_default().without_s3();
    let is_same = |old: &Remembered| {
        (old.mode, &old.attributes.owner, &old.attributes.group) == (mode, &attributes.owner, &attributes.group)
    };
    let from_ms =
        Remembered::of(tx.rows(), twin)?.map_or(i64::MIN, |old| if is_same(&old) { old.from_ms } else { old.until_ms });
    let period = format!("{from_ms} {}", tx.client_clocks().wall_ms);
    if attributes.bytes() + PERIOD.len() + period.len() > ATTRIBUTES_BYTES_MAX {
        attributes.extended.clear();
    }
    attributes.extended.insert(PERIOD.to_owned(), period.into_bytes());
    set(tx, twin, mode, attributes)
}

fn set(tx: &mut Tx<'_>, directory: Ino, mode: u32, attributes: Attributes) -> Result<(), RowsError> {
    let mut inode = tx.require(&InodeKey(directory))?;
    inode.mode = mode;
    tx.put_changed(directory, &mut inode);
    if !attributes.is_empty() {
        let since = tx.moment();
        tx.put(&AttributesKey(directory), &Attributes { since, ..attributes });
    }
    Ok(())
}

/// Creates the missing directories above `slot` as they were when they were removed. Stops at an entry that is in the way.
pub(super) fn recreate_above(tx: &mut Tx<'_>, slot: &Slot) -> Result<(), ApplyError> {
    let Some((above, _)) = slot
        .path
        .parent_and_name()
        .filter(|_| tx.world.level >= Feature::TreeRestores.level())
    else {
        return Ok(());
    };
    let (mut parent, wall_ms) = (Ino::ROOT, tx.client_clocks().wall_ms);
    for (depth, name) in (1..).zip(above.names()) {
        parent = match tx.get(&DentryKey::new(parent, name))? {
            Some(dentry) if dentry.directory => dentry.ino,
            Some(_) => break,
            None => {
                let path = entries::prefix(&above, depth);
                let directory = entries::directory(tx, &path, true, wall_ms)?;
                if let Some(slot) = Slot::of(tx.rows(), &path)?
                    && let Some(former) = Remembered::at(tx.rows(), &slot)?
                {
                    set(tx, directory, former.mode, former.attributes)?;
                }
                directory
            }
        };
    }
    Ok(())
}
