//! Chooses the entries of the trash that a restore brings back.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use gabion_protocol::limits::DEPTH_MAX;
use gabion_protocol::messages::master::{HistoryPart, Lead, PathThen, Query, Response, TrashCause, TrashOrigin};
use gabion_protocol::previous::removed_directories;

use super::comparison::{Comparison, Old, Origin, Pair, Replaces, above, all, is_unfinished, known, rebase};
use super::removed_versions::{Lost, directory_times};
use super::unfinished::{Undoing, rival_paths};
use super::{Removals, rewritten};
use crate::base::error::{Context as _, unpack};
use crate::versions::split_version_position;
use crate::{Error, ErrorCode, FsPath, Ino, KeptIn, Metadata, TrashEntry, TrashRef};

/// The longest pause within one operation. A file server or a gateway is the same process for weeks.
pub(super) const PAUSE_MS: i64 = 60_000;

/// An entry of the trash, and how the masters find it.
pub(super) type Removal = (TrashEntry, TrashRef);

fn by_number(entry: TrashEntry) -> Removal {
    let reference = TrashRef::Ino(entry.id.ino);
    (entry, reference)
}

/// Returns the position of the log entry that has removed `entry`.
pub(super) fn revision(entry: &TrashEntry) -> u64 {
    entry.origin.as_ref().map_or(entry.id.removed, |origin| origin.revision)
}

/// Returns a key that sorts removals from the oldest on. One log entry can remove a directory and, before that, its entries.
pub(super) fn order((entry, _): &Removal) -> impl Ord + use<> {
    (revision(entry), Reverse(entry.path.names().count()), entry.id.removed)
}

fn was_removed(entry: &TrashEntry) -> bool {
    entry
        .origin
        .as_ref()
        .is_none_or(|origin| origin.cause == TrashCause::Removed)
}

/// Returns whether `entry` only records how a directory was before a restore changed or renamed it.
pub(super) fn is_directory_record(entry: &TrashEntry) -> bool {
    entry.entry.is_directory() && entry.origin.as_ref().is_some_and(TrashOrigin::is_record)
}

