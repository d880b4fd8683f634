//! Lists every path of the files that lack a chunk: all hard links, in the namespace, in the trash and in each snapshot.
//!
//! No index leads from a chunk to its files, so this walks over all extents, and then over the old values that snapshots keep.

use std::collections::BTreeMap;
use std::ops::Range;

use gabion_protocol::ids::{ChunkId, Ino, ServerId};
use gabion_protocol::limits::{DEPTH_MAX, MESSAGE_BYTES_MAX};
use gabion_protocol::messages::master::MissingFile;

use crate::chunks::{chunk_lookup, stripes};
use crate::history::{self, lookup};
use crate::store::key::{
    self, ChunkKey, Extent, ExtentKey, HistoryKey, Inode, InodeKey, Key as _, OldValue, Parent, ReplicaState, Revision,
    Snapshot, SnapshotKey, TrashKey, Value as _,
};
use crate::store::rows::{Row, Rows, RowsError};

/// Extents and snapshots that one page examines.
const PAGE_ROWS: usize = 8192;
/// A page ends when its paths have this many bytes, so that it fits into a message.
const PAGE_BYTES: usize = MESSAGE_BYTES_MAX / 2;
/// Begins a cursor that points into the paths of one extent. No row's key begins with this byte.
const WITHIN_ROW: u8 = 0xff;

/// A page of files, and the cursor of the next one.
type Page = (Vec<MissingFile>, Option<Vec<u8>>);

/// Returns a page of the files with a chunk that has no intact replica on a server for which `answers` is true. A path can
/// appear on several pages, each of which counts a part of its missing bytes.
///
/// The cursor `after` is the last key that was examined. If the paths of an extent did not fit into the previous page, it is
/// `WITHIN_ROW`, the number of paths that were listed, and the extent's key.
///
/// # Errors
/// [`RowsError`] if the store fails or a row is damaged.
pub fn missing_files(rows: &dyn Rows, answers: &dyn Fn(ServerId) -> bool, after: &[u8]) -> Result<Page, RowsError> {
    let (from, listed) = match after.strip_prefix(&[WITHIN_ROW]).and_then(<[u8]>::split_first_chunk) {
        Some((listed, row_key)) => (row_key.to_vec(), u32::from_be_bytes(*listed)),
        None => ([after, &[0]].concat(), 0),
    };
    let extents_end = key::prefix_end(ExtentKey::ALL);
    let is_history = from >= extents_end;
    let prefix = if is_history { HistoryKey::ALL } else { ExtentKey::ALL };
    let page = rows.scan(from.as_slice().max(prefix), &key::prefix_end(prefix), PAGE_ROWS)?;
    let snapshots = key::scan_prefix::<SnapshotKey>(rows, SnapshotKey::ALL, usize::MAX)?;

    let (mut missing, mut bytes, mut examined) = (BTreeMap::<_, u64>::new(), 0, 0);
    let mut next = (!is_history).then_some(extents_end);
    'page: for row in &page {
        if let Some(part) = missing_part(rows, answers, row)? {
            examined += snapshots.len();
            let paths = (0..).zip(part.paths(rows, &snapshots)?);
            for (number, path) in paths.filter(|(number, _)| row.0 != from || *number >= listed) {
                if bytes >= PAGE_BYTES {
                    next = Some([&[WITHIN_ROW][..], &number.to_be_bytes(), &row.0].concat());
                    break 'page;
                }
                if !missing.contains_key(&path) {
                    bytes += path.0.len() + size_of::<MissingFile>();
                }
                *missing.entry(path).or_default() += part.length;
            }
        }
        examined += 1;
        if examined >= PAGE_ROWS {
            next = Some(row.0.clone());
            break;
        }
    }
    let file = |((path, is_in_trash), missing_bytes)| MissingFile {
        path,
        is_in_trash,
        missing_bytes,
    };
    Ok((missing.into_iter().map(file).collect(), next))
}

/// An extent whose chunk is missing.
struct MissingPart {
    ino: Ino,
    length: u64,
    /// The revisions at which the extent is part of the file. For a live extent, the range ends at [`Self::LIVE`].
    valid: Range<Revision>,
}

