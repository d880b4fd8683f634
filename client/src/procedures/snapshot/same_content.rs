//! Decides whether an entry has the same content in two states of a directory, without reading any file.
//!
//! Invariant: a checksum can only prove a difference. Files count as equal only if they are the same write, or consist of the
//! same ranges of the same chunks.

use crate::procedures::tree::lookup::is_absent;
use crate::procedures::tree::place::remote_below;
use crate::{AttributeFilter, Client, Entry, Error, ErrorCode, Extent, FsPath, Ino};

/// Whether `old` and `new` have the same content. They are the entries of `name` below the two roots. Directories always
/// have, and symlinks if their targets are equal.
///
/// # Errors
/// [`Error`] if the masters cannot be asked.
pub(in crate::procedures) async fn holds_same(
    client: &Client,
    (older, newer): (&FsPath, &FsPath),
    name: &str,
    (old, new): (&Entry, &Entry),
) -> Result<bool, Error> {
    if !(old.is_file() && new.is_file()) {
        return Ok(old.kind == new.kind);
    }
    let is_same_inode = old.ino == new.ino;
    if old.length != new.length || is_same_inode && old.modified_ms != new.modified_ms {
        return Ok(false);
    }
    if old
        .known_crc()
        .zip(new.known_crc())
        .is_some_and(|(old, new)| old != new)
    {
        return Ok(false);
    }
    // A path that is too long to be looked up cannot be compared.
    let (Ok(old), Ok(new)) = (remote_below(older, name), remote_below(newer, name)) else {
        return Ok(false);
    };
    let proof = async {
        let is_unchanged = is_same_inode && has_same_version(client, &old, &new).await?;
        Ok::<_, Error>(is_unchanged || has_same_extents(client, &old, &new).await?)
    };
    match Box::pin(proof).await {
        // The file was removed or changed after it was listed.
        Err(error) if is_absent(&error) || matches!(error.code(), ErrorCode::Conflict | ErrorCode::IsDirectory) => {
            Ok(false)
        }
        proof => proof,
    }
}

/// Whether both paths lead to the same version of one file. That survives compaction, which changes the extents.
async fn has_same_version(client: &Client, old: &FsPath, new: &FsPath) -> Result<bool, Error> {
    let root = client.at(Ino::ROOT);
    let stat = |path| root.stat(path, AttributeFilter::None);
    let (old, new) = tokio::try_join!(stat(old), stat(new))?;
    // Releases before 0.2.0 stopped counting at the highest generation.
    Ok(old.version() == new.version() && old.generation != u32::MAX)
}

/// Whether both files consist of the same ranges of the same chunks, as a file and its restored copy do.
async fn has_same_extents(client: &Client, old: &FsPath, new: &FsPath) -> Result<bool, Error> {
    let ((old, old_extents), (new, new_extents)) = tokio::try_join!(client.locate(old), client.locate(new))?;
    let range = |extent: &Extent| (extent.offset, extent.length, extent.chunk, extent.chunk_offset);
    Ok(old.length == new.length && old_extents.iter().map(range).eq(new_extents.iter().map(range)))
}
