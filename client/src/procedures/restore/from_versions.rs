//! Chooses the versions that a restore brings back.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use gabion_protocol::access::hidden::{MARKER_DIRECTORY_TIME, MARKER_OPERATION, VERSION_ORIGINAL, VERSIONS_LOST_UNTIL};
use gabion_protocol::messages::decode;
use gabion_protocol::messages::master::{FileTime, HistoryPart};
use gabion_protocol::process::wall_ms;

use super::Removals;
use super::comparison::{Comparison, Old, Origin, Replaces, above, filter, is_old, known};
use super::from_trash::{PAUSE_MS, Removal, revision};
use super::unfinished::{Undoing, operation_of};
use crate::procedures::tree::lookup::is_absent;
use crate::procedures::tree::place::remote_below;
use crate::versions::{VERSIONS_DIRECTORY, VersionId, VersionPage, Versioning, archived_path, existed_since_ms};
use crate::{Entry, Error, ErrorCode, FsPath, Ino, KeptIn, KeyQuery, Metadata};

fn is_marker(version: &Metadata) -> bool {
    version.version_info().is_some_and(|info| info.is_marker)
}

fn is_null(version: &Metadata) -> bool {
    version.version_info().is_some_and(|info| info.id() == VersionId::Null)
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
    let mut old = Old::new(version.clone(), Origin::Stored(at));
    old.found
        .attributes
        .extended
        .retain(|(name, _)| name != MARKER_OPERATION && name != VERSION_ORIGINAL);
    let original = version.attribute(VERSION_ORIGINAL).and_then(|bytes| {
        let (ino, names) = bytes.split_first_chunk()?;
        Some((
            Ino(u64::from_be_bytes(*ino)),
            u16::from_be_bytes(*names.first_chunk()?).into(),
        ))
    });
    let file = original.or(Some((version.entry.ino, 1)));
    let mut changes = versions.array_windows();
    let end = changes.find(|[_, earlier]| earlier.entry.ino == version.entry.ino);
    old.last_seen_ms = end.map(|[later, _]| existed_since_ms(later).saturating_sub(1).max(existed_since_ms(version)));
    Ok(Old { last, file, ..old })
}

/// Returns the operation that has removed or replaced the `earlier` one of two neighbouring versions.
fn operation([later, earlier]: &[Metadata; 2]) -> Option<u64> {
    let bytes = if is_marker(later) { later } else { earlier }.attribute(MARKER_OPERATION)?;
    Some(u64::from_be_bytes(bytes.try_into().ok()?))
}

/// Returns the last removal or replacement among a file's `versions`, and the version from before it. With `whole`, that is the one from
/// before all changes of the same operation.
fn last_change(versions: &[Metadata], whole: bool) -> Option<(&[Metadata; 2], &Metadata)> {
    let mut changes = versions.array_windows().filter(|[_, earlier]| !is_marker(earlier));
    let last = changes.next()?;
    let mut first = last;
    while let Some(change) = changes
        .next()
        .filter(|change| whole && operation(change) == operation(last))
        && existed_since_ms(&first[0]).saturating_sub(existed_since_ms(&change[0])) <= PAUSE_MS
    {
        first = change;
    }
    Some((last, &first[1]))
}

/// Returns the first removal since `at_ms` among a file's `versions`. A rename leaves a delete marker too, but only the version
/// below that names an operation. Before feature level 6, neither did.
fn first_removal(versions: &[Metadata], at_ms: i64) -> Option<&[Metadata; 2]> {
    versions.array_windows().rfind(|change @ [later, earlier]| {
        let is_rename = operation(change).is_none() && earlier.attribute(MARKER_OPERATION).is_some();
        is_marker(later) && !is_marker(earlier) && !is_rename && existed_since_ms(later) >= at_ms
    })
}

/// A versioned file that was removed or replaced.
pub(super) struct Lost {
    pub(super) path: FsPath,
    pub(super) old: Old,
    /// The time of the loss, and the revision that orders the losses of one millisecond.
    pub(super) when: (i64, u64),
    pub(super) operation: Option<u64>,
    /// The time that its directory had before it was removed.
    directory_modified: Option<FileTime>,
    /// Whether a newer file has its path, and must stay.
    is_blocked: bool,
}

impl Lost {
    /// Returns whether it is newer than `at_ms`, and belongs to a later directory than one of the `chosen` ones.
    pub(super) fn is_from_later_directory(&self, at_ms: i64, chosen: &BTreeMap<FsPath, Removal>) -> bool {
        let mut directories = above(&self.path).filter_map(|directory| chosen.get(&directory));
        existed_since_ms(&self.old.found) > at_ms && directories.any(|(entry, _)| revision(entry) < self.when.1)
    }

