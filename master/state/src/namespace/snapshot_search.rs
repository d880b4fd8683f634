//! Finds what a path, or the inode that has it now, was in the snapshots of the directories above it.

use std::collections::BTreeSet;

use gabion_protocol::access::Reach;
use gabion_protocol::ids::Ino;
use gabion_protocol::limits::{DEPTH_MAX, SNAPSHOT_DIRECTORY};
use gabion_protocol::path::FsPath;

use crate::access::past;
use crate::access::paths::{self, Need};
use crate::history::{self, lookup};
use crate::store::key::{self, DentryKey, InodeKey, Key as _, Parent, Revision, Snapshot, SnapshotKey};
use crate::store::rows::{Rows, RowsError};

/// A live path without symlinks.
pub(crate) struct Trace<'a> {
    pub(crate) names: Vec<&'a str>,
    /// The root, and then an inode for each name that exists.
    pub(crate) inodes: Vec<Ino>,
}

/// An inode in a snapshot.
pub(crate) struct Sighting {
    pub(crate) ino: Ino,
    pub(crate) at: Revision,
    /// The entries that lead to it from the snapshot's directory.
    pub(crate) way: Vec<DentryKey>,
    /// The present path of that directory, followed by those names.
    pub(crate) path: FsPath,
}

impl<'a> Trace<'a> {
    /// Follows `names` from the root, as far as they exist.
    pub(crate) fn new(rows: &dyn Rows, names: Vec<&'a str>) -> Result<Self, RowsError> {
        let mut inodes = vec![Ino::ROOT];
        while let Some(name) = names.get(inodes.len() - 1)
            && let Some(dentry) = key::get(rows, &DentryKey::new(inodes[inodes.len() - 1], name))?
        {
            inodes.push(dentry.ino);
        }
        Ok(Self { names, inodes })
    }

    /// Returns the last inode that exists.
    pub(crate) fn last(&self) -> Ino {
        self.inodes[self.inodes.len() - 1]
    }

    /// Returns the inodes on the path from the last one upwards, each with the names that follow it.
    pub(crate) fn anchors(&self) -> impl Iterator<Item = (Ino, &[&'a str])> {
        let inodes = self.inodes.iter().enumerate().rev();
        inodes.map(|(depth, ino)| (*ino, &self.names[depth..]))
    }

    /// Returns the directories whose snapshots appear in this directory's `.snapshot`, from itself upwards.
    fn roots(&self, rows: &dyn Rows) -> Result<impl Iterator<Item = (usize, Ino)>, RowsError> {
        let count = if lookup::is_upgraded(rows)? { usize::MAX } else { 1 };
        Ok(self.inodes.iter().copied().enumerate().rev().take(count))
    }

    /// Returns what `.snapshot/NAME` leads to in this directory. That is the directory as it was in the nearest snapshot of that name.
    pub(crate) fn snapshot(&self, rows: &dyn Rows, name: &str) -> Result<Option<Sighting>, RowsError> {
        for (depth, root) in self.roots(rows)? {
            let name = name.to_owned();
            let (row, directory) = (
                SnapshotKey { root, name },
                format!("/{}", self.names[..depth].join("/")),
            );
            let (Some(snapshot), Ok(directory)) = (key::get(rows, &row)?, FsPath::parse(&directory)) else {
                continue;
            };
            // The walk that has led here decides whether the key may use the directory's own snapshots.
            if root == self.last() {
                let (ino, at, way, path) = (root, snapshot.moment, Vec::new(), directory);
                return Ok(Some(Sighting { ino, at, way, path }));
            }
            for anchor in self.anchors() {
                if let Some(found) = sight(rows, &directory, (&row, &snapshot), anchor)?
                    && history::require(rows, &InodeKey(found.ino), Some(found.at))?.is_directory()
                {
                    return Ok(Some(found));
                }
            }
        }
        Ok(None)
    }

    /// Returns at most `limit` entries of this directory's `.snapshot` that follow the name `after`.
    pub(crate) fn snapshots(
        &self,
        rows: &dyn Rows,
        after: Option<&str>,
        limit: usize,
    ) -> Result<Vec<(String, Sighting)>, RowsError> {
        let (mut names, mut found) = (BTreeSet::new(), Vec::new());
        for (_, root) in self.roots(rows)? {
            let after = after.map(|name| SnapshotKey {
                root,
                name: name.to_owned(),
            });
            let of_root = key::scan_after(rows, &SnapshotKey::prefix(root), after.as_ref(), usize::MAX)?;
            names.extend(of_root.into_iter().map(|(row, _)| row.name));
        }
        while found.len() < limit
            && let Some(name) = names.pop_first()
        {
            found.extend(self.snapshot(rows, &name)?.map(|sighting| (name, sighting)));
        }
        Ok(found)
    }
}

/// Returns what `names` led to from the inode `ino` in a snapshot of `directory`, if the key may read it.
pub(crate) fn sight(
    rows: &dyn Rows,
    directory: &FsPath,
    (row, snapshot): (&SnapshotKey, &Snapshot),
    (mut ino, names): (Ino, &[&str]),
) -> Result<Option<Sighting>, RowsError> {
    let at = snapshot.moment;
    let Some(mut way) = way_to(rows, row.root, ino, at)? else {
        return Ok(None);
    };
    for name in names {
        let entry = DentryKey::new(ino, name);
        let Some(dentry) = history::get(rows, &entry, Some(at))? else {
            return Ok(None);
        };
        way.push(entry);
        ino = dentry.ino;
    }
    let below = String::from_iter(way.iter().flat_map(|entry| ["/", entry.name.as_str()]));
    let stored = format!("{directory}/{SNAPSHOT_DIRECTORY}/{}{below}", row.name);
    let (Ok(path), Ok(stored)) = (FsPath::parse(&format!("{directory}{below}")), FsPath::parse(&stored)) else {
        return Ok(None);
    };
    let is_shown = paths::allows(rows, Need::READ, &stored) || past::reach(rows, &stored)? == Reach::Inside;
    Ok(is_shown.then_some(Sighting { ino, at, way, path }))
}

/// Returns the entries that led from `root` to `ino` at the revision `at`, if there were any. `root` must have a snapshot of it.
fn way_to(rows: &dyn Rows, root: Ino, ino: Ino, at: Revision) -> Result<Option<Vec<DentryKey>>, RowsError> {
    if ino == root {
        return Ok(Some(Vec::new()));
    }
    let entry = |name: &Parent| DentryKey::new(name.ino, &name.name);
    let inode = history::get(rows, &InodeKey(ino), Some(at))?;
    for name in inode.iter().flat_map(|inode| inode.names()) {
        let (mut way, mut directory) = (vec![entry(name)], name.ino);
        while ![root, Ino::ROOT].contains(&directory)
            && way.len() <= DEPTH_MAX
            && let Some(inode) = history::get(rows, &InodeKey(directory), Some(at))?.filter(|inode| inode.has_name())
        {
            way.push(entry(&inode.parent));
            directory = inode.parent.ino;
        }
        if directory == root {
            way.reverse();
            return Ok(Some(way));
        }
    }
    Ok(None)
}
