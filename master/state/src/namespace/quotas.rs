//! Quotas: limits for what a directory holds with all below it, in bytes and in entries.
//!
//! At the end of each client's command, [`check`] examines the totals that the command is about to change. So no rule
//! in another file needs to know of quotas, and none can forget them: whatever grows, in whichever way, grows the total
//! of every directory above. Without quotas that costs one read of a row that does not exist.
//!
//! A write that takes a while reserves space from its beginning, as far as its size is known, in the totals of the
//! directory that it goes to and of all above. So reservations move with a directory that is renamed or removed, and a
//! write that would exceed a quota is refused before it sends bytes.
//!
//! Invariants: what a directory holds and has reserved grows only up to its quota, and can only shrink if it is above
//! that already; a reservation lives as long as its upload, and no longer than the upload's lease.

use std::collections::BTreeMap;

use gabion_protocol::access::{Reach, Right};
use gabion_protocol::ids::Ino;
use gabion_protocol::limits::{DEPTH_MAX, PACKET_BYTES, SMALL_CHUNK_BYTES};
use gabion_protocol::messages::master::{QuotaChange, QuotaReport, QuotaUse, SizeHint};
use gabion_protocol::path::FsPath;

use super::symlinks::{self, FinalSymlink};
use super::{link_credits, names, totals};
use crate::access::inodes;
use crate::access::paths::{self, Need};
use crate::history::lookup;
use crate::history::slot::Slot;
use crate::migrate::levels::Added;
use crate::store::invocation::Purpose;
use crate::store::key::{
    self, Body, DentryKey, InodeKey, Key, Kind, Quota, QuotaKey, QuotasInUse, QuotasInUseKey, Reservation,
    ReservationKey, Total, TotalKey, Upload,
};
use crate::store::reply::{Outcome, Refusal};
use crate::store::rows::{Rows, RowsError};
use crate::store::tx::{ApplyError, Tx, if_allowed};

/// Returns how many quotas and reservations there are.
pub(crate) fn in_use(rows: &dyn Rows) -> Result<QuotasInUse, RowsError> {
    Ok(key::get(rows, &QuotasInUseKey)?.unwrap_or_default())
}

/// Changes the stored numbers of quotas and reservations.
fn count(tx: &mut Tx<'_>, change: impl FnOnce(&mut QuotasInUse)) -> Result<(), RowsError> {
    let mut in_use = in_use(tx.rows())?;
    change(&mut in_use);
    tx.set(&QuotasInUseKey, (in_use != QuotasInUse::default()).then_some(&in_use));
    Ok(())
}

/// Sets or clears the quota of a directory. If the directory holds more than that already, it cannot grow.
pub(crate) fn set(tx: &mut Tx<'_>, path: &FsPath, change: QuotaChange) -> Result<Outcome, ApplyError> {
    let path = &symlinks::resolve_writable(tx.rows(), path, FinalSymlink::Follow, Need::Name)?;
    let directory = names::find_directory(tx.rows(), path)?;
    let row = QuotaKey(directory);
    let old = tx.get(&row)?;
    match change {
        QuotaChange::Clear => forget(tx, directory)?,
        QuotaChange::Set(limits) if limits == Quota::default() => return Err(Refusal::NoLimit.into()),
        QuotaChange::Set(limits) => {
            let quota = Quota {
                bytes: limits.bytes.or_else(|| old.and_then(|old| old.bytes)),
                entries: limits.entries.or_else(|| old.and_then(|old| old.entries)),
            };
            replace(tx, directory, Some(quota))?;
        }
    }
    Ok(Outcome::Done)
}

/// Gives `directory` this `quota`, or none.
pub(crate) fn replace(tx: &mut Tx<'_>, directory: Ino, quota: Option<Quota>) -> Result<(), RowsError> {
    let Some(quota) = quota else {
        return forget(tx, directory);
    };
    if tx.get(&QuotaKey(directory))?.is_none() {
        count(tx, |in_use| in_use.quotas += 1)?;
    }
    tx.put(&QuotaKey(directory), &quota);
    Ok(())
}

