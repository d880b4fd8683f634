//! Object Lock: the retention and the legal hold of a version.

use gabion_protocol::access::Right;
use gabion_protocol::ids::Ino;
use gabion_protocol::messages::master::{RETENTION_MAX, Retention, RetentionMode};

use super::index;
use super::slot::Slot;
use crate::access::inodes;
use crate::commands::reply::VersionRefusal;
use crate::key::{self, Deadline, InodeKey, Version};
use crate::tx::{ApplyError, Tx};

/// Refuses the command if `version` is locked.
pub(super) fn check_unlocked(
    tx: &Tx<'_>,
    slot: &Slot,
    version: &Version,
    bypass_governance: bool,
) -> Result<(), ApplyError> {
    if version.has_legal_hold {
        return Err(VersionRefusal::LegalHold.into());
    }
    check_not_retained(tx, slot, version, bypass_governance)
}

fn check_not_retained(tx: &Tx<'_>, slot: &Slot, version: &Version, bypass_governance: bool) -> Result<(), ApplyError> {
    let now = tx.client_clocks();
    match version.active_retention(now) {
        None => Ok(()),
        Some((RetentionMode::Governance, _)) if bypass_governance => {
            inodes::require(tx.rows(), slot.root, Right::Manage)
        }
        Some((mode, until)) => Err(VersionRefusal::Retained {
            mode,
            remaining_ms: until.remaining_ms(now),
        }
        .into()),
    }
}

/// Refuses the command if `file` is a locked version.
pub(crate) fn refuse_locked(tx: &Tx<'_>, file: Ino) -> Result<(), ApplyError> {
    let inode = tx.require(&InodeKey(file))?;
    if let Some(version) = inode.version().filter(|_| inode.versions.is_some())
        && let Some(slot) = Slot::of_names(tx.rows(), inode.names())?
    {
        check_unlocked(tx, &slot, &version, false)?;
    }
    Ok(())
}

/// Refuses a retention of `ms` milliseconds unless it is within the limits.
pub(super) fn check_period(ms: u64) -> Result<(), VersionRefusal> {
    match (1..=RETENTION_MAX.ms()).contains(&ms) {
        true => Ok(()),
        false => Err(VersionRefusal::RetentionTime),
    }
}

/// Returns the retention that a new version of `slot` gets.
pub(super) fn by_default(tx: &Tx<'_>, slot: &Slot) -> Option<(RetentionMode, Deadline)> {
    let (now, default) = (tx.client_clocks(), slot.settings.default_retention?);
    let date = now.wall_ms.saturating_add_unsigned(default.period.ms());
    Some((default.mode, Deadline::of_lock(now, date)))
}

/// Replaces the retention of `file`.
pub(super) fn set(
    tx: &mut Tx<'_>,
    file: Ino,
    retention: Option<Retention>,
    bypass_governance: bool,
) -> Result<(), ApplyError> {
    let (slot, mut version) = lockable(tx, file)?;
    let now = tx.client_clocks();
    let new = retention.map(|new| (new.mode, Deadline::of_lock(now, new.until_ms)));
    if let Some((_, until)) = new {
        check_period(Deadline::at(now, until.wall_ms).remaining_ms(now))?;
    }
    let before = key::get(tx.base(), &InodeKey(file))?.and_then(|inode| inode.version());
    // A version that continues a draft may be all that is left of the draft's bytes.
    let is_new = before.is_none_or(|before| before.number != version.number && !before.is_draft(now.state));
    version.retention = match (version.active_retention(now), new) {
        (_, Some(_)) if is_new => new,
        (Some((old_mode, old)), Some((mode, until))) if mode == old_mode && until.wall_ms >= old.wall_ms => {
            Some((mode, old.extended_to(until)))
        }
        _ => check_not_retained(tx, &slot, &version, bypass_governance).map(|()| new)?,
    };
    index::note_retention(tx, slot.root, &version)?;
    store(tx, file, version)
}

/// Places or lifts the legal hold of `file`.
pub(super) fn set_legal_hold(tx: &mut Tx<'_>, file: Ino, has_legal_hold: bool) -> Result<(), ApplyError> {
    let (slot, version) = lockable(tx, file)?;
    if version.has_legal_hold && !has_legal_hold {
        inodes::require(tx.rows(), slot.root, Right::Manage)?;
    }
    store(
        tx,
        file,
        Version {
            has_legal_hold,
            ..version
        },
    )
}

/// Returns the version that `file` holds, if it can be locked.
fn lockable(tx: &Tx<'_>, file: Ino) -> Result<(Slot, Version), ApplyError> {
    let inode = tx.require(&InodeKey(file))?;
    let slot = Slot::of_names(tx.rows(), inode.names())?.filter(|slot| slot.settings.has_object_lock);
    let slot = slot.ok_or(VersionRefusal::NoObjectLock)?;
    let version = inode
        .version()
        .filter(|version| !version.is_marker)
        .ok_or(VersionRefusal::NotLockable)?;
    if inode.has_several_names() {
        return Err(VersionRefusal::HardLink.into());
    }
    Ok((slot, version))
}

/// Stores a version whose lock has changed. A draft becomes permanent.
fn store(tx: &mut Tx<'_>, file: Ino, version: Version) -> Result<(), ApplyError> {
    let mut inode = tx.require(&InodeKey(file))?;
    inode.set_version(Version {
        draft_until: None,
        ..version
    });
    tx.put_changed(file, &mut inode);
    Ok(())
}
