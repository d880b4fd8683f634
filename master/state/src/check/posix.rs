//! Hard links, special files and the link counts of directories.

use std::collections::{BTreeMap, BTreeSet};

use gabion_protocol::ids::Ino;
use gabion_protocol::limits::{DEPTH_MAX, HARD_LINKS_MAX};

use super::{Loaded, Report};
use crate::store::key::{Body, DentryKey, Inode, KeptOpenKey, TotalKey};

impl Loaded {
    /// Checks that only files and symlinks have several names, all different, and that special files are empty.
    pub(super) fn check_posix(&self, report: &mut Report) {
        for (ino, inode) in &self.inodes {
            let names: BTreeSet<_> = inode.names().map(|name| (name.ino, &name.name)).collect();
            let may_be_linked = matches!(inode.body, Body::File(_) | Body::Link { .. });
            let is_sound = match inode.posix.was_linked {
                true => may_be_linked && (inode.has_name() || !inode.has_several_names()),
                false => !inode.has_several_names(),
            };
            // During a round of a mirror, a file may have both its old names and its new ones.
            if !is_sound || names.len() != inode.names().count() || names.len() > 2 * HARD_LINKS_MAX {
                report.find(format!("inode {ino} has invalid hard links: {inode:?}"));
            }
            if inode.posix.special.is_some() && inode.file().is_none_or(|content| content.length > 0) {
                report.find(format!("inode {ino} is a special file, but is not an empty file"));
            }
        }
    }

    /// Checks the counts of subdirectories in the directories among `whole`.
    pub(super) fn check_subdirectories(&self, whole: &BTreeSet<Ino>, report: &mut Report) {
        let mut found = BTreeMap::<Ino, u64>::new();
        for (row, dentry) in self.all::<DentryKey>() {
            *found.entry(row.parent).or_default() += u64::from(dentry.directory);
        }
        for (TotalKey(ino), total) in self.all().filter(|(TotalKey(ino), _)| whole.contains(ino)) {
            let found = found.get(&ino).copied().unwrap_or(0);
            if let Some(counted) = total.counted_subdirectories.filter(|counted| *counted != found) {
                report.find(format!(
                    "directory {ino} is recorded with {counted} subdirectories, but a scan finds {found}"
                ));
            }
        }
    }

    /// Returns whether `ino` is a file that was kept open while all its names were in removed directories.
    pub(super) fn is_kept_with_names(&self, ino: Ino) -> bool {
        let is_linked = |inode: &Inode| inode.posix.was_linked && inode.has_name();
        self.inodes.get(&ino).is_some_and(is_linked) && self.has(&KeptOpenKey(ino))
    }

    /// Returns the directories without a name whose size can still change, because they have hard links below them.
    pub(super) fn removed_with_hard_links(&self) -> BTreeSet<Ino> {
        let linked = self.inodes.values().filter(|inode| inode.posix.was_linked);
        let top = |directory: Ino| {
            let above = |at: &Ino| {
                self.inodes
                    .get(at)
                    .filter(|inode| inode.has_name())
                    .map(|inode| inode.parent.ino)
            };
            std::iter::successors(Some(directory), above).take(DEPTH_MAX + 1).last()
        };
        linked.flat_map(Inode::names).filter_map(|name| top(name.ino)).collect()
    }
}
