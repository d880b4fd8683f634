//! Lists the files that lack a chunk, by their paths: live files, those in the trash, and those that only a snapshot shows.
//!
//! No index leads from a chunk to its files, so this walks over all extents, and then over the old values that snapshots keep.

use gabion_protocol::ids::{ChunkId, Ino, ServerId};
use gabion_protocol::limits::{DEPTH_MAX, MESSAGE_BYTES_MAX};
use gabion_protocol::messages::master::MissingFile;

use crate::erasure::stripes;
use crate::key::{
    self, ChunkKey, Extent, ExtentKey, HistoryKey, Inode, InodeKey, Key as _, OldValue, Parent, ReplicaState, Revision,
    SnapshotKey, TrashKey, Value as _,
};
use crate::replication::chunk_lookup;
use crate::rows::{Row, Rows, RowsError};
use crate::{history, lookup};

/// Rows that one page reads.
const PAGE_ROWS: usize = 8192;
/// A page ends when its paths have this many bytes, so that it fits into a message.
const PAGE_BYTES: usize = MESSAGE_BYTES_MAX / 2;

/// A page of files, and the key after which the next one begins.
type Page = (Vec<MissingFile>, Option<Vec<u8>>);

/// Returns a page of the files with a chunk that has no intact replica on a server for which `answers` is true. The page begins
/// after the key `after`.
///
/// # Errors
/// [`RowsError`] if the store fails or a row is damaged.
pub fn missing_files(rows: &dyn Rows, answers: &dyn Fn(ServerId) -> bool, after: &[u8]) -> Result<Page, RowsError> {
    let extents_end = key::prefix_end(ExtentKey::ALL);
    let is_history = after >= &extents_end[..];
    let prefix = if is_history { HistoryKey::ALL } else { ExtentKey::ALL };
    let from = [after, &[0]].concat().max(prefix.to_vec());
    let page = rows.scan(&from, &key::prefix_end(prefix), PAGE_ROWS)?;
    let (mut files, mut bytes) = (Vec::<MissingFile>::new(), 0);
    for (count, row) in (1..).zip(&page) {
        if let Some(found) = missing_part(rows, answers, row)? {
            match files.last_mut() {
                Some(last) if (&last.path, last.is_in_trash) == (&found.path, found.is_in_trash) => {
                    last.missing_bytes += found.missing_bytes;
                }
                _ => {
                    bytes += found.path.len() + size_of::<MissingFile>();
                    files.push(found);
                }
            }
        }
        if bytes >= PAGE_BYTES || count == PAGE_ROWS {
            return Ok((files, Some(row.0.clone())));
        }
    }
    Ok((files, (!is_history).then_some(extents_end)))
}

/// Returns the file to which `row` belongs, if the row is an extent, live or old, whose chunk is missing.
fn missing_part(
    rows: &dyn Rows,
    answers: &dyn Fn(ServerId) -> bool,
    (row_key, value): &Row,
) -> Result<Option<MissingFile>, RowsError> {
    let damaged = |why| key::corrupt(row_key, why);
    let (extent_key, extent, valid) = match HistoryKey::decode(row_key) {
        None => (key::decode(row_key)?, Extent::decode(value).map_err(damaged)?, None),
        Some(HistoryKey { key, until }) => {
            let Some(extent_key) = ExtentKey::decode(&key) else {
                return Ok(None);
            };
            let old = OldValue::decode(value).map_err(damaged)?;
            (
                extent_key,
                Extent::decode(&old.value).map_err(damaged)?,
                Some(old.since..until),
            )
        }
    };
    if is_readable(rows, answers, extent.chunk)? {
        return Ok(None);
    }
    let live = match valid {
        None => live_path(rows, extent_key.ino)?,
        Some(_) => None,
    };
    // A file that was removed keeps its live extents for a while, and a snapshot may show those.
    let valid = valid.unwrap_or(extent.since..Revision(u64::MAX));
    let found = match live {
        Some(live) => Some(live),
        None => snapshot_path(rows, extent_key.ino, valid)?.map(|path| (path, false)),
    };
    Ok(found.map(|(path, is_in_trash)| MissingFile {
        path,
        is_in_trash,
        missing_bytes: extent.length,
    }))
}

/// Returns whether a server that answers has a replica of `chunk` that it has not reported as damaged or absent, or whether
/// such servers have enough shards of it.
fn is_readable(rows: &dyn Rows, answers: &dyn Fn(ServerId) -> bool, chunk: ChunkId) -> Result<bool, RowsError> {
    let row = key::require(rows, &ChunkKey(chunk))?;
    for replica in row.replicas_in(ReplicaState::Live) {
        if answers(replica.server) && !chunk_lookup::is_damaged(rows, replica.server, (chunk, replica.number))? {
            return Ok(true);
        }
    }
    stripes::is_decodable(rows, (chunk, &row), answers)
}

/// Walks up from the name `from` as of the revision `at`. Returns the path below the directory `top`, if the walk reaches it.
fn path_below(rows: &dyn Rows, top: Ino, from: &Parent, at: Revision) -> Result<Option<String>, RowsError> {
    let (mut ino, mut path) = (from.ino, format!("/{}", from.name));
    for _ in 0..=DEPTH_MAX {
        if ino == top {
            return Ok(Some(path));
        }
        match history::get(rows, &InodeKey(ino), Some(at))? {
            Some(inode) if ino != Ino::ROOT && inode.has_name() => {
                (ino, path) = (inode.parent.ino, format!("/{}{path}", inode.parent.name));
            }
            Some(_) | None => break,
        }
    }
    Ok(None)
}

/// Returns a path of a file, and whether that is its former path because it is in the trash. Uploads and files that were
/// removed permanently have none.
fn live_path(rows: &dyn Rows, ino: Ino) -> Result<Option<(String, bool)>, RowsError> {
    let found = match lookup::inode_by_number(rows, ino)?.filter(Inode::has_name) {
        Some(inode) => lookup::climb(rows, inode.parent)?,
        None => (ino, String::new()),
    };
    Ok(match found {
        (Ino::ROOT, path) => Some((path, false)),
        (top, below) => key::get(rows, &TrashKey(top))?.map(|trash| (format!("{}{below}", trash.path), true)),
    })
}

/// Returns the path of a file in the first snapshot that shows it at one of the revisions `valid`.
fn snapshot_path(rows: &dyn Rows, ino: Ino, valid: std::ops::Range<Revision>) -> Result<Option<String>, RowsError> {
    for (SnapshotKey { root, name }, snapshot) in key::scan_prefix::<SnapshotKey>(rows, SnapshotKey::ALL, usize::MAX)? {
        if !valid.contains(&snapshot.moment) {
            continue;
        }
        let inode = history::get(rows, &InodeKey(ino), Some(snapshot.moment))?;
        for from in inode.iter().flat_map(Inode::names) {
            if let Some(below) = path_below(rows, root, from, snapshot.moment)? {
                let directory = lookup::path_of(rows, root)?.unwrap_or_default();
                return Ok(Some(format!(
                    "{}/.snapshot/{name}{below}",
                    directory.trim_end_matches('/')
                )));
            }
        }
    }
    Ok(None)
}