/// Deletes the quota of a directory, because it was cleared or the directory is being deleted.
pub(crate) fn forget(tx: &mut Tx<'_>, directory: Ino) -> Result<(), RowsError> {
    if in_use(tx.rows())?.quotas > 0 && tx.remove(&QuotaKey(directory))? {
        count(tx, |in_use| in_use.quotas = in_use.quotas.saturating_sub(1))?;
    }
    Ok(())
}

/// Refuses a command that makes a directory hold more than its quota. If several quotas are exceeded, the refusal names
/// the one with the least space left.
pub(crate) fn check(tx: &Tx<'_>) -> Result<(), ApplyError> {
    check_except(tx, &|_, _, _| Ok(false))
}

/// Decides whether a directory may exceed its quota. It gets the directory, whether the limit is in bytes, and the excess.
pub(crate) type Excuse<'a> = dyn Fn(Ino, bool, u64) -> Result<bool, RowsError> + 'a;

/// Does what [`check`] does, but accepts each excess that `is_excused`.
pub(crate) fn check_except(tx: &Tx<'_>, is_excused: &Excuse<'_>) -> Result<(), ApplyError> {
    if matches!(tx.command.purpose, Purpose::Removal | Purpose::LinkedCopy) || in_use(tx.rows())?.quotas == 0 {
        return Ok(());
    }
    let mut worst: Option<(u64, Refusal)> = None;
    for (key, new) in crate::store::rows::changes_of_kind(tx.changes(), Kind::Total as u8) {
        let TotalKey(directory) = key::decode(key)?;
        let (Some(_), Some(quota)) = (new, tx.get(&QuotaKey(directory))?) else {
            continue;
        };
        let (old, new) = (counted(tx.base(), directory)?, counted(tx.rows(), directory)?);
        let in_bytes = [(old.bytes, old.reserved), (new.bytes, new.reserved)];
        let in_entries = [&old, &new].map(|total| (entries(total), total.reserved_entries));
        for (is_bytes, limit, [old, new]) in [(true, quota.bytes, in_bytes), (false, quota.entries, in_entries)] {
            let (before, after) = (old.0.saturating_add(old.1), new.0.saturating_add(new.1));
            let Some(limit) = limit.filter(|limit| after > *limit && after > before) else {
                continue;
            };
            // A removed directory grows with a file that it has a hard link to. Its quota must not stop writes to that file.
            if !tx.predates(Added::Posix) && way_up(tx.rows(), directory)?.is_none() {
                continue;
            }
            if is_excused(directory, is_bytes, after - limit)? {
                continue;
            }
            let left = limit.saturating_sub(before);
            if worst.as_ref().is_none_or(|(least, _)| left < *least) {
                let refusal = Refusal::QuotaExceeded {
                    directory: path_of(tx.base(), directory)?,
                    is_bytes,
                    limit,
                    used: old.0,
                    reserved: old.1,
                    needed: after - before,
                };
                worst = Some((left, refusal));
            }
        }
    }
    worst.map_or(Ok(()), |(_, refusal)| Err(refusal.into()))
}

/// Refuses a command if `directory` holds more bytes than its quota allows.
pub(crate) fn require_bytes_fit(rows: &dyn Rows, directory: Ino) -> Result<(), ApplyError> {
    let limit = key::get(rows, &QuotaKey(directory))?.and_then(|quota| quota.bytes);
    let used = counted(rows, directory)?.bytes;
    let Some(limit) = limit.filter(|limit| used > *limit) else {
        return Ok(());
    };
    let refusal = Refusal::QuotaExceeded {
        directory: path_of(rows, directory)?,
        is_bytes: true,
        limit,
        used,
        reserved: 0,
        needed: used - limit,
    };
    Err(refusal.into())
}

/// Returns the total of `directory` as its quota counts it, with the bytes of each file only once.
pub(crate) fn counted(rows: &dyn Rows, directory: Ino) -> Result<Total, RowsError> {
    let mut total = key::get(rows, &TotalKey(directory))?.unwrap_or_default();
    total.bytes = total.bytes.saturating_sub(link_credits::of(rows, directory)?);
    Ok(total)
}

