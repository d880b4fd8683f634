//! Finds the permissions that a directory had before it was removed, so that a restore can create it again.

use gabion_protocol::ids::Ino;
use gabion_protocol::messages::master::{Attributes, Entry, KeptIn, Metadata};
use gabion_protocol::path::FsPath;

use super::ReadError;
use crate::access::past;
use crate::features::versions::directories::Remembered;
use crate::history::slot::Slot;
use crate::namespace::symlinks::{self, FinalSymlink, PathEnd};
use crate::namespace::{removed_directories, trashed_trees};
use crate::store::key::{self, AttributesKey, InodeKey};
use crate::store::reply::Refusal;
use crate::store::rows::Rows;

pub use crate::migrate::empty_directories::list;

/// Returns the directory that was at `path` at the time `at_ms`. That is the first one that was removed since, or else the present one.
///
/// # Errors
/// [`Refusal::NotFound`] if that is not known; otherwise as [`super::stat`].
pub fn find(rows: &dyn Rows, path: &FsPath, kept_in: KeptIn, at_ms: i64) -> Result<Metadata, ReadError> {
    let way = symlinks::walk(rows, path, FinalSymlink::Keep)?;
    let unknown = || Err(Refusal::NotFound { path: path.clone() }.into());
    let describe = |directory| -> Result<Metadata, ReadError> {
        let mode = key::require(rows, &InodeKey(directory))?.mode;
        let attributes = key::get(rows, &AttributesKey(directory))?.unwrap_or_default();
        Ok(described(path, mode, attributes.without_s3()))
    };
    // If the path has a symlink, the rights were checked for another one.
    if way.path != *path || path.is_in_snapshot() {
        return unknown();
    }
    let present = match way.end {
        PathEnd::Entry { dentry, .. } if dentry.directory => Some(dentry.ino),
        _ => None,
    };
    match kept_in {
        KeptIn::Trash => {
            let mut trashed = trashed_trees::search(rows, path, Some(at_ms))?;
            if let Some(found) = &trashed
                && !key::require(rows, &InodeKey(found.ino))?.is_directory()
            {
                trashed = None;
            }
            let removed = removed_directories::first_since(rows, path, at_ms)?;
            match (removed, trashed) {
                (Some((revision, removed)), trashed)
                    if trashed.as_ref().is_none_or(|found| revision < found.removal.removed) =>
                {
                    return Ok(described(path, removed.mode, removed.attributes));
                }
                (_, Some(found)) => {
                    let mut former = describe(found.ino)?;
                    // Its grants return with it. One that was removed later may only have had the same path.
                    if found.removal.removed_ms == at_ms {
                        former.entry.ino = found.ino;
                    }
                    return Ok(former);
                }
                (_, None) => {}
            }
        }
        KeptIn::Versions => {
            if let Some(slot) = Slot::of(rows, path)? {
                past::require_old_versions(rows, &slot)?;
                let remembered = Remembered::at(rows, &slot)?;
                if let Some(former) = remembered.filter(|former| former.until_ms >= at_ms || present.is_none()) {
                    let (mode, attributes) = former.permissions_at(at_ms);
                    return Ok(described(path, mode, attributes));
                }
            }
        }
    }
    present.map_or_else(unknown, describe)
}

/// Describes a directory of which only the mode and the attributes are known.
fn described(path: &FsPath, mode: u32, attributes: key::Attributes) -> Metadata {
    let entry = Entry::directory(path.name().unwrap_or_default().to_owned(), Ino(0), mode);
    Metadata {
        attributes: Attributes {
            owner: attributes.owner,
            group: attributes.group,
            extended: attributes.extended.into_iter().collect(),
        },
        ..Metadata::new(entry)
    }
}
