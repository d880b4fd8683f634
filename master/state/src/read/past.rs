//! Collects the permissions that decide who may read an earlier state. [`PastAccess::allows`] makes the decision.

use std::collections::BTreeSet;

use gabion_protocol::access::Reach;
use gabion_protocol::ids::Ino;
use gabion_protocol::limits::{DEPTH_MAX, SNAPSHOT_DIRECTORY};
use gabion_protocol::messages::encode;
use gabion_protocol::messages::master::{VERSION_SEPARATOR, VERSIONS_DIRECTORY, split_version_position};
use gabion_protocol::path::FsPath;
use gabion_protocol::permissions::{Guard, PastAccess, WINDOWS_ACL};

use super::{Place, ReadError};
use crate::access::{inodes, paths};
use crate::history::{self, lookup, trail};
use crate::namespace::snapshot_search::Trace;
use crate::namespace::symlinks::{self, FinalSymlink};
use crate::store::key::{
    self, AttributesKey, DentryKey, Inode, InodeKey, Key as _, LastHolder, LastHolderKey, LastState, LastStateKey,
    Parent, Revision, TrashKey, TrashPathKey,
};
use crate::store::reply::Refusal;
use crate::store::rows::{Rows, RowsError};

/// The most delete markers that are passed in the search for the last file at a path.
const MARKERS_MAX: usize = 16;
/// The mode that stands for directories outside the key's grants. It differs from that of [`unknown`] ones, which restores disregard.
const OUTSIDE_MODE: u32 = 0o500;

/// Directories that are not open to everybody.
type Closed = Vec<(Ino, Guard)>;

/// A [`PastAccess`] whose directories are still identified.
pub(super) struct Sides {
    /// The permissions of the earlier state itself.
    own: Guard,
    entries: Vec<Guard>,
    then: Closed,
    now: Closed,
}

/// Returns who may read `place`, to which the absolute `path` has led. Returns `None` if it belongs to the present.
///
/// # Errors
/// As [`super::stat`].
pub fn of_path(rows: &dyn Rows, path: &FsPath, place: &Place) -> Result<Option<Box<PastAccess>>, ReadError> {
    let Some(at) = place.at else {
        return match place.inode.is_old_version() {
            true => Ok(of_inode(rows, place)?),
            false => Ok(None),
        };
    };
    let last = match place.inode.is_symlink() {
        true => FinalSymlink::Keep,
        false => FinalSymlink::Follow,
    };
    let path = symlinks::walk_visible(rows, path, last)?.0.path;
    let mut names = path.names();
    let trace = Trace::new(
        rows,
        Vec::from_iter(names.by_ref().take_while(|name| *name != SNAPSHOT_DIRECTORY)),
    )?;
    let top = trace.snapshot(rows, names.next().unwrap_or_default())?;
    let top = top.ok_or_else(|| Refusal::NotFound { path: path.clone() })?;
    let (mut directories, mut ino) = (Vec::new(), top.ino);
    for name in names {
        directories.push(ino);
        ino = history::require(rows, &DentryKey::new(ino, name), Some(at))?.ino;
    }
    let mut passed = closed(rows, trace.inodes, None)?;
    passed.extend(closed(rows, directories, Some(at))?);
    let mut sides = Sides::in_snapshot(rows, place, &top.way)?;
    sides.then.retain(|directory| !passed.contains(directory));
    sides.now.retain(|directory| !passed.contains(directory));
    Ok(Some(sides.finish()))
}

/// Returns who may read `place`, which was found by its number. Returns `None` if it belongs to the present.
///
/// # Errors
/// [`RowsError`] if the store fails or a row is damaged.
pub fn of_inode(rows: &dyn Rows, place: &Place) -> Result<Option<Box<PastAccess>>, RowsError> {
    Ok(Sides::of_kept(rows, place)?.map(Sides::finish))
}

/// Returns those of `directories` that were closed at the revision `at`.
fn closed(rows: &dyn Rows, directories: Vec<Ino>, at: Option<Revision>) -> Result<Closed, RowsError> {
    let mut found = Vec::new();
    for ino in directories {
        let inode = history::require(rows, &InodeKey(ino), at)?;
        if trail::is_closed(inode.mode) {
            found.push((ino, trail::guard(rows, ino, &inode, at)?));
        }
    }
    Ok(found)
}

