//! Enables and suspends versioning, and enables Object Lock. A directory never becomes unversioned again.

use gabion_protocol::access::Right;
use gabion_protocol::ids::Ino;
use gabion_protocol::messages::master::{VERSIONS_DIRECTORY, VersionChange, Versioning};
use gabion_protocol::path::FsPath;

use super::{drafts, retention};
use crate::access::inodes;
use crate::cluster::retention_limit;
use crate::features::mirror_guard;
use crate::history::slot::Slot;
use crate::history::version_index;
use crate::store::key::{DentryKey, Inode, InodeKey, VersionExpiry, VersionExpiryKey, VersionRole};
use crate::store::reply::{Refusal, VersionRefusal};
use crate::store::tx::{ApplyError, Tx};

/// Applies `change` to the inode `ino`, which the command has named by `path`. `is_marked` says whether it has the marker of
/// a folder.
pub(crate) fn change(
    tx: &mut Tx<'_>,
    path: &FsPath,
    ino: Ino,
    is_marked: bool,
    change: VersionChange,
) -> Result<(), ApplyError> {
    let mut inode = tx.require(&InodeKey(ino))?;
    let old = inode.versioning();
    let new = match change {
        VersionChange::Retention {
            retention,
            bypass_governance,
        } => {
            return retention::set(
                tx,
                retention::lockable(tx, ino, is_marked)?,
                retention,
                bypass_governance,
            );
        }
        VersionChange::LegalHold(is_held) => {
            return retention::set_legal_hold(tx, retention::lockable(tx, ino, is_marked)?, is_held);
        }
        VersionChange::EndDraft => return Ok(drafts::end(tx, ino)?),
        VersionChange::Expiry(after_ms) => {
            old.ok_or(VersionRefusal::NotVersioned)?;
            inodes::require(tx.rows(), ino, Right::Manage)?;
            let expiry = after_ms.map(|after_ms| VersionExpiry { after_ms });
            tx.set(&VersionExpiryKey(ino), expiry.as_ref());
            return Ok(());
        }
        VersionChange::Enable | VersionChange::Suspend => Versioning {
            is_suspended: change == VersionChange::Suspend,
            ..old.unwrap_or_default()
        },
        VersionChange::ObjectLock(default_retention) => Versioning {
            has_object_lock: true,
            default_retention,
            ..old.ok_or(VersionRefusal::LockNeedsVersioning)?
        },
    };
    inodes::require(tx.rows(), ino, Right::Manage)?;
    if new.has_object_lock && new.is_suspended {
        return Err(VersionRefusal::LockNeedsVersioning.into());
    }
    if let Some(default) = new.default_retention {
        retention::check_period(default.period.ms())?;
        if matches!(change, VersionChange::ObjectLock(_)) {
            retention_limit::check(tx, default.period.ms())?;
        }
    }
    if old.is_none() {
        check_suitable(tx, path, ino, &inode)?;
        mirror_guard::refuse_in_rehearsal(tx.rows(), ino)?;
        mirror_guard::refuse_versions_above(tx, ino, true)?;
        version_index::count(tx, ino, 1, u64::saturating_add)?;
    }
    inode.versions = Some(VersionRole::Directory(new));
    tx.put_changed(ino, &mut inode);
    Ok(())
}

/// Refuses the command unless `inode` can become a versioned directory.
fn check_suitable(tx: &Tx<'_>, path: &FsPath, ino: Ino, inode: &Inode) -> Result<(), ApplyError> {
    if !inode.is_directory() {
        return Err(Refusal::NotDirectory { path: path.clone() }.into());
    }
    if ino == Ino::ROOT
        || version_index::contains_versioned(tx.rows(), ino)?
        || Slot::of_names(tx.rows(), inode.names())?.is_some()
    {
        return Err(VersionRefusal::Nested.into());
    }
    match tx.get(&DentryKey::new(ino, VERSIONS_DIRECTORY))? {
        Some(_) => Err(VersionRefusal::NameTaken.into()),
        None => Ok(()),
    }
}
