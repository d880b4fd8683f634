//! Finds where the directory of a removal is now, and which paths it had before.

use std::collections::BTreeMap;

use gabion_protocol::limits::DEPTH_MAX;
use gabion_protocol::messages::master::{HistoryPart, Lead, PathThen};

use super::comparison::{Comparison, known};
use super::removals::{Removal, is_directory_copy};
use crate::{Error, FsPath, Ino, Metadata, TrashEntry, TrashRef};

impl Comparison<'_> {
    /// Moves `removals`, which are sorted from the newest on, along with those of their directories that were renamed within the source.
    pub(super) async fn follow_renames(&self, removals: &mut [Removal]) -> Result<(), Error> {
        let mut places = BTreeMap::new();
        for (entry, reference) in removals {
            if entry.origin.is_some() && matches!(reference, TrashRef::Ino(_)) {
                // The copy of a directory goes where that directory is.
                let own = match entry.origin.as_ref().and_then(|origin| origin.original) {
                    Some(original) if is_directory_copy(entry) => self.path_of(original.ino, &places).await?,
                    _ => None,
                };
                entry.path = match own.filter(|own| self.source.holds(own)) {
                    Some(own) => own,
                    None => self.follow(entry, &mut places).await?,
                };
                places.extend(entry.entry.is_directory().then(|| (entry.id.ino, entry.path.clone())));
            }
        }
        Ok(())
    }

    /// Returns the path that `entry` would have now. `places` has the paths of the directories that are known already.
    pub(super) async fn follow(&self, entry: &TrashEntry, places: &mut BTreeMap<Ino, FsPath>) -> Result<FsPath, Error> {
        let (path, directory) = (&entry.path, entry.origin.as_ref().map(|origin| origin.directory));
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
    pub(super) async fn find_directory(&self, ino: Ino) -> Result<Option<(FsPath, Metadata)>, Error> {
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

    /// Returns whether `entry`, which has left the `former` path of `top`, belonged to the renamed directory, and not to another one of
    /// that name. The `verdicts` save asking again for the other entries of its directory.
    pub(super) async fn has_lost(
        &self,
        (top, former): (&FsPath, &Lead),
        entry: &TrashEntry,
        verdicts: &mut BTreeMap<Ino, bool>,
    ) -> Result<bool, Error> {
        let is_below = entry.path.names().count() > former.depth && !top.holds(&entry.path);
        let Some(origin) = entry
            .origin
            .as_ref()
            .filter(|origin| is_below && origin.revision <= former.until)
        else {
            return Ok(false);
        };
        let (directory, at_ms) = (origin.directory, entry.removed_ms);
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
}
