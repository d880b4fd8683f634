//! Creates the version that follows the newest one at a path.

use super::{archive, retention};
use crate::history::slot::{self, Found, Slot};
use crate::history::version_index;
use crate::store::key::{Body, Content, Inode, InodeKey, Version};
use crate::store::tx::{ApplyError, Tx};
use gabion_protocol::ids::Ino;

/// The low bits of a version's number, which come from the revision.
const REVISION_BITS: u32 = 20;
/// The latest time that a version's number can hold. It leaves room for the numbers that follow.
const NUMBER_MS_MAX: i64 = 1 << 43;

/// Returns a version that is newer than the old ones of all `slots`, and than the number `after`. While versioning is suspended for
/// all of them, it is the null version, and replaces the previous ones.
pub(super) fn next(tx: &mut Tx<'_>, slots: &[Slot], after: u64) -> Result<Version, ApplyError> {
    let (mut newest, mut null_number) = (after, 0);
    let is_suspended = slots.iter().all(|slot| slot.settings.is_suspended);
    let is_null = tx
        .command
        .edit
        .original
        .map_or(is_suspended, |original| original.is_null);
    for slot in slots {
        slot.archive_path(0)?;
        if let Some(original) = tx.command.edit.original {
            original.check(tx, slot)?;
        }
        let previous = slot
            .newest_old(tx.rows())?
            .map(|found| found.version)
            .unwrap_or_default();
        (newest, null_number) = (newest.max(previous.number), previous.null_number);
        if is_null
            && let Some(null) = slot
                .old(tx.rows(), null_number)?
                .filter(|found| found.version.is_null())
        {
            archive::displace(tx, slot, &null)?;
        }
    }
    let wall_ms = tx.client_clocks().wall_ms;
    // The time keeps numbers unique after a restore or the promotion of a mirror, and the revision if the clock goes back.
    let time = wall_ms.clamp(0, NUMBER_MS_MAX).unsigned_abs();
    let time = time.max((newest >> REVISION_BITS) + 1);
    let number = (time << REVISION_BITS) | (tx.moment().0 % (1 << REVISION_BITS));
    Ok(Version {
        number,
        null_number: if is_null { number } else { null_number },
        created_ms: tx.command.edit.original.map_or(wall_ms, |original| original.created_ms),
        ..Version::default()
    })
}

/// As [`next`], with the default retention.
pub(super) fn next_file(tx: &mut Tx<'_>, slots: &[Slot], after: u64) -> Result<Version, ApplyError> {
    let version = Version {
        retention: retention::by_default(tx, slots)?.filter(|_| tx.command.edit.original.is_none()),
        ..next(tx, slots, after)?
    };
    for slot in slots {
        version_index::note_retention(tx, slot.root, &version)?;
    }
    Ok(version)
}

/// Adds a delete marker to a slot without a current file. A symlink or special file there stays the newest version.
pub(crate) fn add_marker(tx: &mut Tx<'_>, slot: &Slot) -> Result<(), ApplyError> {
    let hidden = slot::find(tx.rows(), &slot.path, None)?.filter(|found| found.is_hidden && !found.version.is_old);
    let (_, marker) = record_removal(tx, slot, false)?;
    if let Some(Found { ino, version, .. }) = hidden {
        let mut inode = tx.require(&InodeKey(ino))?;
        inode.set_version(Version {
            number: version.number.max(marker.number) + 1,
            ..version
        });
        tx.put_changed(ino, &mut inode);
    }
    Ok(())
}

/// Adds the delete marker of a symlink or special file. It is never the null version, which belongs to S3.
pub(crate) fn keep_hidden_old(tx: &mut Tx<'_>, slot: &Slot) -> Result<(), ApplyError> {
    let mut slot = slot.clone();
    slot.settings.is_suspended = false;
    record_removal(tx, &slot, true).map(drop)
}

/// Adds a delete marker. That of a symlink or special file is a symlink, so that S3 does not list it.
pub(super) fn record_removal(tx: &mut Tx<'_>, slot: &Slot, is_hidden: bool) -> Result<(Ino, Version), ApplyError> {
    let version = Version {
        is_marker: true,
        ..next(tx, std::slice::from_ref(slot), 0)?
    };
    let settings = tx.world.cluster.settings;
    let body = match is_hidden {
        true => Body::Link { target: ".".to_owned() },
        false => Body::File(Content::empty(settings.replicas, settings.chunk_bytes)),
    };
    let (ino, inode) = (tx.next_ino()?, Inode::new(body, 0o444, version.created_ms, tx.moment()));
    archive::insert(tx, slot, ino, inode, version)?;
    Ok((ino, version))
}

/// Adds a delete marker if an old file or symlink would otherwise be the newest version.
pub(super) fn cover(tx: &mut Tx<'_>, slot: &Slot) -> Result<(), ApplyError> {
    match slot.newest_old(tx.rows())? {
        Some(newest) if !newest.version.is_marker => record_removal(tx, slot, newest.is_hidden).map(drop),
        Some(_) | None => Ok(()),
    }
}
