//! Finds what a versioned tree had at a time besides its versions: directories, special files, and what only the trash keeps.
//!
//! Each such entry is still in the tree or in the trash, and the masters say which path it had then.

use std::collections::{BTreeMap, BTreeSet};

use gabion_protocol::messages::master::{FileTime, HistoryPart, PathThen, TrashOrigin};

use super::comparison::{Comparison, Old, Origin, above, all, known, rebase, special};
use super::from_trash::order;
use super::narrowing::and_more;
use crate::{Entry, Error, FsPath, Ino, Right, Walk};

/// An entry that may have been in the tree.
struct Candidate {
    /// Its last path.
    path: FsPath,
    old: Old,
    /// Its modification time, if the masters have no better record. Earlier releases kept none.
    untraced_ms: Option<i64>,
}

fn has_data(entry: &Entry) -> bool {
    entry.is_file() && entry.length > 0
}

impl Comparison<'_> {
    /// Adds those entries to `state`. `root` is the versioned directory, and the `needed` directories hold versions of that time.
    pub(super) async fn add_unversioned(
        &self,
        state: &mut BTreeMap<FsPath, Option<Old>>,
        root: &FsPath,
        mut needed: BTreeSet<FsPath>,
        at_ms: i64,
    ) -> Result<(), Error> {
        // If the source has been renamed or removed, its entries are elsewhere in the versioned directory.
        let has_stayed = match self.stat(&self.source).await?.filter(|_| self.client.is_upgraded()) {
            Some(found) => {
                matches!(self.path_then(found.entry.ino, at_ms).await?, PathThen::Known(path, _) if path == self.source)
            }
            None => !self.client.is_upgraded(),
        };
        let top = match has_stayed || !self.rights.allows(Right::Read, root) {
            true => &self.source,
            false => root,
        };
        let mut candidates = self.live_candidates(top).await?;
        let live = Vec::from_iter(candidates.iter().map(|one| one.path.clone()));
        candidates.extend(self.trashed_candidates(top, at_ms).await?);
        let places = all(Vec::from_iter(candidates.iter().map(|one| self.place_of(one, at_ms)))).await?;
        let (mut taken, mut doubtful) = (BTreeSet::new(), Vec::new());
        for (index, (Candidate { path, mut old, .. }, place)) in candidates.into_iter().zip(places).enumerate() {
            let (then, created_ms) = match place {
                PathThen::Known(then, created_ms) => (then, created_ms),
                PathThen::Forgotten => {
                    doubtful.extend(self.source.holds(&path).then(|| path.clone()));
                    (path.clone(), at_ms)
                }
                PathThen::Absent => continue,
            };
            // A guessed path must not displace a version, or a directory that holds one.
            let is_displacing =
                matches!(state.get(&then), Some(Some(_))) || !old.found.entry.is_directory() && needed.contains(&then);
            if !self.source.holds(&then) || is_displacing || !taken.insert(then.clone()) {
                continue;
            }
            needed.extend(above(&then));
            if index < live.len() && then == path && self.is_in_place() {
                continue;
            }
            // An entry that is made again must count as old in a second run.
            let is_made = !matches!(old.origin, Origin::Trash(..));
            if let Some(posix) = old
                .found
                .posix
                .as_mut()
                .filter(|posix| is_made && posix.modified.ms() > at_ms)
            {
                posix.modified = FileTime::from_ms(created_ms);
            }
            self.insert_unversioned(state, then, old);
        }
        for path in live
            .into_iter()
            .filter(|path| self.options.delete && self.source.holds(path))
        {
            if path != self.source && !taken.contains(&path) && !needed.contains(&path) {
                state.entry(path).or_default();
            }
        }
        if let Some(first) = doubtful.first() {
            let more = and_more(doubtful.len());
            self.warn(&format!(
                "the path that {first}{more} had at that time is not known, so the restore keeps the last one"
            ));
        }
        Ok(())
    }

    /// Gives `path` the entry `old`. A restore to another path leaves the trash as it is.
    pub(super) fn insert_unversioned(&self, state: &mut BTreeMap<FsPath, Option<Old>>, path: FsPath, mut old: Old) {
        if !self.is_in_place() && old.found.entry.is_file() && special(&old.found).is_none() {
            return self.warn(&format!(
                "only the trash has {path} as it was at that time; use `gabion trash restore --to`"
            ));
        }
        if !self.is_in_place() {
            old.origin = Origin::Described;
        }
        state.insert(path, Some(old));
    }

    async fn place_of(&self, candidate: &Candidate, at_ms: i64) -> Result<PathThen, Error> {
        match candidate.untraced_ms {
            Some(time_ms) if time_ms <= at_ms => Ok(PathThen::Known(candidate.path.clone(), time_ms)),
            Some(_) => Ok(PathThen::Absent),
            None => self.path_then(candidate.old.found.entry.ino, at_ms).await,
        }
    }

    async fn path_then(&self, ino: Ino, at_ms: i64) -> Result<PathThen, Error> {
        let part = HistoryPart::PathAt(ino, at_ms);
        Ok(self.client.history_page(&self.source, part).await?.1.path_then)
    }

    async fn live_candidates(&self, top: &FsPath) -> Result<Vec<Candidate>, Error> {
        let (mut walk, mut entries) = (Walk::new(self.client.clone(), top.clone()), Vec::new());
        while let Some(next) = walk.next().await {
            entries.extend(known(next)?.filter(|(_, entry)| !has_data(entry)));
        }
        let found = all(Vec::from_iter(entries.iter().map(|(path, _)| self.stat(path)))).await?;
        let mut candidates = Vec::new();
        for ((path, entry), found) in entries.into_iter().zip(found) {
            if let Some(found) = found
                && (entry.is_directory()
                    || special(&found).is_some()
                    || !entry.is_file() && found.version_info().is_none())
            {
                let old = Old::new(found, Origin::Described);
                let untraced_ms = (!self.client.is_upgraded()).then_some(entry.modified_ms);
                candidates.push(Candidate { path, old, untraced_ms });
            }
        }
        Ok(candidates)
    }

    /// Returns what has gone to the trash since `at_ms`, from the first removal on. Each entry of a tree may have had another path.
    async fn trashed_candidates(&self, top: &FsPath, at_ms: i64) -> Result<Vec<Candidate>, Error> {
        let mut removals = self.removals_since(top, at_ms).await?;
        removals.retain(|(removed, _)| {
            let is_closed_tree = removed.entry.is_directory() && removed.entry.length > 0 && !self.client.is_upgraded();
            !has_data(&removed.entry) && !is_closed_tree && !removed.origin.as_ref().is_some_and(TrashOrigin::is_record)
        });
        removals.sort_by_key(order);
        let olds = all(Vec::from_iter(
            removals.iter().map(|one| self.describe_removal(one.clone())),
        ))
        .await?;
        let mut candidates = Vec::new();
        for ((removed, reference), old) in removals.into_iter().zip(olds) {
            let mut pending = vec![(removed.path.clone(), removed.entry.modified_ms, old)];
            while let Some((path, time_ms, mut old)) = pending.pop() {
                if let Origin::Trash(own, _) = old.origin.clone()
                    && old.found.entry.is_directory()
                    && old.found.entry.children > 0
                    && self.client.is_upgraded()
                {
                    // The trash knows the tree under the path that it had at its removal.
                    let stored = rebase(&path, &removed.path, &self.client.trash_entry(&reference).await?.path)?;
                    let entries = self.list_trashed(old.found.entry.ino).await?;
                    for found in entries.into_iter().filter(|found| !has_data(&found.entry)) {
                        let origin = Origin::Trash(self.inside(&removed, stored.join(&found.entry.name)?), None);
                        pending.push((
                            path.join(&found.entry.name)?,
                            found.entry.modified_ms,
                            Old::new(found, origin),
                        ));
                    }
                    old.origin = Origin::Opened(own);
                }
                let untraced_ms = removed.origin.is_none().then_some(time_ms);
                candidates.push(Candidate { path, old, untraced_ms });
            }
        }
        Ok(candidates)
    }
}
