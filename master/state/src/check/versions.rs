//! Versioned directories, their index, and the versions at each path.

use std::collections::BTreeMap;

use gabion_protocol::ids::Ino;
use gabion_protocol::limits::DEPTH_MAX;
use gabion_protocol::messages::master::{VERSIONS_DIRECTORY, split_version_position};

use super::{Loaded, Report};
use crate::store::key::{Inode, MirrorKey, Parent, Version, VersionedTreeKey};

impl Loaded {
    pub(super) fn check_versions(&self, report: &mut Report) {
        self.check_version_index(report);
        let in_round = Vec::from_iter(
            self.all::<MirrorKey>()
                .filter_map(|(end, row)| row.state.round.map(|_| end.root)),
        );
        let mut slots = BTreeMap::<(Ino, String), Vec<Version>>::new();
        for (ino, inode) in &self.inodes {
            let Some(version) = inode.version() else { continue };
            for name in inode.names().filter(|name| self.is_settled(name.ino, &in_round)) {
                let Some((root, path)) = self.versioned_path(name) else {
                    if inode.versions.is_some() && inode.names().all(|name| self.versioned_path(name).is_none()) {
                        report.find(format!("inode {ino} is a version, but is not in a versioned directory"));
                    }
                    continue;
                };
                let position = match path.split_once('/') {
                    Some((VERSIONS_DIRECTORY, position)) => split_version_position(position).filter(|_| version.is_old),
                    _ => (!version.is_old).then_some((path.as_str(), version.number)),
                };
                match position.filter(|(_, number)| *number == version.number) {
                    Some((key, _)) => slots
                        .entry((root, key.trim_end_matches('/').to_owned()))
                        .or_default()
                        .push(version),
                    None => report.find(format!("inode {ino} is stored at {path:?}, but is {version:?}")),
                }
            }
        }
        for ((root, key), mut versions) in slots {
            versions.sort_by_key(|version| version.number);
            let Some((newest, older)) = versions.split_last() else {
                continue;
            };
            let is_older = |version: &Version| version.is_old && version.number < newest.number;
            let guide = older
                .last()
                .filter(|_| !newest.is_old && !newest.is_null())
                .unwrap_or(newest);
            let can_be_found = |version: &Version| !version.is_null() || version.number == guide.null_number;
            if newest.is_old != newest.is_marker || !older.iter().all(is_older) || !older.iter().all(can_be_found) {
                report.find(format!(
                    "the versions of {key:?} in directory {root} are inconsistent: {versions:?}"
                ));
            }
        }
    }

    /// Checks that each directory with a path counts the versioned directories at or below it.
    fn check_version_index(&self, report: &mut Report) {
        let mut counts = BTreeMap::<Ino, (u64, u64)>::new();
        for (ino, _) in self.inodes.iter().filter(|(_, inode)| inode.versioning().is_some()) {
            self.upwards(*ino)
                .for_each(|(above, _)| counts.entry(above).or_default().0 += 1);
        }
        for (VersionedTreeKey(ino), tree) in self.all() {
            counts.entry(ino).or_default().1 = tree.directories;
        }
        for (ino, (found, stored)) in counts {
            if found != stored && self.upwards(ino).last().is_none_or(|(top, _)| top == Ino::ROOT) {
                report.find(format!(
                    "directory {ino} is recorded with {stored} versioned directories, but a scan finds {found}"
                ));
            }
        }
    }

    /// Returns whether the rules of versioning hold in `directory`. They do not below a mirror that is `in_round`.
    fn is_settled(&self, directory: Ino, in_round: &[Ino]) -> bool {
        self.upwards(directory).any(|(ino, _)| ino == Ino::ROOT)
            && !self.upwards(directory).any(|(ino, _)| in_round.contains(&ino))
    }

    /// Returns `directory` and the directories above it.
    fn upwards(&self, directory: Ino) -> impl Iterator<Item = (Ino, &Inode)> {
        let get = move |ino: Ino| Some((ino, self.inodes.get(&ino)?));
        std::iter::successors(get(directory), move |(ino, inode)| {
            get(inode.parent.ino).filter(|_| *ino != Ino::ROOT)
        })
        .take(DEPTH_MAX + 1)
    }

    /// Returns the versioned directory above `name`, and the path from there.
    fn versioned_path(&self, name: &Parent) -> Option<(Ino, String)> {
        let (root, _) = self.upwards(name.ino).find(|(_, inode)| inode.versioning().is_some())?;
        let between = self.upwards(name.ino).take_while(|(ino, _)| *ino != root);
        Some((
            root,
            between.fold(name.name.clone(), |path, (_, inode)| {
                format!("{}/{path}", inode.parent.name)
            }),
        ))
    }
}
