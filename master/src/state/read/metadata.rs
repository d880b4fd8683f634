//! Entries together with their versions, times and attributes.

use gabion_protocol::ids::Ino;
use gabion_protocol::messages::encode;
use gabion_protocol::messages::master::{
    AttributeFilter, Attributes, HOLES_ATTRIBUTE, Metadata, MetadataPage, MetadataQuery, MetadataRead,
};
use gabion_protocol::path::FsPath;

use super::handles::own_name;
use super::{Place, ReadError, absolute, children, inode, snapshot_list};
use crate::state::access::inodes;
use crate::state::history;
use crate::state::key::{AttributesKey, Parent, TotalKey};
use crate::state::namespace::snapshots::{self, ResolvedEntry};
use crate::state::namespace::symlinks::{self, FinalSymlink};
use crate::state::rows::{Rows, RowsError};

/// Returns the metadata of an inode, live or in a snapshot, under the name `name`.
///
/// # Errors
/// [`RowsError`] if the store fails or a row is damaged.
pub fn of_place(rows: &dyn Rows, name: &str, place: &Place, filter: &AttributeFilter) -> Result<Metadata, RowsError> {
    let Place {
        ino,
        ref inode,
        at,
        is_bare,
    } = *place;
    let mut entry = place.entry(rows, name)?;
    let parent = Some(inode.parent.ino).filter(|parent| ![ino, Parent::NOWHERE].contains(parent));
    if is_bare {
        return Ok(Metadata {
            generation: 0,
            changed_ms: entry.modified_ms,
            parent,
            attributes: Attributes::default(),
            entry,
        });
    }
    let mut changed_ms = inode.changed_ms;
    // Plain entries keep the time of the inode: programs of the first release compare it, and expect it to stand still.
    if inode.is_directory()
        && let Some(modified_ms) = history::require(rows, &TotalKey(ino), at)?.modified_ms
    {
        entry.modified_ms = modified_ms;
        changed_ms = changed_ms.max(Some(modified_ms));
    }
    let stored = history::get(rows, &AttributesKey(ino), at)?.unwrap_or_default();
    let stored = inodes::without_secrets(rows, ino, stored)?;
    let extended = stored.extended.into_iter().filter(|(name, _)| match filter {
        AttributeFilter::None => false,
        AttributeFilter::Named(names) => names.contains(name),
        AttributeFilter::All => true,
    });
    let holes = match (filter, inode.file()) {
        (AttributeFilter::Named(names), Some(content))
            if content.holes > 0 && names.iter().any(|name| name == HOLES_ATTRIBUTE) =>
        {
            Some((HOLES_ATTRIBUTE.to_owned(), content.holes.to_be_bytes().to_vec()))
        }
        _ => None,
    };
    Ok(Metadata {
        generation: inode.generation,
        changed_ms: changed_ms.unwrap_or(entry.modified_ms),
        parent,
        attributes: Attributes {
            owner: stored.owner,
            group: stored.group,
            extended: holes.into_iter().chain(extended).collect(),
        },
        entry,
    })
}

/// Returns the metadata of the live inode `ino`, which must exist, under its own name. See [`Place::is_bare`].
///
/// # Errors
/// [`RowsError`] if the store fails or a row is damaged.
pub fn of_inode(rows: &dyn Rows, ino: Ino, is_bare: bool, filter: &AttributeFilter) -> Result<Metadata, RowsError> {
    let place = Place {
        is_bare,
        ..Place::read(rows, ino, None)?
    };
    of_place(rows, own_name(&place), &place, filter)
}

/// Returns the metadata of what is at `path` below the inode `base`. A symlink at the end is not followed.
///
/// # Errors
/// As [`super::stat`] and [`absolute`]; for the path `/` as [`inode`].
pub fn stat(rows: &dyn Rows, base: Ino, path: &FsPath, filter: &AttributeFilter) -> Result<Metadata, ReadError> {
    let Some(name) = path.name() else {
        let place = inode(rows, base)?;
        return Ok(of_place(rows, own_name(&place), &place, filter)?);
    };
    let path = absolute(rows, base, path)?;
    Ok(match snapshots::resolve_visible(rows, &path, FinalSymlink::Keep)? {
        ResolvedEntry::Entry(place) => of_place(rows, name, &place, filter)?,
        ResolvedEntry::List { root } => Metadata {
            entry: snapshot_list(rows, root)?,
            parent: Some(root),
            ..of_inode(rows, root, false, &AttributeFilter::None)?
        },
    })
}

/// Returns a page of the directory at `path` as [`super::list`] does, of at most `bytes_max` encoded bytes.
///
/// # Errors
/// As [`super::list`].
pub fn list(
    rows: &dyn Rows,
    path: &FsPath,
    after: Option<&str>,
    (limit, bytes_max): (u32, usize),
    filter: &AttributeFilter,
) -> Result<MetadataPage, ReadError> {
    let (found, more) = children(rows, path, after, limit)?;
    let (mut entries, mut bytes) = (Vec::with_capacity(found.len()), 0);
    for (name, place) in &found {
        let metadata = of_place(rows, name, place, filter)?;
        bytes += encode(&metadata).len();
        if bytes > bytes_max && !entries.is_empty() {
            return Ok(MetadataPage { entries, more: true });
        }
        entries.push(metadata);
    }
    Ok(MetadataPage { entries, more })
}

/// Refuses a query that forbids symlinks and would follow one.
///
/// # Errors
/// [`crate::state::Refusal::Symlink`], or as [`stat`].
pub fn check_symlinks(rows: &dyn Rows, query: &MetadataQuery) -> Result<(), ReadError> {
    let last = match query.read {
        _ if !query.no_symlinks => return Ok(()),
        MetadataRead::Stat | MetadataRead::Open { .. } if query.path.is_root() => return Ok(()),
        MetadataRead::Stat => FinalSymlink::Keep,
        MetadataRead::List { .. } | MetadataRead::Open { .. } => FinalSymlink::Follow,
    };
    let path = absolute(rows, query.base, &query.path)?;
    Ok(symlinks::refuse_any(rows, &path, last)?)
}
