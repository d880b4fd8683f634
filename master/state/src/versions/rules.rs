//! Keeps versions. Every command calls these functions when a file gets a name, loses one, or is written to.

use gabion_protocol::ids::Ino;
use gabion_protocol::messages::master::{DRAFT_MS, Versioning};
use gabion_protocol::path::FsPath;

use super::slot::Slot;
use super::{archive, drafts, folders, index, object_metadata, retention};
use crate::commands::reply::{Refusal, VersionRefusal};
use crate::key::{self, Body, Content, Inode, InodeKey, Parent, Version};
use crate::namespace::totals::Weight;
use crate::namespace::unlinked;
use crate::rows::RowsError;
use crate::tx::{ApplyError, Tx, if_allowed};

/// The low bits of a version's number, which come from the revision.
const REVISION_BITS: u32 = 20;
/// The latest time that a version's number can hold. It leaves room for the numbers that follow.
const NUMBER_MS_MAX: i64 = 1 << 43;

/// Returns whether the command may concern any version.
pub(super) fn apply(tx: &Tx<'_>) -> Result<bool, RowsError> {
    Ok(!tx.is_verbatim && index::contains_versioned(tx.rows(), Ino::ROOT)?)
}

/// Makes `inode` the newest version at `name`, which it is about to get.
pub(crate) fn arrive(
    tx: &mut Tx<'_>,
    (directory, name): (Ino, &str),
    ino: Ino,
    inode: &mut Inode,
) -> Result<(), ApplyError> {
    if !apply(tx)? {
        return Ok(());
    }
    let name = Parent {
        ino: directory,
        name: name.to_owned(),
        since: tx.moment(),
    };
    let Some(slot) = Slot::of_names(tx.rows(), [&name].into_iter().chain(inode.names()))? else {
        return Ok(());
    };
    if inode.has_name() {
        return Err(VersionRefusal::HardLink.into());
    }
    if inode.is_directory() && index::contains_versioned(tx.rows(), ino)? {
        return Err(VersionRefusal::Nested.into());
    }
    if is_tree(tx, ino, inode)? {
        return Err(VersionRefusal::WholeTree.into());
    }
    if inode.version().is_none() {
        // A symlink or a special file may have replaced a regular one.
        return cover(tx, &slot);
    }
    let mut version = next_file(tx, &slot, 0)?;
    // A mount creates a file before it writes the content.
    if tx.mutation_time.is_some() && key::get(tx.base(), &InodeKey(ino))?.is_none() {
        version.draft_until = Some(tx.now().plus(DRAFT_MS));
    }
    inode.set_version(version);
    Ok(())
}

/// Returns whether `inode` is a directory with files below it.
fn is_tree(tx: &Tx<'_>, ino: Ino, inode: &Inode) -> Result<bool, RowsError> {
    Ok(inode.is_directory() && Weight::of(tx.rows(), ino, inode)?.files > 0)
}

/// Why an inode has lost a name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Departure<'a> {
    /// The inode gets another name, or goes to the trash. A plain rename gives the new path.
    Moved(Option<&'a FsPath>),
    /// Another inode gets the name.
    Replaced,
    Removed,
}

/// Keeps the version that `inode` was at `path`, which it has just lost. Returns whether the inode itself has moved to the archive.
pub(crate) fn depart(
    tx: &mut Tx<'_>,
    path: &FsPath,
    ino: Ino,
    inode: &mut Inode,
    why: Departure<'_>,
) -> Result<bool, ApplyError> {
    // A directory may have taken the last versioned one out of the root's count.
    if tx.is_verbatim || !(inode.is_directory() || apply(tx)?) {
        return Ok(false);
    }
    let (slot, is_moved) = (Slot::of(tx.rows(), path)?, matches!(why, Departure::Moved(_)));
    if inode.is_directory() && (slot.is_some() || !is_moved && index::contains_versioned(tx.rows(), ino)?) {
        if is_tree(tx, ino, inode)? {
            return Err(VersionRefusal::WholeTree.into());
        }
        if slot.as_ref().is_none_or(|slot| slot.settings.has_object_lock) {
            folders::refuse_locked_in(tx, ino)?;
        }
    }
    let (Some(slot), Some(version)) = (slot, inode.version()) else {
        return Ok(false);
    };
    let predates_versioning = inode.versions.take().is_none();
    // Programs publish a temporary file by renaming it. A rename is also the remedy for a name that cannot be versioned.
    if let Departure::Moved(to) = why
        && (drafts::may_move(tx, &slot, &version, to)? || predates_versioning && slot.archive_path(0).is_err())
    {
        cover(tx, &slot)?;
        return Ok(false);
    }
    let stays_open = archive::can_copy(inode) && unlinked::is_kept_open(tx.rows(), ino, tx.now())?;
    let (is_kept, lives_on) = (
        is_kept(slot.settings, &version),
        is_moved || inode.has_name() || stays_open,
    );
    match (is_kept, lives_on) {
        (true, true) => archive::insert_copy(tx, &slot, ino, inode, version)?,
        (true, false) => archive::insert(tx, &slot, ino, inode.clone(), version)?,
        (false, _) => {}
    }
    if why != Departure::Replaced {
        add_marker(tx, &slot)?;
    }
    Ok(is_kept && !lives_on)
}

/// Returns whether `version` survives when a newer one is created.
pub(crate) fn is_kept(settings: Versioning, version: &Version) -> bool {
    !(settings.is_suspended && version.is_null())
}

