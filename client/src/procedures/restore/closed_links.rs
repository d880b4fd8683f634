//! Finds the files that have a hard link in a closed directory, and had it in the earlier state too.
//!
//! Such a directory has withdrawn nobody's access, unlike one into which a file has moved since. It is no reason to narrow the file.

use std::collections::BTreeMap;

use gabion_protocol::permissions::{Guard, Permissions};

use super::comparison::{Comparison, Old, Origin, above, all, known};
use crate::{Error, FsPath, Ino, Metadata};

/// Returns the inode whose name `old` was.
fn file_of(old: &Old) -> Ino {
    match old.origin {
        Origin::Trash(_, Some(original)) => original.ino,
        _ => old.found.entry.ino,
    }
}

fn guards_now(old: &Old) -> &[Guard] {
    old.found.past.as_ref().map_or(&[], |past| &past.now)
}

impl Comparison<'_> {
    /// Sets [`Old::was_linked_there`].
    pub(super) async fn find_closed_links(&mut self) -> Result<(), Error> {
        let olds = self
            .pairs
            .iter()
            .filter_map(|(path, pair)| Some((path, pair.old.as_ref()?)));
        let files = Vec::from_iter(olds.filter(|(_, old)| old.found.entry.is_file()));
        let mut names = BTreeMap::<Ino, Vec<&FsPath>>::new();
        for (path, old) in &files {
            names.entry(file_of(old)).or_default().push(path);
        }
        let guarded = files.iter().filter(|(_, old)| !guards_now(old).is_empty());
        let found = guarded.map(|(path, old)| self.was_linked_there(path, old, &names[&file_of(old)]));
        for path in all(Vec::from_iter(found)).await?.into_iter().flatten() {
            if let Some(old) = self.pairs.get_mut(&path).and_then(|pair| pair.old.as_mut()) {
                old.was_linked_there = true;
            }
        }
        Ok(())
    }

    /// Returns `path` if the directories above the file of `old` were as closed then as they are now. The restore has those `names`
    /// of that file.
    async fn was_linked_there(&self, path: &FsPath, old: &Old, names: &[&FsPath]) -> Result<Option<FsPath>, Error> {
        let was_behind = |name: &&FsPath| {
            let old_at = |path: &FsPath| self.pairs.get(path)?.old.as_ref();
            let past = old_at(name).and_then(|other| other.found.past.as_ref());
            // The directories on the path in a snapshot are not among the guards of a name.
            let directories = above(name).filter_map(|above| old_at(&above));
            let stored = directories.filter(|above| matches!(above.origin, Origin::Stored(_)));
            let mut closed = Vec::from_iter(stored.map(|above| Permissions::of(&above.found)));
            closed.extend(past.into_iter().flat_map(|past| &past.then).map(Guard::permissions));
            let was_as_closed = |now: Permissions| closed.iter().any(|then| !then.admits_more_than(&now));
            guards_now(old).iter().map(Guard::permissions).all(was_as_closed)
        };
        let is_found = names.len() > 1 && names.iter().any(was_behind) || self.is_undisturbed(old).await?;
        Ok(is_found.then(|| path.clone()))
    }

    /// Returns whether `old` is a copy in the trash whose original has not changed since, and neither have the directories above that.
    async fn is_undisturbed(&self, old: &Old) -> Result<bool, Error> {
        let changed = |found: &Metadata| found.revision.map(|revision| revision.changed);
        let (Origin::Trash(_, Some(_)), Some(removed)) = (&old.origin, changed(&old.found)) else {
            return Ok(false);
        };
        let mut next = old.last.as_deref().cloned();
        while let Some(found) = next.filter(|found| changed(found).is_some_and(|changed| changed <= removed)) {
            match found.parent {
                Some(Ino::ROOT) => return Ok(true),
                Some(parent) => next = known(self.inode(parent).await)?,
                None => break,
            }
        }
        Ok(false)
    }
}
