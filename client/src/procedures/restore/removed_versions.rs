//! Finds the removals that have left versions instead of entries of the trash.
//!
//! Versions stay at their paths when their directory is renamed. A restore still returns them to that directory, like entries of the trash.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use gabion_protocol::access::Reach;
use gabion_protocol::access::hidden::{MARKER_DIRECTORY_TIME, MARKER_OPERATION, VERSION_DIRECTORY, VERSION_ORIGINAL};
use gabion_protocol::messages::decode;
use gabion_protocol::messages::master::{FileTime, HistoryPart, Lead};

use super::Removals;
use super::comparison::{Comparison, Old, Replaces, above, all, is_old, known, rebase};
use super::from_trash::{PAUSE_MS, Removal, revision};
use super::from_versions::{is_marker, is_null, pick, stored};
use super::unfinished::{Undoing, operation_of};
use crate::versions::existed_since_ms;
use crate::{Error, ErrorCode, FsPath, Ino, KeptIn, Metadata, Right};

/// A path in a versioned directory, whose versions belong to the source.
struct Place {
    root: FsPath,
    path: FsPath,
    /// If the source has left this path, the record of that rename. Later versions belong to other files.
    former: Option<Lead>,
}

impl Place {
    fn own<'a>(&self, versions: &'a [Metadata]) -> &'a [Metadata] {
        // The marker that the rename itself has left is no removal.
        let is_later = |version: &&Metadata| {
            self.former
                .as_ref()
                .is_some_and(|former| changed(version) + u64::from(is_marker(version)) > former.until)
        };
        &versions[versions.iter().take_while(is_later).count()..]
    }
}

fn changed(version: &Metadata) -> u64 {
    version.revision.map_or(0, |revision| revision.changed)
}

/// Returns what a restored copy shares with its `version`.
fn content(version: &Metadata) -> impl PartialEq + use<> {
    (version.entry.length, version.entry.crc, version.entry.modified_ms)
}

fn number(version: &Metadata, attribute: &str) -> Option<u64> {
    Some(u64::from_be_bytes(version.attribute(attribute)?.try_into().ok()?))
}

/// Returns whether `later` is a delete marker that the file has really left. One that only hides from S3 that a symlink or special file
/// has replaced it names no operation, and follows no copy as that of a rename does.
fn is_departure([later, earlier]: &[Metadata; 2]) -> bool {
    let is_cover = later.attribute(MARKER_OPERATION).is_none()
        && earlier.attribute(MARKER_OPERATION).is_some()
        && earlier.attribute(VERSION_ORIGINAL).is_none()
        && changed(later) == changed(earlier);
    is_marker(later) && !is_cover
}

/// Returns the operation that has removed or replaced the `earlier` one of two neighbouring versions.
fn operation(change @ [later, earlier]: &[Metadata; 2]) -> Option<u64> {
    number(if is_departure(change) { later } else { earlier }, MARKER_OPERATION)
}

/// Returns whether a rename has made `change`. It leaves a delete marker too, but only the version below that names an operation. Before
/// feature level 6, neither did.
fn is_rename(change @ [_, earlier]: &[Metadata; 2]) -> bool {
    operation(change).is_none() && !is_marker(earlier) && earlier.attribute(MARKER_OPERATION).is_some()
}

/// Returns whether `change` has removed or replaced a file. Each further S3 request to delete a file only adds a marker.
fn is_loss(change: &[Metadata; 2]) -> bool {
    !is_marker(&change[1]) && !is_rename(change)
}

/// Returns the one of a file's `versions` that was current at `at_ms`, unless a rename has taken it to another path.
fn version_at(versions: &[Metadata], at_ms: i64) -> Option<&Metadata> {
    let then = pick(versions, at_ms, false).0?;
    let has_moved = |change: &[Metadata; 2]| change[1].entry.ino == then.entry.ino && is_rename(change);
    (!versions.array_windows().any(has_moved)).then_some(then)
}

