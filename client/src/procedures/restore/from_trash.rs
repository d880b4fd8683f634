//! Chooses the entries of the trash, and the lost versions, that a restore brings back.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use gabion_protocol::messages::master::{HistoryPart, Query, Response, TrashCause, TrashOrigin};
use gabion_protocol::previous::removed_directories;

use super::comparison::{Comparison, Old, Origin, Replaces, above, all, is_folder, is_unfinished, known, rebase};
use super::removals::{
    PAUSE_MS, Removal, by_number, choose_folders, is_content_of, is_directory_copy, is_directory_record,
    is_removed_tree, keep_operation, order, prefer_trees, was_removed,
};
use super::unfinished::{Undoing, rival_paths};
use super::{Removals, rewritten};
use crate::base::error::{Context as _, unpack};
use crate::versions::split_version_position;
use crate::{Error, ErrorCode, FsPath, KeptIn, TrashEntry, TrashRef};

impl Comparison<'_> {
    pub(super) async fn with_trash_entry(&mut self, what: &TrashRef) -> Result<(), Error> {
        let found = match (self.named.trash_entry(what).await, what) {
            (Err(error), TrashRef::Path(path)) if error.is_not_found() => {
                let within = self.find_within(path, None).await?;
                self.newest_removal(path, within).await?.ok_or(error)
            }
            (Ok(entry), TrashRef::Path(path)) => {
                let found = by_number(entry);
                Ok(self.newest_removal(path, Some(found.clone())).await?.unwrap_or(found))
            }
            (found, TrashRef::Within { .. } | TrashRef::Through { .. }) => Ok(self.by_place(found?)),
            (found, _) => Ok(by_number(found?)),
        };
        let version = match what {
            TrashRef::Path(path) => Box::pin(self.last_lost_version(path)).await?,
            _ => None,
        };
        let (entry, reference) = match (found, version) {
            (Ok(found), Some(version)) if order(&found) >= order(&version) => found,
            (_, Some(version)) => version,
            (found, None) => found?,
        };
        // The entry was removed from a path without symlinks. One that is there now would lead it into another directory.
        self.aim(entry.path.clone()).await?;
        let present = known(self.stat(&self.target).await)?.flatten();
        // A directory in a versioned tree goes to the trash without its files, because versions keep those.
        if is_removed_tree(&entry)
            && entry.entry.children == 0
            && entry.origin.is_some()
            && matches!(reference, TrashRef::Ino(_))
            && (present.is_none() || self.options.force)
            && known(self.versioned_directory(&entry.path).await)?.flatten().is_some()
        {
            Box::pin(self.with_removals(&entry.path, Removals::With(entry.id.ino))).await?;
            return self.check_parents(what);
        }
        let merges = present.as_ref().is_some_and(|present| {
            is_unfinished(present) || present.entry.is_directory() && is_directory_copy(&entry) && self.is_in_place()
        });
        self.replaces = match (self.options.force, was_removed(&entry) || !self.is_in_place()) {
            (true, _) => Replaces::Everything,
            (false, true) if merges && entry.entry.is_directory() => Replaces::NothingButContinues,
            (false, true) => Replaces::Nothing,
            (false, false) => Replaces::Files,
        };
        let kept = self.kept(&entry);
        self.always_copies = kept.0 == KeptIn::Versions && !was_removed(&entry);
        let is_record = |(entry, _): &Removal| is_directory_record(entry) && self.is_in_place();
        let (records, removals) = [(entry, reference)].into_iter().partition(is_record);
        let mut state = self.describe_removals(removals).await?;
        self.add_records(&mut state, records).await?;
        self.add(state, |_| kept).await?;
        self.check_parents(what)?;
        self.open_trees(false).await
    }

    /// Refuses to bring back missing directories above the target, unless the options allow that.
    fn check_parents(&self, what: &TrashRef) -> Result<(), Error> {
        let is_missing = |above: &FsPath| self.pairs.get(above).is_some_and(|pair| pair.present.is_none());
        if let Some(missing) = above(&self.target).filter(is_missing).last()
            && above(&missing).all(|above| {
                self.pairs[&above]
                    .present
                    .as_ref()
                    .is_some_and(|found| found.entry.is_directory())
            })
            && !self.options.parents
        {
            let message = format!("cannot restore {what}: the directory {missing} does not exist");
            let help = "use --parents to recreate its parent directories, or --to PATH to restore it elsewhere";
            return Err(Error::refused(ErrorCode::NotFound, message, help));
        }
        Ok(())
    }

    pub(super) async fn with_removals(&mut self, path: &FsPath, which: Removals) -> Result<(), Error> {
        self.aim(path.clone()).await?;
        let at_ms = if let Removals::Since(at_ms) = which {
            Some(at_ms)
        } else {
            None
        };
        let mut removals = self.removals_since(path, at_ms.unwrap_or(i64::MIN)).await?;
        let is_gone = self.stat(path).await?.is_none();
        let (continued, mut named) = (self.unfinished_choice(which).await?, None);
        if let Removals::With(ino) = which {
            named = Some(ino);
            if continued.is_none() && removals.iter().all(|(entry, _)| entry.id.ino != ino) {
                // The number is that of a directory above the path.
                let path = path.clone();
                let entry = self.client.trash_entry(&TrashRef::Through { path, ino }).await?;
                named = Some(entry.id.ino);
                removals.push(self.by_place(entry));
            }
        }
        if (is_gone || self.options.force && at_ms.is_some())
            && let Some(within) = self.find_within(path, at_ms).await?
            && removals.iter().all(|(entry, _)| entry.id.ino != within.0.id.ino)
        {
            removals.push(within);
        }
        // A key's own former directory stays in the trash after it has been emptied, and must not hide the earlier removals.
        removals.retain(|(entry, _)| {
            let is_spent = is_removed_tree(entry) && entry.entry.children == 0;
            !is_spent || is_gone || named.is_some() || entry.path != *path || self.rights.allows_name(path)
        });
        removals.extend(Box::pin(self.lost_versions(which)).await?);
        let total = removals.len();
        self.replaces = if self.options.force {
            Replaces::Everything
        } else {
            Replaces::NothingButContinues
        };
        // A file that was replaced since the time comes back only if its path has been freed since.
        let mut freed = BTreeMap::<FsPath, bool>::new();
        for (entry, _) in removals
            .iter()
            .filter(|(entry, _)| at_ms.is_some() && was_removed(entry))
        {
            *freed.entry(entry.path.clone()).or_default() |= !is_directory_copy(entry);
        }
        let is_freed =
            |path: &FsPath| freed.contains_key(path) || above(path).any(|above| freed.get(&above) == Some(&true));
        let is_wanted = |entry: &TrashEntry| self.options.force || named == Some(entry.id.ino);
        removals.retain(|(entry, _)| match is_directory_record(entry) {
            true => is_wanted(entry) && self.is_in_place(),
            false => is_wanted(entry) || was_removed(entry) || is_freed(&entry.path),
        });
        removals.sort_by_key(|removal| Reverse(order(removal)));
        // The removal of a folder object does not say when its directory went.
        let own = removals.iter().find(|(entry, _)| entry.path == *path);
        let went_last =
            is_gone && own.is_some_and(|(entry, _)| !is_directory_copy(entry) || is_directory_record(entry));
        match (&continued, which) {
            (Some(undoing), _) => removals.retain(|(entry, _)| undoing.includes(which, entry)),
            (None, Removals::Last) => keep_operation(&mut removals, |entry| went_last && entry.path == *path),
            (None, Removals::With(_)) => keep_operation(&mut removals, |entry| named == Some(entry.id.ino)),
            (None, Removals::All | Removals::Since(_)) => {}
        }
        let is_top = |(entry, _): &Removal| named == Some(entry.id.ino) && entry.entry.is_directory();
        let spends_number = is_gone && removals.len() > 1 && removals.iter().any(is_top);
        let begun =
            Undoing::new(which, &removals, self.client.clocks().leader_ms).filter(|_| self.keeps_choice(spends_number));
        let records = Vec::from_iter(removals.extract_if(.., |(entry, _)| is_directory_record(entry)));
        self.follow_renames(&mut removals).await?;
        let copies = prefer_trees(&mut removals);
        if let Some(undoing) = &continued {
            self.warn(&format!("this continues an unfinished restore of {path}"));
            let entries = Vec::from_iter(removals.iter().map(|(entry, _)| entry));
            let passed = self.passed_over(undoing, which, entries).await?;
            removals.retain(|(entry, _)| !passed.contains(&entry.id.ino));
        }
        let chosen = self.choose_removals(which, removals, continued.as_ref().or(begun.as_ref()));
        let folders = choose_folders(copies, &chosen, self.takes_first(which));
        let links = self.returned_links(&chosen)?;
        let time = |(entry, _): &Removal| (entry.path.clone(), self.kept(entry));
        let times = BTreeMap::from_iter(records.iter().chain(chosen.values()).map(time));
        let (left, is_old) = (
            total - chosen.len() - records.len() - folders.len(),
            chosen.values().any(|(entry, _)| entry.origin.is_none()),
        );
        let mut state = self.describe_removals(Vec::from_iter(chosen.into_values())).await?;
        Box::pin(self.add_folders(&mut state, folders)).await?;
        self.add_records(&mut state, records).await?;
        for (path, old) in links {
            state.entry(path).or_insert(Some(old));
        }
        for loss in self.client.trash_losses(path).await? {
            self.warn(&format!(
                "lack of space has cost the trash {} entries from {}",
                loss.entries, loss.directory
            ));
        }
        let continued_ms = continued.map(|undoing| undoing.first_ms);
        let Some(first_ms) = times
            .values()
            .map(|(_, removed_ms)| *removed_ms)
            .chain(continued_ms)
            .min()
        else {
            let message = format!("cannot restore {path}: the trash has nothing that was removed from there");
            let help = "list the trash with `gabion trash list`; to bring back files that were replaced, use --force";
            return Err(Error::refused(ErrorCode::NotFound, message, help));
        };
        if is_old {
            self.add_forgotten_directories(
                &mut state,
                at_ms.unwrap_or_else(|| first_ms.saturating_sub(PAUSE_MS)),
                at_ms,
            )
            .await?;
        }
        if left > 0 && which == Removals::Last {
            let subject = if self.lost.is_empty() {
                "the trash has"
            } else {
                "the trash and versions have"
            };
            self.control.note(&format!(
                "{subject} {left} more from other operations; choose those with --at TIME, --all or --force"
            ));
        }
        self.add(state, |path| {
            times.get(path).copied().unwrap_or((KeptIn::Trash, first_ms))
        })
        .await?;
        self.open_trees(self.takes_first(which)).await
    }

    /// Gives the directories of `state` the folder objects that [`choose_folders`] has returned.
    async fn add_folders(
        &self,
        state: &mut BTreeMap<FsPath, Option<Old>>,
        folders: Vec<(Removal, bool)>,
    ) -> Result<(), Error> {
        let copies = folders.iter().map(|(copy, _)| self.describe_removal(copy.clone()));
        let copies = all(Vec::from_iter(copies)).await?;
        for (((entry, _), is_preferred), copy) in folders.into_iter().zip(copies) {
            match state.entry(entry.path).or_default() {
                Some(tree) if is_preferred || !is_folder(&tree.found) => tree.folder = Some(Box::new(copy.found)),
                // The directory is inside a tree.
                vacant @ None if is_preferred => *vacant = Some(copy),
                _ => {}
            }
        }
        Ok(())
    }

    /// Returns where `entry` is kept, and since when.
    fn kept(&self, entry: &TrashEntry) -> (KeptIn, i64) {
        match self.lost.contains_key(&entry.id.ino) {
            true => (KeptIn::Versions, entry.removed_ms),
            false => (KeptIn::Trash, entry.removed_ms),
        }
    }

    fn takes_first(&self, which: Removals) -> bool {
        matches!(which, Removals::Since(_)) || which == Removals::Last && self.options.force
    }

    /// Chooses among `removals`, which are sorted from the newest on. Each path gets its newest one, or its first one since the time.
    fn choose_removals(
        &mut self,
        which: Removals,
        mut removals: Vec<Removal>,
        undoing: Option<&Undoing>,
    ) -> BTreeMap<FsPath, Removal> {
        let takes_first = self.takes_first(which);
        if takes_first {
            removals.reverse();
        }
        let lost = takes_first.then(|| rewritten::lost_names(&removals));
        let (mut chosen, mut preferred) = (BTreeMap::<FsPath, Removal>::new(), BTreeSet::<FsPath>::new());
        for removal in removals {
            let mut rivals = rival_paths(&removal.0.path, which);
            rivals.retain(|path| {
                chosen
                    .get(path)
                    .is_some_and(|(rival, _)| *path == removal.0.path || !is_directory_copy(rival))
            });
            if rivals.is_empty() {
                chosen.insert(removal.0.path.clone(), removal);
            }
            preferred.extend(rivals);
        }
        if let Some(undoing) = undoing {
            self.marks = undoing.marks(&self.source, preferred.iter().map(|path| &chosen[path].0));
        }
        self.rewritten = lost.map(|lost| rewritten::find(&chosen, &lost)).unwrap_or_default();
        chosen
    }

    /// Adds what undoes the changes and renames of directories that `records` describe, which are sorted from the newest on. A
    /// directory that has been removed since is left as it is.
    async fn add_records(
        &mut self,
        state: &mut BTreeMap<FsPath, Option<Old>>,
        records: Vec<Removal>,
    ) -> Result<(), Error> {
        let mut changed = Vec::new();
        for (entry, reference) in records {
            let Some(TrashOrigin {
                cause,
                original: Some(original),
                ..
            }) = entry.origin
            else {
                continue;
            };
            let Some((path, found)) = self.find_directory(original.ino).await? else {
                continue;
            };
            if cause == TrashCause::Changed {
                if path == entry.path && !state.contains_key(&path) {
                    changed.push((entry, reference));
                }
            } else if path != entry.path && !state.contains_key(&entry.path) {
                // If it was renamed several times, it goes to its first path.
                self.returns.retain(|(from, ..)| *from != path);
                state.insert(entry.path.clone(), None);
                self.returns.push((path, entry.path, found));
            }
        }
        state.extend(self.describe_removals(changed).await?);
        Ok(())
    }

    /// Returns the entries that have left `top` since `at_ms`.
    pub(super) async fn removals_since(&self, top: &FsPath, at_ms: i64) -> Result<Vec<Removal>, Error> {
        let mut entries = self.client.trash_below(&[top]).await?;
        // The directory may have had other paths when it lost some of them.
        for former in self.former_names(top).await? {
            let mut verdicts = BTreeMap::new();
            for mut entry in self.client.trash_below(&[&former.path]).await? {
                if self.has_lost((top, &former), &entry, &mut verdicts).await? {
                    entry.path = rebase(&entry.path, &former.path, top)?;
                    entries.push(entry);
                }
            }
        }
        entries.sort_by_key(|entry| entry.id);
        entries.dedup_by_key(|entry| entry.id);
        // An old version that was displaced from its archive has no path to return to.
        entries.retain(|entry| entry.removed_ms >= at_ms && split_version_position(entry.path.as_str()).is_none());
        Ok(Vec::from_iter(entries.into_iter().map(by_number)))
    }

    /// Returns the newest among `found` and the entries that have left `path` while its directory had another path, or that the present
    /// file has lost under another name.
    async fn newest_removal(&self, path: &FsPath, found: Option<Removal>) -> Result<Option<Removal>, Error> {
        if !self.client.is_upgraded() {
            return Ok(found);
        }
        let Some((path, page)) = known(self.named.history_page(path, HistoryPart::Snapshots(None)).await)? else {
            return Ok(found);
        };
        let Some((directory, _)) = path.parent_and_name().filter(|_| !page.former_names.is_empty()) else {
            return Ok(found);
        };
        let directory = known(self.stat(&directory).await)?
            .flatten()
            .map(|found| found.entry.ino);
        let mut removals = Vec::from_iter(found);
        let file = known(self.stat(&path).await)?.flatten().map(|found| found.entry.ino);
        for former in &page.former_names {
            for mut entry in self.client.trash_below(&[&former.path]).await? {
                let is_here =
                    |origin: &TrashOrigin| Some(origin.directory) == directory && former.path.name() == path.name();
                let is_from_here = is_content_of(&entry, file) || entry.origin.as_ref().is_some_and(is_here);
                if is_from_here && entry.path == former.path && !is_directory_record(&entry) {
                    entry.path.clone_from(&path);
                    removals.push(by_number(entry));
                }
            }
        }
        Ok(removals.into_iter().max_by_key(order))
    }

    /// Returns what was removed from `path`, whether alone or together with a directory above it.
    pub(super) async fn find_within(&self, path: &FsPath, at_ms: Option<i64>) -> Result<Option<Removal>, Error> {
        let path = path.clone();
        let found = known(self.client.trash_entry(&TrashRef::Within { path, at_ms }).await)?;
        Ok(found.map(|entry| self.by_place(entry)))
    }

    /// Names an `entry` that may be inside a directory in the trash.
    fn by_place(&self, entry: TrashEntry) -> Removal {
        let reference = self.inside(&entry, entry.path.clone());
        (entry, reference)
    }

    /// Names what `removed` had at `path`. The masters of the previous release can find that only by its time.
    pub(super) fn inside(&self, removed: &TrashEntry, path: FsPath) -> TrashRef {
        let (ino, at_ms) = (removed.id.ino, Some(removed.removed_ms));
        match self.client.is_upgraded() {
            true => TrashRef::Through { path, ino },
            false => TrashRef::Within { path, at_ms },
        }
    }

    pub(super) async fn describe_removal(&self, (entry, reference): Removal) -> Result<Old, Error> {
        if let Some(lost) = self.lost.get(&entry.id.ino) {
            return lost.describe();
        }
        let mut found = self.inode(entry.id.ino).await?;
        // Earlier releases did not record the directories above an entry.
        found.past.take_if(|_| entry.origin.is_none());
        let was_replaced = !was_removed(&entry);
        let origin = Origin::Trash(reference, entry.origin.and_then(|origin| origin.original));
        let mut old = Old::new(found, origin);
        (old.was_replaced, old.last_seen_ms) = (was_replaced, Some(entry.removed_ms.saturating_sub(1)));
        Ok(old)
    }

    async fn describe_removals(&self, removals: Vec<Removal>) -> Result<BTreeMap<FsPath, Option<Old>>, Error> {
        let found = removals.iter().map(|removal| self.describe_removal(removal.clone()));
        let found = all(Vec::from_iter(found)).await?;
        // A directory that was emptied entry by entry gets the time that it had before the first of them.
        let mut origins = Vec::from_iter(removals.iter().filter_map(|(entry, _)| entry.origin.as_ref()));
        origins.sort_by_key(|origin| Reverse(origin.revision));
        let time = |origin: &TrashOrigin| Some((origin.directory, origin.directory_modified?));
        let times = BTreeMap::from_iter(origins.into_iter().filter_map(time));
        let describe = |((entry, _), mut old): (Removal, Old)| {
            if let (Some(posix), Some(time)) = (&mut old.found.posix, times.get(&entry.id.ino)) {
                posix.modified = *time;
            }
            (entry.path, Some(old))
        };
        Ok(removals.into_iter().zip(found).map(describe).collect())
    }

    /// Adds the empty directories that release 0.4.0 has removed since `since_ms`. It kept only their permissions.
    pub(super) async fn add_forgotten_directories(
        &self,
        state: &mut BTreeMap<FsPath, Option<Old>>,
        since_ms: i64,
        created_until_ms: Option<i64>,
    ) -> Result<(), Error> {
        let mut after = None;
        loop {
            let query = Query::RemovedDirectories {
                path: self.source.clone(),
                at_ms: since_ms,
                after: after.take(),
            };
            let answer = self
                .client
                .state
                .masters
                .query(query)
                .await
                .map(removed_directories::upgrade);
            let page = unpack!(answer, Response::RemovedDirectories { directories, more } => (directories, more));
            let (directories, more) =
                known(page.context(|| format!("cannot list {}", self.source)))?.unwrap_or_default();
            for removed in directories {
                let path = after.insert(removed.path);
                if removed.removed_ms >= since_ms
                    && removed.created_ms <= created_until_ms.unwrap_or(i64::MAX)
                    && !state.contains_key(path)
                {
                    let old = self
                        .former_directory(path, (KeptIn::Trash, removed.removed_ms), None)
                        .await?;
                    state.insert(path.clone(), Some(old));
                }
            }
            if !more {
                return Ok(());
            }
        }
    }
}
