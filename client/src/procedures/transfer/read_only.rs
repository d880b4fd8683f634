//! Makes read-only local directories writable while a plan changes their entries, as rsync does.
//!
//! `--preserve` gives a directory the mode of its source, for example 555. Without this module, only root could update
//! such a directory in the next run. Without `--preserve` the modes are the user's choice, and they are respected.

use std::collections::BTreeSet;
use std::fs::{Metadata, Permissions};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

use super::plan::{Act, Plan};
use crate::procedures::tree::local;
use crate::procedures::tree::place::Place;
use crate::procedures::{Control, Event};

/// The permission bits that the owner of a directory needs to change its entries.
const OWNER_CHANGES: u32 = 0o300;

/// Directories that were made writable. Dropping this restores their modes.
#[derive(Debug)]
pub(super) struct Unlocked<'a> {
    root: &'a Path,
    control: &'a Control,
    /// Each directory with its former metadata, parents first.
    directories: Vec<(PathBuf, Metadata)>,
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
        if plan.preserved.is_empty() {
            return unlocked;
        }
        // The directory above a tree is not part of the transfer.
        let steps = plan.steps.iter();
        let steps = steps.filter(|step| step.act != Act::Touch && !step.name.is_empty());
        let parents = steps.filter_map(|step| match &step.roots.target {
            Place::Local(tree) => local::join(tree, step.name.rsplit_once('/').map_or("", |(parent, _)| parent)).ok(),
            Place::Cluster(_) => None,
        });
        for path in parents.collect::<BTreeSet<_>>() {
            if let Some(found) = unlocked.directory(&path)
                && found.mode() & OWNER_CHANGES != OWNER_CHANGES
                && std::fs::set_permissions(&path, Permissions::from_mode(found.mode() | OWNER_CHANGES)).is_ok()
            {
                unlocked.directories.push((path, found));
            }
        }
        unlocked
    }

    /// Returns the metadata of `path` if it is a directory. No symlink below the root is followed.
    fn directory(&self, path: &Path) -> Option<Metadata> {
        local::refuse_links_between(self.root, path).ok()?;
        let found = match path == self.root {
            true => path.metadata(),
            false => path.symlink_metadata(),
        };
        found.ok().filter(Metadata::is_dir)
    }
}

impl Drop for Unlocked<'_> {
    fn drop(&mut self) {
        for (path, before) in self.directories.iter().rev() {
            // The plan may have removed the directory, or replaced it with a file.
            if self.directory(path).is_some()
                && let Err(error) = std::fs::set_permissions(path, before.permissions())
            {
                let warning = format!("cannot make {} read-only again: {error}", path.display());
                self.control.emit(Event::Warning(&warning));
            }
        }
    }
}