/// Returns the number of entries that a quota counts. Each name is one, because each takes a row.
fn entries(total: &Total) -> u64 {
    total.files.saturating_add(total.directories)
}

/// Returns the path of a directory for a message; the root if no path that the key can see leads to it.
fn path_of(rows: &dyn Rows, directory: Ino) -> Result<FsPath, RowsError> {
    let path = lookup::path_of(rows, directory)?;
    Ok(path
        .filter(|path| paths::reach(rows, path) != Reach::Outside)
        .and_then(|path| FsPath::parse(&path).ok())
        .unwrap_or_else(FsPath::root))
}

/// Returns `directory` and all above it up to the root, or `None` if its parents do not lead there, because it is in
/// the trash or gone.
fn way_up(rows: &dyn Rows, directory: Ino) -> Result<Option<Vec<Ino>>, RowsError> {
    let mut way = vec![directory];
    let mut at = directory;
    while at != Ino::ROOT {
        match key::get(rows, &InodeKey(at))? {
            Some(inode) if way.len() <= DEPTH_MAX => at = inode.parent.ino,
            _ => return Ok(None),
        }
        way.push(at);
    }
    Ok(Some(way))
}

/// Returns whether `directory`, or one above it, has a quota.
pub(crate) fn applies_to(rows: &dyn Rows, directory: Ino) -> Result<bool, RowsError> {
    if in_use(rows)?.quotas == 0 {
        return Ok(false);
    }
    Ok(bytes_left(rows, &way_up(rows, directory)?.unwrap_or_default())?.is_some())
}

/// Returns how many bytes the quotas of the directories in `way` leave for writes; `None` if none of them has a quota.
pub(super) fn bytes_left(rows: &dyn Rows, way: &[Ino]) -> Result<Option<u64>, RowsError> {
    let mut left = None;
    for directory in way {
        let Some(quota) = key::get(rows, &QuotaKey(*directory))? else {
            continue;
        };
        let total = counted(rows, *directory)?;
        let taken = total.bytes.saturating_add(total.reserved);
        let here = quota.bytes.map_or(u64::MAX, |limit| limit.saturating_sub(taken));
        left = Some(left.unwrap_or(u64::MAX).min(here));
    }
    Ok(left)
}

/// Returns how many names of the file `ino` each directory contains. A directory stands for one file in it.
pub(crate) fn names_below(rows: &dyn Rows, ino: Ino) -> Result<BTreeMap<Ino, u64>, RowsError> {
    let directories = match key::get(rows, &InodeKey(ino))? {
        Some(inode) if inode.is_directory() => vec![ino],
        Some(inode) => Vec::from_iter(inode.names().map(|name| name.ino)),
        None => Vec::new(),
    };
    let mut counts = BTreeMap::<Ino, u64>::new();
    for directory in directories {
        for above in way_up(rows, directory)?.unwrap_or_default() {
            *counts.entry(above).or_default() += 1;
        }
    }
    Ok(counts)
}

/// Returns by how many bytes the file at `path` may grow, or a file in it if `path` is a directory. Before the upgrade, a file
/// counts once for each of its names.
pub(crate) fn growth_left(rows: &dyn Rows, path: &FsPath) -> Result<u64, ApplyError> {
    let (resolved, _) = symlinks::walk_visible(rows, path, FinalSymlink::Follow)?;
    if resolved.path.is_in_snapshot() {
        return Err(Refusal::InSnapshot { path: resolved.path }.into());
    }
    let found = names::find(rows, &resolved.path)?;
    if in_use(rows)?.quotas == 0 {
        return Ok(u64::MAX);
    }
    let (mut least, is_upgraded) = (u64::MAX, lookup::is_upgraded(rows)?);
    for (directory, names) in names_below(rows, found.ino)? {
        if let Some(left) = bytes_left(rows, &[directory])?.filter(|left| *left < u64::MAX) {
            least = least.min(if is_upgraded { left } else { left / names });
        }
    }
    Ok(least)
}

/// The deepest existing directory on a path, and what the path needs below it.
struct Place {
    directory: Ino,
    /// Bytes of the file at the end of the path, which would be replaced.
    replaced: u64,
    /// Number of names in the path that do not exist.
    missing: u64,
}

