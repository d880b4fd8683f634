//! Reports the changes between two snapshots of a mirror, in pages that span any number of directories.
//!
//! The walk follows the second snapshot, and compares each directory with the same inode in the first, wherever that was. It skips a
//! directory whose total has not been stamped in between. A file with several names is described at the first of them.

use std::collections::BTreeMap;
use std::rc::Rc;

use gabion_protocol::ids::Ino;
use gabion_protocol::limits::DEPTH_MAX;
use gabion_protocol::messages::encode;
use gabion_protocol::messages::master::mirrors::{
    ChangePage, ContentChange, ContentEnd, Cursor, EntryChange, MirrorEnd, MirrorSnapshot, NodeKind, Placement,
    TreeChange,
};
use gabion_protocol::messages::master::{Entry, Located};
use gabion_protocol::path::FsPath;

use super::spans::{self, Window};
use super::{ends, nodes};
use crate::history::diff::{self, DifferingNames};
use crate::history::{self, lookup};
use crate::namespace::entries::join;
use crate::store::key::{self, Body, Dentry, DentryKey, Inode, InodeKey, Parent, Revision, TotalKey};
use crate::store::reply::Refusal;
use crate::store::rows::{Rows, RowsError};
use crate::store::tx::ApplyError;

/// The rows that a comparison of one directory counts for, and the most names that it returns.
const NAMES_MAX: usize = 256;

/// The limits of one page. It always advances by at least one entry.
#[derive(Debug, Clone, Copy)]
pub struct Budget {
    /// The most names and extents to examine.
    pub rows: usize,
    /// The most encoded bytes to return.
    pub bytes: usize,
}

/// Returns the first extents of a file in the second snapshot from an offset on, with tokens.
pub type Locate<'a> = dyn FnMut(Entry, u64) -> Result<Located, RowsError> + 'a;

/// Returns the changes that lead `from` one snapshot of `end` `to` another, beginning `after` a position.
///
/// # Errors
/// A refusal if the end does not have both snapshots, or if the key may not copy from it.
pub fn page<'a>(
    rows: &'a dyn Rows,
    end: MirrorEnd,
    (from, to): (Option<&MirrorSnapshot>, &MirrorSnapshot),
    after: Option<&Cursor>,
    left: Budget,
    locate: &'a mut Locate<'a>,
) -> Result<ChangePage, ApplyError> {
    let state = ends::find_for_peer(rows, end)?.state;
    for asked in from.into_iter().chain([to]) {
        ends::require_snapshot(&state, asked)?;
    }
    let mut walk = Walk {
        rows,
        root: end.root,
        from: from.map(|from| Revision(from.revision)),
        to: Revision(to.revision),
        locate,
        left,
        directories: BTreeMap::new(),
        visits_all: false,
        reports_replicas: lookup::is_upgraded(rows)?,
        changes: Vec::new(),
        last: None,
    };
    let names = after.map(|after| Vec::from_iter(after.path.names()));
    let resume = names.as_deref().zip(after).map(|(names, after)| Resume {
        names,
        offset: after.offset,
    });
    let is_complete = walk.entry(&FsPath::root(), [from.map(|_| end.root), Some(end.root)], resume)?;
    Ok(ChangePage {
        changes: walk.changes,
        next: walk.last.filter(|_| !is_complete),
        servers: Vec::new(),
    })
}

/// The part of a cursor that lies below an entry.
#[derive(Clone, Copy)]
struct Resume<'a> {
    names: &'a [&'a str],
    offset: Option<u64>,
}

/// The inodes that a name leads to in the first and in the second snapshot.
type Pair = [Option<Ino>; 2];

/// The state of one page. The methods that return a `bool` return `false` when the page is full.
struct Walk<'a> {
    rows: &'a dyn Rows,
    root: Ino,
    from: Option<Revision>,
    to: Revision,
    locate: &'a mut Locate<'a>,
    left: Budget,
    /// The paths of directories at a revision; `None` for those outside the mirror.
    directories: BTreeMap<(Revision, Ino), Option<Rc<FsPath>>>,
    /// Whether versioning covers the current directory in only one snapshot. An unchanged hard link may then gain or lose its version.
    visits_all: bool,
    /// Whether a file whose number of replicas is new or has changed gets a [`ContentChange`] that locates it.
    reports_replicas: bool,
    changes: Vec<TreeChange>,
    last: Option<Cursor>,
}

