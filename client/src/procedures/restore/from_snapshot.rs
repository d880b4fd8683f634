//! Compares a snapshot with the present. The masters name the entries that have changed, so unchanged directories are never read.

use std::collections::BTreeMap;

use gabion_protocol::limits::{LIST_PAGE_MAX, SNAPSHOT_DIRECTORY};
use gabion_protocol::messages::master::MetadataRead;

use super::comparison::{Comparison, Old, Origin, Pair, above, all, filter, known, rebase};
use crate::procedures::snapshot::diff_page;
use crate::procedures::tree::place::remote_below;
use crate::{Entry, Error, ErrorCode, FsPath, Ino, Metadata, snapshot_path};

/// The most entries of a renamed directory that are copied. A larger one is renamed back.
const COPIED_ENTRIES_MAX: u64 = 1000;

/// A directory whose entries are still to be compared.
struct Pending {
    stored: FsPath,
    target: FsPath,
    /// The path that it has now, if it exists.
    present: Option<FsPath>,
}

impl Comparison<'_> {
    pub(super) async fn with_snapshot(&mut self, path: &FsPath, name: &str) -> Result<(), Error> {
        let mut names = Vec::from_iter(path.names());
        if let Some(at) = names.iter().position(|name| *name == SNAPSHOT_DIRECTORY) {
            names.drain(at..names.len().min(at + 2));
        }
        self.aim(self.resolve(&remote_below(&FsPath::root(), &names.join("/"))?).await?)
            .await?;
        let (stored, found) = match path.is_in_snapshot() {
            true => (
                path.clone(),
                self.client.at(Ino::ROOT).no_symlinks().stat(path, filter()).await?,
            ),
            false => self.find_in_snapshot(path, name).await?,
        };
        let (target, mut pending) = (self.target.clone(), Vec::new());
        let present = self.stat(&target).await?;
        if !self.is_in_place()
            && present
                .as_ref()
                .is_some_and(|present| present.entry.is_directory() != found.entry.is_directory())
        {
            let message = format!("cannot restore {path}@{name} to {target}: only one of them is a directory");
            return Err(Error::refused(
                ErrorCode::Exists,
                message,
                "choose a path that does not exist",
            ));
        }
        if self.is_in_place() {
            // The directories above the snapshot's own are not a part of it.
            for (path, stored) in above(&target).zip(above(&stored)) {
                let is_inside = stored
                    .parent_and_name()
                    .is_some_and(|(above, _)| above.is_in_snapshot());
                if let (true, Some(Some(found))) = (is_inside, known(self.stat(&stored).await)?) {
                    let old = Some(Old::new(found, Origin::Stored(stored)).into_parent());
                    let present = self.stat(&path).await?;
                    self.pairs.insert(path, Pair::new(old, present));
                }
            }
        }
        let old = Some(Old::new(found, Origin::Stored(stored)));
        self.insert((target.clone(), target), Pair::new(old, present), &mut pending);
        self.add_above_target().await?;
        // A missing directory waits until the existing ones are compared, because it may only have been renamed.
        let mut newer = BTreeMap::<Ino, (FsPath, FsPath)>::new();
        while !pending.is_empty() {
            let (mut next, mut missing): (Vec<_>, Vec<_>) = pending.into_iter().partition(|one| one.present.is_some());
            if next.is_empty() {
                next = std::mem::take(&mut missing);
                next.iter_mut()
                    .for_each(|directory| self.find_renamed(directory, &mut newer));
            }
            pending = missing;
            let pages = all(Vec::from_iter(next.iter().map(|directory| self.changes_in(directory)))).await?;
            for (directory, pairs) in next.iter().zip(pages) {
                for (name, pair) in pairs {
                    let present = directory.present.as_ref().unwrap_or(&directory.target);
                    let paths = (directory.target.join(&name)?, present.join(&name)?);
                    if let (None, Some(found)) = (&pair.old, &pair.present) {
                        newer.insert(found.entry.ino, paths.clone());
                    }
                    self.insert(paths, pair, &mut pending);
                }
            }
        }
        self.add_archives().await
    }

    /// Returns the path and the entry of the source in the nearest snapshot `name` that has it, and that the key may read.
    async fn find_in_snapshot(&self, named: &FsPath, name: &str) -> Result<(FsPath, Metadata), Error> {
        let source = &self.source;
        let mut snapshots = self.client.snapshots(None).await?;
        snapshots.retain(|info| info.name == name && info.directory.holds(source));
        snapshots.sort_by_key(|info| std::cmp::Reverse(info.directory.as_str().len()));
        for info in snapshots {
            let stored = rebase(source, &info.directory, &snapshot_path(&info.directory, name)?)?;
            if let Some(Some(found)) = known(self.stat(&stored).await)? {
                return Ok((stored, found));
            }
        }
        let why = match self.stat(source).await? {
            Some(_) => format!("{named} has no snapshot named {name}"),
            None => format!("{named} does not exist, and is in no snapshot named {name}"),
        };
        let message = format!("cannot restore {named}@{name}: {why}");
        Err(Error::refused(
            ErrorCode::NotFound,
            message,
            "list the snapshots with `gabion snapshot list`",
        ))
    }

    /// Adds a pair whose present entry, if any, is at `path`.
    fn insert(&mut self, (target, path): (FsPath, FsPath), pair: Pair, pending: &mut Vec<Pending>) {
        if let Some(Old {
            found,
            origin: Origin::Stored(stored),
            ..
        }) = &pair.old
            && found.entry.is_directory()
        {
            let present = pair
                .present
                .as_ref()
                .filter(|present| present.entry.is_directory())
                .map(|_| path);
            let (stored, target) = (stored.clone(), target.clone());
            pending.push(Pending {
                stored,
                target,
                present,
            });
        }
        self.pairs.insert(target, pair);
    }

    /// Plans to rename the missing `directory` back, if it is among the `newer` entries that would be removed.
    fn find_renamed(&mut self, directory: &mut Pending, newer: &mut BTreeMap<Ino, (FsPath, FsPath)>) {
        let target = &directory.target;
        let has_parent = above(target).next().is_none_or(|above| {
            let present = self.pairs.get(&above).and_then(|pair| pair.present.as_ref());
            present.is_some_and(|present| present.entry.is_directory())
        });
        // A rename in a versioned directory would give each file a version anyway.
        if self.options.delete
            && self.client.is_upgraded()
            && has_parent
            && let Some(Pair {
                old: Some(old),
                present: None,
                ..
            }) = self.pairs.get(target)
            && old.found.entry.children > COPIED_ENTRIES_MAX
            // Its newer files must not leave a closed directory.
            && old.found.past.as_ref().is_none_or(|past| past.now.is_empty())
            && let Some((from, present)) = newer.remove(&old.found.entry.ino)
            && self.versioning_above(&from).or_else(|| self.versioning_above(target)).is_none()
            && let Some(moved) = self.pairs.remove(&from)
        {
            self.pairs.entry(target.clone()).or_default().present = moved.present;
            self.moves.push((from, target.clone()));
            directory.present = Some(present);
        }
    }

    /// Returns the entries of a directory that may differ, or that may have differences below them.
    async fn changes_in(&self, Pending { stored, present, .. }: &Pending) -> Result<Vec<(String, Pair)>, Error> {
        let old =
            |found: Metadata| Ok::<_, Error>(Old::new(found.clone(), Origin::Stored(stored.join(&found.entry.name)?)));
        let mut pairs = Vec::new();
        let Some(present) = present else {
            let page = |after| MetadataRead::List {
                after,
                limit: LIST_PAGE_MAX as u32,
            };
            for found in self.list((Ino::ROOT, stored), page).await? {
                pairs.push((found.entry.name.clone(), Pair::new(Some(old(found)?), None)));
            }
            return Ok(pairs);
        };
        let mut after = None;
        loop {
            let page = diff_page(&self.client, (stored.clone(), present.clone()), after).await?;
            let sides = page
                .entries
                .iter()
                .flat_map(|(old, new)| [self.describe(stored, old), self.describe(present, new)]);
            let mut sides = all(Vec::from_iter(sides)).await?.into_iter();
            while let (Some(then), Some(present)) = (sides.next(), sides.next()) {
                if let Some(name) = then.as_ref().or(present.as_ref()).map(|found| found.entry.name.clone()) {
                    pairs.push((name, Pair::new(then.map(old).transpose()?, present)));
                }
            }
            after = page.next;
            if after.is_none() {
                return Ok(pairs);
            }
        }
    }

    async fn describe(&self, directory: &FsPath, entry: &Option<Entry>) -> Result<Option<Metadata>, Error> {
        match entry {
            Some(entry) => self.stat(&directory.join(&entry.name)?).await,
            None => Ok(None),
        }
    }
}
