//! Collects the permissions that decide who may read an earlier state. [`PastAccess::allows`] makes the decision.

use gabion_protocol::access::Reach;
use gabion_protocol::ids::Ino;
use gabion_protocol::limits::{DEPTH_MAX, SNAPSHOT_DIRECTORY};
use gabion_protocol::messages::encode;
use gabion_protocol::messages::master::VERSIONS_DIRECTORY;
use gabion_protocol::path::FsPath;
use gabion_protocol::permissions::{Guard, PastAccess, WINDOWS_ACL};

use super::{Place, ReadError};
use crate::access::{inodes, paths};
use crate::history::{self, lookup, trail};
use crate::namespace::snapshot_search::Trace;
use crate::namespace::symlinks::{self, FinalSymlink};
use crate::store::key::{self, AttributesKey, DentryKey, Inode, InodeKey, LastState, Parent, Revision};
use crate::store::reply::Refusal;
use crate::store::rows::{Rows, RowsError};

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
        let unknown = |owner: &str| vec![(Parent::NOWHERE, Guard::only(owner))];
        let mut visible = Vec::new();
        for (ino, guard) in then.unwrap_or_else(|| unknown(&own.owner)) {
            // The directories above a grant let everybody pass.
            if inodes::reach(rows, ino)? != Reach::Ancestor {
                visible.push((ino, guard));
            }
        }
        let present = key::get(rows, &InodeKey(subject))?;
        let present = match present {
            Some(mut inode) if inode.has_several_names() => {
                inode.prefer_name(place.inode.parent.ino, &place.inode.parent.name);
                let has_name =
                    (inode.parent.ino, &inode.parent.name) == (place.inode.parent.ino, &place.inode.parent.name);
                if has_name {
                    Some(inode)
                } else {
                    lookup::inode_by_number(rows, subject)?
                }
            }
            plain => plain,
        };
        let state = match &present {
            Some(inode) => Some(trail::state_of(rows, subject, inode)?),
            None => trail::deleted(rows, subject)?,
        };
        let (mut entries, mut now) = (Vec::new(), unknown(&own.owner));
        if let Some(LastState { guard, place }) = state {
            let mut above = match &place {
                _ if subject == Ino::ROOT => Some(Vec::new()),
                Some(place) => directories_above(rows, place.clone())?,
                None => None,
            };
            if let Some(version) = present.filter(|inode| above.is_none() && inode.is_old_version()) {
                above = directories_above_version(rows, &version)?;
            }
            // A key learns nothing about a place that it cannot see.
            if above.is_some() || rows.rights().is_none() {
                now = above.unwrap_or_else(|| unknown(&guard.owner));
                entries.push(guard);
                entries.extend(successor(rows, subject, place)?);
            }
        }
        Ok(Self {
            own,
            entries,
            then: visible,
            now,
        })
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

/// Returns the permissions of the file that has taken the last `place` of the inode `ino`. Editors save a file in that way, and its
/// user expects a `chmod` to apply to the earlier states too.
fn successor(rows: &dyn Rows, ino: Ino, place: Option<(Ino, String)>) -> Result<Option<Guard>, RowsError> {
    let dentry = place.map(|(parent, name)| key::get(rows, &DentryKey { parent, name }));
    let Some(other) = dentry
        .transpose()?
        .flatten()
        .filter(|other| other.ino != ino && !other.directory)
    else {
        return Ok(None);
    };
    trail::guard(rows, other.ino, &key::require(rows, &InodeKey(other.ino))?, None).map(Some)
}

/// Returns the closed directories above a name. Removed ones count with their last permissions and places. Returns `None` if one of
/// them is unknown, or if the name is outside the key's grants.
fn directories_above(rows: &dyn Rows, (mut directory, name): (Ino, String)) -> Result<Option<Closed>, RowsError> {
    // Each directory comes with the name in it that leads down.
    let (mut chain, mut below) = (Vec::new(), name);
    loop {
        let (guard, place) = match key::get(rows, &InodeKey(directory))? {
            Some(inode) => {
                let guard = trail::is_closed(inode.mode).then(|| trail::guard(rows, directory, &inode, None));
                let place = inode.place().map(|(above, name)| (above, name.to_owned()));
                (guard.transpose()?, place)
            }
            None => trail::deleted(rows, directory)?.map_or((None, None), |LastState { guard, place }| {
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
    Ok((paths::reach(rows, &path) == Reach::Inside).then_some(found))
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
