//! The attributes that S3 treats as part of a version. Its bytes can be useless without them: a client that encrypts an object
//! stores the wrapped key in the user metadata.

use gabion_protocol::Feature;
use gabion_protocol::ids::Ino;
use gabion_protocol::messages::master::AttributeChange;

use super::{folders, rules};
use crate::commands::reply::VersionRefusal;
use crate::key::{self, Attributes, AttributesKey, InodeKey};
use crate::rows::RowsError;
use crate::tx::{ApplyError, Tx};

/// The prefixes of their names. Tags and ACLs are not among them, because S3 changes those in place.
const PREFIXES: [&str; 5] = ["s3.checksum", "s3.etag", "s3.header.", "s3.meta", "s3.part"];
const ENCODING: &str = "s3.header.content-encoding";

/// The user metadata, headers, ETag, checksums and part sizes of an object.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct ObjectMetadata {
    values: Vec<(String, Vec<u8>)>,
    is_folder: bool,
}

impl ObjectMetadata {
    pub(crate) fn of(tx: &Tx<'_>, attributes: &Attributes) -> Self {
        let all = attributes.extended.iter();
        let chosen = all.filter(|(name, _)| PREFIXES.iter().any(|prefix| name.starts_with(*prefix)));
        Self {
            values: chosen.map(|(name, value)| (name.clone(), value.clone())).collect(),
            is_folder: folders::is_marked(tx, attributes),
        }
    }

    /// Returns whether `new` has different metadata. A file's first metadata replaces nothing, which lets a copy get its
    /// attributes in a second command.
    pub(crate) fn is_replaced_by(&self, tx: &Tx<'_>, new: &Attributes) -> bool {
        *self != Self::default() && *self != Self::of(tx, new)
    }
}

/// Keeps the version that `file` holds, as a write does. Call this before the result of `changes` is stored.
pub(crate) fn before_replacement(tx: &mut Tx<'_>, file: Ino, changes: &[AttributeChange]) -> Result<(), ApplyError> {
    if !rules::apply(tx)? {
        return Ok(());
    }
    let Some(version) = tx.require(&InodeKey(file))?.version() else {
        return folders::before_replacement(tx, file, changes);
    };
    if version.is_old {
        return Err(VersionRefusal::ReadOnly.into());
    }
    // The command that creates a version may still choose its metadata.
    let before = key::get(tx.base(), &InodeKey(file))?.and_then(|inode| inode.version());
    if before.is_some_and(|before| before.number == version.number) {
        rules::before_write(tx, file, &[])?;
    }
    Ok(())
}

/// Removes the `Content-Encoding` of `file` if its first byte is among the `replaced` ranges. An encoded stream begins with a
/// header, so such a write starts a new stream. An append keeps the encoding, because gzip and zstd streams can be concatenated.
pub(super) fn drop_outdated_encoding(tx: &mut Tx<'_>, file: Ino, replaced: &[(u64, u64)]) -> Result<(), RowsError> {
    let row = AttributesKey(file);
    if tx.world.level >= Feature::RewrittenObjects.level()
        && !tx.is_verbatim
        && replaced.iter().any(|&(from, to)| from == 0 && to > 0)
        && tx
            .require(&InodeKey(file))?
            .file()
            .is_some_and(|content| content.length > 0)
        && let Some(mut attributes) = tx.get(&row)?
        && attributes.extended.remove(ENCODING).is_some()
    {
        attributes.since = tx.moment();
        match attributes.is_empty() {
            true => tx.delete(&row),
            false => tx.put(&row, &attributes),
        }
    }
    Ok(())
}
