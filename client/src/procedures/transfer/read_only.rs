//! Makes read-only local directories writable while a plan changes their entries, as rsync does.
//!
//! `--preserve` gives a directory the mode of its source, for example 555. Without this module, only root could update
//! such a directory in the next run. Without `--preserve` the modes are the user's choice, and they are respected.

use std::collections::BTreeSet;
use std::fs::Metadata;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use super::plan::{Act, Plan};
use crate::local::pinned_path::PinnedPath;
use crate::procedures::tree::place::Place;
use crate::procedures::{Control, Event};

/// The permission bits that the owner of a directory needs to change its entries.
const OWNER_CHANGES: u32 = 0o300;

/// Directories that were made writable. Dropping this restores their modes.
#[derive(Debug)]
pub(super) struct Unlocked<'a> {
    root: &'a Path,
    control: &'a Control,
    /// Each directory with its former mode, parents first.
    directories: Vec<(PathBuf, u32)>,
}

impl<'a> Unlocked<'a> {
    /// Unlocks the directories in which `plan` changes entries. They are `root` or below it. A directory that cannot be
    /// unlocked stays as it is, and the steps in it report why they fail.
    pub(super) fn for_plan(root: &'a Path, plan: &Plan, control: &'a Control) -> Self {
        let mut unlocked = Self {
            root,
            control,
            directories: Vec::new(),
        };
        // The directory above a tree is not part of the transfer.
        let steps = plan.steps.iter();
        let steps = steps.filter(|step| step.act != Act::Touch && !step.name.is_empty());
        let parents = steps.filter_map(|step| match &step.roots.target {
            Place::Local(tree) => step
                .roots
                .names
                .join(tree, step.name.rsplit_once('/').map_or("", |(parent, _)| parent))
                .ok(),
            Place::Cluster(_) => None,
        });
        for path in parents.collect::<BTreeSet<_>>() {
            if let Some((directory, mode)) = unlocked.directory(&path)
                && mode & OWNER_CHANGES != OWNER_CHANGES
                && directory.set_mode(mode | OWNER_CHANGES).is_ok()
            {
                unlocked.directories.push((path, mode));
            }
        }
        unlocked
    }

    /// Pins `path` and returns its mode, if it is a directory. No symlink below the root is followed.
    fn directory(&self, path: &Path) -> Option<(PinnedPath, u32)> {
        let pinned = match path == self.root && path.is_symlink() {
            true => PinnedPath::named(&path.canonicalize().ok()?),
            false => PinnedPath::below(self.root, path).ok()?,
        };
        let mode = pinned.symlink_metadata().ok().filter(Metadata::is_dir)?.mode();
        Some((pinned, mode))
    }
}

impl Drop for Unlocked<'_> {
    fn drop(&mut self) {
        for (path, before) in self.directories.iter().rev() {
            // The plan may have removed the directory, or replaced it with a file.
            if let Some((directory, _)) = self.directory(path)
                && let Err(error) = directory.set_mode(*before)
            {
                let warning = format!("cannot make {} read-only again: {error}", path.display());
                self.control.emit(Event::Warning(&warning));
            }
        }
    }
}