/// Returns where a new file at `path` would count against quotas.
fn place(rows: &dyn Rows, path: &FsPath) -> Result<Place, RowsError> {
    // If the path is wrong, the command fails when something is to appear there.
    let way = if_allowed(symlinks::walk(rows, path, FinalSymlink::Follow))?;
    let led = way.map_or_else(|| path.clone(), |way| way.path);
    let names: Vec<&str> = led.names().collect();
    let mut place = Place {
        directory: Ino::ROOT,
        replaced: 0,
        missing: 0,
    };
    for (depth, name) in names.iter().enumerate() {
        match key::get(rows, &DentryKey::new(place.directory, name))? {
            Some(dentry) if dentry.directory => place.directory = dentry.ino,
            Some(dentry) => {
                let inode = key::require(rows, &InodeKey(dentry.ino))?;
                let versioned = Slot::of(rows, &led)?.zip(inode.version());
                let keeper = versioned.filter(|(slot, version)| slot.keeps(version));
                if let Body::File(content) = inode.body
                    && keeper.map_or(Ok(true), |(slot, _)| has_quota_below(rows, slot.root, place.directory))?
                {
                    place.replaced = content.length;
                }
                break;
            }
            None => {
                place.missing = (names.len() - depth) as u64;
                break;
            }
        }
    }
    Ok(place)
}

/// Returns whether a quota applies to `directory` that does not count the old versions in `top`. A reservation is the same for all
/// quotas, so it must then leave out the replaced file. The quotas that count its version see those bytes at the commit.
fn has_quota_below(rows: &dyn Rows, top: Ino, directory: Ino) -> Result<bool, RowsError> {
    let way = way_up(rows, directory)?.unwrap_or_default();
    let below = way.split(|above| *above == top).next().unwrap_or_default();
    Ok(lookup::level(rows)? >= gabion_protocol::hello::LEVEL_MAX && bytes_left(rows, below)?.is_some())
}

/// Returns how many bytes an upload needs, and how many of them at least: those that are written already.
fn needs(tx: &Tx<'_>, reservation: &Reservation, upload: &Upload) -> (u64, u64) {
    let recorded = upload.content.length;
    let open = (upload.open.len() as u64).saturating_mul(upload.content.chunk_bytes);
    let new = |length: u64| length.saturating_sub(reservation.replaced);
    match reservation.room {
        SizeHint::Growing => (new(recorded.saturating_add(open)), new(recorded)),
        SizeHint::Whole { length } => (new(length.max(recorded)), new(length.max(recorded))),
        // Each chunk is checked when it is appended. The reservation only has to refuse a full quota early.
        SizeHint::Appended if !tx.predates(Added::UploadChanges) => {
            (open.min(upload.open.len() as u64 * SMALL_CHUNK_BYTES), 0)
        }
        SizeHint::Appended => (open, 0),
        SizeHint::Overwritten => (0, 0),
    }
}

/// Reserves space for an upload that begins or is taken over, if there is a quota above its path. `below` is the number
/// of entries that come with it besides the upload itself.
pub(crate) fn open(tx: &mut Tx<'_>, ino: Ino, upload: &Upload, room: SizeHint, below: u64) -> Result<(), RowsError> {
    release(tx, ino)?;
    if in_use(tx.rows())?.quotas == 0 {
        return Ok(());
    }
    let place = place(tx.rows(), &upload.path)?;
    let way = way_up(tx.rows(), place.directory)?.unwrap_or_default();
    if bytes_left(tx.rows(), &way)?.is_none() || !may_reserve(tx, place.directory)? {
        return Ok(());
    }
    let (replaced, entries) = match room {
        SizeHint::Growing | SizeHint::Whole { .. } => (place.replaced, place.missing.saturating_add(below)),
        SizeHint::Appended | SizeHint::Overwritten => (0, 0),
    };
    let empty = Reservation {
        directory: place.directory,
        room,
        replaced,
        bytes: 0,
        entries: 0,
    };
    count(tx, |in_use| in_use.reservations += 1)?;
    put(tx, ino, &empty, Reservation { entries, ..empty })?;
    fit(tx, ino, upload, true)
}

