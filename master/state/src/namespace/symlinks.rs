//! Symlinks: names that stand for a path.
//!
//! A symlink is an inode whose body is its target. So it is renamed, moved to the trash and kept for snapshots like any
//! other inode, and a listing shows its target without a further read. A directory entry says only whether it leads to
//! a directory. Where it does not, a walk reads the inode, so that paths without symlinks cost no more than if there
//! were none.
//!
//! [`walk`] is the only place where symlinks are followed. Commands first resolve their path ([`resolve_writable`]).
//! All other rules then see a path without symlinks, so that what they decide by comparing paths (whether one lies
//! below the other, how long it may be) is true of the places themselves.
//!
//! How targets are resolved:
//! * a relative target begins at the directory that holds the symlink, an absolute one at the root;
//! * a symlink in a snapshot leads to what was there at the snapshot's revision, as long as its target is relative and
//!   stays within the snapshot's directory; if it leaves that, it leads to nothing. An absolute target leads to the
//!   live tree;
//! * symlinks on the way are always followed; one at the end is followed by the callers that ask for that
//!   ([`FinalSymlink`]);
//! * a command that may follow no symlink ([`Symlinks::Refuse`]) is refused where it would have to.
//!
//! The walk also enforces the rights of a confined key ([`crate::access`]). A symlink may point anywhere, but it is
//! followed with the rights of the key that follows it.
//!
//! Invariants: a walk follows at most [`LINKS_MAX`] symlinks and looks up at most [`WALK_NAMES_MAX`] names; nothing in
//! a snapshot is changed, whatever symlink leads there.

use std::borrow::Cow;

use gabion_protocol::access::Reach;
use gabion_protocol::ids::Ino;
use gabion_protocol::limits::{LINKS_MAX, NAME_BYTES_MAX, PATH_BYTES_MAX, SNAPSHOT_DIRECTORY, WALK_NAMES_MAX};
use gabion_protocol::path::FsPath;

use super::snapshot_search::Trace;
use crate::access::past;
use crate::access::paths::Need;
use crate::history::{self, slot};
use crate::store::key::{Body, Dentry, DentryKey, InodeKey, Revision};
use crate::store::reply::Refusal;
use crate::store::rows::{Rows, Symlinks};
use crate::store::tx::{ApplyError, Tx};

/// How a symlink at the end of a path is treated.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum FinalSymlink {
    /// It is followed.
    Follow,
    /// The symlink itself is meant.
    Keep,
    /// It is followed if the command may follow symlinks. Otherwise the symlink itself is meant.
    FollowIfAllowed,
}

/// A resolved path, and what is at its end.
#[derive(Debug)]
pub(crate) struct ResolvedPath {
    /// A path without symlinks to the same place. Missing names at its end are as they were asked for.
    pub(crate) path: FsPath,
    /// What the path leads to.
    pub(crate) end: PathEnd,
    /// The directory in which the last name was looked up.
    pub(crate) directory: Ino,
    /// The directory in which the last name would be, if that name alone is missing.
    pub(crate) free_in: Option<Ino>,
}

impl ResolvedPath {
    /// Returns the inode at the path, or else the last directory on the way there.
    pub(crate) fn nearest(&self) -> Ino {
        match &self.end {
            PathEnd::Entry { dentry, .. } => dentry.ino,
            PathEnd::Snapshots { .. } | PathEnd::Missing(_) | PathEnd::Blocked(_) => self.directory,
        }
    }
}

/// What is at the end of a path.
#[derive(Debug)]
pub(crate) enum PathEnd {
    /// A file, directory or symlink: live, or as of the revision of a snapshot.
    Entry { dentry: Dentry, at: Option<Revision> },
    /// The virtual directory that lists the snapshots of the directory `root`.
    Snapshots { root: Ino },
    /// Nothing: this part of the path does not exist, but the directory above it does.
    Missing(FsPath),
    /// Nothing: this part of the path is no directory, though the path goes on.
    Blocked(FsPath),
}

/// Resolves a path that is to be read, and returns where it leads.
pub(crate) fn walk(rows: &dyn Rows, path: &FsPath, last: FinalSymlink) -> Result<ResolvedPath, ApplyError> {
    walk_as_of(rows, path, last, Need::READ, None)
}

