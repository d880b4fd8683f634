//! The attributes that S3 treats as part of a version. Its bytes can be useless without them: a client that encrypts an object
//! stores the wrapped key in the user metadata.

use gabion_protocol::ids::Ino;

use super::rules;
use crate::commands::reply::VersionRefusal;
use crate::key::{self, Attributes, InodeKey};
use crate::tx::{ApplyError, Tx};

/// The prefixes of their names. Tags and ACLs are not among them, because S3 changes those in place.
const PREFIXES: [&str; 5] = ["s3.checksum", "s3.etag", "s3.header.", "s3.meta", "s3.part"];

/// The user metadata, headers, ETag, checksums and part sizes of an object.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct ObjectMetadata(Vec<(String, Vec<u8>)>);

impl ObjectMetadata {
    pub(crate) fn of(attributes: &Attributes) -> Self {
        let all = attributes.extended.iter();
        let chosen = all.filter(|(name, _)| PREFIXES.iter().any(|prefix| name.starts_with(*prefix)));
        Self(chosen.map(|(name, value)| (name.clone(), value.clone())).collect())
    }

    /// Returns whether `new` has different metadata. A file's first metadata replaces nothing, which lets a copy get its
    /// attributes in a second command.
    pub(crate) fn is_replaced_by(&self, new: &Attributes) -> bool {
        !self.0.is_empty() && *self != Self::of(new)
    }
}

/// Keeps the version that `file` holds, as a write does. Call this before the new attributes are stored.
pub(crate) fn before_replacement(tx: &mut Tx<'_>, file: Ino) -> Result<(), ApplyError> {
    if !rules::apply(tx)? {
        return Ok(());
    }
    let Some(version) = tx.require(&InodeKey(file))?.version() else {
        return Ok(());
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