/// Reserves `length` bytes for an upload, and some more if there is room. Returns the length that the reservation covers. If
/// `length` does not fit, [`check`] refuses the command.
pub(crate) fn extend(tx: &mut Tx<'_>, ino: Ino, upload: &Upload, length: u64) -> Result<u64, RowsError> {
    // A quota may have been set since the upload began, or its directory may be in the trash.
    match tx.get(&ReservationKey(ino))? {
        Some(reservation) if way_up(tx.rows(), reservation.directory)?.is_some() => {}
        Some(_) | None => open(tx, ino, upload, SizeHint::Whole { length: 0 }, 0)?,
    }
    let Some(old) = tx.get(&ReservationKey(ino))? else {
        return Ok(u64::MAX);
    };
    if !may_reserve(tx, old.directory)? {
        return Ok(u64::MAX);
    }
    let way = way_up(tx.rows(), old.directory)?.unwrap_or_default();
    let left = bytes_left(tx.rows(), &way)?.unwrap_or(u64::MAX);
    let spare = left
        .saturating_add(old.bytes)
        .saturating_add(old.replaced)
        .saturating_sub(length);
    let length = (length + headroom(length, spare).min(upload.content.chunk_bytes)).max(old.replaced);
    let room = SizeHint::Whole { length };
    tx.put(&ReservationKey(ino), &Reservation { room, ..old });
    fit(tx, ino, upload, false)?;
    Ok(length)
}

/// Reserves `most` bytes for a copy that needs at least `least`. If the room is between the two, the copy may still fit because of its hard
/// links, so the reservation stays as it is. If there is less room, [`check`] refuses the command.
pub(crate) fn estimate(tx: &mut Tx<'_>, ino: Ino, upload: &Upload, (least, most): (u64, u64)) -> Result<(), RowsError> {
    let Some(old) = tx.get(&ReservationKey(ino))? else {
        return Ok(());
    };
    let left = bytes_left(tx.rows(), &way_up(tx.rows(), old.directory)?.unwrap_or_default())?;
    if left.is_some_and(|left| (least..most).contains(&left.saturating_add(old.bytes))) {
        return Ok(());
    }
    let room = SizeHint::Whole { length: most };
    tx.put(&ReservationKey(ino), &Reservation { room, ..old });
    fit(tx, ino, upload, false)
}

/// Returns how much to reserve beyond `length` if the quotas have `spare` bytes left after it **[format]**. Headroom saves
/// commands, but other writers cannot use it. So it grows with the file, and shrinks as the quota fills up.
fn headroom(length: u64, spare: u64) -> u64 {
    let of_any_file = (spare / 4096).min(PACKET_BYTES as u64);
    (length / 4).max(of_any_file).min(spare / 16)
}

/// Adjusts the reservation of an upload to which more chunks were granted. If no space is left for them, [`check`]
/// refuses the command.
pub(crate) fn granted(tx: &mut Tx<'_>, ino: Ino, upload: &Upload) -> Result<(), RowsError> {
    if in_use(tx.rows())?.quotas == 0 {
        return Ok(());
    }
    match tx.get(&ReservationKey(ino))? {
        Some(reservation) if way_up(tx.rows(), reservation.directory)?.is_some() => fit(tx, ino, upload, true),
        // The directory where it counted is in the trash: the reservation moves to where the path leads.
        Some(reservation) => open(tx, ino, upload, reservation.room, 0),
        None => open(tx, ino, upload, SizeHint::Growing, 0),
    }
}

/// Adjusts the reservation of an upload to what that needs. What is written already is reserved in any case, and of the
/// rest as much as the quotas leave.
pub(crate) fn adjust_reservation(tx: &mut Tx<'_>, ino: Ino, upload: &Upload) -> Result<(), RowsError> {
    if in_use(tx.rows())?.reservations == 0 {
        return Ok(());
    }
    fit(tx, ino, upload, false)
}