/// Does what [`walk`] does, and also accepts a directory that is an ancestor of a grant. The caller must show no more of such
/// a directory than [`crate::access::paths::bare`] leaves.
pub(crate) fn walk_visible(
    rows: &dyn Rows,
    path: &FsPath,
    last: FinalSymlink,
) -> Result<(ResolvedPath, Reach), ApplyError> {
    let way = Walk::new(rows, path, last, Need::READ, None).run()?;
    let Some(rights) = rows.rights() else {
        return Ok((way, Reach::Inside));
    };
    let reach = rights.reach(way.path.as_str());
    let is_directory = match &way.end {
        PathEnd::Entry { dentry, .. } => dentry.directory,
        PathEnd::Missing(_) => true,
        PathEnd::Snapshots { .. } | PathEnd::Blocked(_) => false,
    };
    match reach {
        Reach::Inside => Ok((way, reach)),
        Reach::Outside if past::reach(rows, &way.path)? == Reach::Inside => Ok((way, Reach::Inside)),
        Reach::Ancestor if is_directory => Ok((way, reach)),
        Reach::Ancestor | Reach::Outside => Err(Need::READ.denial(rights, path).into()),
    }
}

/// Resolves a path on which the request has `need`, as it led at the revision `now`, or as it leads in the live tree if that is
/// `None`.
pub(crate) fn walk_as_of(
    rows: &dyn Rows,
    path: &FsPath,
    last: FinalSymlink,
    need: Need,
    now: Option<Revision>,
) -> Result<ResolvedPath, ApplyError> {
    let way = Walk::new(rows, path, last, need, now).run()?;
    let checked = match (need, &way.end) {
        // The command may create the missing directories, too.
        (Need::Name, PathEnd::Missing(first)) => first,
        _ => &way.path,
    };
    match rows.rights() {
        Some(rights) if need.is_met(rights, checked) => Ok(way),
        Some(_) if need == Need::READ && past::reach(rows, checked)? == Reach::Inside => Ok(way),
        Some(rights) => Err(need.denial(rights, path).into()),
        None => Ok(way),
    }
}

/// Resolves the path of something that a command changes, for which it has `need`. Refuses paths into snapshots, and to old versions.
pub(crate) fn resolve_writable(
    rows: &dyn Rows,
    path: &FsPath,
    last: FinalSymlink,
    need: Need,
) -> Result<FsPath, ApplyError> {
    Ok(walk_writable(rows, path, last, need)?.path)
}

/// As [`resolve_writable`], and returns what was found on the way.
pub(crate) fn walk_writable(
    rows: &dyn Rows,
    path: &FsPath,
    last: FinalSymlink,
    need: Need,
) -> Result<ResolvedPath, ApplyError> {
    let way = walk_as_of(rows, path, last, need, None)?;
    slot::refuse_archive(rows, &way.path)?;
    match way.path.is_in_snapshot() {
        true => Err(Refusal::InSnapshot { path: way.path }.into()),
        false => Ok(way),
    }
}

/// Resolves the path at which a command puts an entry. Also returns its directory if the name is free there.
pub(crate) fn resolve_new_name(
    tx: &mut Tx<'_>,
    path: &FsPath,
    last: FinalSymlink,
) -> Result<(FsPath, Option<Ino>), ApplyError> {
    match tx.command.edit.free_in.take() {
        Some(directory) => Ok((path.clone(), Some(directory))),
        None => walk_writable(tx.rows(), path, last, Need::Name).map(|way| (way.path, way.free_in)),
    }
}

/// Refuses a path on which a symlink is followed.
pub(crate) fn refuse_any(rows: &dyn Rows, path: &FsPath, last: FinalSymlink) -> Result<(), ApplyError> {
    match walk_visible(rows, path, last)?.0.path == *path {
        true => Ok(()),
        false => Err(Refusal::Symlink { path: path.clone() }.into()),
    }
}

