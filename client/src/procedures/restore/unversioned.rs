//! Finds what a versioned tree had at a time besides its versions: directories, what only the trash keeps, and the symlinks and
//! special files that have no version, because versioning was suspended.
//!
//! Each such entry is still in the cluster or in the trash, and the masters say which path it had then. A restore leaves that record as
//! it is, so a second run and an undo find the same entries.

use std::collections::{BTreeMap, BTreeSet};

use gabion_protocol::messages::master::{HistoryPage, HistoryPart, PathThen, TrashOrigin};

use super::comparison::{Comparison, Old, Origin, above, all, is_alike, known, rebase, special};
use super::narrowing::and_more;
use super::removals::order;
use crate::{Entry, Error, FsPath, Ino, Metadata, Right, TrashRef, Walk};

/// The attribute of an entry that a restore has made again **[format]**. Its value is a JSON list of the time that was restored, and the
/// inode number of the original. Once the trash has lost that, only this shows that the entry stands for an older one.
const REMADE: &str = "\0hidden:restore.remade";

/// An entry that may have been in the tree.
struct Candidate {
    /// Its last path.
    path: FsPath,
    old: Old,
    /// Whether it has that path now.
    is_live: bool,
    /// Its modification time, if the masters have no better record. Earlier releases kept none.
    untraced_ms: Option<i64>,
}

fn has_data(entry: &Entry) -> bool {
    entry.is_file() && entry.length > 0
}