    fn conflict(&self) -> (String, Error) {
        let message = format!("cannot restore {}: a newer file has that path", self.path);
        let help = "use --force to replace it, or --to PATH to restore the tree elsewhere";
        (self.path.to_string(), Error::refused(ErrorCode::Exists, message, help))
    }
}

/// Returns the revision at which each directory has lost the first of `versions`, and the time that it had before.
pub(super) fn directory_times(versions: &[Lost]) -> BTreeMap<FsPath, (u64, FileTime)> {
    let time = |lost: &Lost| Some((above(&lost.path).next()?, (lost.when.1, lost.directory_modified?)));
    let mut times = Vec::from_iter(versions.iter().filter_map(time));
    times.sort_by_key(|(_, first)| Reverse(*first));
    BTreeMap::from_iter(times)
}

/// Adds the names of `removed` files that an interrupted restore has brought back, so that the others are linked to those.
fn add_returned_links(removed: &mut Vec<Lost>, returned: Vec<Lost>) {
    let file = |lost: &Lost| {
        (
            lost.old.file.map(|(file, _)| file),
            lost.old.found.generation,
            lost.operation,
        )
    };
    let files = BTreeSet::from_iter(removed.iter().map(file));
    removed.extend(returned.into_iter().filter(|lost| files.contains(&file(lost))));
}

