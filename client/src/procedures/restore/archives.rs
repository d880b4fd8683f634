//! Finds the versions that come back with a versioned directory in a snapshot.

use std::collections::BTreeMap;

use gabion_protocol::limits::LIST_PAGE_MAX;
use gabion_protocol::messages::master::MetadataRead;

use super::comparison::{Comparison, Origin, Pair};
use crate::procedures::tree::place::remote_below;
use crate::versions::{VERSIONS_DIRECTORY, split_version_position};
use crate::{Error, FsPath, Ino, Metadata, Right};

/// The versions of one directory.
pub(super) struct Archive {
    /// For each path, where the snapshot has its versions, from the newest on.
    pub(super) versions: BTreeMap<FsPath, Vec<FsPath>>,
    /// The bytes and the entries that the old ones add to the quotas.
    pub(super) weight: [u64; 2],
}

impl Comparison<'_> {
    /// Returns whether the restore may make `path` a versioned directory.
    pub(super) fn may_version(&self, path: &FsPath) -> bool {
        self.is_in_place() && self.rights.allows(Right::Manage, path) && self.versioning_above(path).is_none()
    }

    /// Adds the versions of each versioned directory that is gone. An interrupted restore may have created it again already.
    pub(super) async fn add_archives(&mut self) -> Result<(), Error> {
        for (path, pair) in &self.pairs {
            let present = pair.present.as_ref().filter(|present| present.entry.is_directory());
            if let Some(old) = pair
                .old
                .as_ref()
                .filter(|old| !old.is_parent && old.found.versioning().is_some())
                && let Origin::Stored(stored) = &old.origin
                && present.is_none_or(|now| now.versioning().is_some() && now.entry.ino != old.found.entry.ino)
                && self.may_version(path)
                && self.client.is_upgraded()
                && self.options.account.is_none()
            {
                let archive = self.read_archive(path, stored, present).await?;
                self.archives.insert(path.clone(), archive);
            }
        }
        Ok(())
    }

    async fn read_archive(&self, path: &FsPath, stored: &FsPath, present: Option<&Metadata>) -> Result<Archive, Error> {
        let current = |(inside, pair): (&FsPath, &Pair)| {
            let old = pair
                .old
                .as_ref()
                .filter(|old| path.holds(inside) && !old.found.entry.is_directory())?;
            let Origin::Stored(stored) = &old.origin else {
                return None;
            };
            Some((inside.clone(), vec![stored.clone()]))
        };
        let below = self.pairs.range(path.clone()..);
        let below = below.take_while(|(other, _)| other.as_str().starts_with(path.as_str()));
        let mut versions = BTreeMap::from_iter(below.filter_map(current));
        let top = stored.join(VERSIONS_DIRECTORY)?;
        let found = self.stat(&top).await?;
        let new = found.as_ref().filter(|_| present.is_none());
        let weight = new.map_or([0; 2], |found| [found.entry.length, found.entry.children + 1]);
        let mut pending = Vec::from_iter(found.map(|_| top.clone()));
        while let Some(directory) = pending.pop() {
            let page = |after| MetadataRead::List {
                after,
                limit: LIST_PAGE_MAX as u32,
            };
            for Metadata { entry, .. } in self.list((Ino::ROOT, &directory), page).await? {
                let version = directory.join(&entry.name)?;
                if entry.is_directory() {
                    pending.push(version);
                } else if let Some((key, _)) = split_version_position(&version.as_str()[top.as_str().len() + 1..]) {
                    let inside = remote_below(path, key.trim_end_matches('/'))?;
                    versions.entry(inside).or_default().push(version);
                }
            }
        }
        Ok(Archive { versions, weight })
    }
}
