//! Finds and lists versions.
//!
//! A listing merges a page of the current files with a page of the archive. Both come from the same rows, so a version that moves
//! between the two is neither missed nor repeated.

use std::collections::BTreeMap;

use gabion_protocol::limits::LIST_PAGE_MAX;
use gabion_protocol::messages::master::{
    AttributeFilter, Computed, KeyPage, KeyQuery, ListedKey, ListedVersion, Metadata, VersionId, VersionPage,
    VersionState, split_version_position, version_position,
};
use gabion_protocol::path::FsPath;

use super::key_listing::{self, Budget};
use super::{ReadError, metadata, page_limit};
use crate::access::past;
use crate::access::paths::{self, Need};
use crate::history::lookup;
use crate::history::slot::{self, Found, Slot};
use crate::namespace::symlinks::{self, FinalSymlink};
use crate::store::key::{self, InodeKey};
use crate::store::reply::{Refusal, VersionRefusal};
use crate::store::rows::{Rows, RowsError};

/// Returns the version `id` at `path`, or the newest one, with the path at which it is stored.
///
/// # Errors
/// [`VersionRefusal::NoSuchVersion`]. An old version needs the right to read its history or the whole versioned directory.
pub fn find(
    rows: &dyn Rows,
    path: &FsPath,
    id: Option<VersionId>,
    filter: &AttributeFilter,
) -> Result<(FsPath, Metadata), ReadError> {
    // An old version keeps its path when a symlink takes the place of its directory.
    let is_literal = id.is_some()
        && paths::allows(rows, Need::READ, path)
        && slot::find(rows, path, id)?.is_some_and(|found| found.version.is_old);
    let mut path = match is_literal {
        true => path.clone(),
        false => symlinks::walk(rows, path, FinalSymlink::Keep)?.path,
    };
    let found = slot::find(rows, &path, id)?.filter(|found| is_shown(found, filter));
    let found = found.ok_or(VersionRefusal::NoSuchVersion)?;
    if let Some(slot) = Slot::of(rows, &path)?.filter(|_| found.version.is_old) {
        past::require_old_versions(rows, &slot)?;
        path = slot.path_of(&found.version)?;
    }
    let described = metadata::stat(rows, gabion_protocol::Ino::ROOT, &path, &filter.clone().and_versions())?;
    Ok((path, numbered(rows, described, &found)?))
}

fn is_shown(found: &Found, filter: &AttributeFilter) -> bool {
    !found.is_hidden || filter.wants(Computed::Symlinks)
}

/// Adds the version of `found` to its metadata if it is a symlink or special file, which may have none stored.
fn numbered(rows: &dyn Rows, mut described: Metadata, found: &Found) -> Result<Metadata, RowsError> {
    if found.is_hidden {
        let info = found.version.info(lookup::now(rows)?);
        described.versions = Some(Box::new(VersionState::File(info)));
    }
    Ok(described)
}

/// Gives the `listed` key of `directory` its version if it is a symlink or special file without a stored one. Returns `None` if
/// it is not a version.
fn as_version(rows: &dyn Rows, directory: &FsPath, mut listed: ListedKey) -> Result<Option<ListedKey>, RowsError> {
    let lacks_version = match &listed.metadata {
        // The entry of a special file is that of an empty one.
        Some(Metadata {
            entry, versions: None, ..
        }) if entry.length == 0 || !entry.is_file() => {
            key::require(rows, &InodeKey(entry.ino))?.is_symlink_or_special()
        }
        Some(_) | None => false,
    };
    let Some(described) = listed.metadata.take_if(|_| lacks_version) else {
        return Ok(Some(listed));
    };
    let path = FsPath::parse(&format!("{}/{}", directory.as_str().trim_end_matches('/'), listed.key));
    let found = path.map_or(Ok(None), |path| slot::find(rows, &path, None))?;
    let Some(found) = found.filter(|found| !found.version.is_old) else {
        return Ok(None);
    };
    listed.metadata = Some(numbered(rows, described, &found)?);
    Ok(Some(listed))
}

