//! Adds files to the archive, and takes them out. Its directories exist only while they hold a version.

use gabion_protocol::access::hidden::VERSIONS_LOST_UNTIL;
use gabion_protocol::ids::Ino;
use gabion_protocol::limits::{ATTRIBUTES_BYTES_MAX, COPY_EXTENTS_MAX, VERSION_EXTENTS_MAX};
use gabion_protocol::messages::master::{AuditAction, FileVersion, TrashCause, VERSIONS_DIRECTORY, is_temporary};
use gabion_protocol::path::FsPath;

use super::is_ordinary;
use crate::history::slot::{Found, Slot};
use crate::history::trail;
use crate::namespace::totals::Weight;
use crate::namespace::trash_rows::Departed;
use crate::namespace::{audit, entries, trash_rows};
use crate::store::key::{AttributesKey, DentryKey, Inode, InodeKey, Version};
use crate::store::reply::{Refusal, VersionRefusal};
use crate::store::tx::{ApplyError, Tx, if_allowed};

/// The permission bits of the archive. A mount's local users must not find files there that a directory has hidden from them.
const MODE: u32 = 0o700;

/// Stores an inode without a name as an old `version` of `slot`.
pub(super) fn insert(
    tx: &mut Tx<'_>,
    slot: &Slot,
    ino: Ino,
    inode: Inode,
    mut version: Version,
) -> Result<(), ApplyError> {
    // A version that was shared by several paths may have the number of another path's null version.
    if is_ordinary(tx) && !version.is_null() {
        version.null_number = slot.old_null_number(tx.rows())?;
    }
    store(tx, slot, ino, inode, version)
}

/// Does what [`insert`] does with a `version` that has the right number of the null version.
pub(super) fn store(
    tx: &mut Tx<'_>,
    slot: &Slot,
    ino: Ino,
    mut inode: Inode,
    version: Version,
) -> Result<(), ApplyError> {
    if tx.get(&DentryKey::new(slot.root, VERSIONS_DIRECTORY))?.is_none() {
        let wall_ms = tx.client_clocks().wall_ms;
        entries::make(tx, slot.root, VERSIONS_DIRECTORY, MODE, wall_ms)?;
    }
    inode.set_version(Version {
        is_old: true,
        draft_until: None,
        ..version
    });
    trail::keep(tx, &mut inode)?;
    place(tx, &slot.archive_path(version.number)?, ino, inode)
}

/// Records in `inode`, which is about to become an old version of `slot`, what the trash records for an entry with this `cause`.
pub(super) fn record_loss(
    tx: &Tx<'_>,
    slot: &Slot,
    inode: &mut Inode,
    cause: Option<TrashCause>,
    original: Option<FileVersion>,
) -> Result<(), ApplyError> {
    if let Some(cause) = cause.filter(|_| !is_temporary(&slot.path))
        && let Some(place) = trail::last_place_mut(inode)
    {
        let mut origin = trash_rows::origin(tx, (place.directory, cause), (original, None))?;
        // The place names the author already.
        origin.key = None;
        place.loss = Some(Box::new(origin));
    }
    Ok(())
}

/// Returns whether one command can make `count` copies of `inode`.
pub(super) fn can_copy(tx: &Tx<'_>, inode: &Inode, count: usize) -> bool {
    let limit = if is_ordinary(tx) {
        VERSION_EXTENTS_MAX
    } else {
        COPY_EXTENTS_MAX
    };
    let extents = inode.file().map_or(0, |file| file.extents);
    extents.saturating_mul(count as u64) <= limit as u64
}

/// Stores a copy of the file `ino` as an old `version` of each of `slots`. The copies share the file's chunks. The version had
/// this many `names`, and may have been lost for a `cause`.
pub(super) fn insert_copies(
    tx: &mut Tx<'_>,
    slots: &[&Slot],
    (ino, inode): (Ino, &Inode),
    (version, cause): (Version, Option<TrashCause>),
    names: usize,
) -> Result<(), ApplyError> {
    if !can_copy(tx, inode, slots.len()) {
        return Err(VersionRefusal::TooManyExtents.into());
    }
    for slot in slots {
        let (number, mut copy) = entries::duplicate(tx, ino, inode, &slot.path)?;
        // A gateway trusts a stored ETag only at generation 0.
        copy.generation = inode.generation;
        if tx.is_upgraded() {
            copy.trail.get_or_insert_default().copied = Some((ino, names.try_into().unwrap_or(u16::MAX)));
        }
        let generation = inode.generation;
        record_loss(tx, slot, &mut copy, cause, Some(FileVersion { ino, generation }))?;
        insert(tx, slot, number, copy, version)?;
    }
    Ok(())
}

/// Gives an inode the free name `path`, and creates the directories above it.
fn place(tx: &mut Tx<'_>, path: &FsPath, ino: Ino, inode: Inode) -> Result<(), ApplyError> {
    let (above, name) = path.parent_and_name().ok_or(Refusal::Root)?;
    let wall_ms = tx.client_clocks().wall_ms;
    let parent = if_allowed(entries::directory(tx, &above, true, wall_ms))?.ok_or(VersionRefusal::PathTaken)?;
    if tx.get(&DentryKey::new(parent, name))?.is_some() {
        return Err(VersionRefusal::PathTaken.into());
    }
    entries::attach(tx, parent, name, ino, inode)?;
    Ok(())
}