/// Keeps the `removals` of one operation, which are sorted from the newest on. It ends with the one that `is_last`, or else with the
/// newest. The entries of earlier releases name no operation, and count as one.
fn keep_operation(removals: &mut Vec<Removal>, is_last: impl Fn(&TrashEntry) -> bool) {
    let last = removals
        .iter()
        .position(|(entry, _)| entry.origin.is_some() && is_last(entry));
    removals.drain(..last.unwrap_or(0));
    let operation = |entry: &TrashEntry| {
        entry
            .origin
            .as_ref()
            .map(|origin| (origin.operation, origin.user.clone(), origin.uid))
    };
    let Some((wanted, mut since_ms)) = removals.first().map(|(last, _)| (operation(last), last.removed_ms)) else {
        return;
    };
    removals.retain(|(entry, _)| {
        let belongs =
            operation(entry) == wanted && (wanted.is_none() || since_ms.saturating_sub(entry.removed_ms) <= PAUSE_MS);
        since_ms = if belongs { entry.removed_ms } else { since_ms };
        belongs
    });
}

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
        let rival = found.as_ref().ok().map(|(entry, _)| revision(entry));
        if let TrashRef::Path(path) = what
            && Box::pin(self.with_removed_version(path, rival)).await?
        {
            return Ok(());
        }
        let (entry, reference) = found?;
        // The entry was removed from a path without symlinks. One that is there now would lead it into another directory.
        self.aim(entry.path.clone()).await?;
        let present = known(self.stat(&self.target).await)?.flatten();
        // A directory in a versioned tree goes to the trash without its files, because versions keep those.
        if entry.entry.is_directory()
            && entry.entry.children == 0
            && entry.origin.is_some()
            && was_removed(&entry)
            && matches!(reference, TrashRef::Ino(_))
            && (present.is_none() || self.options.force)
            && known(self.versioned_directory(&entry.path).await)?.flatten().is_some()
        {
            Box::pin(self.with_removals(&entry.path, Removals::With(entry.id.ino))).await?;
            return self.check_parents(what);
        }
        let is_begun = present.as_ref().is_some_and(is_unfinished);
        self.replaces = match (self.options.force, was_removed(&entry) || !self.is_in_place()) {
            (true, _) => Replaces::Everything,
            (false, true) if is_begun && entry.entry.is_directory() => Replaces::NothingButContinues,
            (false, true) => Replaces::Nothing,
            (false, false) => Replaces::Files,
        };
        let removed_ms = entry.removed_ms;
        let is_record = |(entry, _): &Removal| is_directory_record(entry) && self.is_in_place();
        let (records, removals) = [(entry, reference)].into_iter().partition(is_record);
        let mut state = self.describe_removals(removals, &[]).await?;
        self.add_records(&mut state, records).await?;
        self.add(state, |_| (KeptIn::Trash, removed_ms)).await?;
        self.check_parents(what)?;
        self.open_trees().await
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
        let total = removals.len();
        self.replaces = if self.options.force {
            Replaces::Everything
        } else {
            Replaces::NothingButContinues
        };
        // A file that was replaced since the time comes back only if its path has been freed since.
        let freed = Vec::from_iter(
            removals
                .iter()
                .filter(|(entry, _)| was_removed(entry))
                .map(|(entry, _)| entry.path.clone()),
        );
        let freed = BTreeSet::from_iter(freed.into_iter().filter(|_| at_ms.is_some()));
        let is_freed = |path: &FsPath| freed.contains(path) || above(path).any(|above| freed.contains(&above));
        let is_wanted = |entry: &TrashEntry| self.options.force || named == Some(entry.id.ino);
        removals.retain(|(entry, _)| match is_directory_record(entry) {
            true => is_wanted(entry) && self.is_in_place(),
            false => is_wanted(entry) || was_removed(entry) || is_freed(&entry.path),
        });
        removals.sort_by_key(|removal| Reverse(order(removal)));
        match (&continued, which) {
            (Some(undoing), _) => removals.retain(|(entry, _)| undoing.includes(which, entry)),
            (None, Removals::Last) => keep_operation(&mut removals, |entry| is_gone && entry.path == *path),
            (None, Removals::With(_)) => keep_operation(&mut removals, |entry| named == Some(entry.id.ino)),
            (None, Removals::All | Removals::Since(_)) => {}
        }
        let mut versions = self.removed_versions(which, &mut removals, continued.as_ref()).await?;
        let is_top = |(entry, _): &Removal| named == Some(entry.id.ino) && entry.entry.is_directory();
        let spends_number = is_gone && removals.len() + versions.len() > 1 && removals.iter().any(is_top);
        let begun = Undoing::new(which, &removals, &versions, self.client.clocks().leader_ms)
            .filter(|_| self.keeps_choice(spends_number));
        let records = Vec::from_iter(removals.extract_if(.., |(entry, _)| is_directory_record(entry)));
        self.follow_renames(&mut removals, &mut versions).await?;
        if let Some(undoing) = &continued {
            self.warn(&format!("this continues an unfinished restore of {path}"));
            let entries = Vec::from_iter(removals.iter().map(|(entry, _)| entry));
            let passed = self.passed_over(undoing, which, entries).await?;
            removals.retain(|(entry, _)| !passed.contains(&entry.id.ino));
        }
        let chosen = self.choose_removals(which, removals, continued.as_ref().or(begun.as_ref()));
        versions.retain(|lost| at_ms.is_none_or(|at_ms| !lost.is_from_later_directory(at_ms, &chosen)));
        let time = |(entry, _): &Removal| (entry.path.clone(), (KeptIn::Trash, entry.removed_ms));
        let mut times = BTreeMap::from_iter(records.iter().chain(chosen.values()).map(time));
        let (left, is_old) = (
            total - chosen.len() - records.len(),
            chosen.values().any(|(entry, _)| entry.origin.is_none()),
        );
        let mut state = self
            .describe_removals(Vec::from_iter(chosen.into_values()), &versions)
            .await?;
        self.add_records(&mut state, records).await?;
        for Lost { path, old, when, .. } in versions {
            // Versioning may have been switched on or suspended between two removals of a path.
            let is_file = |other: &Old| !other.found.entry.is_directory();
            let wins =
                |(_, other_ms): &(KeptIn, i64)| when.0 != *other_ms && (when.0 < *other_ms) == self.takes_first(which);
            if state
                .get(&path)
                .is_none_or(|other| other.as_ref().is_some_and(is_file) && times.get(&path).is_some_and(wins))
            {
                times.insert(path.clone(), (KeptIn::Versions, when.0));
                state.insert(path, Some(old));
            }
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
            if !self.conflicts.is_empty() {
                return Ok(());
            }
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
            self.control.note(&format!(
                "the trash has {left} more from other operations; choose those with --at TIME, --all or --force"
            ));
        }
        self.add(state, |path| {
            times.get(path).copied().unwrap_or((KeptIn::Trash, first_ms))
        })
        .await?;
        self.open_trees().await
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
            rivals.retain(|path| chosen.contains_key(path));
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

    /// Moves `removals`, which are sorted from the newest on, and `versions` along with those of their directories that were renamed
    /// within the source.
    async fn follow_renames(&self, removals: &mut [Removal], versions: &mut [Lost]) -> Result<(), Error> {
        let mut places = BTreeMap::new();
        for (entry, reference) in removals {
            if let (Some(origin), TrashRef::Ino(_)) = (&entry.origin, reference) {
                entry.path = self.follow(&entry.path, Some(origin.directory), &mut places).await?;
                places.extend(entry.entry.is_directory().then(|| (entry.id.ino, entry.path.clone())));
            }
        }
        for lost in versions {
            lost.path = self.follow(&lost.path, lost.directory, &mut places).await?;
        }
        Ok(())
    }

    /// Returns the path for what has left `path` in `directory`. `places` has the paths of the directories that are known already.
    pub(super) async fn follow(
        &self,
        path: &FsPath,
        directory: Option<Ino>,
        places: &mut BTreeMap<Ino, FsPath>,
    ) -> Result<FsPath, Error> {
        let (Some(directory), Some((parent, name))) = (directory, path.parent_and_name()) else {
            return Ok(path.clone());
        };
        let is_parent = |found: Metadata| found.entry.ino == directory;
        let place = match places.contains_key(&directory)
            || !known(self.stat(&parent).await)?.flatten().is_some_and(is_parent)
        {
            true => self.path_of(directory, places).await?,
            false => None,
        };
        let place = place.filter(|place| self.source.holds(place)).unwrap_or(parent);
        let followed = place.join(name)?;
        places.insert(directory, place);
        Ok(followed)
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
        state.extend(self.describe_removals(changed, &[]).await?);
        Ok(())
    }

    /// Returns the path of the directory `ino`, which may be inside one whose path is among the `places`.
    pub(super) async fn path_of(&self, mut ino: Ino, places: &BTreeMap<Ino, FsPath>) -> Result<Option<FsPath>, Error> {
        let mut way = Vec::new();
        while ino != Ino::ROOT && !places.contains_key(&ino) {
            let found = known(self.inode(ino).await)?.filter(|_| way.len() < DEPTH_MAX);
            let Some((parent, name)) = found.and_then(|found| Some((found.parent?, found.entry.name))) else {
                return Ok(None);
            };
            way.push(name);
            ino = parent;
        }
        let top = places.get(&ino).cloned().unwrap_or_else(FsPath::root);
        Ok(way.iter().rev().try_fold(top, |path, name| path.join(name)).ok())
    }

    /// Returns the directory `ino` and its present path, if it has one.
    async fn find_directory(&self, ino: Ino) -> Result<Option<(FsPath, Metadata)>, Error> {
        let Some(path) = self.path_of(ino, &BTreeMap::new()).await? else {
            return Ok(None);
        };
        let found = known(self.stat(&path).await)?.flatten();
        Ok(found.filter(|found| found.entry.ino == ino).map(|found| (path, found)))
    }

    /// Returns the paths that `path` had before renames of directories. If it is gone, the trash knows those.
    pub(super) async fn former_names(&self, path: &FsPath) -> Result<Vec<Lead>, Error> {
        let mut names = Vec::<Lead>::new();
        if self.client.is_upgraded() {
            for part in [HistoryPart::Snapshots(None), HistoryPart::Trash(None)] {
                let page = known(self.client.history_page(path, part).await)?.map(|(_, page)| page);
                names.extend(page.unwrap_or_default().former_names);
            }
        }
        names.retain(|former| former.is_own);
        Ok(names)
    }

    /// Returns whether an entry that has left a `directory` below the `former` path at a time belonged to the renamed directory, and not to
    /// an earlier one of that name. The `verdicts` save asking again for the other entries of that directory.
    pub(super) async fn has_lost(
        &self,
        former: &Lead,
        (directory, at_ms): (Option<Ino>, i64),
        verdicts: &mut BTreeMap<Option<Ino>, bool>,
    ) -> Result<bool, Error> {
        if let Some(verdict) = verdicts.get(&directory) {
            return Ok(*verdict);
        }
        let mut verdict = false;
        // The rename may have followed within the same millisecond.
        for at_ms in [at_ms, at_ms.saturating_sub(1)] {
            let part = HistoryPart::PathAt(former.directory, at_ms);
            verdict |= match self.client.history_page(&self.source, part).await?.1.path_then {
                // A versioned directory counts with its present path.
                PathThen::Known(then) if then.holds(&self.source) => true,
                PathThen::Known(then) => then.name() == former.path.names().take(former.depth).last(),
                PathThen::Forgotten => true,
                PathThen::Absent => false,
            };
        }
        verdicts.insert(directory, verdict);
        Ok(verdict)
    }

    /// Returns the entries that have left `top` since `at_ms`.
    pub(super) async fn removals_since(&self, top: &FsPath, at_ms: i64) -> Result<Vec<Removal>, Error> {
        let mut entries = self.client.trash_below(&[top]).await?;
        // The directory may have had other paths when it lost some of them.
        for former in self.former_names(top).await? {
            let mut verdicts = BTreeMap::new();
            for mut entry in self.client.trash_below(&[&former.path]).await? {
                if let Some(origin) = &entry.origin
                    && origin.revision <= former.until
                    && entry.path.names().count() > former.depth
                    && !top.holds(&entry.path)
                    && self
                        .has_lost(&former, (Some(origin.directory), entry.removed_ms), &mut verdicts)
                        .await?
                {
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
                let is_from_here = entry.origin.as_ref().is_some_and(|origin| {
                    let is_content = matches!(origin.cause, TrashCause::Truncated | TrashCause::Overwritten)
                        && origin.original.is_some_and(|original| Some(original.ino) == file);
                    is_content || Some(origin.directory) == directory && former.path.name() == path.name()
                });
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
        let mut found = self.inode(entry.id.ino).await?;
        // Earlier releases did not record the directories above an entry.
        found.past.take_if(|_| entry.origin.is_none());
        let was_replaced = !was_removed(&entry);
        let origin = Origin::Trash(reference, entry.origin.and_then(|origin| origin.original));
        let mut old = Old::new(found, origin);
        (old.was_replaced, old.last_seen_ms) = (was_replaced, Some(entry.removed_ms.saturating_sub(1)));
        Ok(old)
    }

    async fn describe_removals(
        &self,
        removals: Vec<Removal>,
        versions: &[Lost],
    ) -> Result<BTreeMap<FsPath, Option<Old>>, Error> {
        let found = removals.iter().map(|removal| self.describe_removal(removal.clone()));
        let found = all(Vec::from_iter(found)).await?;
        // A directory that was emptied entry by entry gets the time that it had before the first of them.
        let mut origins = Vec::from_iter(removals.iter().filter_map(|(entry, _)| entry.origin.as_ref()));
        origins.sort_by_key(|origin| Reverse(origin.revision));
        let time = |origin: &TrashOrigin| Some((origin.directory, (origin.revision, origin.directory_modified?)));
        let times = BTreeMap::from_iter(origins.into_iter().filter_map(time));
        let by_path = directory_times(versions);
        let describe = |((entry, _), mut old): (Removal, Old)| {
            let versioned = by_path.get(&entry.path).filter(|_| entry.entry.is_directory());
            let first = times.get(&entry.id.ino).into_iter().chain(versioned).min();
            if let (Some(posix), Some((_, time))) = (&mut old.found.posix, first) {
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

    /// Adds the entries of each directory in the trash that cannot come back in one step. One that is merged into an existing directory
    /// cannot, and neither can one whose files need versions. The others bring their entries along, which then count as present.
    pub(super) async fn open_trees(&mut self) -> Result<(), Error> {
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
            if !merges && !needs_versions {
                let after = self.pairs.range(path.clone()..).map(|(other, _)| other).skip(1);
                let after = after.take_while(|other| other.as_str().starts_with(path.as_str()));
                for inside in Vec::from_iter(after.filter(|other| path.holds(other)).cloned()) {
                    let found = known(self.client.trash_entry(&within(self, &inside)?).await)?;
                    if let Some(found) = found.filter(|found| found.id.removed == removed.id.removed) {
                        let present = Some(self.inode(found.id.ino).await?);
                        let pair = self.pairs.entry(inside).or_default();
                        (pair.present, pair.is_arriving) = (present, true);
                    }
                }
                continue;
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
                let old = Old::new(found, Origin::Trash(within(self, &inside)?, None));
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