/// Returns a page of the versions below the directory at `path`. It may be short or empty although more follow.
///
/// # Errors
/// As [`key_listing::list`]. The key must be allowed to read the history of `path` or the whole versioned directory.
pub fn list(rows: &dyn Rows, path: &FsPath, query: &KeyQuery, budget: Budget) -> Result<VersionPage, ReadError> {
    let path = &symlinks::walk(rows, path, FinalSymlink::Follow)?.path;
    let slot = Slot::of_directory(rows, path)?;
    if path.is_in_snapshot() || slot.as_ref().is_some_and(Slot::is_in_archive) {
        return Err(VersionRefusal::NotVersioned.into());
    }
    let query = &KeyQuery {
        attributes: query.attributes.clone().and_versions(),
        ..query.clone()
    };
    let budget = Budget {
        bytes: budget.bytes / 2,
        ..budget
    };
    let mut archive = None;
    if let Some(slot) = slot {
        past::require_old_versions(rows, &slot)?;
        archive = slot.archive_directory(rows)?;
    }
    let old = archive.map(|archive| key_listing::list_archive(rows, archive, query, budget));
    let old = old.transpose()?.unwrap_or_default();
    let current = match key_listing::list(rows, path, query, budget) {
        // The directory may have been removed together with its files.
        Err(ReadError::Refused(Refusal::NotFound { .. } | Refusal::NotDirectory { .. })) if archive.is_some() => {
            KeyPage::default()
        }
        listed => listed?,
    };

    // The two pages are complete only up to the earlier of their ends.
    let old_end = old.next.map(|last| {
        if last.ends_with('/') {
            version_position(&last, 0)
        } else {
            last
        }
    });
    let mut next = current
        .next
        .map(|key| version_position(&key, 0))
        .into_iter()
        .chain(old_end)
        .min();
    let resumed = resume(rows, path, query)?;
    let mut merged = BTreeMap::new();
    let old_keys = old.keys.into_iter().map(without_number);
    for listed in old_keys.chain(current.keys).chain(resumed.current) {
        let Some(ListedKey { key, metadata }) = as_version(rows, path, listed)? else {
            continue;
        };
        let version = ListedVersion {
            key,
            metadata,
            is_latest: false,
        };
        let position = version.position();
        if version.key.starts_with(&query.prefix) && next.as_ref().is_none_or(|end| position <= *end) {
            merged.insert(position, version);
        }
    }
    let mut versions: Vec<_> = merged.into_values().collect();
    if key::cut(&mut versions, page_limit(query.limit, LIST_PAGE_MAX)) {
        next = versions.last().map(ListedVersion::position);
    }
    let mut previous = resumed.passed_latest;
    for ListedVersion { key, is_latest, .. } in &mut versions {
        *is_latest = previous.replace(key.as_str()) != Some(key.as_str());
    }
    Ok(VersionPage { versions, next })
}

fn without_number(mut listed: ListedKey) -> ListedKey {
    if let Some((key, _)) = split_version_position(&listed.key) {
        listed.key.truncate(key.len());
    }
    listed
}

/// The state of the key among whose versions a listing continues.
#[derive(Default)]
struct Resumed<'a> {
    /// The key, if its newest version lies before this page.
    passed_latest: Option<&'a str>,
    /// Its current file, if that belongs to this page because the newer versions have been deleted.
    current: Option<ListedKey>,
}

fn resume<'a>(rows: &dyn Rows, directory: &FsPath, query: &'a KeyQuery) -> Result<Resumed<'a>, RowsError> {
    let mut resumed = Resumed::default();
    if let Some((key, after)) = query.after.as_deref().and_then(split_version_position)
        && key
            .strip_prefix(&query.prefix)
            .is_some_and(|rest| query.is_recursive || !rest.contains('/'))
        && !key.split('/').any(str::is_empty)
        && let Ok(path) = FsPath::parse(&format!("{directory}/{key}"))
        && let Some(newest) = slot::find(rows, &path, None)?
    {
        if newest.version.number >= after {
            resumed.passed_latest = Some(key);
        } else if !newest.version.is_old && is_shown(&newest, &query.attributes) {
            let metadata = Some(metadata::of_inode(rows, newest.ino, false, &query.attributes)?);
            resumed.current = Some(ListedKey {
                key: key.to_owned(),
                metadata,
            });
        }
    }
    Ok(resumed)
}