impl Sides {
    /// Describes a `place` in a snapshot. The directories on `way` count as having been above it.
    pub(super) fn in_snapshot(rows: &dyn Rows, place: &Place, way: &[DentryKey]) -> Result<Self, RowsError> {
        let then = closed(rows, Vec::from_iter(way.iter().map(|entry| entry.parent)), place.at)?;
        let mut sides = Self::new(rows, place, Some(then), place.ino)?;
        // Only Samba can apply an ACL of Windows, and it sees the old one.
        let windows_acl = |at| {
            let attributes = history::get(rows, &AttributesKey(place.ino), at)?;
            Ok::<_, RowsError>(attributes.and_then(|mut attributes| attributes.extended.remove(WINDOWS_ACL)))
        };
        if let Some(present) = windows_acl(None)?
            && Some(present) != windows_acl(place.at)?
        {
            sides.entries.push(Guard::only(&sides.own.owner));
        }
        Ok(sides)
    }

    /// Describes a `place` in the trash or among the old versions. Returns `None` for any other.
    pub(super) fn of_kept(rows: &dyn Rows, place: &Place) -> Result<Option<Self>, RowsError> {
        let (mut top, mut directories) = (place.inode.clone(), Vec::new());
        while top.has_name() && !top.is_old_version() && directories.len() <= DEPTH_MAX {
            if top.parent.ino == Ino::ROOT {
                return Ok(None);
            }
            directories.push(top.parent.ino);
            top = key::require(rows, &InodeKey(top.parent.ino))?;
        }
        let mut then = top.last_place().and_then(|last| last.closed.clone());
        if let Some(then) = &mut then {
            then.extend(closed(rows, directories, None)?);
        }
        let original = place.inode.last_place().and_then(|last| last.original);
        Self::new(rows, place, then, original.unwrap_or(place.ino)).map(Some)
    }

    /// Completes the directories that were above `place` with the present side, which is that of the inode `subject`.
    fn new(rows: &dyn Rows, place: &Place, then: Option<Closed>, subject: Ino) -> Result<Self, RowsError> {
        let own = trail::guard(rows, place.ino, &place.inode, place.at)?;
        let mut visible = Vec::new();
        for (ino, guard) in then.unwrap_or_else(|| unknown(&own.owner)) {
            // The directories above a grant let everybody pass.
            if inodes::reach(rows, ino)? != Reach::Ancestor {
                visible.push((ino, guard));
            }
        }
        let (entries, then, now) = (Vec::new(), visible, Vec::new());
        let mut sides = Self {
            own,
            entries,
            then,
            now,
        };
        let present = match key::get(rows, &InodeKey(subject))? {
            Some(mut inode) if inode.has_several_names() => {
                let Parent {
                    ino: directory, name, ..
                } = &place.inode.parent;
                inode.prefer_name(*directory, name);
                match (inode.parent.ino, &inode.parent.name) == (*directory, name) {
                    true => Some(inode),
                    false => lookup::inode_by_number(rows, subject)?,
                }
            }
            plain => plain,
        };
        let is_live = present
            .as_ref()
            .is_some_and(|inode| inode.has_name() && !inode.is_old_version());
        let last_place = sides.add_present(rows, (subject, present), (None, place.inode.is_directory()))?;
        if !is_live && !place.inode.is_directory() {
            let mut holders = successors(rows, place, last_place)?;
            holders.extend(trail::departed_successors(rows, place.ino)?);
            for LastHolder { ino, removed } in holders {
                if ino != subject {
                    sides.add_present(rows, (ino, lookup::inode_by_number(rows, ino)?), (removed, false))?;
                }
            }
        }
        Ok(sides)
    }

    /// Adds the permissions and the directories that `ino` has now, or had last. `fallback` applies if it is gone and no snapshot
    /// has it. Returns its directory and its name.
    fn add_present(
        &mut self,
        rows: &dyn Rows,
        (ino, inode): (Ino, Option<Inode>),
        (fallback, is_directory): (Option<LastState>, bool),
    ) -> Result<Option<(Ino, String)>, RowsError> {
        let state = match &inode {
            Some(inode) => Some(trail::state_of(rows, ino, inode)?),
            None => trail::remembered(rows, &LastStateKey(ino))?.or(fallback),
        };
        let Some(LastState { guard, place }) = state else {
            self.now.extend(unknown(&self.own.owner));
            return Ok(None);
        };
        let (mut above, mut is_outside) = ((ino == Ino::ROOT).then(Vec::new), false);
        if let Some(place) = place.clone().filter(|_| ino != Ino::ROOT)
            && let Some((directories, path)) = directories_above(rows, place)?
        {
            is_outside = paths::reach(rows, &path) != Reach::Inside;
            above = (!is_outside).then_some(directories);
            if !is_outside && (inode.is_none() || lookup::path_of(rows, ino)?.as_ref() != Some(&path)) {
                self.add_namesakes(rows, &path, is_directory)?;
            }
        }
        if let Some(version) = inode.filter(|inode| above.is_none() && inode.is_old_version()) {
            above = directories_above_version(rows, &version)?;
        }
        // A key learns nothing about a place that it cannot see.
        if above.is_none() && rows.rights().is_some() {
            let mut guard = Guard::only(&self.own.owner);
            if is_outside {
                guard.mode = OUTSIDE_MODE;
            }
            self.now.push((Parent::NOWHERE, guard));
        } else {
            self.now.extend(above.unwrap_or_else(|| unknown(&guard.owner)));
            self.entries.push(guard);
        }
        Ok(place)
    }