impl MissingPart {
    const LIVE: Revision = Revision(u64::MAX);

    /// Returns every path that leads to the extent, and whether that is a former path because the file is in the trash. Uploads
    /// have none.
    fn paths(&self, rows: &dyn Rows, snapshots: &[(SnapshotKey, Snapshot)]) -> Result<Vec<(String, bool)>, RowsError> {
        let mut paths = match self.valid.end {
            Self::LIVE => live_paths(rows, self.ino)?,
            _ => Vec::new(),
        };
        for (SnapshotKey { root, name }, snapshot) in snapshots {
            if !self.valid.contains(&snapshot.moment) {
                continue;
            }
            let inode = history::get(rows, &InodeKey(self.ino), Some(snapshot.moment))?;
            for from in inode.iter().flat_map(Inode::names) {
                if let Some(below) = path_below(rows, *root, from, snapshot.moment)? {
                    let directory = lookup::path_of(rows, *root)?.unwrap_or_default();
                    paths.push((
                        format!("{}/.snapshot/{name}{below}", directory.trim_end_matches('/')),
                        false,
                    ));
                }
            }
        }
        Ok(paths)
    }
}

/// Returns the extent in `row`, if the row is an extent, live or old, whose chunk is missing.
fn missing_part(
    rows: &dyn Rows,
    answers: &dyn Fn(ServerId) -> bool,
    (row_key, value): &Row,
) -> Result<Option<MissingPart>, RowsError> {
    let decode = |value: &[u8]| Extent::decode(value).map_err(|why| key::corrupt(row_key, why));
    let (ExtentKey { ino, .. }, extent, valid) = match HistoryKey::decode(row_key) {
        None => {
            let extent = decode(value)?;
            (key::decode(row_key)?, extent, extent.since..MissingPart::LIVE)
        }
        Some(HistoryKey { key, until }) => {
            let Some(extent_key) = ExtentKey::decode(&key) else {
                return Ok(None);
            };
            let old = OldValue::decode(value).map_err(|why| key::corrupt(row_key, why))?;
            (extent_key, decode(&old.value)?, old.since..until)
        }
    };
    let length = extent.length;
    Ok((!is_readable(rows, answers, extent.chunk)?).then_some(MissingPart { ino, length, valid }))
}

/// Returns whether a server that answers has a replica of `chunk` that it has not reported as damaged or absent, or whether
/// such servers have enough shards of it.
pub(crate) fn is_readable(
    rows: &dyn Rows,
    answers: &dyn Fn(ServerId) -> bool,
    chunk: ChunkId,
) -> Result<bool, RowsError> {
    let row = key::require(rows, &ChunkKey(chunk))?;
    for replica in row.replicas_in(ReplicaState::Live) {
        if answers(replica.server) && !chunk_lookup::is_damaged(rows, replica.server, (chunk, replica.number))? {
            return Ok(true);
        }
    }
    stripes::is_decodable(rows, (chunk, &row), answers)
}

/// Walks up from the name `from` as of the revision `at`. Returns the path below the directory `top`, if the walk reaches it.
pub(crate) fn path_below(rows: &dyn Rows, top: Ino, from: &Parent, at: Revision) -> Result<Option<String>, RowsError> {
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

/// Returns the paths of a file outside snapshots, as [`MissingPart::paths`] does.
fn live_paths(rows: &dyn Rows, ino: Ino) -> Result<Vec<(String, bool)>, RowsError> {
    let mut places = vec![(ino, String::new())];
    for name in key::get(rows, &InodeKey(ino))?.iter().flat_map(Inode::names) {
        places.push(lookup::climb(rows, name.clone())?);
    }
    let mut paths = Vec::new();
    for (top, below) in places {
        match top {
            Ino::ROOT => paths.push((below, false)),
            _ => paths.extend(key::get(rows, &TrashKey(top))?.map(|trash| (format!("{}{below}", trash.path), true))),
        }
    }
    Ok(paths)
}
