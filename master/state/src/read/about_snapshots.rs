//! Queries about snapshots, schedules, and the differences between two directories.

use gabion_protocol::access::Reach;
use gabion_protocol::ids::Ino;
use gabion_protocol::limits::LIST_PAGE_MAX;
use gabion_protocol::messages::encode;
use gabion_protocol::messages::master::{DiffPage, ScheduleInfo, SnapshotAfter, SnapshotDetails, SnapshotPage};
use gabion_protocol::path::FsPath;

use crate::access::past;
use crate::access::paths::{self, Need};
use crate::history::{self, lookup};
use crate::namespace::names;
use crate::namespace::snapshots::{Place, ResolvedEntry, info, resolve};
use crate::namespace::symlinks::{self, FinalSymlink};
use crate::store::key::{self, Deadline, Dentry, Key, Now, ScheduleKey, SnapshotKey};
use crate::store::reply::Refusal;
use crate::store::rows::{Rows, RowsError};
use crate::store::tx::ApplyError as ReadError;

/// State time lags behind, and a lock has a margin for that. A date is shown unchanged unless an outage has delayed it by more than this.
const LAG_MS: u64 = 60_000;

/// Returns at most `limit` snapshots after `after`, of the directory `of` or of all directories that the key may read.
///
/// # Errors
/// As [`super::stat`] for `of`.
pub fn snapshots(
    rows: &dyn Rows,
    of: Option<&FsPath>,
    after: Option<&SnapshotAfter>,
    limit: u32,
) -> Result<SnapshotPage, ReadError> {
    let limit = super::page_limit(limit, LIST_PAGE_MAX);
    let (snapshots, more) = page(rows, of, after.map(row_of), limit, |row, snapshot, _| {
        info(rows, row, snapshot)
    })?;
    Ok(SnapshotPage { snapshots, more })
}

/// Returns a page of snapshots with their dates as of `wall_ms`, and whether more follow.
///
/// # Errors
/// As [`snapshots`].
pub fn details(
    rows: &dyn Rows,
    of: Option<&FsPath>,
    after: Option<&SnapshotAfter>,
    wall_ms: i64,
) -> Result<(Vec<SnapshotDetails>, bool), ReadError> {
    let now = Now {
        wall_ms,
        state: lookup::now(rows)?,
    };
    let date = |deadline: Deadline| {
        let expected = wall_ms.saturating_add_unsigned(deadline.remaining_ms(now));
        let is_delayed = !deadline.has_passed(now) && expected.abs_diff(deadline.wall_ms) > LAG_MS;
        if is_delayed { expected } else { deadline.wall_ms }
    };
    page(rows, of, after.map(row_of), LIST_PAGE_MAX, |row, snapshot, _| {
        let locked_until_ms = snapshot.deadlines.lock.filter(|lock| !lock.has_passed(now)).map(date);
        Ok(SnapshotDetails {
            info: info(rows, row, snapshot)?,
            expires_ms: snapshot
                .deadlines
                .expiry
                .and_then(|expiry| locked_until_ms.max(Some(date(expiry)))),
            locked_until_ms,
        })
    })
}

/// Returns a page of schedules, and whether more follow.
///
/// # Errors
/// As [`snapshots`].
pub fn schedules(
    rows: &dyn Rows,
    of: Option<&FsPath>,
    after: Option<Ino>,
) -> Result<(Vec<ScheduleInfo>, bool), ReadError> {
    page(
        rows,
        of,
        after.map(ScheduleKey),
        LIST_PAGE_MAX,
        |row, schedule, directory| {
            Ok(ScheduleInfo {
                directory: directory.clone(),
                root: row.0,
                rules: schedule
                    .rules
                    .iter()
                    .map(|(rule, next)| (*rule, next.wall_ms))
                    .collect(),
            })
        },
    )
}

fn row_of(after: &SnapshotAfter) -> SnapshotKey {
    let (root, name) = (after.root, after.name.clone());
    SnapshotKey { root, name }
}

/// Describes at most `limit` rows that belong to directories which the key may read, or which lie above one whose history it may
/// read. Also returns whether more follow.
fn page<K: Key<First = Ino>, T>(
    rows: &dyn Rows,
    of: Option<&FsPath>,
    mut after: Option<K>,
    limit: usize,
    describe: impl Fn(&K, K::Value, &FsPath) -> Result<T, RowsError>,
) -> Result<(Vec<T>, bool), ReadError> {
    let prefix = match of {
        Some(path) => K::prefix(names::find(rows, &symlinks::walk(rows, path, FinalSymlink::Follow)?.path)?.ino),
        None => K::ALL.to_vec(),
    };
    let (mut found, mut directory, mut path) = (Vec::new(), None, None);
    loop {
        let scanned = key::scan_after(rows, &prefix, after.as_ref(), LIST_PAGE_MAX)?;
        if scanned.is_empty() {
            return Ok((found, false));
        }
        for (row, value) in scanned {
            if let Some(ino) = history::inode_of(&row.row_key()).filter(|ino| Some(*ino) != directory) {
                let live = lookup::parsed_path_of(rows, ino)?;
                let is_visible = |path: &FsPath| {
                    paths::allows(rows, Need::READ, path) || past::reach_of_present(rows, path) == Reach::Ancestor
                };
                (directory, path) = (Some(ino), live.filter(is_visible));
            }
            match &path {
                Some(_) if found.len() == limit => return Ok((found, true)),
                Some(path) => found.push(describe(&row, value, path)?),
                None => {}
            }
            after = Some(row);
        }
    }
}

/// Compares the entries after `after` of two directories. The page ends once it has `bytes_max` encoded bytes.
///
/// # Errors
/// As [`super::stat`] for either path.
pub fn diff(
    rows: &dyn Rows,
    older: &FsPath,
    newer: &FsPath,
    after: Option<&str>,
    bytes_max: usize,
) -> Result<DiffPage, ReadError> {
    let directory = |path: &FsPath| match resolve(rows, path, FinalSymlink::Follow)? {
        ResolvedEntry::Entry(place) if place.inode.is_directory() => Ok(place),
        _ => Err(ReadError::from(Refusal::NotDirectory { path: path.clone() })),
    };
    let (older, newer) = (directory(older)?, directory(newer)?);
    let found = history::diff::page(rows, (older.ino, older.at), (newer.ino, newer.at), after, LIST_PAGE_MAX)?;
    let (mut entries, mut next, mut bytes) = (Vec::new(), found.next, 0);
    for (name, old, new) in found.names {
        if older.inode.hides(&name) || newer.inode.hides(&name) {
            continue;
        }
        let entry = |dentry: Option<Dentry>, at| {
            dentry
                .map(|dentry| Place::read(rows, dentry.ino, at)?.entry(rows, &name))
                .transpose()
        };
        let pair = (entry(old, older.at)?, entry(new, newer.at)?);
        bytes += encode(&pair).len();
        entries.push(pair);
        if bytes >= bytes_max {
            next = Some(name);
            break;
        }
    }
    Ok(DiffPage { entries, next })
}