impl Walk<'_> {
    /// Adds a change to the page, if it fits. One without an entry and content only advances the position.
    fn push(&mut self, path: &FsPath, entry: Option<EntryChange>, content: Option<ContentChange>) -> bool {
        let offset = content.as_ref().and_then(|content| content.end.next_offset());
        let change = (entry.is_some() || content.is_some()).then(|| TreeChange {
            path: path.clone(),
            entry,
            content,
        });
        let bytes = change.as_ref().map_or(0, |change| encode(change).len());
        if self.last.is_some() && (bytes > self.left.bytes || self.left.rows == 0) {
            return false;
        }
        self.left.bytes = self.left.bytes.saturating_sub(bytes);
        self.spend(1);
        self.changes.extend(change);
        self.last = Some(Cursor {
            path: path.clone(),
            offset,
        });
        true
    }

    fn spend(&mut self, rows: usize) {
        self.left.rows = self.left.rows.saturating_sub(rows);
    }

    /// Reports the changes at and below `path`. With `resume`, the entry itself has been reported.
    fn entry(&mut self, path: &FsPath, [was, is]: Pair, resume: Option<Resume<'_>>) -> Result<bool, ApplyError> {
        let Some(ino) = is else {
            let removal = EntryChange {
                placement: Placement::Removed,
                node: None,
            };
            return Ok(resume.is_some() || self.push(path, Some(removal), None));
        };
        if was == is && !self.visits_all && self.is_unchanged(ino)? {
            return Ok(resume.is_some() || self.push(path, None, None));
        }
        let inode = history::require(self.rows, &InodeKey(ino), Some(self.to))?;
        let (change, old, has_content) = self.compare(path, ino, &inode, was == is)?;
        let change = change.filter(|_| resume.is_none());
        let offset = resume.map_or(Some(0), |resume| resume.offset).filter(|_| has_content);
        if let Some(offset) = offset {
            return self.content(path, change, (ino, &inode), old, offset);
        }
        if resume.is_none() && !self.push(path, change, None) {
            return Ok(false);
        }
        if !inode.is_directory() {
            return Ok(true);
        }
        let is_versioned = |at| nodes::is_versioned(self.rows, self.root, ino, at);
        let visits_all = match old {
            Some(old) => is_versioned(old)? != is_versioned(self.to)?,
            None => false,
        };
        if old.is_some() && !visits_all && self.has_same_total(ino)? {
            return Ok(true);
        }
        let above = std::mem::replace(&mut self.visits_all, visits_all);
        let is_complete = self.directory(path, ino, old, resume);
        self.visits_all = above;
        is_complete
    }

    /// Returns the revisions of the older and the newer snapshot.
    fn in_order(&self) -> (Revision, Revision) {
        let from = self.from.unwrap_or_default();
        (from.min(self.to), from.max(self.to))
    }

    /// Returns whether nothing has changed at or below an inode that both snapshots contain.
    fn is_unchanged(&self, ino: Ino) -> Result<bool, RowsError> {
        let (older, newer) = self.in_order();
        let inode = history::require(self.rows, &InodeKey(ino), Some(newer))?;
        Ok(inode.since <= older && (!inode.is_directory() || self.has_same_total(ino)?))
    }

    fn has_same_total(&self, directory: Ino) -> Result<bool, RowsError> {
        let (older, newer) = self.in_order();
        Ok(history::require(self.rows, &TotalKey(directory), Some(newer))?.since <= older)
    }

    /// Returns the change of the entry at `path`, the revision of the first snapshot if that contains the inode, and whether content
    /// follows. The entry `is_kept` if it led to the same inode before.
    fn compare(
        &mut self,
        path: &FsPath,
        ino: Ino,
        inode: &Inode,
        is_kept: bool,
    ) -> Result<(Option<EntryChange>, Option<Revision>, bool), ApplyError> {
        let node = nodes::read(self.rows, self.root, (ino, inode), self.to)?;
        let (mut placement, mut old, mut has_node) = (Placement::New(kind(inode)), None, true);
        let (mut has_content, mut changes_role) = (placement == Placement::New(NodeKind::File), false);
        if let Some(from) = self.from
            && let Some(before) = history::get(self.rows, &InodeKey(ino), Some(from))?
            && let Some(known) = if is_kept {
                Some(Placement::Kept)
            } else {
                self.former_place(&before, from, inode)?
            }
        {
            (placement, old) = (known, Some(from));
            let old_node = nodes::read(self.rows, self.root, (ino, &before), from)?;
            (has_node, changes_role) = (old_node != node, old_node.versions.is_some() != node.versions.is_some());
            has_content &= before.generation != inode.generation || self.has_new_replicas(Some(&before), inode);
        }
        if ino == self.root {
            placement = Placement::Kept;
        }
        if (has_node || has_content)
            && inode.has_several_names()
            && let Some(first) = self.first_path(inode, self.to)?.filter(|first| first != path)
        {
            // The walk may have skipped the first path, because a file gets a version without changing if its directory does.
            (has_node, has_content) = (changes_role, false);
            if old.is_none() {
                placement = Placement::LinkToNew(first);
            }
        }
        let is_changed = has_node || has_content || placement != Placement::Kept;
        let node = has_node.then(|| Box::new(node));
        Ok((is_changed.then_some(EntryChange { placement, node }), old, has_content))
    }

    fn has_new_replicas(&self, before: Option<&Inode>, now: &Inode) -> bool {
        let replicas = |inode: &Inode| inode.file().map(|content| content.replicas);
        self.reports_replicas && before.and_then(replicas) != replicas(now)
    }

    /// Returns where the first snapshot has an inode, if it does. A name that the inode has lost since is preferred.
    fn former_place(&mut self, before: &Inode, from: Revision, now: &Inode) -> Result<Option<Placement>, ApplyError> {
        let mut found = None;
        for name in before.names() {
            let Some(path) = self.path_of(name, from)? else {
                continue;
            };
            let is_kept = now
                .names()
                .any(|other| other.ino == name.ino && other.name == name.name);
            if !is_kept || self.directory_path(name.ino, self.to, 0)?.is_none() {
                return Ok(Some(Placement::Moved(path)));
            }
            found = Some(Placement::LinkToOld(path));
        }
        Ok(found)
    }

    /// Returns the path of `inode` that the walk reaches first.
    fn first_path(&mut self, inode: &Inode, at: Revision) -> Result<Option<FsPath>, ApplyError> {
        let mut paths = Vec::new();
        for name in inode.names() {
            paths.extend(self.path_of(name, at)?);
        }
        Ok(paths.into_iter().min_by(|one, other| one.names().cmp(other.names())))
    }

    fn path_of(&mut self, name: &Parent, at: Revision) -> Result<Option<FsPath>, ApplyError> {
        self.spend(1);
        let directory = self.directory_path(name.ino, at, 0)?;
        Ok(directory.map(|directory| join(&directory, &name.name)).transpose()?)
    }

    /// Returns the path of `directory` at a revision, unless it was outside the mirror. `climbed` counts the recursion.
    fn directory_path(
        &mut self,
        directory: Ino,
        at: Revision,
        climbed: usize,
    ) -> Result<Option<Rc<FsPath>>, ApplyError> {
        if let Some(known) = self.directories.get(&(at, directory)) {
            return Ok(known.clone());
        }
        self.spend(1);
        let path = match history::get(self.rows, &InodeKey(directory), Some(at))? {
            _ if directory == self.root => Some(FsPath::root()),
            Some(inode) if inode.has_name() && directory != Ino::ROOT && climbed <= DEPTH_MAX => {
                let above = self.directory_path(inode.parent.ino, at, climbed + 1)?;
                above.map(|above| join(&above, &inode.parent.name)).transpose()?
            }
            Some(_) | None => None,
        };
        let path = path.map(Rc::new);
        self.directories.insert((at, directory), path.clone());
        Ok(path)
    }

    /// Reports how the content of a file differs from that at the revision `old`, from `offset` on.
    fn content(
        &mut self,
        path: &FsPath,
        mut entry: Option<EntryChange>,
        (file, inode): (Ino, &Inode),
        old: Option<Revision>,
        mut offset: u64,
    ) -> Result<bool, ApplyError> {
        let key::Content { length, crc, .. } = inode.file().ok_or(Refusal::FileGone { file })?;
        let before = old
            .map(|_| history::require(self.rows, &InodeKey(file), old))
            .transpose()?;
        let has_new_replicas = self.has_new_replicas(before.as_ref(), inode);
        let former = match before.zip(old) {
            Some((before, at)) => self.first_path(&before, at)?,
            None => None,
        };
        loop {
            let before = Window::read(self.rows, file, old, offset)?;
            let after = Window::read(self.rows, file, (length > 0).then_some(self.to), offset)?;
            self.spend(before.rows() + after.rows());
            let until = before.end.min(after.end).min(length);
            let spans = spans::between(&before, &after, offset, until);
            let first = spans.iter().find(|span| !span.is_hole).map(|span| span.offset);
            let located = match first.or_else(|| (has_new_replicas && entry.is_some()).then_some(length)) {
                Some(first) => Some(Box::new((self.locate)(
                    lookup::entry(self.rows, "", file, inode)?,
                    first,
                )?)),
                None => None,
            };
            let end = match until < length {
                true => ContentEnd::Continues(until),
                false => ContentEnd::Complete {
                    length,
                    crc,
                    generation: old.is_none().then_some(inode.generation),
                },
            };
            let fits = self.push(
                path,
                entry.take(),
                Some(ContentChange {
                    former: former.clone(),
                    spans,
                    end,
                    located,
                }),
            );
            if !fits || until == length {
                return Ok(fits);
            }
            offset = until;
        }
    }

    /// Reports how the entries of `directory` differ from those at the revision `old`.
    fn directory(
        &mut self,
        path: &FsPath,
        directory: Ino,
        old: Option<Revision>,
        resume: Option<Resume<'_>>,
    ) -> Result<bool, ApplyError> {
        let mut after = None;
        if let Some(Resume {
            names: [name, names @ ..],
            offset,
        }) = resume
        {
            let entry = DentryKey::new(directory, name);
            let was = old
                .map(|at| history::get(self.rows, &entry, Some(at)))
                .transpose()?
                .flatten();
            let is = history::get(self.rows, &entry, Some(self.to))?;
            if !self.entry(&join(path, name)?, inodes(was, is), Some(Resume { names, offset }))? {
                return Ok(false);
            }
            after = Some(entry.name);
        }
        loop {
            let page = self.names(directory, old, after.as_deref())?;
            for (name, was, is) in page.names {
                if !self.entry(&join(path, &name)?, inodes(was, is), None)? {
                    return Ok(false);
                }
                after = Some(name);
            }
            let Some(next) = page.next else {
                return Ok(true);
            };
            if after.as_ref() != Some(&next) && !self.push(&join(path, &next)?, None, None) {
                return Ok(false);
            }
            after = Some(next);
        }
    }

    /// Returns the next names in `directory` that may have changed since the revision `old`.
    fn names(
        &mut self,
        directory: Ino,
        old: Option<Revision>,
        after: Option<&str>,
    ) -> Result<DifferingNames, RowsError> {
        if old.is_some() {
            self.spend(NAMES_MAX);
            if self.visits_all {
                return diff::from_entries(self.rows, (directory, old), (directory, Some(self.to)), after);
            }
            return diff::page(
                self.rows,
                (directory, old),
                (directory, Some(self.to)),
                after,
                NAMES_MAX,
            );
        }
        let (from, to) = DentryKey::range_after(directory, after.unwrap_or_default());
        let found = history::scan::<DentryKey>(self.rows, &from, &to, NAMES_MAX, Some(self.to))?;
        let next = found.get(NAMES_MAX - 1).map(|(row, _)| row.name.clone());
        let names = found
            .into_iter()
            .map(|(row, dentry)| (row.name, None, Some(dentry)))
            .collect();
        Ok(DifferingNames { names, next })
    }
}

fn inodes(was: Option<Dentry>, is: Option<Dentry>) -> Pair {
    [was, is].map(|dentry| dentry.map(|dentry| dentry.ino))
}

fn kind(inode: &Inode) -> NodeKind {
    match (&inode.body, inode.posix.special) {
        (Body::Directory, _) => NodeKind::Directory,
        (Body::Link { target }, _) => NodeKind::Symlink(target.clone()),
        (Body::File(_) | Body::Upload(_), special) => special.map_or(NodeKind::File, NodeKind::Special),
    }
}