/// Splits the `versions` of a path at the markers of renames, because each file that has moved away has its own last change.
fn split_at_renames(mut versions: &[Metadata]) -> Vec<&[Metadata]> {
    let mut files = Vec::new();
    while let Some(marker) = versions.array_windows().position(is_rename) {
        files.push(&versions[..marker]);
        versions = &versions[marker + 1..];
    }
    files.push(versions);
    files
}

/// Returns the `versions` of a path without those of the files that have come and gone there since `wanted` removed one.
fn until_removal(versions: &[Metadata], wanted: u64) -> &[Metadata] {
    let is_wanted = |change: &[Metadata; 2]| is_departure(change) && operation(change) == Some(wanted);
    match versions.array_windows().position(is_wanted) {
        Some(marker) if versions[..marker].iter().skip(1).any(|later| !is_marker(later)) => &versions[marker..],
        _ => versions,
    }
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

/// Returns the first removal since `at_ms` among a file's `versions`, `or_replacement` if that came earlier.
fn first_removal(versions: &[Metadata], at_ms: i64, or_replacement: bool) -> Option<&[Metadata; 2]> {
    versions.array_windows().rfind(|change @ [later, _]| {
        let counts = is_departure(change) || or_replacement && operation(change).is_some();
        counts && is_loss(change) && existed_since_ms(later) >= at_ms
    })
}

/// A versioned file that was removed or replaced.
pub(super) struct Lost {
    pub(super) path: FsPath,
    pub(super) old: Old,
    /// The time of the loss, and the revision that orders the losses of one millisecond.
    pub(super) when: (i64, u64),
    pub(super) operation: Option<u64>,
    /// The directory that it has left.
    pub(super) directory: Option<Ino>,
    /// The time that this had before.
    directory_modified: Option<FileTime>,
    /// Whether a newer file has its path, and must stay.
    is_blocked: bool,
    /// Whether a rename has freed that path since.
    is_renamed: bool,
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
    /// Chooses the version that the last removal or replacement of `path` has left, and returns whether there is one. It must be later
    /// than the revision `rival`, at which the trash has got an entry.
    pub(super) async fn with_removed_version(&mut self, path: &FsPath, rival: Option<u64>) -> Result<bool, Error> {
        let Some(source) = known(self.resolve(path).await)?.filter(|_| self.client.is_upgraded()) else {
            return Ok(false);
        };
        self.source.clone_from(&source);
        for place in known(self.places().await)?.unwrap_or_default() {
            let (directory, key) = self.key_of(&place);
            if key.is_empty() || place.former.is_some() && place.path.name() != source.name() {
                continue;
            }
            let versions = self.versions_of_key(&directory, &key).await?;
            let versions = place.own(&versions);
            let Some(change) = versions.array_windows::<2>().find(|change| is_loss(change)) else {
                continue;
            };
            let ([later, last], is_replaced) = (change, !is_departure(change));
            // A null marker may have displaced the removed file. The version below it is then an older one.
            let is_kept = versions
                .iter()
                .take_while(|newer| newer.entry.ino != last.entry.ino)
                .all(|newer| !is_marker(newer) || !is_null(newer) || changed(newer) == changed(last));
            let lost_at = changed(if is_replaced { last } else { later });
            let is_later = operation(change).is_some() && Some(lost_at) > rival;
            if !is_kept || !is_later && (rival.is_some() || place.former.is_some()) {
                break;
            }
            if let Some(former) = &place.former
                && !self
                    .has_lost(former, (None, existed_since_ms(later)), &mut BTreeMap::new())
                    .await?
            {
                continue;
            }
            let own = if is_replaced { versions } else { change.as_slice() };
            let state = BTreeMap::from([(source.clone(), Some(stored(&place.root, &place.path, last, own)?))]);
            self.aim(source).await?;
            self.replaces = match (self.options.force, is_replaced && self.is_in_place()) {
                (true, _) => Replaces::Everything,
                (false, true) => Replaces::Files,
                (false, false) => Replaces::Nothing,
            };
            self.always_copies = is_replaced;
            self.add(state, |_| (KeptIn::Versions, existed_since_ms(last))).await?;
            return Ok(true);
        }
        Ok(false)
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
        let mut places = self.places().await?;
        if places.iter().all(|place| place.former.is_some()) {
            for root in self.versioned_below().await? {
                let (path, former) = (root.clone(), None);
                places.push(Place { root, path, former });
            }
        }
        let (mut removed, mut returned, force) = (Vec::<Lost>::new(), Vec::new(), self.options.force);
        let named = match (which, continued) {
            (Removals::With(_), Some(undoing)) => undoing.operation,
            (Removals::With(_), None) => removals.first().and_then(|(entry, _)| operation_of(entry)),
            _ => None,
        };
        for place in &places {
            let earlier = removed.len();
            let mut choose_for_file = |path: FsPath, versions: &[Metadata]| -> Result<(), Error> {
                let versions = named.map_or(versions, |wanted| until_removal(versions, wanted));
                let whole = force && matches!(which, Removals::Last | Removals::With(_));
                let Some((mut change, mut before)) = last_change(versions, whole) else {
                    return Ok(());
                };
                let is_renamed =
                    is_old(&versions[0]) && !is_marker(&versions[0]) && !matches!(which, Removals::Since(_));
                let mut is_removed = is_marker(&versions[0]) || is_renamed && is_departure(change);
                if let Removals::Since(at_ms) = which {
                    // A file that was renamed since has no version of that time at its new path.
                    let is_new = force && version_at(versions, at_ms).is_none();
                    match first_removal(versions, at_ms, is_new) {
                        Some(first) => (change, before, is_removed) = (first, &first[1], is_removed || is_new),
                        None => is_removed = false,
                    }
                }
                let bytes = |found: &Metadata| (found.entry.length, found.entry.crc);
                let is_recreated = is_departure(change) && !is_old(&versions[0]);
                let is_taken = is_recreated && operation(change).is_some() && bytes(&versions[0]) != bytes(before);
                let is_taken = is_taken && !force && which != Removals::All;
                let version = match which {
                    Removals::Since(at_ms) if force => {
                        version_at(versions, at_ms).or_else(|| is_removed.then_some(before))
                    }
                    _ => (is_removed || is_taken || force && operation(change).is_some()).then_some(before),
                };
                let is_back = is_recreated && content(&versions[0]) == content(before);
                let list = if version.is_some() { &mut removed } else { &mut returned };
                if let Some(version) = version
                    .or_else(|| is_back.then_some(before))
                    .filter(|version| is_old(version))
                {
                    // The file that has moved away was another one, so its permissions do not count.
                    let own = &versions[usize::from(is_renamed && is_removed)..];
                    list.push(Lost {
                        old: stored(&place.root, &path, version, own)?,
                        path: match place.former {
                            Some(_) => rebase(&path, &place.path, &self.source)?,
                            None => path,
                        },
                        when: (existed_since_ms(&change[0]), changed(&change[0])),
                        directory: number(version, VERSION_DIRECTORY).map(Ino),
                        operation: operation(change),
                        directory_modified: change[0]
                            .attribute(MARKER_DIRECTORY_TIME)
                            .and_then(|bytes| decode(bytes).ok()),
                        is_blocked: is_taken && self.is_in_place(),
                        is_renamed,
                    });
                }
                Ok(())
            };
            let mut choose = |path: FsPath, versions: &[Metadata]| match which {
                Removals::Since(_) => choose_for_file(path, place.own(versions)),
                _ => split_at_renames(place.own(versions))
                    .into_iter()
                    .try_for_each(|versions| choose_for_file(path.clone(), versions)),
            };
            let (directory, mut key) = self.key_of(place);
            if !key.is_empty() {
                if place.path.name() == self.source.name() {
                    choose(place.path.clone(), &self.versions_of_key(&directory, &key).await?)?;
                }
                key.push('/');
            }
            if known(self.each_key(&directory, &key, choose).await)?.is_none() {
                self.warn("versions keep the files that were removed there, and this key may not read those");
            }
            if let Some(former) = &place.former {
                let mut verdicts = BTreeMap::new();
                for lost in removed.split_off(earlier) {
                    if self
                        .has_lost(former, (lost.directory, lost.when.0), &mut verdicts)
                        .await?
                    {
                        removed.push(lost);
                    }
                }
            }
        }
        self.follow_directories(which, &mut removed, &mut returned).await?;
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

    /// Moves the `removed` files along with their directories. Those that have returned there already become `returned` ones.
    async fn follow_directories(
        &self,
        which: Removals,
        removed: &mut Vec<Lost>,
        returned: &mut Vec<Lost>,
    ) -> Result<(), Error> {
        let (mut places, mut moved) = (BTreeMap::new(), Vec::new());
        for mut lost in std::mem::take(removed) {
            lost.path = self.follow(&lost.path, lost.directory, &mut places).await?;
            let has_moved = lost.old.last_path.as_ref() != Some(&lost.path);
            lost.is_blocked &= !has_moved;
            match (which, lost.operation) {
                (Removals::Since(_), _) | (_, None) => removed.push(lost),
                _ if has_moved || lost.is_renamed => moved.push(lost),
                _ => removed.push(lost),
            }
        }
        let histories = all(Vec::from_iter(moved.iter().map(|lost| self.versions_of(&lost.path)))).await?;
        for (lost, versions) in moved.into_iter().zip(histories) {
            let is_copy = |later: &Metadata| changed(later) > lost.when.1 && content(later) == content(&lost.old.found);
            match versions.iter().any(is_copy) {
                true => returned.push(lost),
                false => removed.push(lost),
            }
        }
        Ok(())
    }

    /// Returns the versioned paths that the source has had, from the present one back.
    async fn places(&self) -> Result<Vec<Place>, Error> {
        let (mut places, mut names) = (Vec::new(), self.former_names(&self.source).await?);
        if let Some((root, _)) = self.versioned_directory(&self.source).await? {
            // Versions do move with their versioned directory.
            for former in self.former_names(&root).await? {
                for name in &mut names {
                    if name.until <= former.until && former.path.holds(&name.path) {
                        name.path = rebase(&name.path, &former.path, &root)?;
                        name.depth = (name.depth + root.names().count()).saturating_sub(former.path.names().count());
                    }
                }
            }
            let (path, former) = (self.source.clone(), None);
            places.push(Place { root, path, former });
        }
        names.sort_by_key(|name| Reverse(name.until));
        for name in names {
            if !self.source.holds(&name.path)
                && places.iter().all(|place| place.path != name.path)
                && let Some((root, _)) = self.versioned_directory(&name.path).await?
            {
                let (path, former) = (name.path.clone(), Some(name));
                places.push(Place { root, path, former });
            }
        }
        Ok(places)
    }

    /// Returns a directory whose listing has `place`, and the key there. It starts as high as it may, because a symlink can have taken the
    /// path of a directory.
    fn key_of(&self, Place { root, path, .. }: &Place) -> (FsPath, String) {
        let reads_all = self.rights.allows(Right::Read, root);
        let may_list = |above: &FsPath| reads_all || self.rights.history_reach(above) == Reach::Inside;
        let readable = above(path).take_while(|above| root.holds(above) && may_list(above));
        let directory = readable.last().unwrap_or_else(|| path.clone());
        let key = Vec::from_iter(path.names().skip(directory.names().count())).join("/");
        (directory, key)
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
}
