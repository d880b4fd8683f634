//! Brings the versions in a snapshot back into a versioned directory that has been created again.
//!
//! Invariant: a revived version never changes what is at its path. It goes below a newer one, unless it is a delete marker.

use gabion_protocol::access::Right;
use gabion_protocol::ids::Ino;
use gabion_protocol::limits::VERSION_EXTENTS_MAX;
use gabion_protocol::messages::master::VERSIONS_DIRECTORY;
use gabion_protocol::path::FsPath;

use super::archive;
use crate::access::inodes;
use crate::chunks;
use crate::cluster::retention_limit;
use crate::files::tree_copies::copy_attributes;
use crate::history::slot::{self, Found, Slot};
use crate::history::{self, version_index};
use crate::namespace::snapshots::{self, Place, ResolvedEntry};
use crate::namespace::symlinks::FinalSymlink;
use crate::store::key::{self, Body, Deadline, Extent, ExtentKey, Inode, InodeKey, Parent, Revision, Version};
use crate::store::reply::VersionRefusal;
use crate::store::rows::RowsError;
use crate::store::tx::{ApplyError, Tx};

/// Carries out an `EditAction::Revive` at `path`, which has no symlinks.
pub(crate) fn run(tx: &mut Tx<'_>, source: &FsPath, path: &FsPath) -> Result<(), ApplyError> {
    let Some(slot) = Slot::of(tx.rows(), path)? else {
        return Ok(());
    };
    inodes::require(tx.rows(), slot.root, Right::Manage)?;
    let ResolvedEntry::Entry(source) = snapshots::resolve(tx.rows(), source, FinalSymlink::Keep)? else {
        return Err(VersionRefusal::NoSuchVersion.into());
    };
    let Some((at, mut version)) = source.at.zip(source.inode.version()) else {
        return Ok(());
    };
    // A lock comes back only where locks are allowed, and only within the limit for the sender.
    let (now, has_locks) = (tx.client_clocks(), slot.settings.has_object_lock);
    version.retention = version.active_retention(now).filter(|_| has_locks);
    if let Some((_, until)) = version.retention {
        retention_limit::check(tx, Deadline::at(now, until.wall_ms).remaining_ms(now))?;
    }
    (version.has_legal_hold, version.draft_until) = (version.has_legal_hold && has_locks, None);
    version_index::note_retention(tx, slot.root, &version)?;
    let newest = slot::find(tx.rows(), path, None)?;
    match (version.is_old, newest) {
        (true, newest) => add_old(tx, &slot, (&source, at), version, newest.map(|found| found.version)),
        (false, Some(current)) if !current.version.is_old => Ok(relabel(tx, &slot, &source.inode, version, &current)?),
        (false, _) => Ok(()),
    }
}

/// Gives `current` the lock of `version`, if it is an unlocked copy of `source`. The first version of a path gets the id and the time too.
fn relabel(tx: &mut Tx<'_>, slot: &Slot, source: &Inode, version: Version, current: &Found) -> Result<(), RowsError> {
    let mut inode = tx.require(&InodeKey(current.ino))?;
    let content = |inode: &Inode| inode.file().map(|content| (content.length, content.crc));
    if content(&inode) != content(source) || current.version.retention.is_some() || current.version.has_legal_hold {
        return Ok(());
    }
    let is_first = !inode.has_several_names() && slot.newest_old(tx.rows())?.is_none();
    inode.set_version(Version {
        retention: version.retention,
        has_legal_hold: version.has_legal_hold,
        ..if is_first { version } else { current.version }
    });
    tx.put_changed(current.ino, &mut inode);
    Ok(())
}

/// Copies the old `version` in `source` into the archive, if it fits below the `newest` one.
fn add_old(
    tx: &mut Tx<'_>,
    slot: &Slot,
    (source, at): (&Place, Revision),
    mut version: Version,
    newest: Option<Version>,
) -> Result<(), ApplyError> {
    // A path has at most one null version, and the newest old version leads to it.
    let guide = slot.newest_old(tx.rows())?.map(|found| found.version.null_number);
    let old_null = slot.old(tx.rows(), guide.unwrap_or(0))?.map(|found| found.version);
    let null = newest.into_iter().chain(old_null).find(Version::is_null);
    let is_lost = version.is_null() && (null.is_some() || guide.is_some_and(|guide| guide != version.number));
    let is_below = newest.map_or(version.is_marker, |newest| version.number < newest.number);
    if is_lost || !is_below || slot.old(tx.rows(), version.number)?.is_some() {
        return Ok(());
    }
    version.null_number = null.map_or(version.null_number, |null| null.number);

    let (ino, since, mut inode) = (tx.next_ino()?, tx.moment(), source.inode.clone());
    if let Body::File(content) = &mut inode.body {
        if content.extents > VERSION_EXTENTS_MAX as u64 {
            return Err(VersionRefusal::TooManyExtents.into());
        }
        // The chunks still count for the file that they were written for.
        content.degraded = 0;
    }
    let (from, end) = ExtentKey::range_from(source.ino, 0);
    for (row, extent) in history::scan::<ExtentKey>(tx.rows(), &from, &end, VERSION_EXTENTS_MAX, Some(at))? {
        chunks::add_reference(tx, extent.chunk)?;
        tx.put(&ExtentKey::at(ino, row.offset), &Extent { since, ..extent });
    }
    copy_attributes(tx, source.ino, ino, at, true)?;
    inode.parent = Parent::nowhere(since);
    (inode.posix.other_names, inode.posix.was_linked) = (Vec::new(), false);
    archive::store(tx, slot, ino, inode, version)?;
    let twin = tx.require(&InodeKey(ino))?.parent.ino;
    Ok(copy_twins(tx, source.inode.parent.ino, twin, at)?)
}

/// Gives the new directories of the archive, from `twin` upwards, what those from `source` upwards knew of removed directories.
fn copy_twins(tx: &mut Tx<'_>, mut source: Ino, mut twin: Ino, at: Revision) -> Result<(), RowsError> {
    while key::get(tx.base(), &InodeKey(twin))?.is_none() {
        let mut inode = tx.require(&InodeKey(twin))?;
        let is_namesake = |old: &Inode| old.parent.name == inode.parent.name && old.parent.name != VERSIONS_DIRECTORY;
        let Some(old) = history::get(tx.rows(), &InodeKey(source), Some(at))?.filter(is_namesake) else {
            break;
        };
        inode.mode = old.mode;
        tx.put(&InodeKey(twin), &inode);
        copy_attributes(tx, source, twin, at, true)?;
        (source, twin) = (old.parent.ino, inode.parent.ino);
    }
    Ok(())
}