/// Sets the reserved bytes of an upload to what it needs, as far as the quotas leave space. If none is left and chunks
/// were just granted (`is_granted`), all is reserved, so that [`check`] refuses the command.
fn fit(tx: &mut Tx<'_>, ino: Ino, upload: &Upload, is_granted: bool) -> Result<(), RowsError> {
    let Some(old) = tx.get(&ReservationKey(ino))? else {
        return Ok(());
    };
    if !may_reserve(tx, old.directory)? {
        return release(tx, ino);
    }
    let (wanted, least) = needs(tx, &old, upload);
    let mut bytes = old.bytes;
    if bytes < wanted {
        let way = way_up(tx.rows(), old.directory)?.unwrap_or_default();
        let left = bytes_left(tx.rows(), &way)?.unwrap_or(u64::MAX);
        bytes = match left {
            0 if is_granted => wanted,
            left => bytes.saturating_add(left).min(wanted),
        };
    }
    let bytes = bytes.min(wanted).max(least);
    put(tx, ino, &old, Reservation { bytes, ..old })
}

/// Returns whether the sender may reserve space in `directory`. An upload can come to point at a directory that its key may not
/// write, through a new symlink, a rename or a withdrawn grant. It must not use up the quota there.
fn may_reserve(tx: &Tx<'_>, directory: Ino) -> Result<bool, RowsError> {
    inodes::allows(tx.rows(), directory, Right::Write)
}

/// Stores a reservation, and changes the totals of the directories above by the difference.
fn put(tx: &mut Tx<'_>, ino: Ino, old: &Reservation, new: Reservation) -> Result<(), RowsError> {
    totals::reserve(tx, old.directory, (old.bytes, old.entries), (new.bytes, new.entries))?;
    tx.put(&ReservationKey(ino), &new);
    Ok(())
}

/// Deletes the reservation of an upload that has become a file, was given up, or whose lease has ended.
pub(crate) fn release(tx: &mut Tx<'_>, ino: Ino) -> Result<(), RowsError> {
    if in_use(tx.rows())?.reservations == 0 {
        return Ok(());
    }
    if let Some(old) = tx.get(&ReservationKey(ino))? {
        totals::reserve(tx, old.directory, (old.bytes, old.entries), (0, 0))?;
        tx.delete(&ReservationKey(ino));
        count(tx, |in_use| in_use.reservations = in_use.reservations.saturating_sub(1))?;
    }
    Ok(())
}

/// Returns the quotas against which files in the directory `path` count, with their use.
pub(crate) fn report(rows: &dyn Rows, path: &FsPath) -> Result<QuotaReport, ApplyError> {
    let (resolved, reach) = symlinks::walk_visible(rows, path, FinalSymlink::Follow)?;
    if resolved.path.is_in_snapshot() {
        return Err(Refusal::InSnapshot { path: resolved.path }.into());
    }
    let asked = names::find_directory(rows, &resolved.path)?;
    let way = way_up(rows, asked)?.unwrap_or_default();
    let (mut own, mut above) = (None, Vec::new());
    for (up, directory) in way.iter().enumerate() {
        let quota = key::get(rows, &QuotaKey(*directory))?;
        if quota.is_none() && up > 0 {
            continue;
        }
        // A confined key sees the use of an ancestor only if a quota there limits the key too.
        let total = match (quota, reach) {
            (None, Reach::Ancestor) => Total::default(),
            _ => counted(rows, *directory)?,
        };
        let usage = usage(way.len() - 1 - up, quota.unwrap_or_default(), &total);
        match up {
            0 => own = Some(usage),
            _ => above.push(usage),
        }
    }
    let not_there = || key::corrupt(&InodeKey(asked).encode(), "its parents do not lead to the root");
    Ok(QuotaReport {
        path: path_of(rows, asked)?,
        own: own.ok_or_else(not_there)?,
        above,
    })
}

/// Returns what counts against the `limits` of a directory that has this `total`, and `depth` names in its path.
pub(crate) fn usage(depth: usize, limits: Quota, total: &Total) -> QuotaUse {
    QuotaUse {
        depth: u16::try_from(depth).unwrap_or(u16::MAX),
        limits,
        bytes: total.bytes,
        entries: entries(total),
        reserved_bytes: total.reserved,
        reserved_entries: total.reserved_entries,
    }
}
