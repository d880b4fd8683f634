//! Finds what a restore needs from the trash, because no version keeps it.

use gabion_protocol::messages::master::TrashEntry;

use crate::{Client, EntryKind, Error, ErrorCode, FsPath, TrashRef};

/// Returns the file that was at `path` at the time `at_ms`, if it has gone to the trash since. It must be newer than the version that
/// was modified at `version_ms`.
pub(super) async fn file(
    client: &Client,
    path: &FsPath,
    at_ms: i64,
    version_ms: Option<i64>,
) -> Result<Option<TrashRef>, Error> {
    let first = TrashRef::Within {
        path: path.clone(),
        at_ms: Some(at_ms),
    };
    let entry = match client.trash_entry(&first).await {
        Err(error) if error.code() == ErrorCode::NotFound => return Ok(None),
        found => found?.entry,
    };
    Ok((entry.is_file() && entry.modified_ms <= at_ms && Some(entry.modified_ms) > version_ms).then_some(first))
}

/// Returns the symlinks and the directories without data that were below `directory` at the time `at_ms`, and are in the trash now. They
/// are sorted by path, and each path appears once.
pub(super) async fn entries(client: &Client, directory: &FsPath, at_ms: i64) -> Result<Vec<TrashEntry>, Error> {
    let mut all = client.trash_below(&[directory]).await?;
    all.retain(|TrashEntry { entry, removed_ms, .. }| {
        let has_no_version = match entry.kind {
            EntryKind::File => false,
            EntryKind::Directory => entry.length == 0,
            EntryKind::Link { .. } => true,
        };
        has_no_version && *removed_ms >= at_ms && entry.modified_ms <= at_ms
    });
    all.sort_by(|one, other| (one.path.as_str(), one.id.removed).cmp(&(other.path.as_str(), other.id.removed)));
    all.dedup_by(|later, first| later.path == first.path);
    Ok(all)
}
