//! Lists the old versions that would be entries of the trash in a directory without versions. The masters record which those are.
//!
//! Two things differ from the trash. Versions stay at their paths when their directory is renamed, and they stay when they are restored.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use gabion_protocol::access::Reach;
use gabion_protocol::access::hidden::VERSION_LOSS;
use gabion_protocol::ids::StateTime;
use gabion_protocol::messages::decode;
use gabion_protocol::messages::master::{HistoryPart, Lead, TrashId, TrashOrigin};

use super::Removals;
use super::comparison::{Comparison, Old, above, all, is_old, known, rebase, special};
use super::from_versions::{is_marker, is_null, stored, stored_at};
use super::removals::{Removal, by_number, is_content_of, order, was_removed};
use crate::procedures::snapshot::holds_same;
use crate::versions::existed_since_ms;
use crate::{Error, FsPath, Ino, Metadata, Right, TrashEntry};

/// A path in a versioned directory, whose versions belong to the source.
struct Place {
    root: FsPath,
    path: FsPath,
    /// If the source has left this path, the record of that rename. Later versions belong to other files.
    former: Option<Lead>,
}

/// A version that was removed, replaced or truncated to nothing.
pub(super) struct Lost {
    /// The entry that the trash would have. Its path is in the source.
    entry: TrashEntry,
    /// The versioned directory, and the path at which it keeps the version.
    root: FsPath,
    path: FsPath,
    /// All versions of that path from the newest on, and the position of this one.
    versions: Arc<[Metadata]>,
    index: usize,
    /// The path whose present file is a restored copy of it.
    copy: Option<FsPath>,
}

fn number(version: &Metadata) -> u64 {
    version.version_info().map_or(0, |info| info.number)
}

/// Returns the entry that the trash would have for an old `version` of `path`, if any.
///
/// Earlier releases recorded no cause, so their version has no origin. It counts as removed if the `next` one is a delete marker.
fn as_entry(path: &FsPath, version: &Metadata, next: Option<&Metadata>) -> Option<TrashEntry> {
    if !is_old(version) || is_marker(version) {
        return None;
    }
    let (removed, removed_ms, origin) = if let Some(bytes) = version.attribute(VERSION_LOSS) {
        let (removed_ms, origin) = decode::<Option<(i64, TrashOrigin)>>(bytes).ok()??;
        (number(version), removed_ms, Some(origin))
    } else {
        let changed = |found: &Metadata| found.revision.map_or(0, |revision| revision.changed);
        // A null marker may have displaced the removed file. The version below it is then an older one.
        let marker = next.filter(|next| is_marker(next) && (!is_null(next) || changed(next) == changed(version)))?;
        (changed(marker), existed_since_ms(marker), None)
    };
    let ino = version.entry.ino;
    Some(TrashEntry {
        id: TrashId { ino, removed },
        path: path.clone(),
        entry: version.entry.clone(),
        removed_ms,
        goes: StateTime(u64::MAX),
        origin,
    })
}

impl Lost {
    /// Returns the lost ones among the `versions` of `path` in the versioned directory `root`.
    fn among(root: &FsPath, path: &FsPath, versions: &[Metadata]) -> Vec<Self> {
        let (mut found, mut shared) = (Vec::new(), None::<Arc<[Metadata]>>);
        for (index, version) in versions.iter().enumerate() {
            if let Some(entry) = as_entry(path, version, versions[..index].last()) {
                found.push(Self {
                    entry,
                    root: root.clone(),
                    path: path.clone(),
                    versions: Arc::clone(shared.get_or_insert_with(|| versions.into())),
                    index,
                    copy: None,
                });
            }
        }
        found
    }

    fn version(&self) -> &Metadata {
        &self.versions[self.index]
    }

    /// Returns whether a later version has ended without a record. That may have been the last loss of the path.
    fn precedes_unknown(&self) -> bool {
        self.versions[..self.index]
            .iter()
            .any(|later| is_old(later) && !is_marker(later) && later.attribute(VERSION_LOSS).is_none())
    }

    /// Returns what it shares with the other names that its file has lost in the same operation.
    fn link(&self) -> Option<(Ino, u32, u64)> {
        let origin = self.entry.origin.as_ref()?;
        let file = origin.original.map_or(self.entry.id.ino, |original| original.ino);
        Some((file, self.version().generation, origin.operation))
    }

