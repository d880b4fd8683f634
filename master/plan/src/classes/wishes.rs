//! The class that a policy asks for.

use gabion_protocol::ids::{ChunkId, Ino};
use gabion_protocol::{FsPath, StorageClass, StoragePolicy};

use gabion_state::key::{self, Body, Chunk, InodeKey};
use gabion_state::policies::{self, walk::FileFacts};
use gabion_state::read;
use gabion_state::rows::{Rows, RowsError};

/// A time at which every file is in its first class. That suits compaction, which follows recent writes.
pub const INITIALLY: i64 = i64::MIN;
/// A time at which every file has reached its final class. Shards go there directly, because only files at rest are encoded.
pub const EVENTUALLY: i64 = i64::MAX;

fn class_at(policy: StoragePolicy, changed_ms: i64, wall_ms: i64) -> StorageClass {
    policy.class_at(u64::try_from(wall_ms.saturating_sub(changed_ms)).unwrap_or(0))
}

/// Returns the class for data that is being written to `path`.
///
/// # Errors
/// [`RowsError`] if the rows cannot be read.
pub fn of_path(rows: &dyn Rows, path: &FsPath) -> Result<StorageClass, RowsError> {
    // The path cannot be resolved if the upload has yet to create its directories.
    let resolved = read::place(rows, path).map_or_else(|_| path.clone(), |(resolved, _)| resolved);
    let applied = policies::nearest::<StoragePolicy>(rows, &resolved)?;
    Ok(applied.map(|(_, policy)| policy.class_at(0)).unwrap_or_default())
}

/// Returns the class for a new chunk of the file or upload `owner`, at the time `wall_ms`.
///
/// # Errors
/// [`RowsError`] if the rows cannot be read.
pub fn of_owner(rows: &dyn Rows, owner: Ino, wall_ms: i64) -> Result<StorageClass, RowsError> {
    let Some(inode) = key::get(rows, &InodeKey(owner))? else {
        return Ok(StorageClass::default());
    };
    if let Body::Upload(upload) = &inode.body {
        return of_path(rows, &upload.path);
    }
    let path = read::path_of(rows, owner)?.and_then(|path| FsPath::parse(&path).ok());
    let applied = path.map_or(Ok(None), |path| policies::nearest(rows, &path))?;
    let changed_ms = inode.changed_ms.unwrap_or(inode.modified_ms);
    Ok(applied
        .map(|(_, policy)| class_at(policy, changed_ms, wall_ms))
        .unwrap_or_default())
}

/// Calls `visit` for a chunk of `file` and for each of its shards, with the class that the file's policy asks for.
pub(super) fn for_each_part(
    rows: &dyn Rows,
    (file, wall_ms): (&FileFacts<StoragePolicy>, i64),
    (id, chunk): (ChunkId, &Chunk),
    mut visit: impl FnMut(ChunkId, &Chunk, Option<StorageClass>),
) -> Result<(), RowsError> {
    let wish = |wall_ms| {
        file.policy
            .map(|(_, policy)| class_at(policy, file.changed_ms, wall_ms))
    };
    visit(id, chunk, wish(wall_ms));
    for id in chunk.stripe().into_iter().flat_map(key::Stripe::ids) {
        if let Some(shard) = read::chunk(rows, id)? {
            visit(id, &shard, wish(EVENTUALLY));
        }
    }
    Ok(())
}