    /// Adds the live entries on the last `path` of a removed inode. A copy may have taken the place of a whole tree.
    fn add_namesakes(&mut self, rows: &dyn Rows, path: &str, is_directory: bool) -> Result<(), RowsError> {
        let trace = Trace::new(rows, path.split('/').skip(1).collect())?;
        for (depth, ino) in trace.inodes.into_iter().enumerate() {
            let (inode, is_last) = (key::require(rows, &InodeKey(ino))?, depth == trace.names.len());
            if is_last && inode.is_directory() == is_directory {
                self.entries.push(trail::guard(rows, ino, &inode, None)?);
            } else if !is_last
                && inode.is_directory()
                && trail::is_closed(inode.mode)
                && inodes::reach(rows, ino)? == Reach::Inside
            {
                self.now.push((ino, trail::guard(rows, ino, &inode, None)?));
            }
        }
        Ok(())
    }

    /// Adds the live `directory` and those above it, through which a reader reaches its snapshots.
    pub(super) fn pass_through(&mut self, rows: &dyn Rows, directory: Ino) -> Result<(), RowsError> {
        let mut directories = Vec::new();
        for ino in lookup::above(rows, directory)?.into_iter().chain([directory]) {
            if inodes::reach(rows, ino)? == Reach::Inside {
                directories.push(ino);
            }
        }
        self.now.extend(closed(rows, directories, None)?);
        Ok(())
    }

    /// Also requires the right to list each directory but the `passed` ones. This is for a reader who does not know the name yet.
    pub(super) fn require_listing(&mut self, passed: &[Ino]) {
        let listed = self
            .then
            .iter()
            .chain(&self.now)
            .filter(|(ino, _)| !passed.contains(ino));
        self.entries.extend(listed.map(|(_, guard)| guard.clone()));
    }

    pub(super) fn finish(mut self) -> Box<PastAccess> {
        let distinct = |mut guards: Vec<Guard>| {
            guards.sort_unstable();
            guards.dedup();
            guards
        };
        let guards = |directories: Closed| distinct(directories.into_iter().map(|(_, guard)| guard).collect());
        self.entries.retain(|guard| *guard != self.own);
        let access = PastAccess {
            entries: distinct(self.entries),
            then: guards(self.then),
            now: guards(self.now),
        };
        Box::new(match encode(&access).len() <= 3 * trail::GUARDS_BYTES_MAX {
            true => access,
            false => PastAccess {
                now: vec![Guard::only(&self.own.owner)],
                ..PastAccess::default()
            },
        })
    }
}

/// Returns what stands for directories whose permissions are unknown.
fn unknown(owner: &str) -> Closed {
    vec![(Parent::NOWHERE, Guard::only(owner))]
}