/// Removes the name `path` of a version, together with the directories of the archive that become empty.
fn take(tx: &mut Tx<'_>, slot: &Slot, path: &FsPath, found: &Found) -> Result<(Inode, Weight), ApplyError> {
    let taken = entries::detach(tx, path, found.ino)?;
    let mut path = path.clone();
    while found.version.is_old
        && let Some((above, _)) = path.parent_and_name()
        && let Some(empty) = if_allowed(entries::removable(tx.rows(), &above, false))?.filter(|ino| *ino != slot.root)
    {
        let (inode, _) = entries::detach(tx, &above, empty)?;
        entries::release(tx, empty, inode, &above)?;
        path = above;
    }
    Ok(taken)
}

/// Destroys a version, whether it is old or current. The caller must have checked its lock.
pub(crate) fn destroy(tx: &mut Tx<'_>, slot: &Slot, found: &Found) -> Result<(), ApplyError> {
    let path = slot.path_of(&found.version)?;
    let (mut inode, weight) = take(tx, slot, &path, found)?;
    if !is_ordinary(tx) || Slot::of_names(tx.rows(), inode.names())?.is_none() {
        inode.versions = None;
    }
    // The path in the archive identifies the version, and tells this record from that of a removal which keeps it.
    let archived = slot.archive_path(found.version.number);
    audit::record(
        tx,
        AuditAction::Remove,
        (archived.as_ref().unwrap_or(&path), None),
        weight,
    )?;
    Ok(entries::release(tx, found.ino, inode, &path)?)
}

/// Does what [`destroy`] does, and records in the versioned directory that the past is incomplete. A restore would otherwise take the
/// next version for a new file, and remove it.
pub(crate) fn delete(tx: &mut Tx<'_>, slot: &Slot, found: &Found) -> Result<(), ApplyError> {
    if tx.is_upgraded() && found.version.is_old && !found.version.is_marker {
        let inode = tx.require(&InodeKey(found.ino))?;
        let archived = inode.last_place().and_then(|place| place.archived.as_ref());
        let until_ms = archived.map(|(ms, _)| *ms).or(inode.changed_ms);
        let mut attributes = tx.get(&AttributesKey(slot.root))?.unwrap_or_default();
        let stored = attributes.extended.get(VERSIONS_LOST_UNTIL);
        let stored_ms = stored
            .and_then(|bytes| <[u8; 8]>::try_from(bytes.as_slice()).ok())
            .map(i64::from_be_bytes);
        if let Some(ms) = until_ms.filter(|ms| Some(*ms) > stored_ms) {
            attributes
                .extended
                .insert(VERSIONS_LOST_UNTIL.to_owned(), ms.to_be_bytes().to_vec());
            if attributes.bytes() <= ATTRIBUTES_BYTES_MAX {
                tx.put_attributes(slot.root, attributes);
            }
        }
    }
    destroy(tx, slot, found)
}

/// Removes an old null version, which a new one replaces. No user has asked for that, so its content goes to the trash. It has its
/// path in the archive there, which only those may read who could read it before.
pub(super) fn displace(tx: &mut Tx<'_>, slot: &Slot, found: &Found) -> Result<(), ApplyError> {
    if !is_ordinary(tx) || found.version.is_marker || trash_rows::terms(tx.rows())?.keep_ms == 0 {
        return destroy(tx, slot, found);
    }
    let path = slot.archive_path(found.version.number)?;
    let directory = tx.require(&InodeKey(found.ino))?.parent.ino;
    let (mut inode, weight) = take(tx, slot, &path, found)?;
    inode.versions = None;
    let wall_ms = tx.client_clocks().wall_ms;
    let (path, cause, born) = (&path, TrashCause::Replaced, inode.born);
    trash_rows::insert(
        tx,
        Departed { path, directory, cause },
        (found.ino, inode),
        (None, born),
        wall_ms,
    )?;
    Ok(audit::record(tx, AuditAction::Trash, (path, None), weight)?)
}

/// Moves an old version back to the path of `slot`, under this `number`. Only the null version keeps its id with a new one.
pub(crate) fn make_current(tx: &mut Tx<'_>, slot: &Slot, found: &Found, number: u64) -> Result<(), ApplyError> {
    super::directories::recreate_above(tx, slot, found.version.created_ms)?;
    let (mut inode, _) = take(tx, slot, &slot.archive_path(found.version.number)?, found)?;
    inode.set_version(Version {
        number,
        null_number: if found.version.is_null() {
            number
        } else {
            found.version.null_number
        },
        is_old: false,
        ..found.version
    });
    place(tx, &slot.path, found.ino, inode)
}

/// Moves the old version `found` to the highest free number below `above`, and returns that number.
pub(crate) fn move_below(tx: &mut Tx<'_>, slot: &Slot, found: &Found, above: u64) -> Result<u64, ApplyError> {
    let mut number = above.saturating_sub(1);
    while number > 0 && (number == found.version.null_number || slot.old(tx.rows(), number)?.is_some()) {
        number -= 1;
    }
    let (mut inode, _) = take(tx, slot, &slot.archive_path(found.version.number)?, found)?;
    inode.set_version(Version {
        number,
        ..found.version
    });
    place(tx, &slot.archive_path(number)?, found.ino, inode)?;
    Ok(number)
}