impl Comparison<'_> {
    pub(super) async fn with_version(&mut self, path: &FsPath, id: Option<VersionId>) -> Result<(), Error> {
        // A symlink may have taken the place of the version's directory.
        let literally = self.client.at(Ino::ROOT).no_symlinks();
        let is_literal =
            self.options.to.is_some() && id.is_some() && literally.find_version(path, id, filter()).await.is_ok();
        let source = if is_literal {
            path.clone()
        } else {
            self.resolve(path).await?
        };
        self.aim(source).await?;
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
        // Each further S3 request to delete the file adds a marker.
        let markers = versions.iter().take_while(|version| is_marker(version)).count();
        match versions.split_at(markers) {
            // A null marker has displaced the removed file, so the version below it is an older one.
            (markers @ [_, ..], [last, ..]) if !markers.iter().any(is_null) => {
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

        let expiry_ms = self
            .stat(&root)
            .await?
            .and_then(|found| found.settings?.version_expiry_ms);
        // More versions may expire while they are listed, so the setting counts too.
        let due_ms = expiry_ms.map_or(i64::MIN, |ms| wall_ms().saturating_sub_unsigned(ms));
        let lost = self.read_mark(&root, VERSIONS_LOST_UNTIL).await?;
        let lost_ms = <[u8; 8]>::try_from(lost.as_slice()).map_or(i64::MIN, i64::from_be_bytes);
        let expired_ms = due_ms.max(lost_ms);
        if at_ms < expired_ms {
            self.warn(
                "versions of that time may have expired or been deleted, so a file that may have lost its version stays as it is",
            );
        }

        let (mut state, mut directories) = (BTreeMap::new(), BTreeSet::new());
        let (mut displaced, mut altered) = (Vec::new(), None);
        let choose = |path: FsPath, versions: &[Metadata]| {
            let (then, has_later_null) = pick(versions, at_ms, is_suspended);
            let now = versions.first().filter(|newest| !is_marker(newest));
            displaced.extend(has_later_null.then(|| (path.clone(), then.map(|then| then.entry.modified_ms))));
            let is_doubtful =
                |oldest: &Metadata| existed_since_ms(oldest) > at_ms && existed_since_ms(oldest) <= expired_ms;
            let stays = now.is_some() && versions.last().is_some_and(is_doubtful);
            directories.extend(above(&path).filter(|_| then.is_some() || stays));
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
                None if now.is_some() && !stays && self.options.delete => drop(state.insert(path, None)),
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
        self.add_displaced(&mut state, displaced, at_ms).await?;
        self.add_unversioned(&mut state, &root, directories, at_ms).await?;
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

    /// Adds the null versions that have gone to the trash since `at_ms`. `displaced` has the paths whose null version may be there, each
    /// with the modification time of its best numbered version.
    async fn add_displaced(
        &self,
        state: &mut BTreeMap<FsPath, Option<Old>>,
        displaced: Vec<(FsPath, Option<i64>)>,
        at_ms: i64,
    ) -> Result<(), Error> {
        for (path, version_ms) in displaced {
            let fits =
                |entry: &Entry| entry.is_file() && Some(entry.modified_ms) > version_ms && entry.modified_ms <= at_ms;
            let first = self.find_within(&path, Some(at_ms)).await?;
            if let Some(removal) = first.filter(|(removed, _)| fits(&removed.entry)) {
                self.insert_unversioned(state, path, self.describe_removal(removal).await?);
            }
        }
        Ok(())
    }

    /// Returns the versioned files that `which` removals have taken from the source, from the newest on. If those make up a later
    /// operation than the `removals` in the trash, it clears them. A `continued` restore keeps its operation. A file whose path is taken
    /// becomes a conflict.
    pub(super) async fn removed_versions(
        &mut self,
        which: Removals,
        removals: &mut Vec<Removal>,
        continued: Option<&Undoing>,
    ) -> Result<Vec<Lost>, Error> {
        let roots = match self.versioned_directory().await? {
            Some((root, _)) => vec![root],
            None => self.versioned_below().await?,
        };
        let (mut removed, mut returned, force) = (Vec::new(), Vec::new(), self.options.force);
        for root in &roots {
            let mut choose = |path: FsPath, versions: &[Metadata]| {
                let whole = force && matches!(which, Removals::Last | Removals::With(_));
                let Some((mut change, mut before)) = last_change(versions, whole) else {
                    return Ok(());
                };
                let mut is_removed = is_marker(&versions[0]);
                if let Removals::Since(at_ms) = which {
                    match first_removal(versions, at_ms) {
                        Some(first) => (change, before) = (first, &first[1]),
                        None => is_removed = false,
                    }
                }
                let bytes = |found: &Metadata| (found.entry.length, found.entry.crc);
                let is_recreated = is_marker(&change[0]) && !is_old(&versions[0]);
                let is_taken = is_recreated && operation(change).is_some() && bytes(&versions[0]) != bytes(before);
                let is_taken = is_taken && !force && which != Removals::All;
                let version = match which {
                    Removals::Since(at_ms) if force => {
                        pick(versions, at_ms, false).0.or_else(|| is_removed.then_some(before))
                    }
                    _ => (is_removed || is_taken || force && operation(change).is_some()).then_some(before),
                };
                let content = |found: &Metadata| (bytes(found), found.entry.modified_ms);
                let is_back = is_recreated && content(&versions[0]) == content(before);
                let list = if version.is_some() { &mut removed } else { &mut returned };
                if let Some(version) = version
                    .or_else(|| is_back.then_some(before))
                    .filter(|version| is_old(version))
                {
                    let revision = change[0].revision.map_or(0, |revision| revision.changed);
                    list.push(Lost {
                        old: stored(root, &path, version, versions)?,
                        path,
                        when: (existed_since_ms(&change[0]), revision),
                        operation: operation(change),
                        directory_modified: change[0]
                            .attribute(MARKER_DIRECTORY_TIME)
                            .and_then(|bytes| decode(bytes).ok()),
                        is_blocked: is_taken && self.is_in_place(),
                    });
                }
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
        removed.sort_by_key(|lost| Reverse(lost.when));
        let mut last = removals
            .first()
            .map(|(entry, _)| (entry.removed_ms, operation_of(entry)));
        if let Some(undoing) = continued {
            last = Some((undoing.first_ms, undoing.operation));
        } else if let Some(lost) = removed.iter().find(|lost| lost.operation.is_some())
            && which == Removals::Last
            && removals
                .first()
                .is_none_or(|(entry, _)| (entry.removed_ms, revision(entry)) < lost.when)
        {
            if last.is_some_and(|(_, other)| other != lost.operation) {
                removals.clear();
            }
            last = Some((lost.when.0, lost.operation));
        }
        let first_ms = removals.last().map_or(i64::MAX, |(entry, _)| entry.removed_ms);
        let count = |removed: &[Lost]| removed.iter().filter(|lost| lost.operation.is_some()).count();
        let total = count(&removed);
        removed.retain(|Lost { when, operation, .. }| match (which, &mut last) {
            (Removals::Since(at_ms), _) => when.0 >= at_ms,
            (Removals::All, _) => operation.is_some() && continued.is_none_or(|undoing| when.1 <= undoing.last),
            (_, Some((since_ms, wanted))) if *wanted == *operation => {
                let belongs = (*since_ms).min(first_ms).saturating_sub(when.0) <= PAUSE_MS;
                *since_ms = if belongs { when.0 } else { *since_ms };
                belongs
            }
            _ => false,
        });
        let left = total - count(&removed);
        if left > 0 && which == Removals::Last {
            self.control.note(&format!(
                "versions keep {left} more from other operations; choose those with --at TIME or --all"
            ));
        }
        let blocked = removed.extract_if(.., |lost| lost.is_blocked);
        self.conflicts.extend(blocked.map(|lost| lost.conflict()));
        add_returned_links(&mut removed, returned);
        Ok(removed)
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