/// Returns the files that have taken a name of `place` last. `last_place` is where its inode was when it was deleted.
///
/// Editors save a file as a new inode, and some rename the old one first. Users still expect a `chmod` to protect the earlier states.
fn successors(rows: &dyn Rows, place: &Place, last_place: Option<(Ino, String)>) -> Result<Vec<LastHolder>, RowsError> {
    let (inode, mut names, mut found) = (&place.inode, BTreeSet::from_iter(last_place), Vec::new());
    let mut paths = Vec::new();
    if place.at.is_some() {
        names.insert((inode.parent.ino, inode.parent.name.clone()));
    } else {
        paths.extend(key::get(rows, &TrashKey(place.ino))?.map(|removal| removal.path));
        paths.extend(inode.former_names().last().map(|former| former.path.clone()));
    }
    for (above, name) in paths.iter().filter_map(FsPath::parent_and_name) {
        names.extend(lookup::descend(rows, Ino::ROOT, above.names(), None)?.map(|parent| (parent, name.to_owned())));
    }
    let existing = |ino| LastHolder { ino, removed: None };
    for (parent, name) in names {
        match key::get(rows, &DentryKey::new(parent, &name))? {
            Some(dentry) => found.extend((!dentry.directory).then(|| existing(dentry.ino))),
            None => found.extend(trail::remembered(rows, &LastHolderKey { parent, name })?),
        }
    }
    if !found.is_empty() || place.at.is_some() {
        return Ok(found);
    }
    // The name is free, so its last file is the newest one in the trash or among the versions.
    let mut later = Vec::new();
    if let Some((key, _)) = split_version_position(&inode.parent.name).filter(|_| inode.is_old_version()) {
        let prefix = DentryKey::new(inode.parent.ino, &format!("{key}{VERSION_SEPARATOR}")).encode();
        let versions = key::scan_prefix::<DentryKey>(rows, &prefix, MARKERS_MAX + 1)?;
        later.extend(versions.into_iter().map(|(_, dentry)| dentry.ino));
    }
    for path in paths {
        let newest = key::scan_prefix::<TrashPathKey>(rows, &TrashPathKey::prefix(path), 1)?;
        later.extend(
            newest
                .into_iter()
                .map(|(_, removed)| removed.ino)
                .filter(|ino| *ino != place.ino),
        );
    }
    for ino in later {
        let inode = key::require(rows, &InodeKey(ino))?;
        if !inode.is_directory() && inode.stored_version().is_none_or(|version| !version.is_marker) {
            return Ok(vec![existing(
                inode.last_place().and_then(|last| last.original).unwrap_or(ino),
            )]);
        }
    }
    Ok(found)
}

/// Returns the closed directories above a name. Removed ones count with their last permissions and places. Also returns the path of
/// the name. Returns `None` if one of them is unknown.
fn directories_above(
    rows: &dyn Rows,
    (mut directory, name): (Ino, String),
) -> Result<Option<(Closed, String)>, RowsError> {
    // Each directory comes with the name in it that leads down.
    let (mut chain, mut below) = (Vec::new(), name);
    loop {
        let (guard, place) = match key::get(rows, &InodeKey(directory))? {
            Some(inode) => {
                let guard = trail::is_closed(inode.mode).then(|| trail::guard(rows, directory, &inode, None));
                let place = inode.place().map(|(above, name)| (above, name.to_owned()));
                (guard.transpose()?, place)
            }
            None => trail::remembered(rows, &LastStateKey(directory))?
                .map_or((None, None), |LastState { guard, place }| {
                    (trail::is_closed(guard.mode).then_some(guard), place)
                }),
        };
        chain.push((directory, guard, below));
        match place {
            _ if directory == Ino::ROOT => break,
            Some(place) if chain.len() <= DEPTH_MAX => (directory, below) = place,
            Some(_) | None => return Ok(None),
        }
    }
    let (mut path, mut found) = (String::new(), Vec::new());
    for (ino, guard, below) in chain.into_iter().rev() {
        if paths::reach(rows, if path.is_empty() { "/" } else { &path }) == Reach::Inside {
            found.extend(guard.map(|guard| (ino, guard)));
        }
        path.extend(["/", &below]);
    }
    Ok(Some((found, path)))
}

/// Returns the closed directories above an old version whose own directory is gone. Its directories in the archive have the last
/// permissions of the removed ones, and the directories that have those paths now count too.
fn directories_above_version(rows: &dyn Rows, version: &Inode) -> Result<Option<Closed>, RowsError> {
    let (_, stored) = lookup::climb(rows, version.parent.clone())?;
    let Some((versioned, key)) = stored.split_once(&format!("/{VERSIONS_DIRECTORY}/")) else {
        return Ok(None);
    };
    let present = format!("{versioned}/{key}");
    let (mut directories, depth) = (Vec::new(), versioned.matches('/').count());
    for (path, skipped) in [(&present, 0), (&stored, depth + 2)] {
        let mut names = Vec::from_iter(path.split('/').skip(1));
        names.pop();
        directories.extend(Trace::new(rows, names)?.inodes.into_iter().skip(skipped));
    }
    let mut found = Vec::new();
    for (ino, guard) in closed(rows, directories, None)? {
        if inodes::reach(rows, ino)? == Reach::Inside {
            found.push((ino, guard));
        }
    }
    Ok((paths::reach(rows, &present) == Reach::Inside).then_some(found))
}
