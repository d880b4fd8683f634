//! Snapshots: each shows a whole tree whose totals equal a walk, and history holds what snapshots see and nothing else.

use gabion_protocol::ids::Ino;

use super::content::Walked;
use super::{Loaded, Report, count};
use crate::history::{self, SnapshotScope};
use crate::store::key::{
    self, Body, DentryKey, DirectoryPinsKey, ExtentKey, FileCopyKey, HistoryKey, InodeKey, Key, PruneRequestKey,
    PruningKey, Revision, SnapshotKey, SnapshotRef, SnapshotRefs, SnapshotRefsKey, Total, TotalKey, TreeCopyKey,
    Versioned,
};
use crate::store::rows::{Rows, RowsError};

impl Loaded {
    /// Checks that snapshot references are those of snapshots and copies in progress, that history holds only what they
    /// see, and that each shows a whole tree.
    pub(super) fn check_snapshots(&self, rows: &dyn Rows, report: &mut Report) -> Result<(), RowsError> {
        let pins = self.pins(report);
        let snapshots = self.all::<SnapshotKey>().map(|(key, row)| (row.moment, key.root));
        let tree_copies = self.all::<TreeCopyKey>().map(|(_, row)| (row.pin.moment, row.pin.root));
        let file_copies = self.all::<FileCopyKey>().map(|(_, row)| (row.moment, Ino::ROOT));
        let mut named: Vec<(Revision, Ino)> = snapshots.chain(tree_copies).chain(file_copies).collect();
        named.sort_unstable();
        let pinned: Vec<(Revision, Ino)> = pins.iter().map(|pin| (pin.moment, pin.root)).collect();
        if named != pinned {
            report.find(format!(
                "snapshots and copies need the revisions {named:?}, but the pinned revisions are {pinned:?}"
            ));
        }
        let mut scope = SnapshotScope::new(rows)?;
        let is_being_pruned = self.has(&PruningKey) || self.has(&PruneRequestKey);
        for (row, past) in self.all::<HistoryKey>() {
            if past.since >= row.until {
                report.find(format!("history row {row:02x?} ends before it begins"));
            }
            if !is_being_pruned && !scope.sees(&row.key, past.since..row.until)? {
                report.find(format!("history row {row:02x?} is not used by any snapshot"));
            }
        }
        for pin in &pins {
            self.check_snapshot(rows, pin, report)?;
        }
        Ok(())
    }

    /// Returns all pins, the oldest first, and checks them against their summary.
    fn pins(&self, report: &mut Report) -> Vec<SnapshotRef> {
        let mut pins = Vec::new();
        for (DirectoryPinsKey(root), row) in self.all() {
            if row.0.is_empty() || !row.0.is_sorted() {
                report.find(format!("the pins of directory {root} are empty or out of order"));
            }
            pins.extend(row.0.into_iter().map(|moment| SnapshotRef { moment, root }));
        }
        pins.sort_unstable();
        let scheduled = self
            .all::<SnapshotKey>()
            .filter(|(_, row)| row.deadlines.expiry.is_some())
            .count();
        match self.get(&SnapshotRefsKey) {
            None if pins.is_empty() => {}
            Some(SnapshotRefs::Listed(listed)) if pins.is_empty() => return listed,
            Some(SnapshotRefs::Indexed(summary))
                if summary.scheduled as usize == scheduled
                    && summary.requested as usize + scheduled == pins.len()
                    && pins.last().is_some_and(|pin| pin.moment <= summary.newest) => {}
            summary => report.find(format!("the pins of the directories do not match {summary:?}")),
        }
        pins
    }

    /// Checks the tree that a snapshot shows.
    fn check_snapshot(&self, rows: &dyn Rows, pin: &SnapshotRef, report: &mut Report) -> Result<(), RowsError> {
        let at = Some(pin.moment);
        // Directories in the order in which they are found: each is summed up after those below it.
        let mut found = vec![(pin.root, None)];
        let mut sums: Vec<Total> = Vec::new();
        let mut next = 0;
        while let Some((directory, _)) = found.get(next).copied() {
            let mut sum = Total::default();
            for (row, dentry) in all::<DentryKey>(rows, directory, at)? {
                let Some(inode) = history::get(rows, &InodeKey(dentry.ino), at)? else {
                    report.find(format!("a snapshot contains {row:?}, but not its inode"));
                    continue;
                };
                if !inode.names().any(|own| own.ino == directory && own.name == row.name) {
                    report.find(format!(
                        "a snapshot contains {row:?}, whose inode has a different parent or name: {inode:?}"
                    ));
                }
                count(&mut sum, &inode);
                match &inode.body {
                    Body::Directory => found.push((dentry.ino, Some(next))),
                    Body::File(content) => {
                        let mut walked = Walked::default();
                        for (key, extent) in all::<ExtentKey>(rows, dentry.ino, at)? {
                            walked.take(key.offset, &extent);
                            self.check_extent(key.ino, key.offset, &extent, report);
                        }
                        walked.reach(content.length);
                        if !walked.is(content) {
                            report.find(format!(
                                "a snapshot records {row:?} as {content:?}, which does not match its extents"
                            ));
                        }
                    }
                    Body::Link { .. } => {}
                    Body::Upload(_) => {
                        report.find(format!("a snapshot contains {row:?}, which is an unfinished upload"))
                    }
                }
            }
            sums.push(sum);
            next += 1;
        }
        for index in (0..found.len()).rev() {
            let (directory, above) = found[index];
            let sum = sums[index];
            if let Some(above) = above {
                sums[above].files += sum.files;
                sums[above].directories += sum.directories;
                sums[above].bytes += sum.bytes;
            }
            let stored = history::get(rows, &TotalKey(directory), at)?.unwrap_or_default();
            if (stored.files, stored.directories, stored.bytes) != (sum.files, sum.directories, sum.bytes) {
                report.find(format!(
                    "the stored total of directory {directory} in a snapshot is {stored:?}, but a scan finds {sum:?}"
                ));
            }
        }
        Ok(())
    }
}

/// Returns all entries of a directory, or all extents of a file.
fn all<K: Key<First = Ino, Value: Versioned>>(
    rows: &dyn Rows,
    ino: Ino,
    at: Option<Revision>,
) -> Result<Vec<(K, K::Value)>, RowsError> {
    let prefix = K::prefix(ino);
    history::scan(rows, &prefix, &key::prefix_end(&prefix), usize::MAX, at)
}
