//! The trash: the rows of a removal belong together, and only inodes that are due may be partly reclaimed.

use gabion_protocol::ids::Ino;

use super::{Loaded, Report};
use crate::state::key::{Body, DentryKey, ExtentKey, Key, TrashTotal};
use crate::state::trash;

impl Loaded {
    fn now(&self) -> gabion_protocol::ids::StateTime {
        self.clock.map(|clock| clock.now).unwrap_or_default()
    }

    /// Returns whether an unlinked inode is, or may be, partly reclaimed.
    pub(super) fn is_coming_apart(&self, ino: Ino) -> bool {
        self.trash.get(&ino).is_some_and(|deadline| *deadline <= self.now())
    }

    /// Returns whether an unlinked inode is complete.
    pub(super) fn is_whole_trash(&self, ino: Ino) -> bool {
        self.unlinked.contains_key(&ino) || self.trash.contains_key(&ino) && !self.is_coming_apart(ino)
    }

    /// Checks the unlinked inodes that wait for readers: each has one row, is complete, has the right size in that row,
    /// and is not to be reclaimed as well. Rows about readers belong to unlinked inodes.
    pub(super) fn check_unlinked(&self, report: &mut Report) {
        for (ino, (_, unlinked)) in &self.unlinked {
            let bytes = match self.inodes.get(ino).map(|inode| &inode.body) {
                Some(Body::File(content)) => content.length,
                Some(Body::Directory) => self.totals.get(ino).map_or(0, |total| total.bytes),
                Some(Body::Link { .. } | Body::Upload(_)) | None => 0,
            };
            let is_right = self.kept_open.contains(ino) || bytes > 0 && unlinked.bytes >= bytes;
            let is_alone = !self.trash.contains_key(ino) && !self.unlinked_twice.contains(ino);
            if !is_right || !is_alone || self.kept.contains_key(ino) || self.taken_apart.contains_key(ino) {
                report.find(format!(
                    "inode {ino} with {bytes} bytes waits for readers as {unlinked:?}"
                ));
            }
        }
        for ino in self.kept_open.iter().filter(|ino| !self.unlinked.contains_key(ino)) {
            report.find(format!("inode {ino} is kept open and is not unlinked"));
        }
        for ino in &self.readers {
            let is_lost = self.trash.contains_key(ino) || self.unlinked.contains_key(ino);
            if !is_lost || self.kept.contains_key(ino) {
                report.find(format!("inode {ino} has readers to wait for and can be found"));
            }
        }
    }

    /// Checks that the rows of each removal agree, and that the totals of the trash are right.
    pub(super) fn check_trash(&self, report: &mut Report) {
        for (ino, deadline) in &self.trash {
            if *deadline > self.now() && !self.kept.contains_key(ino) {
                report.find(format!(
                    "inode {ino} goes at {deadline} and cannot be restored until then"
                ));
            }
        }
        let mut total = TrashTotal::default();
        for (ino, kept) in &self.kept {
            if self.trash.get(ino) != Some(&kept.deadline) {
                report.find(format!("inode {ino} can be restored and is not in the trash: {kept:?}"));
            }
            if self.kept_paths.get(&trash::path_key(kept)) != Some(ino) {
                report.find(format!("inode {ino} is not found by its path: {kept:?}"));
            }
            total.entries += 1;
            match self.inodes.get(ino).map(|inode| &inode.body) {
                Some(Body::File(content)) => {
                    total.files += 1;
                    total.bytes += content.length;
                }
                Some(Body::Directory) => {
                    let below = self.totals.get(ino).copied().unwrap_or_default();
                    total.files += below.files;
                    total.directories += below.directories + 1;
                    total.bytes += below.bytes;
                }
                Some(Body::Link { target }) => {
                    total.files += 1;
                    total.bytes += target.len() as u64;
                }
                Some(Body::Upload(_)) | None => {
                    report.find(format!("inode {ino} can be restored and is no file, directory or link"));
                }
            }
        }
        if self.kept_paths.len() != self.kept.len() {
            report.find(format!(
                "{} removals have {} rows by path",
                self.kept.len(),
                self.kept_paths.len()
            ));
        }
        if self.trash_total.unwrap_or_default() != total {
            report.find(format!(
                "the trash holds {:?} in all, a scan finds {total:?}",
                self.trash_total
            ));
        }
        self.check_taken_apart(report);
    }

    /// Checks that only inodes that are due are partly reclaimed, and that nothing is left before the recorded
    /// progress.
    fn check_taken_apart(&self, report: &mut Report) {
        for (ino, last) in &self.taken_apart {
            if !self.is_coming_apart(*ino) {
                report.find(format!("inode {ino} is half taken apart and not due"));
            }
            let entries = self.dentries.range((*ino, String::new())..=(*ino, name_of(last)));
            let extents = self.extents.range((*ino, 0)..=(*ino, offset_of(last)));
            if DentryKey::decode(last).is_some() && entries.count() > 0
                || ExtentKey::decode(last).is_some() && extents.count() > 0
            {
                report.find(format!("rows of inode {ino} lie where no tick looks any more"));
            }
        }
    }
}

fn name_of(last: &[u8]) -> String {
    DentryKey::decode(last).map(|key| key.name).unwrap_or_default()
}

fn offset_of(last: &[u8]) -> u64 {
    ExtentKey::decode(last).map_or(0, |key| key.offset)
}
