//! Chooses the versions that a restore brings back.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use gabion_protocol::access::hidden::MARKER_OPERATION;
use gabion_protocol::messages::master::HistoryPart;

use super::Removals;
use super::comparison::{Comparison, Old, Origin, Replaces, above, filter, known, rebase};
use super::from_trash::{PAUSE_MS, Removal, is_directory_record, order, revision};
use super::unfinished::Undoing;
use crate::procedures::tree::lookup::is_absent;
use crate::procedures::tree::place::remote_below;
use crate::versions::{VERSIONS_DIRECTORY, VersionId, VersionPage, Versioning, archived_path, existed_since_ms};
use crate::{Error, ErrorCode, FsPath, Ino, KeptIn, KeyQuery, Metadata, Walk};

fn is_marker(version: &Metadata) -> bool {
    version.version_info().is_some_and(|info| info.is_marker)
}

fn is_null(version: &Metadata) -> bool {
    version.version_info().is_some_and(|info| info.id() == VersionId::Null)
}

fn is_old(version: &Metadata) -> bool {
    version.version_info().is_some_and(|info| info.is_old)
}

/// Returns the one of a file's `versions` that was current at `at_ms`, and whether a later one is the null version.
///
/// While versioning is suspended, a file becomes a new null version when it is restored. Only its modification time then shows that
/// it is older. It counts if that lies before `at_ms`, and after the time of the numbered version.
fn pick(versions: &[Metadata], at_ms: i64, is_suspended: bool) -> (Option<&Metadata>, bool) {
    let later = versions
        .iter()
        .take_while(|version| existed_since_ms(version) > at_ms)
        .count();
    let null = versions[..later]
        .iter()
        .find(|version| is_suspended && is_null(version));
    let candidates = null
        .filter(|null| null.entry.modified_ms <= at_ms)
        .into_iter()
        .chain(versions.get(later));
    (
        candidates
            .filter(|version| !is_marker(version))
            .max_by_key(|version| version.entry.modified_ms),
        null.is_some(),
    )
}

/// Describes the `version` of `path` in the versioned directory `root`. All `versions` of that path begin with the newest.
fn stored(root: &FsPath, path: &FsPath, version: &Metadata, versions: &[Metadata]) -> Result<Old, Error> {
    let key = Vec::from_iter(path.names().skip(root.names().count())).join("/");
    let at = match version.version_info().filter(|info| info.is_old) {
        Some(info) => remote_below(&root.join(VERSIONS_DIRECTORY)?, &archived_path(&key, info.number))?,
        None => path.clone(),
    };
    let is_comparable = |last: &&Metadata| !is_marker(last) && last.entry.is_file() == version.entry.is_file();
    let last = versions.iter().find(is_comparable).cloned().map(Box::new);
    Ok(Old {
        last,
        ..Old::new(version.clone(), Origin::Stored(at))
    })
}

