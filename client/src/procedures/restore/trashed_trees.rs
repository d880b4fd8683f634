//! Opens the directories in the trash whose entries must come back one by one.

use std::collections::BTreeSet;

use super::comparison::{Comparison, Old, Origin, Pair, Replaces, all, known, rebase};
use crate::{Error, ErrorCode, FsPath};

impl Comparison<'_> {
    /// Adds the entries of each directory in the trash that cannot come back in one step. One that is merged into an existing directory
    /// cannot, and neither can one whose files need versions. The others bring their entries along, which then count as present.
    /// If the restore `takes_first` states, one that has left its path before the directory did is preferred to the directory's entry.
    pub(super) async fn open_trees(&mut self, takes_first: bool) -> Result<(), Error> {
        let is_tree = |old: &Old| {
            old.found.entry.is_directory() && matches!(old.origin, Origin::Trash(_, None)) && !old.is_parent
        };
        let trees = self
            .pairs
            .iter()
            .filter(|(_, pair)| pair.old.as_ref().is_some_and(is_tree));
        let mut pending = BTreeSet::from_iter(trees.map(|(path, _)| path.clone()));
        while let Some(path) = pending.pop_first() {
            let Some(Pair {
                old: Some(old),
                present,
                is_arriving: false,
                ..
            }) = self.pairs.get(&path)
            else {
                continue;
            };
            let (Origin::Trash(reference, _), entry) = (old.origin.clone(), old.found.entry.clone()) else {
                continue;
            };
            let merges = present.as_ref().is_some_and(|present| present.entry.is_directory())
                && self.replaces != Replaces::Nothing;
            let needs_versions =
                entry.children > 0 && self.client.is_upgraded() && self.versioning_above(&path).is_some();
            if entry.children == 0 && !merges {
                continue;
            }
            let removed = self.client.trash_entry(&reference).await?;
            let within = |of: &Self, inside: &FsPath| {
                rebase(inside, &path, &removed.path).map(|inside| of.inside(&removed, inside))
            };
            let is_preferred =
                |chosen: &Old| takes_first && chosen.last_seen_ms.is_some_and(|seen_ms| seen_ms < removed.removed_ms);
            if !merges && !needs_versions {
                let after = self.pairs.range(path.clone()..).map(|(other, _)| other).skip(1);
                let after = after.take_while(|other| other.as_str().starts_with(path.as_str()));
                let mut arrivals = Vec::new();
                for inside in Vec::from_iter(after.filter(|other| path.holds(other)).cloned()) {
                    let found = known(self.client.trash_entry(&within(self, &inside)?).await)?;
                    if let Some(found) = found.filter(|found| found.id.removed == removed.id.removed) {
                        arrivals.push((inside, self.inode(found.id.ino).await?));
                    }
                }
                // An arriving directory would keep the entries of an earlier one in the trash.
                let hides_tree = arrivals.iter().any(|(inside, found)| {
                    let chosen = self.pairs[inside].old.as_ref();
                    found.entry.is_directory()
                        && chosen.is_some_and(|old| is_tree(old) && old.found.entry.children > 0 && is_preferred(old))
                });
                if !hides_tree || !self.client.is_upgraded() {
                    for (inside, found) in arrivals {
                        let pair = self.pairs.entry(inside).or_default();
                        (pair.present, pair.is_arriving) = (Some(found), true);
                        pair.gives_way = pair.old.as_ref().is_some_and(is_preferred);
                    }
                    continue;
                }
            }
            if !self.client.is_upgraded() {
                let message = format!("cannot merge {} into {path} during an upgrade", removed.path);
                return Err(Error::refused(
                    ErrorCode::WrongVersion,
                    message,
                    "finish the upgrade, or restore it with --to PATH",
                ));
            }
            let entries = self.list_trashed(entry.ino).await?;
            let paths = entries
                .iter()
                .map(|found| path.join(&found.entry.name))
                .collect::<Result<Vec<_>, _>>()?;
            let present = all(Vec::from_iter(paths.iter().map(|path| self.stat(path)))).await?;
            for ((inside, found), present) in paths.into_iter().zip(entries).zip(present) {
                let chosen = self.pairs.get(&inside).and_then(|pair| pair.old.as_ref());
                if chosen
                    .is_some_and(|chosen| is_preferred(chosen) && !chosen.is_parent && chosen.folder_copy().is_none())
                {
                    continue;
                }
                let mut old = Old::new(found, Origin::Trash(within(self, &inside)?, None));
                if old.found.entry.is_directory() {
                    old.folder = chosen.and_then(Old::folder_copy).cloned().map(Box::new);
                }
                pending.extend(is_tree(&old).then(|| inside.clone()));
                let pair = Pair::new(Some(old), present);
                self.pairs.insert(inside, pair);
            }
            if let Some(old) = self.pairs.get_mut(&path).and_then(|pair| pair.old.as_mut()) {
                old.origin = Origin::Opened(reference);
            }
        }
        Ok(())
    }
}