fn is_regular(found: &Metadata) -> bool {
    found.entry.is_file() && special(found).is_none()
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
        let (mut top, mut own) = (&self.source, self.past_of_path(&self.source, at_ms).await?);
        let has_stayed = !self.client.is_upgraded() || own.path_then == PathThen::Known(top.clone());
        if !has_stayed && self.rights.allows(Right::Read, root) {
            (top, own) = (root, self.past_of_path(root, at_ms).await?);
        }
        let mut candidates = self.candidates(top, None, at_ms).await?;
        let live = candidates.iter().filter(|(one, _)| one.is_live);
        let live = BTreeMap::from_iter(live.map(|(one, _)| (one.path.clone(), one.old.found.clone())));
        self.add_departed(&mut candidates, own.departed, &needed, at_ms).await?;
        self.find_remade(&mut candidates, at_ms).await?;
        let (mut taken, mut doubtful) = (BTreeSet::new(), Vec::new());
        for (candidate, past) in candidates {
            let (path, mut old) = (candidate.path, candidate.old);
            let then = match past.path_then {
                PathThen::Known(then) => then,
                PathThen::Forgotten => {
                    doubtful.extend(self.source.holds(&path).then(|| path.clone()));
                    path.clone()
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
            if candidate.is_live && then == path && self.is_in_place() {
                continue;
            }
            if live.get(&then).is_some_and(|present| is_alike(&old.found, present)) {
                old.origin = Origin::Described;
            }
            if old.origin == Origin::Described && self.is_in_place() && self.client.is_upgraded() {
                let value = serde_json::json!([at_ms, old.found.entry.ino.0]).to_string();
                let extended = &mut old.found.attributes.extended;
                extended.insert(0, (REMADE.to_owned(), value.into_bytes()));
            }
            self.insert_unversioned(state, then, old);
        }
        for path in live
            .into_keys()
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

    /// Adds the entries that have moved out of the `candidates`, and the `pending` ones. They stay where they are, and are made again.
    /// The archive has a better record of the `needed` directories.
    async fn add_departed(
        &self,
        candidates: &mut Vec<(Candidate, HistoryPage)>,
        mut pending: Vec<Ino>,
        needed: &BTreeSet<FsPath>,
        at_ms: i64,
    ) -> Result<(), Error> {
        let mut seen = BTreeSet::from_iter(candidates.iter().map(|(one, _)| one.old.found.entry.ino));
        pending.extend(candidates.iter().flat_map(|(_, past)| &past.departed));
        while let Some(ino) = pending.pop() {
            if ino == Ino(0) && seen.insert(ino) {
                self.warn(
                    "too many entries have moved out of a directory since, so some empty directories may not come back",
                );
            }
            if !seen.contains(&ino)
                && let PathThen::Known(then) = self.past_of(ino, at_ms).await?.path_then
                && (self.source.holds(&then) || then.holds(&self.source))
                && let Some(top) = self.locate(ino).await?
            {
                let own = known(self.stat(&top).await)?.flatten();
                for (mut one, past) in self.candidates(&top, own.map(|found| found.entry), at_ms).await? {
                    if seen.insert(one.old.found.entry.ino) && !is_regular(&one.old.found) {
                        pending.extend(&past.departed);
                        (one.old.origin, one.old.found.versions) = (Origin::Described, None);
                        if matches!(&past.path_then, PathThen::Known(then) if !needed.contains(then)) {
                            candidates.push((one, past));
                        }
                    }
                }
            }
        }
        Ok(())
    }

    /// Returns the path of `ino`, or that of the entry of the trash which holds it.
    async fn locate(&self, mut ino: Ino) -> Result<Option<FsPath>, Error> {
        if let Some(path) = self.path_of(ino, &BTreeMap::new()).await? {
            return Ok(Some(path));
        }
        while let Some(parent) = known(self.inode(ino).await)?.and_then(|found| found.parent) {
            ino = parent;
        }
        Ok(known(self.client.trash_entry(&TrashRef::Ino(ino)).await)?.map(|entry| entry.path))
    }

    /// Keeps those newer `candidates` that a restore has made in place of an entry of which no record is left.
    async fn find_remade(&self, candidates: &mut [(Candidate, HistoryPage)], at_ms: i64) -> Result<(), Error> {
        let inodes = BTreeSet::from_iter(candidates.iter().map(|(one, _)| one.old.found.entry.ino.0));
        let mut newer = Vec::from_iter(candidates.iter_mut());
        newer.retain(|(one, past)| one.is_live && past.path_then == PathThen::Absent && self.options.delete);
        let marks = all(Vec::from_iter(
            newer.iter().map(|(one, _)| self.read_mark(&one.path, REMADE)),
        ))
        .await?;
        for ((_, past), mark) in newer.into_iter().zip(marks) {
            let mark = serde_json::from_slice::<(i64, u64)>(&mark);
            if mark.is_ok_and(|(restored_ms, original)| at_ms <= restored_ms && !inodes.contains(&original)) {
                past.path_then = PathThen::Forgotten;
            }
        }
        Ok(())
    }

    /// Gives `path` the entry `old`. A restore to another path leaves the trash as it is.
    pub(super) fn insert_unversioned(&self, state: &mut BTreeMap<FsPath, Option<Old>>, path: FsPath, mut old: Old) {
        if !self.is_in_place() && is_regular(&old.found) {
            return self.warn(&format!(
                "only the trash has {path} as it was at that time; use `gabion trash restore --to`"
            ));
        }
        if !self.is_in_place() {
            old.origin = Origin::Described;
        }
        state.insert(path, Some(old));
    }

    /// Returns the entries below `top` and in its trash, each with its past. With its `own` entry, `top` is among them.
    async fn candidates(
        &self,
        top: &FsPath,
        own: Option<Entry>,
        at_ms: i64,
    ) -> Result<Vec<(Candidate, HistoryPage)>, Error> {
        let mut candidates = self.live_candidates(top, own).await?;
        candidates.extend(self.trashed_candidates(top, at_ms).await?);
        let pasts = all(Vec::from_iter(
            candidates.iter().map(|one| self.past_of_candidate(one, at_ms)),
        ))
        .await?;
        Ok(Vec::from_iter(candidates.into_iter().zip(pasts)))
    }

    async fn past_of_candidate(&self, candidate: &Candidate, at_ms: i64) -> Result<HistoryPage, Error> {
        let path_then = match candidate.untraced_ms {
            Some(time_ms) if time_ms <= at_ms => PathThen::Known(candidate.path.clone()),
            Some(_) => PathThen::Absent,
            None => return self.past_of(candidate.old.found.entry.ino, at_ms).await,
        };
        Ok(HistoryPage {
            path_then,
            ..HistoryPage::default()
        })
    }

    async fn past_of_path(&self, path: &FsPath, at_ms: i64) -> Result<HistoryPage, Error> {
        match self.stat(path).await?.filter(|_| self.client.is_upgraded()) {
            Some(found) => self.past_of(found.entry.ino, at_ms).await,
            None => Ok(HistoryPage::default()),
        }
    }

    async fn past_of(&self, ino: Ino, at_ms: i64) -> Result<HistoryPage, Error> {
        let part = HistoryPart::PathAt(ino, at_ms);
        Ok(self.client.history_page(&self.source, part).await?.1)
    }

    async fn live_candidates(&self, top: &FsPath, own: Option<Entry>) -> Result<Vec<Candidate>, Error> {
        // A walk would follow a symlink at its top.
        let depth = if own.as_ref().is_none_or(Entry::is_directory) {
            usize::MAX
        } else {
            0
        };
        let mut walk = Walk::to_depth(self.client.clone(), top.clone(), depth);
        let mut entries = Vec::from_iter(own.map(|entry| (top.clone(), entry)));
        while let Some(next) = walk.next().await {
            entries.extend(known(next)?.filter(|(_, entry)| !has_data(entry)));
        }
        let found = all(Vec::from_iter(entries.iter().map(|(path, _)| self.stat(path)))).await?;
        let mut candidates = Vec::new();
        for ((path, entry), found) in entries.into_iter().zip(found) {
            if let Some(found) = found
                && (entry.is_directory() || !is_regular(&found) && found.version_info().is_none())
            {
                let old = Old::new(found, Origin::Described);
                let untraced_ms = (!self.client.is_upgraded()).then_some(entry.modified_ms);
                candidates.push(Candidate {
                    path,
                    old,
                    is_live: true,
                    untraced_ms,
                });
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
                if old.found.entry.is_directory() && old.found.entry.children > 0 && self.client.is_upgraded() {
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
                    old.origin = Origin::Described;
                }
                let untraced_ms = removed.origin.is_none().then_some(time_ms);
                candidates.push(Candidate {
                    path,
                    old,
                    is_live: false,
                    untraced_ms,
                });
            }
        }
        Ok(candidates)
    }
}