/// Returns whether the removal of `ino` from `path` is subject to versioning, and so must not use the trash.
pub(crate) fn govern_removal(tx: &Tx<'_>, path: &FsPath, ino: Ino) -> Result<bool, RowsError> {
    if !apply(tx)? {
        return Ok(false);
    }
    let inode = tx.require(&InodeKey(ino))?;
    Ok(match inode.version() {
        Some(_) => Slot::of(tx.rows(), path)?.is_some(),
        None => {
            inode.is_directory()
                && index::contains_versioned(tx.rows(), ino)?
                && (is_tree(tx, ino, &inode)? || if_allowed(folders::refuse_locked_in(tx, ino))?.is_none())
        }
    })
}

/// The range that a write replaces if it empties the file first, as `O_TRUNC` does.
pub(crate) const WHOLE_FILE: (u64, u64) = (0, u64::MAX);

/// Keeps the version that `file` holds, and removes the metadata that the write makes untrue. Returns whether the archive has
/// got a copy.
///
/// Call this before any extent changes. `replaced` has the start and the end of each range that the write overwrites or cuts off.
pub(crate) fn before_write(tx: &mut Tx<'_>, file: Ino, replaced: &[(u64, u64)]) -> Result<bool, ApplyError> {
    let is_copied = begin_draft(tx, file, replaced)?;
    object_metadata::drop_outdated_encoding(tx, file, replaced)?;
    Ok(is_copied)
}

/// Makes a versioned `file` a draft, and returns whether the archive has got a copy.
fn begin_draft(tx: &mut Tx<'_>, file: Ino, replaced: &[(u64, u64)]) -> Result<bool, ApplyError> {
    if !apply(tx)? {
        return Ok(false);
    }
    let mut inode = tx.require(&InodeKey(file))?;
    let (Some(slot), Some(version)) = (Slot::of_names(tx.rows(), inode.names())?, inode.version()) else {
        return Ok(false);
    };
    if slot.is_in_archive() {
        return Err(Refusal::FileGone { file }.into());
    }
    if inode.has_several_names() {
        return Err(VersionRefusal::HardLink.into());
    }
    let has_content = inode.file().is_some_and(|content| content.length > 0);
    let ends_draft = replaced.contains(&WHOLE_FILE) && has_content && archive::can_copy(&inode);
    let needs_copy = is_kept(slot.settings, &version)
        && (ends_draft || !drafts::may_overwrite(tx, &slot, (file, &version), replaced)?);
    if needs_copy {
        archive::insert_copy(tx, &slot, file, &inode, version)?;
    }
    let draft_until = Some(tx.now().plus(DRAFT_MS));
    inode.set_version(Version {
        draft_until,
        ..next_file(tx, &slot, version.number)?
    });
    tx.put_changed(file, &mut inode);
    Ok(needs_copy)
}

/// Returns a version that is newer than those in the archive, and than the number `after`. While versioning is suspended, it is the
/// null version, and the previous one is destroyed.
fn next(tx: &mut Tx<'_>, slot: &Slot, after: u64) -> Result<Version, ApplyError> {
    let previous = slot
        .newest_old(tx.rows())?
        .map(|found| found.version)
        .unwrap_or_default();
    let created_ms = tx.client_clocks().wall_ms;
    // The time keeps numbers unique after a restore or the promotion of a mirror, and the revision if the clock goes back.
    let time = created_ms.clamp(0, NUMBER_MS_MAX).unsigned_abs();
    let time = time.max((previous.number.max(after) >> REVISION_BITS) + 1);
    let number = (time << REVISION_BITS) | (tx.moment().0 % (1 << REVISION_BITS));
    slot.archive_path(number)?;
    let mut null_number = previous.null_number;
    if slot.settings.is_suspended {
        if let Some(null) = slot
            .old(tx.rows(), null_number)?
            .filter(|found| found.version.is_null())
        {
            archive::destroy(tx, slot, &null)?;
        }
        null_number = number;
    }
    Ok(Version {
        number,
        null_number,
        created_ms,
        ..Version::default()
    })
}

/// As [`next`], with the default retention.
fn next_file(tx: &mut Tx<'_>, slot: &Slot, after: u64) -> Result<Version, ApplyError> {
    let version = Version {
        retention: retention::by_default(tx, slot)?,
        ..next(tx, slot, after)?
    };
    index::note_retention(tx, slot.root, &version)?;
    Ok(version)
}

/// Adds a delete marker to a slot without a current version.
pub(super) fn add_marker(tx: &mut Tx<'_>, slot: &Slot) -> Result<(), ApplyError> {
    let version = Version {
        is_marker: true,
        ..next(tx, slot, 0)?
    };
    let settings = tx.world.cluster.settings;
    let content = Content {
        length: 0,
        crc: Some(0),
        replicas: settings.replicas,
        chunk_bytes: settings.chunk_bytes,
        extents: 0,
        degraded: 0,
        holes: 0,
    };
    let (ino, inode) = (
        tx.next_ino()?,
        Inode::new(Body::File(content), 0o444, version.created_ms, tx.moment()),
    );
    archive::insert(tx, slot, ino, inode, version)
}

/// Adds a delete marker if an old file would otherwise be the newest version.
fn cover(tx: &mut Tx<'_>, slot: &Slot) -> Result<(), ApplyError> {
    match slot.newest_old(tx.rows())? {
        Some(newest) if !newest.version.is_marker => add_marker(tx, slot),
        Some(_) | None => Ok(()),
    }
}