    /// Returns whether `other` has appeared since the loss, and looks like a copy.
    fn resembles(&self, other: &Metadata) -> bool {
        let looks = |found: &Metadata| {
            (
                found.entry.length,
                found.entry.crc,
                found.entry.modified_ms,
                special(found),
            )
        };
        looks(other) == looks(self.version())
            && other.entry.target() == self.version().entry.target()
            && !is_marker(other)
            && number(other) > number(self.version())
            && existed_since_ms(other) >= self.entry.removed_ms
    }

    pub(super) fn describe(&self) -> Result<Old, Error> {
        // The files that have followed a removed one are others, so their permissions do not count.
        let first = if was_removed(&self.entry) {
            self.index.saturating_sub(1)
        } else {
            0
        };
        stored(&self.root, &self.path, self.version(), &self.versions[first..])
    }
}

impl Comparison<'_> {
    /// Returns the last version that `path` has lost, or that its present file has lost under another name.
    pub(super) async fn last_lost_version(&mut self, path: &FsPath) -> Result<Option<Removal>, Error> {
        let Some((directory, name)) = path.parent_and_name().filter(|_| self.client.is_upgraded()) else {
            return Ok(None);
        };
        let Some(directory) = known(self.resolve(&directory).await)? else {
            return Ok(None);
        };
        self.source = directory.join(name)?;
        let file = known(self.stat(&self.source).await)?
            .flatten()
            .map(|found| found.entry.ino);
        let (places, mut found) = (known(self.places().await)?.unwrap_or_default(), Vec::<Lost>::new());
        for place in &places {
            found.extend(self.lost_from(place, false, file).await?);
        }
        found.retain(|lost| !lost.precedes_unknown());
        let removals = self.without_restored(found, &places).await?;
        Ok(removals.into_iter().max_by_key(order))
    }

    /// Returns the versions that the source has lost, as far as `which` can choose them.
    pub(super) async fn lost_versions(&mut self, which: Removals) -> Result<Vec<Removal>, Error> {
        let (mut places, mut found) = (self.places().await?, Vec::<Lost>::new());
        if places.iter().all(|place| place.former.is_some()) {
            for root in self.versioned_below().await? {
                let (path, former) = (root.clone(), None);
                places.push(Place { root, path, former });
            }
        }
        for place in &places {
            found.extend(self.lost_from(place, true, None).await?);
        }
        // Without an origin, only its time can choose a version.
        found.retain(|Lost { entry, .. }| match which {
            Removals::Since(at_ms) => entry.removed_ms >= at_ms,
            Removals::Last | Removals::With(_) | Removals::All => entry.origin.is_some(),
        });
        let renamed = self.renamed_among(&found, &places).await?;
        found.retain(|lost| !renamed.contains(&lost.entry.id.ino));
        // A restored version is still the state of that time, and what the restore has replaced is a later one.
        if self.options.force && matches!(which, Removals::Since(_)) {
            return Ok(Vec::from_iter(found.into_iter().filter_map(|lost| self.enlist(lost))));
        }
        self.without_restored(found, &places).await
    }

    /// Returns the versions without an origin among `found` that a rename has left behind. The same command has then made their file a
    /// version of another path. That path can be anywhere in the versioned directory.
    async fn renamed_among(&self, found: &[Lost], places: &[Place]) -> Result<BTreeSet<Ino>, Error> {
        let (mut by_time, mut roots) = (BTreeMap::<i64, Vec<&Lost>>::new(), BTreeSet::new());
        for lost in found {
            if lost.entry.origin.is_none() {
                by_time.entry(lost.entry.removed_ms).or_default().push(lost);
                roots.insert(&lost.root);
            }
        }
        let (mut listed, mut renamed) = (BTreeSet::new(), BTreeSet::new());
        for place in places {
            let (directory, _) = self.key_of(place);
            let compare = |path: FsPath, versions: &[Metadata]| {
                for other in versions {
                    for lost in by_time.get(&existed_since_ms(other)).into_iter().flatten() {
                        if lost.path != path && lost.resembles(other) {
                            renamed.insert(lost.entry.id.ino);
                        }
                    }
                }
                Ok(())
            };
            if roots.contains(&place.root) && listed.insert(directory.clone()) {
                known(self.each_key(&directory, "", compare).await)?;
            }
        }
        Ok(renamed)
    }

    /// Returns the names of `chosen` files that an interrupted restore has brought back, so that the others are linked to those.
    pub(super) fn returned_links(&self, chosen: &BTreeMap<FsPath, Removal>) -> Result<Vec<(FsPath, Old)>, Error> {
        let files = BTreeSet::from_iter(
            chosen
                .values()
                .filter_map(|(entry, _)| self.lost.get(&entry.id.ino)?.link()),
        );
        let mut links = Vec::new();
        for lost in self.lost.values() {
            if let Some(path) = &lost.copy
                && lost.link().is_some_and(|file| files.contains(&file))
            {
                links.push((path.clone(), lost.describe()?));
            }
        }
        Ok(links)
    }

    /// Returns what the source has lost at `place`, and `with_tree` also below it. The former contents of `file` count under any name.
    async fn lost_from(&self, place: &Place, with_tree: bool, file: Option<Ino>) -> Result<Vec<Lost>, Error> {
        let ((directory, mut key), mut found) = (self.key_of(place), Vec::new());
        if !key.is_empty() {
            let versions = self.versions_of_key(&directory, &key).await?;
            found = Lost::among(&place.root, &place.path, &versions);
            key.push('/');
        }
        let add = |path: FsPath, versions: &[Metadata]| {
            found.extend(Lost::among(&place.root, &path, versions));
            Ok(())
        };
        if with_tree && known(self.each_key(&directory, &key, add).await)?.is_none() {
            self.warn("versions keep the files that were removed there, and this key may not read those");
        }
        let Some(former) = &place.former else {
            return Ok(found);
        };
        let (mut own, mut verdicts) = (Vec::new(), BTreeMap::new());
        for mut lost in found {
            if is_content_of(&lost.entry, file)
                || self
                    .has_lost((&self.source, former), &lost.entry, &mut verdicts)
                    .await?
            {
                lost.entry.path = rebase(&lost.path, &place.path, &self.source)?;
                own.push(lost);
            }
        }
        Ok(own)
    }

    /// Lists those of `found` that have not been restored. An entry would have left the trash then.
    async fn without_restored(&mut self, found: Vec<Lost>, places: &[Place]) -> Result<Vec<Removal>, Error> {
        let (mut directories, mut paths) = (BTreeMap::new(), Vec::new());
        for lost in &found {
            paths.push(self.follow(&lost.entry, &mut directories).await?);
        }
        let mut searches = Vec::new();
        for (lost, path) in found.iter().zip(&paths) {
            searches.push(self.find_copy(lost, path, places));
        }
        let (copies, mut removals) = (all(searches).await?, Vec::new());
        for ((mut lost, path), copy) in found.into_iter().zip(paths).zip(copies) {
            if let Some(is_present) = copy {
                lost.copy = is_present.then_some(path);
                self.lost.insert(lost.entry.id.ino, lost);
            } else {
                removals.extend(self.enlist(lost));
            }
        }
        Ok(removals)
    }

    /// Searches the versions of `path`, to which `lost` would return, for a restored copy. Returns whether that is the present file.
    async fn find_copy(&self, lost: &Lost, path: &FsPath, places: &[Place]) -> Result<Option<bool>, Error> {
        let Some(place) = places
            .iter()
            .find(|place| place.former.is_none() && place.root.holds(path))
        else {
            return Ok(None);
        };
        let versions = match *path == lost.path {
            true => Arc::clone(&lost.versions),
            false => self.versions_of(path).await?.into(),
        };
        let Some(copy) = versions.iter().find(|other| lost.resembles(other)) else {
            return Ok(None);
        };
        let version = lost.version();
        let (own, other) = (
            stored_at(&lost.root, &lost.path, version)?,
            stored_at(&place.root, path, copy)?,
        );
        let is_same = holds_same(&self.client, (&own, &other), "", (&version.entry, &copy.entry)).await?;
        Ok(is_same.then(|| !is_old(copy)))
    }

    /// Lets `lost` stand for an entry of the trash, unless it was found at another place already.
    fn enlist(&mut self, lost: Lost) -> Option<Removal> {
        let entry = lost.entry.clone();
        self.lost.insert(entry.id.ino, lost).is_none().then(|| by_number(entry))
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