impl Comparison<'_> {
    pub(super) async fn with_version(&mut self, path: &FsPath, id: Option<VersionId>) -> Result<(), Error> {
        self.aim(self.resolve(path).await?).await?;
        let versions = self.versions_of_source().await?;
        let found = match id {
            Some(id) => {
                self.client
                    .at(Ino::ROOT)
                    .find_version(&self.source, Some(id), filter())
                    .await?
                    .1
            }
            None => {
                let message = format!("cannot restore {path}: no file at this path has an old version");
                let help = "list the versions with `gabion versions list`; to restore a directory, add --at TIME";
                let previous = versions.iter().find(|version| is_old(version) && !is_marker(version));
                previous
                    .cloned()
                    .ok_or_else(|| Error::refused(ErrorCode::NotFound, message, help))?
            }
        };
        if let (true, Some(id)) = (is_marker(&found), id) {
            return Err(Error::new(
                ErrorCode::InvalidArgument,
                format!("cannot restore {path}: version {id} is a delete marker"),
            ));
        }
        self.add_version(&found, &versions).await
    }

    /// Chooses the version that the removal of `path` has left. If there is none, it returns the error of the trash.
    pub(super) async fn with_removed_version(&mut self, path: &FsPath, error: Error) -> Result<(), Error> {
        let Some(source) = known(self.resolve(path).await)?.filter(|_| self.client.is_upgraded()) else {
            return Err(error);
        };
        self.source.clone_from(&source);
        if self.versioned_directory().await?.is_none() {
            return Err(error);
        }
        let versions = self.versions_of_source().await?;
        match versions.as_slice() {
            // A null marker has displaced the removed file, so the version below it is an older one.
            [marker, last, ..] if is_marker(marker) && !is_null(marker) && !is_marker(last) => {
                self.aim(source).await?;
                self.add_version(last, &versions).await
            }
            _ => Err(error),
        }
    }

    async fn add_version(&mut self, version: &Metadata, versions: &[Metadata]) -> Result<(), Error> {
        let root = self
            .versioned_directory()
            .await?
            .map_or_else(FsPath::root, |(root, _)| root);
        let old = stored(&root, &self.source, version, versions)?;
        self.replaces = if self.is_in_place() || self.options.force {
            Replaces::Files
        } else {
            Replaces::Nothing
        };
        self.always_copies = true;
        let state = BTreeMap::from([(self.source.clone(), Some(old))]);
        self.add(state, |_| (KeptIn::Versions, existed_since_ms(version))).await
    }

    pub(super) async fn with_versions(&mut self, path: &FsPath, at_ms: i64) -> Result<(), Error> {
        self.aim(self.resolve(path).await?).await?;
        let versions = self.versions_of_source().await?;
        if let (Some(version), _) = pick(&versions, at_ms, false) {
            return self.add_version(version, &versions).await;
        }
        let (source, target, is_in_place) = (self.source.clone(), self.target.clone(), self.is_in_place());
        let refuse = |why: &str, help: &str| {
            Err(Error::refused(
                ErrorCode::InvalidArgument,
                format!("cannot restore {source}{why}"),
                help,
            ))
        };
        if !is_in_place && (self.options.delete || source.holds(&target) || target.holds(&source)) {
            return refuse(
                &format!(" to {target}"),
                "choose a directory that is neither inside the tree nor above it, and omit --delete",
            );
        }
        let enable = "enable versioning with `gabion versions enable`";
        let Some((root, Versioning { is_suspended, .. })) = self.versioned_directory().await? else {
            return refuse(": it is not in a versioned directory that this key can read", enable);
        };
        if is_suspended && is_in_place && self.client.trash_summary().await?.keep_ms == 0 {
            return refuse(
                ": neither versions nor the trash would keep the files that this replaces",
                enable,
            );
        }
        if is_suspended {
            self.warn("versioning is suspended, so a file that has been overwritten may have no version of that time");
        }
        self.replaces = if self.options.delete {
            Replaces::Everything
        } else {
            Replaces::Files
        };

        let (mut state, mut directories) = (BTreeMap::new(), BTreeSet::new());
        let (mut displaced, mut altered) = (Vec::new(), None);
        let choose = |path: FsPath, versions: &[Metadata]| {
            let (then, has_later_null) = pick(versions, at_ms, is_suspended);
            let now = versions.first().filter(|newest| !is_marker(newest));
            displaced.extend(has_later_null.then(|| (path.clone(), then.map(|then| then.entry.modified_ms))));
            directories.extend(then.into_iter().flat_map(|_| above(&path)));
            match then {
                Some(then) if !is_old(then) && existed_since_ms(then) <= at_ms && then.changed_ms > at_ms => {
                    altered = Some(path.clone())
                }
                Some(then) if existed_since_ms(then) > at_ms => {
                    self.warn(&format!(
                        "{path} was stored after that time, but counts as older because of its modification time"
                    ));
                }
                Some(_) | None => {}
            }
            match then {
                Some(then) if is_old(then) || !is_in_place => {
                    drop(state.insert(path.clone(), Some(stored(&root, &path, then, versions)?)))
                }
                None if now.is_some() && self.options.delete => drop(state.insert(path, None)),
                Some(_) | None => {}
            }
            Ok(())
        };
        self.each_key(&source, "", choose).await?;
        if let Some(path) = altered {
            self.warn(&format!(
                "{path} may have had other permissions or attributes at that time; only snapshots keep such changes"
            ));
        }
        self.add_from_trash(&mut state, displaced, at_ms).await?;
        self.add_unversioned(&mut state, &root, &directories, at_ms).await?;
        self.add_forgotten_directories(&mut state, at_ms, Some(at_ms)).await?;
        if state.values().all(Option::is_none)
            && !self
                .stat(&source)
                .await?
                .is_some_and(|found| found.entry.is_directory())
        {
            let message = format!("cannot restore {path}: nothing was there at that time");
            return Err(Error::refused(
                ErrorCode::NotFound,
                message,
                "list the versions with `gabion versions list`",
            ));
        }
        self.add(state, |_| (KeptIn::Versions, at_ms)).await?;
        // The directories of the tree get their old permissions too.
        for (_, pair) in self.pairs.iter_mut().filter(|(path, _)| target.holds(path)) {
            if let Some(old) = pair.old.as_mut().filter(|old| old.origin != Origin::Unknown) {
                old.is_parent = false;
            }
        }
        self.open_trees().await
    }

    /// Adds what has gone to the trash since `at_ms`, because no version keeps it. `displaced` has the paths whose null version may
    /// be there, each with the modification time of its best numbered version.
    async fn add_from_trash(
        &self,
        state: &mut BTreeMap<FsPath, Option<Old>>,
        displaced: Vec<(FsPath, Option<i64>)>,
        at_ms: i64,
    ) -> Result<(), Error> {
        let mut removals = self.removals_since(at_ms).await?;
        removals.retain(|(removed, _)| {
            let has_data = removed.entry.length > 0 && removed.entry.target().is_none();
            !has_data && !is_directory_record(removed) && state.get(&removed.path).is_none_or(Option::is_none)
        });
        // A path keeps the last of its entries, which must be the first removal.
        removals.sort_by_key(|removal| Reverse(order(removal)));
        for (path, version_ms) in displaced {
            let first = self.find_within(&path, Some(at_ms)).await?;
            removals.extend(
                first.filter(|(removed, _)| removed.entry.is_file() && Some(removed.entry.modified_ms) > version_ms),
            );
        }
        removals.retain(|(removed, _)| removed.entry.modified_ms <= at_ms);
        for (path, mut old) in self.describe_removals(removals).await? {
            // A restore to another path leaves the trash as it is.
            match old.as_mut().filter(|_| !self.is_in_place()) {
                Some(old) if old.found.entry.is_file() => {
                    self.warn(&format!(
                        "only the trash has {path} as it was at that time; use `gabion trash restore --to`"
                    ));
                    continue;
                }
                Some(old) => old.origin = Origin::Described,
                None => {}
            }
            state.insert(path, old);
        }
        Ok(())
    }

    /// Adds the present entries that have no versions, such as directories. Their modification time tells whether they existed at
    /// `at_ms`. The `directories` did in any case. `root` is the versioned directory.
    async fn add_unversioned(
        &self,
        state: &mut BTreeMap<FsPath, Option<Old>>,
        root: &FsPath,
        directories: &BTreeSet<FsPath>,
        at_ms: i64,
    ) -> Result<(), Error> {
        // Versions move with their versioned directory, so only the renames inside it count.
        let root_then = self.path_at(root, at_ms).await?;
        let mut walk = Walk::new(self.client.clone(), self.source.clone());
        while let Some(next) = walk.next().await {
            let Some((path, entry)) = known(next)? else { continue };
            let mut existed = entry.modified_ms <= at_ms || directories.contains(&path);
            if existed
                && entry.is_directory()
                && let Some(root_then) = &root_then
            {
                let then = self.path_at(&path, at_ms).await?.filter(|then| root_then.holds(then));
                let then = then.map(|then| rebase(&then, root_then, root)).transpose()?;
                existed = then.as_ref() == Some(&path) || directories.contains(&path);
                if let Some(then) = then.filter(|then| *then != path && self.source.holds(then))
                    && state.get(&then).is_none_or(Option::is_none)
                    && let Some(found) = self.stat(&path).await?
                {
                    state.insert(then, Some(Old::new(found, Origin::Described)));
                }
            }
            if entry.is_file() && entry.length > 0 || state.contains_key(&path) || existed && self.is_in_place() {
                continue;
            }
            let has_versions =
                |found: &Metadata| entry.is_file() && found.posix.is_none_or(|posix| posix.special.is_none());
            let Some(found) = self.stat(&path).await?.filter(|found| !has_versions(found)) else {
                continue;
            };
            match (existed, entry.is_directory()) {
                (true, true) => drop(state.insert(path, Some(Old::new(found, Origin::Described)))),
                (true, false) => drop(state.insert(path.clone(), Some(Old::new(found, Origin::Stored(path))))),
                (false, _) if self.options.delete => drop(state.insert(path, None)),
                (false, _) => {}
            }
        }
        Ok(())
    }

    /// Returns the path that the entry at `path` had at `at_ms`, if that is known.
    async fn path_at(&self, path: &FsPath, at_ms: i64) -> Result<Option<FsPath>, Error> {
        if !self.client.is_upgraded() {
            return Ok(None);
        }
        let answer = known(self.client.history_page(path, HistoryPart::PathAt(at_ms)).await)?;
        Ok(answer.and_then(|(_, page)| page.path_then))
    }

    /// Returns the versioned files that `which` removals have taken from the source, each with the time of its removal. If those
    /// make up a later operation than the `removals` in the trash, it clears them. A `continued` restore keeps its operation.
    pub(super) async fn removed_versions(
        &self,
        which: Removals,
        removals: &mut Vec<Removal>,
        continued: Option<&Undoing>,
    ) -> Result<Vec<(FsPath, Old, i64)>, Error> {
        let roots = match self.versioned_directory().await? {
            Some((root, _)) => vec![root],
            None => self.versioned_below().await?,
        };
        let (mut removed, mut has_replaced) = (Vec::new(), false);
        for root in &roots {
            let mut choose = |path: FsPath, versions: &[Metadata]| {
                let [newest, previous, ..] = versions else {
                    return Ok(());
                };
                let then = match which {
                    Removals::Since(at_ms) if self.options.force => pick(versions, at_ms, false).0,
                    _ => None,
                };
                let last = (is_marker(newest) && !is_marker(previous)).then_some(previous);
                if let Some(version) = then.or(last).filter(|version| is_old(version)) {
                    let operation = newest
                        .attribute(MARKER_OPERATION)
                        .and_then(|bytes| bytes.try_into().ok());
                    let old = stored(root, &path, version, versions)?;
                    // The revision orders the removals of one millisecond.
                    let when = (
                        existed_since_ms(newest),
                        newest.revision.map_or(0, |revision| revision.changed),
                    );
                    removed.push((when, operation.map(u64::from_be_bytes), path, old));
                }
                has_replaced |= !is_marker(newest) && !is_marker(previous);
                Ok(())
            };
            let mut top = root;
            if root.holds(&self.source) {
                top = &self.source;
                choose(top.clone(), &self.versions_of_source().await?)?;
            }
            if known(self.each_key(top, "", choose).await)?.is_none() {
                self.warn("versions keep the files that were removed there, and this key may not read those");
            }
        }
        if self.options.force && matches!(which, Removals::Last | Removals::All) && has_replaced {
            self.warn("versions do not record which operation has replaced a file; to undo that too, use --at TIME");
        }
        removed.sort_by_key(|(when, ..)| Reverse(*when));
        let operation = |(entry, _): &Removal| entry.origin.as_ref().map(|origin| origin.operation);
        let mut last = removals
            .first()
            .map(|removal| (removal.0.removed_ms, operation(removal)));
        if let Some(undoing) = continued {
            last = Some((undoing.first_ms, undoing.operation));
        } else if let Some((when, operation, ..)) = removed.iter().find(|(_, operation, ..)| operation.is_some())
            && which == Removals::Last
            && removals
                .first()
                .is_none_or(|(entry, _)| (entry.removed_ms, revision(entry)) < *when)
        {
            if last.is_some_and(|(_, other)| other != *operation) {
                removals.clear();
            }
            last = Some((when.0, *operation));
        }
        let first_ms = removals.last().map_or(i64::MAX, |(entry, _)| entry.removed_ms);
        removed.retain(|((removed_ms, _), operation, ..)| match (which, &mut last) {
            (Removals::Since(at_ms), _) => *removed_ms >= at_ms,
            (Removals::All, _) => operation.is_some(),
            (_, Some((since_ms, wanted))) if *wanted == *operation => {
                let belongs = (*since_ms).min(first_ms).saturating_sub(*removed_ms) <= PAUSE_MS;
                *since_ms = if belongs { *removed_ms } else { *since_ms };
                belongs
            }
            _ => false,
        });
        Ok(Vec::from_iter(
            removed
                .into_iter()
                .map(|((removed_ms, _), _, path, old)| (path, old, removed_ms)),
        ))
    }

    /// Returns the versioned directory at or above the source.
    async fn versioned_directory(&self) -> Result<Option<(FsPath, Versioning)>, Error> {
        for path in std::iter::once(self.source.clone()).chain(above(&self.source)) {
            if let Some(settings) = self.stat(&path).await?.and_then(|found| found.versioning()) {
                return Ok(Some((path, settings)));
            }
        }
        Ok(None)
    }

    /// Returns the versioned directories below the source that have old versions.
    async fn versioned_below(&self) -> Result<Vec<FsPath>, Error> {
        let mut found = Vec::new();
        let mut next = self
            .client
            .is_upgraded()
            .then_some(HistoryPart::VersionedDirectories(None));
        while let Some(part) = next {
            let answer = known(self.client.history_page(&self.source, part).await)?;
            let page = answer.map(|(_, page)| page).unwrap_or_default();
            found.extend(page.versioned_directories);
            next = page.next;
        }
        Ok(found)
    }

    /// Returns the versions at the path of the source itself, from the newest on.
    async fn versions_of_source(&self) -> Result<Vec<Metadata>, Error> {
        let mut found = Vec::new();
        if let Some((directory, name)) = self.source.parent_and_name() {
            let keep = |_, versions: &[Metadata]| {
                found = versions.to_vec();
                Ok(())
            };
            known(self.each_key(&directory, name, keep).await)?;
        }
        Ok(found)
    }

    /// Calls `each` with the versions of every path below `directory`, or only with those of `name` unless that is empty.
    async fn each_key(
        &self,
        directory: &FsPath,
        name: &str,
        mut each: impl FnMut(FsPath, &[Metadata]) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let mut query = KeyQuery {
            prefix: name.to_owned(),
            is_recursive: name.is_empty(),
            attributes: filter(),
            ..KeyQuery::default()
        };
        let (mut key, mut versions) = (String::new(), Vec::new());
        loop {
            let page = match self.client.list_versions(directory, query.clone()).await {
                Err(error) if is_absent(&error) => VersionPage::default(),
                page => page?,
            };
            query.after = page.next;
            for listed in page.versions {
                if !name.is_empty() && listed.key != name {
                    query.after = None;
                    break;
                }
                if listed.key != key && !versions.is_empty() {
                    each(remote_below(directory, &key)?, &std::mem::take(&mut versions))?;
                }
                key = listed.key;
                versions.extend(listed.metadata);
            }
            match (&query.after, versions.is_empty()) {
                (Some(_), _) => {}
                (None, true) => return Ok(()),
                (None, false) => return each(remote_below(directory, &key)?, &versions),
            }
        }
    }
}