/// A walk down a path.
struct Walk<'a> {
    rows: &'a dyn Rows,
    /// The path that was asked for.
    asked: &'a FsPath,
    last: FinalSymlink,
    /// What the request needs on the path, which a denial reports.
    need: Need,
    /// The length of `way` from which a confined key is known to be inside one of its grants.
    inside_from: Option<usize>,
    /// The names from the root to the current place, each with the inode that it leads to.
    way: Vec<(Cow<'a, str>, Ino)>,
    /// The revision that counts as the live tree; `None` for the latest one.
    now: Option<Revision>,
    /// The revision at which names are looked up: that of the snapshot while the walk is in one, else `now`.
    at: Option<Revision>,
    /// Length of `way` at the snapshot's directory: no symlink leads above it.
    bottom: usize,
    /// The names that are still to be looked up; the next one is the last.
    left: Vec<Cow<'a, str>>,
    followed: usize,
    looked_up: usize,
}

impl<'a> Walk<'a> {
    fn new(rows: &'a dyn Rows, path: &'a FsPath, last: FinalSymlink, need: Need, now: Option<Revision>) -> Self {
        let mut left: Vec<Cow<'_, str>> = path.names().map(Cow::Borrowed).collect();
        left.reverse();
        let last = match (last, rows.symlinks()) {
            (FinalSymlink::FollowIfAllowed, Symlinks::Refuse) => FinalSymlink::Keep,
            _ => last,
        };
        Self {
            rows,
            asked: path,
            last,
            need,
            inside_from: None,
            way: Vec::with_capacity(left.len()),
            now,
            at: now,
            bottom: 0,
            left,
            followed: 0,
            looked_up: 0,
        }
    }

    /// Refuses to look up `name` in the current directory unless that is inside a grant or on the way to one.
    fn check_step(&mut self, name: &str) -> Result<(), ApplyError> {
        let is_inside = self.inside_from.is_some_and(|depth| self.way.len() >= depth);
        let Some(rights) = self.rows.rights().filter(|_| !is_inside) else {
            return Ok(());
        };
        let names = self.way.iter().map(|(name, _)| &**name).chain([name]);
        let next: String = names.flat_map(|name| ["/", name]).collect();
        let mut reach = rights.reach(&next);
        if reach == Reach::Outside
            && let Ok(next) = FsPath::parse(&next)
        {
            reach = past::reach(self.rows, &next)?;
        }
        self.inside_from = match reach {
            Reach::Inside => Some(self.way.len() + 1),
            Reach::Ancestor => None,
            Reach::Outside => return Err(self.need.denial(rights, self.asked).into()),
        };
        Ok(())
    }

    /// Looks up one name after the other, until the path ends or leads no further.
    fn run(mut self) -> Result<ResolvedPath, ApplyError> {
        let mut dentry = self.standing();
        while let Some(name) = self.left.pop() {
            self.looked_up += 1;
            if self.looked_up > WALK_NAMES_MAX {
                return Err(self.too_many());
            }
            if name == ".." {
                dentry = self.up()?;
                continue;
            }
            self.check_step(&name)?;
            if name == SNAPSHOT_DIRECTORY && !self.is_in_snapshot() {
                let root = self.here();
                self.way.push((name, root));
                let Some(name) = self.left.pop() else {
                    return self.end(PathEnd::Snapshots { root });
                };
                match self.enter_snapshot(root, name)? {
                    Some(root) => dentry = root,
                    None => return self.missing(),
                }
                continue;
            }
            let Some(found) = history::get(self.rows, &DentryKey::new(self.here(), &name), self.at)? else {
                let free_in = self.left.is_empty().then(|| self.here());
                self.way.push((name, Ino(0)));
                return self.missing().map(|way| ResolvedPath { free_in, ..way });
            };
            let is_last = self.left.is_empty();
            let is_meant = found.directory || (is_last && self.last == FinalSymlink::Keep);
            if !is_meant {
                let inode = history::require(self.rows, &InodeKey(found.ino), self.at)?;
                if let Body::Link { target } = inode.body {
                    dentry = self.follow(&target)?;
                    continue;
                }
            }
            self.way.push((name, found.ino));
            if !found.directory && !is_last {
                return self.blocked();
            }
            dentry = found;
        }
        let at = self.at;
        self.end(PathEnd::Entry { dentry, at })
    }

    /// Returns the directory in which the walk stands.
    fn here(&self) -> Ino {
        self.way.last().map_or(Ino::ROOT, |(_, ino)| *ino)
    }

    /// Returns whether the walk is in a snapshot.
    fn is_in_snapshot(&self) -> bool {
        self.at != self.now
    }

