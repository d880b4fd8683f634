//! Finds the names that may differ between two states of a directory, or between two directories.

use std::collections::BTreeMap;

use gabion_protocol::ids::Ino;
use gabion_protocol::limits::LIST_PAGE_MAX;

use super::read::{get, require, scan_some};
use super::{pins, tracking};
use crate::store::key::{self, AttributesKey, Dentry, DentryKey, InodeKey, Key, Revision, TotalKey, Versioned};
use crate::store::rows::{Rows, RowsError};

/// About the most entries of each directory that are read for one page, including those that its revision does not see.
const ROWS_MAX: usize = 4 * LIST_PAGE_MAX;

/// A directory as of a pinned revision, or the live one.
type Directory = (Ino, Option<Revision>);

/// A page of names.
pub(crate) struct DifferingNames {
    /// Each name with its older and its newer entry, in name order.
    pub(crate) names: Vec<(String, Option<Dentry>, Option<Dentry>)>,
    /// The name after which the next page begins, or `None` if this is the last one.
    pub(crate) next: Option<String>,
}

/// Returns at most `limit` names after `after` that lead to different inodes, to an inode that has changed, or to a directory
/// that may have changes below it.
pub(crate) fn page(
    rows: &dyn Rows,
    older: Directory,
    newer: Directory,
    after: Option<&str>,
    limit: usize,
) -> Result<DifferingNames, RowsError> {
    let [old_at, new_at] = [older.1, newer.1].map(|at| at.unwrap_or(Revision::MAX));
    let revisions = (old_at.min(new_at), old_at.max(new_at));
    let is_tracked = pins::summary(rows)?.is_some_and(|summary| summary.tracked_since <= revisions.0);
    let recorded = (is_tracked && older.0 == newer.0).then(|| from_journal(rows, older, newer, after));
    let mut page = match recorded.transpose()?.flatten() {
        Some(page) => page,
        None => from_entries(rows, older, newer, after)?,
    };
    let attributes = |ino: Ino, at: Option<Revision>| get(rows, &AttributesKey(ino), at);
    for (name, old, new) in std::mem::take(&mut page.names) {
        let differs = match (old, new) {
            (Some(old), Some(new)) if old.ino == new.ino => {
                old.directory && (!is_tracked || has_changed(rows, &TotalKey(old.ino), revisions)?)
                    || has_changed(rows, &InodeKey(old.ino), revisions)?
                    // At feature level 1, attributes changed without their inode.
                    || !is_tracked && attributes(old.ino, older.1)? != attributes(old.ino, newer.1)?
            }
            _ => old.or(new).is_some(),
        };
        if differs {
            page.names.push((name.clone(), old, new));
        }
        if page.names.len() >= limit {
            page.next = Some(name);
            break;
        }
    }
    Ok(page)
}

/// Returns whether a row that exists at both revisions was written between them.
fn has_changed<K: Key<Value: Versioned>>(
    rows: &dyn Rows,
    row: &K,
    (first, last): (Revision, Revision),
) -> Result<bool, RowsError> {
    Ok(require(rows, row, Some(last))?.since() > first)
}

/// Returns the names that the directory has recorded between its two states, or `None` if it has not kept them all.
fn from_journal(
    rows: &dyn Rows,
    older: Directory,
    newer: Directory,
    after: Option<&str>,
) -> Result<Option<DifferingNames>, RowsError> {
    let count = |(directory, at): Directory| require(rows, &TotalKey(directory), at).map(|total| total.changes.all);
    let (old, new) = (count(older)?, count(newer)?);
    let Some(recorded) = tracking::names(rows, older.0, old.min(new)..old.max(new))? else {
        return Ok(None);
    };
    let mut names = Vec::new();
    for name in recorded.into_iter().filter(|name| Some(name.as_str()) > after) {
        let row = DentryKey::new(older.0, &name);
        names.push((name, get(rows, &row, older.1)?, get(rows, &row, newer.1)?));
    }
    Ok(Some(DifferingNames { names, next: None }))
}

/// Returns the next names of both directories, whether they differ or not.
pub(crate) fn from_entries(
    rows: &dyn Rows,
    older: Directory,
    newer: Directory,
    after: Option<&str>,
) -> Result<DifferingNames, RowsError> {
    let (mut both, mut ends) = (BTreeMap::<String, [Option<Dentry>; 2]>::new(), Vec::new());
    for (side, (directory, at)) in [older, newer].into_iter().enumerate() {
        let (from, to) = DentryKey::range_after(directory, after.unwrap_or_default());
        let page = scan_some::<DentryKey>(rows, &from, &to, LIST_PAGE_MAX, at, &mut { ROWS_MAX })?;
        for (row, dentry) in page.found {
            both.entry(row.name).or_default()[side] = Some(dentry);
        }
        if let Some(last) = page.last {
            ends.push(key::decode::<DentryKey>(&last)?.name);
        }
    }
    // Beyond the earlier end, only one side has been read.
    let next = ends.into_iter().min();
    let known = both
        .into_iter()
        .take_while(|(name, _)| next.as_ref().is_none_or(|next| name <= next));
    let names = known.map(|(name, [old, new])| (name, old, new)).collect();
    Ok(DifferingNames { names, next })
}
