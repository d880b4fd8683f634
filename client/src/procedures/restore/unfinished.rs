//! Lets a forced restore from the trash continue after an interruption.
//!
//! Such a restore takes entries out of the trash and puts others in, so a second run would choose differently. It therefore keeps its
//! choice in a hidden attribute of its root until it is complete. So does the restore of a directory by its number, which the trash
//! forgets in the first step.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::comparison::{Comparison, above, all, known};
use super::removals::{Removal, is_directory_copy, revision};
use super::{Removals, Restore};
use crate::{AttributeChange, AttributeFilter, ChangeOptions, Error, FsPath, Ino, TrashEntry};

/// The attribute of the root, whose value is an [`Undoing`] in JSON **[format]**.
const UNDOING: &str = "\0hidden:restore.undoing";

/// The attribute of an entry that was preferred to others, which stay in the trash **[format]**. Its value is a JSON list of the start
/// of the restore, and the revision and the number of the entry's removal. A copy of a directory has the highest revision, because
/// it displaces nothing below its path.
const PREFERRED: &str = "\0hidden:restore.preferred";

/// The removals that a restore has chosen **[format]**.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Undoing {
    request: String,
    started_ms: i64,
    /// The time of the first removal.
    pub(super) first_ms: i64,
    /// The revision of the last removal.
    last: u64,
    /// The operation of the last removal.
    operation: Option<u64>,
}

fn request_of(which: Removals) -> String {
    match which {
        Removals::Last => "last".to_owned(),
        Removals::With(ino) => format!("with {}", ino.0),
        Removals::All => "all".to_owned(),
        Removals::Since(at_ms) => format!("since {at_ms}"),
    }
}

fn operation_of(entry: &TrashEntry) -> Option<u64> {
    entry.origin.as_ref().map(|origin| origin.operation)
}

/// Returns the paths whose entries can be preferred to a later removal of `path`. What was removed after a directory above it belongs
/// to a later directory of that name.
pub(super) fn rival_paths(path: &FsPath, which: Removals) -> Vec<FsPath> {
    let directories = above(path).filter(|_| matches!(which, Removals::Since(_)));
    Vec::from_iter(directories.chain([path.clone()]))
}

impl Undoing {
    /// Describes the choice of `removals`, which are sorted from the newest on.
    pub(super) fn new(which: Removals, removals: &[Removal], started_ms: i64) -> Option<Self> {
        let (last, _) = removals.first()?;
        Some(Self {
            request: request_of(which),
            started_ms,
            first_ms: removals.iter().map(|(entry, _)| entry.removed_ms).min()?,
            last: revision(last),
            operation: operation_of(last),
        })
    }

    pub(super) fn includes(&self, which: Removals, entry: &TrashEntry) -> bool {
        let takes_any = matches!(which, Removals::All | Removals::Since(_));
        entry.removed_ms >= self.first_ms
            && revision(entry) <= self.last
            && (takes_any || operation_of(entry) == self.operation)
    }

    /// Returns the attributes for the `root`, and for the `preferred` entries.
    pub(super) fn marks<'a>(
        &self,
        root: &FsPath,
        preferred: impl Iterator<Item = &'a TrashEntry>,
    ) -> BTreeMap<FsPath, Vec<AttributeChange>> {
        let set = |name: &str, value: serde_json::Value| AttributeChange::Set {
            name: name.to_owned(),
            value: value.to_string().into_bytes(),
        };
        let mut marks = BTreeMap::from([(root.clone(), vec![set(UNDOING, serde_json::json!(self))])]);
        for entry in preferred {
            let removed = if is_directory_copy(entry) {
                u64::MAX
            } else {
                revision(entry)
            };
            let value = serde_json::json!([self.started_ms, removed, entry.id.removed]);
            marks.entry(entry.path.clone()).or_default().push(set(PREFERRED, value));
        }
        marks
    }
}

impl Comparison<'_> {
    /// Returns whether the root keeps the choice. `spends_number` says that the request may name an entry which leaves the trash first.
    pub(super) fn keeps_choice(&self, spends_number: bool) -> bool {
        (self.options.force || spends_number) && self.is_in_place() && self.client.is_upgraded()
    }

    /// Returns the value of an attribute, or nothing if it is not set.
    pub(super) async fn read_mark(&self, path: &FsPath, name: &str) -> Result<Vec<u8>, Error> {
        let filter = AttributeFilter::Named(vec![name.to_owned()]);
        let found = known(self.client.at(Ino::ROOT).no_symlinks().stat(path, filter).await)?;
        let value = found.as_ref().and_then(|found| found.attribute(name));
        Ok(value.unwrap_or_default().to_vec())
    }

    /// Returns the choice of an unfinished restore with the same request, unless its entries have expired.
    pub(super) async fn unfinished_choice(&self, which: Removals) -> Result<Option<Undoing>, Error> {
        if !self.keeps_choice(matches!(which, Removals::With(_))) {
            return Ok(None);
        }
        let found = serde_json::from_slice::<Undoing>(&self.read_mark(&self.source, UNDOING).await?).ok();
        let Some(undoing) = found.filter(|undoing| undoing.request == request_of(which)) else {
            return Ok(None);
        };
        let age_ms = u64::try_from(self.client.clocks().leader_ms.saturating_sub(undoing.started_ms)).unwrap_or(0);
        Ok((age_ms <= self.client.trash_summary().await?.keep_ms).then_some(undoing))
    }

    /// Returns those of `entries` to which the unfinished restore has preferred another one.
    pub(super) async fn passed_over(
        &self,
        undoing: &Undoing,
        which: Removals,
        entries: Vec<&TrashEntry>,
    ) -> Result<BTreeSet<Ino>, Error> {
        let paths = BTreeSet::from_iter(entries.iter().flat_map(|entry| rival_paths(&entry.path, which)));
        let values = all(Vec::from_iter(paths.iter().map(|path| self.read_mark(path, PREFERRED)))).await?;
        let mut preferred = BTreeMap::new();
        for (path, value) in paths.into_iter().zip(values) {
            if let Ok((started_ms, revision, number)) = serde_json::from_slice::<(i64, u64, u64)>(&value)
                && started_ms == undoing.started_ms
            {
                preferred.insert(path, (revision, number));
            }
        }
        let mut passed = BTreeSet::new();
        for entry in entries {
            let has_won = |path: &FsPath| match preferred.get(path) {
                Some((_, number)) if *path == entry.path => *number != entry.id.removed,
                Some((removed, _)) => *removed < revision(entry),
                None => false,
            };
            if rival_paths(&entry.path, which).iter().any(has_won) {
                passed.insert(entry.id.ino);
            }
        }
        Ok(passed)
    }
}

impl Restore {
    /// Marks the directories that exist already. The other entries get their marks from the edits that bring them back.
    pub(super) async fn mark_directories(&self) -> Result<(), Error> {
        for path in &self.marked_first {
            let mut options = ChangeOptions::default();
            options.attributes.changes.clone_from(&self.marks[path]);
            self.client.at(Ino::ROOT).no_symlinks().update(path, options).await?;
        }
        Ok(())
    }

    /// Removes the choice from the root, so that the next restore can undo this one.
    pub(super) async fn forget_choice(&self) -> Result<(), Error> {
        if self.marks.is_empty() {
            return Ok(());
        }
        let (mut options, name) = (ChangeOptions::default(), UNDOING.to_owned());
        options.attributes.changes.push(AttributeChange::Remove { name });
        let names = self.client.at(Ino::ROOT).no_symlinks();
        known(names.update(&self.target, options).await).map(drop)
    }
}