    /// Returns an entry for the directory in which the walk stands.
    fn standing(&self) -> Dentry {
        Dentry::directory(self.here())
    }

    /// Enters the snapshot `name` of the directory `root`. Returns `None` if there is none.
    fn enter_snapshot(&mut self, root: Ino, name: Cow<'a, str>) -> Result<Option<Dentry>, ApplyError> {
        let live = &self.way[..self.way.len() - 1];
        let trace = Trace {
            names: live.iter().map(|(name, _)| &**name).collect(),
            inodes: [Ino::ROOT]
                .into_iter()
                .chain(live.iter().map(|(_, ino)| *ino))
                .collect(),
        };
        let found = trace.snapshot(self.rows, &name)?;
        let found = found.filter(|found| self.now.is_none_or(|now| found.at < now));
        self.way.push((name, found.as_ref().map_or(root, |found| found.ino)));
        let Some(found) = found else { return Ok(None) };
        self.at = Some(found.at);
        self.bottom = self.way.len();
        Ok(Some(self.standing()))
    }

    /// Goes to the directory above; that of the root is the root itself.
    fn up(&mut self) -> Result<Dentry, ApplyError> {
        if self.is_in_snapshot() && self.way.len() == self.bottom {
            let path = self.asked.clone();
            return Err(Refusal::NotFound { path }.into());
        }
        self.way.pop();
        Ok(self.standing())
    }

    /// Continues the walk along a symlink's target.
    fn follow(&mut self, target: &str) -> Result<Dentry, ApplyError> {
        if self.rows.symlinks() == Symlinks::Refuse {
            let path = self.asked.clone();
            return Err(Refusal::Symlink { path }.into());
        }
        self.followed += 1;
        if self.followed > LINKS_MAX {
            return Err(self.too_many());
        }
        if target.starts_with('/') {
            self.way.clear();
            self.at = self.now;
        }
        let names = target.split('/').filter(|name| !name.is_empty() && *name != ".");
        let names = names.map(|name| Cow::Owned(name.to_owned()));
        self.left.extend(names.rev());
        Ok(self.standing())
    }

    fn too_many(&self) -> ApplyError {
        let path = self.asked.clone();
        Refusal::TooManyLinks { path }.into()
    }

    /// Ends the walk at a name that does not exist.
    fn missing(self) -> Result<ResolvedPath, ApplyError> {
        let path = self.path(&[])?;
        match self.left.iter().any(|name| name == "..") {
            true => Err(Refusal::NotFound { path }.into()),
            false => self.end(PathEnd::Missing(path)),
        }
    }

    /// Ends the walk at a name that is no directory.
    fn blocked(self) -> Result<ResolvedPath, ApplyError> {
        let path = self.path(&[])?;
        match self.left.iter().any(|name| name == "..") {
            true => Err(Refusal::NotDirectory { path }.into()),
            false => self.end(PathEnd::Blocked(path)),
        }
    }

    fn end(self, end: PathEnd) -> Result<ResolvedPath, ApplyError> {
        let path = match self.followed {
            0 => self.asked.clone(),
            _ => self.path(&self.left)?,
        };
        Ok(ResolvedPath {
            path,
            end,
            directory: self.way.iter().nth_back(1).map_or(Ino::ROOT, |(_, ino)| *ino),
            free_in: None,
        })
    }

    /// Returns the path so far, followed by the names `below`, which are in reverse order.
    fn path(&self, below: &[Cow<'_, str>]) -> Result<FsPath, Refusal> {
        if self.followed == 0 && self.left.is_empty() {
            return Ok(self.asked.clone());
        }
        let way = self.way.iter().map(|(name, _)| &**name);
        let names: Vec<&str> = way.chain(below.iter().rev().map(|name| &**name)).collect();
        FsPath::parse(&format!("/{}", names.join("/"))).map_err(|_| Refusal::PathsTooLong)
    }
}

/// Returns whether a text can be the target of a symlink: it keeps the limits for paths and names.
pub(crate) fn is_target(text: &str) -> bool {
    let names_fit = text.split('/').all(|name| name.len() <= NAME_BYTES_MAX);
    !text.is_empty() && text.len() <= PATH_BYTES_MAX && !text.contains('\0') && names_fit
}
