//! Finds the hard links of a file whose content was replaced in place. This does no I/O.
//!
//! The trash has the old content under one name only. The entries of the other names may have the newer content, so they stay there.

use std::collections::{BTreeMap, BTreeSet};

use crate::{FsPath, Ino, TrashCause, TrashEntry};

/// A file that gets its old content back, and of which other names come back too.
#[derive(Debug)]
pub(super) struct Rewritten {
    pub(super) file: Ino,
    /// The name under which the trash has the old content.
    pub(super) path: FsPath,
    /// Whether the file has lost that name to the trash. If it was renamed instead, its later name is no hard link.
    pub(super) has_lost_path: bool,
    pub(super) others: Vec<FsPath>,
}

/// Returns the file that `entry` stands for, and the generation of its content. The file itself has the last one.
fn content_of(entry: &TrashEntry) -> (Ino, u32) {
    let original = entry.origin.as_ref().and_then(|origin| origin.original);
    original.map_or((entry.id.ino, u32::MAX), |original| (original.ino, original.generation))
}

fn is_content(entry: &TrashEntry) -> bool {
    let cause = entry.origin.as_ref().map(|origin| origin.cause);
    matches!(cause, Some(TrashCause::Truncated | TrashCause::Overwritten))
}

fn is_record(entry: &TrashEntry) -> bool {
    let cause = entry.origin.as_ref().map(|origin| origin.cause);
    matches!(cause, Some(TrashCause::Changed | TrashCause::Renamed))
}

/// Returns the names that files have lost in `removals`.
pub(super) fn lost_names<T>(removals: &[(TrashEntry, T)]) -> BTreeSet<(Ino, FsPath)> {
    let entries = removals.iter().map(|(entry, _)| entry);
    let lost = entries.filter(|entry| !is_content(entry) && !is_record(entry));
    lost.map(|entry| (content_of(entry).0, entry.path.clone())).collect()
}

/// Returns the rewritten files among the `chosen` entries.
pub(super) fn find<T>(chosen: &BTreeMap<FsPath, (TrashEntry, T)>, lost: &BTreeSet<(Ino, FsPath)>) -> Vec<Rewritten> {
    let mut files = BTreeMap::<Ino, Vec<&TrashEntry>>::new();
    for (entry, _) in chosen.values() {
        if entry.entry.is_file() && !is_record(entry) {
            files.entry(content_of(entry).0).or_default().push(entry);
        }
    }
    let mut found = Vec::new();
    for (file, mut entries) in files {
        // A name that has left with an even older content keeps that.
        entries.sort_by_key(|entry| (content_of(entry).1, !is_content(entry)));
        let mut rest = entries.into_iter().skip_while(|entry| !is_content(entry));
        let Some(first) = rest.next() else { continue };
        let others = Vec::from_iter(rest.map(|entry| entry.path.clone()));
        if !others.is_empty() {
            found.push(Rewritten {
                file,
                path: first.path.clone(),
                has_lost_path: lost.contains(&(file, first.path.clone())),
                others,
            });
        }
    }
    found
}
