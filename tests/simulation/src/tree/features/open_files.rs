//! Programs keep files open while everything else happens. What they write and sync is in the file, wherever it has been moved.

use bytes::Bytes;

use crate::faults::choose;
use crate::mount::File;
use crate::tree::doors::Door;
use crate::tree::doors::mounted::{ONLY_CLOSE_FAILED, flags, write};
use crate::tree::feature::Feature;
use crate::tree::model::call::{Action, new_content};
use crate::tree::state::{Record, Tree};

const OPEN_MAX: usize = 3;

#[derive(Default)]
pub(super) struct OpenFiles(Vec<Open>);

struct Open {
    file: File,
    /// The file in which the program's user expects the data.
    id: u64,
    mount: usize,
    incarnation: u64,
    appends: bool,
    must_reopen: bool,
}

impl Feature for OpenFiles {
    const NAME: &'static str = "open files";

    async fn step(&mut self, tree: &mut Tree) {
        for open in std::mem::take(&mut self.0) {
            if open.write(tree).await {
                self.0.push(open);
            } else {
                // The program has synced each write, so this can only repeat an error.
                let _ = open.file.close().await;
                tree.pairs.remove(open.id, Self::NAME);
            }
        }
        for _ in self.0.len()..OPEN_MAX {
            self.0.extend(Open::any(tree).await);
        }
    }

    fn notice(&mut self, _: &mut Tree, record: &Record) {
        for open in &mut self.0 {
            open.must_reopen |= open.is_ended_by(record);
        }
    }
}

impl Open {
    async fn any(tree: &mut Tree) -> Option<Self> {
        let (path, mount) = (tree.image.any_file("")?, fastrand::usize(..2));
        let nothing = Bytes::new;
        let action = choose(&[
            Action::Append(nothing()),
            Action::Overwrite(Vec::new(), nothing()),
            Action::Rewrite(nothing()),
        ]);
        let attempt = tree.begin(Door::Mount(mount), &action.clone().at(&path));
        let incarnation = attempt.incarnation;
        let opened = tree.doors.mounts[mount].open(&path, flags(&action)).await;
        tree.conclude(attempt, opened.as_ref().map(|_| true).map_err(|errno| *errno))
            .await;
        Some(Self {
            file: opened.ok()?,
            id: tree.image.0[&path].id,
            mount,
            incarnation,
            appends: matches!(action, Action::Append(_)),
            must_reopen: false,
        })
    }

    /// Returns whether the file has left the tree, or a write to it has failed on this mount. The manual then asks for a new `open`.
    fn is_ended_by(&self, record: &Record) -> bool {
        let has_left = record.before.names(self.id).count() > 0 && record.after.names(self.id).count() == 0;
        let has_failed = !record.has_succeeded || record.facts.contains(ONLY_CLOSE_FAILED);
        let is_same_file = record.before.names(self.id).any(|name| *name == record.call.path);
        has_left || has_failed && is_same_file && record.door == Door::Mount(self.mount)
    }

    /// Writes and syncs, and returns whether the program continues.
    async fn write(&self, tree: &mut Tree) -> bool {
        let is_valid = tree.doors.mounts[self.mount].mount.incarnation() == self.incarnation
            && !self.must_reopen
            && !tree.records.iter().any(|record| self.is_ended_by(record));
        let Some(path) = tree.image.names(self.id).next().cloned().filter(|_| is_valid) else {
            return false;
        };
        let action = if self.appends {
            Action::Append(new_content())
        } else {
            Action::scatter(tree.image.0[&path].length())
        };
        let mut attempt = tree.begin(Door::Mount(self.mount), &action.clone().at(&path));
        attempt.facts.insert("the file has stayed open");
        let result = write(&self.file, &action).await.and(self.file.fsync().await);
        attempt.is_synced = true;
        let has_succeeded = tree.conclude(attempt, result.map(|()| true)).await;
        if has_succeeded {
            tree.meet(OpenFiles::NAME, &path);
        }
        has_succeeded
    }
}
