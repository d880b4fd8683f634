//! The attributes that S3 treats as part of a version. Its bytes can be useless without them: a client that encrypts an object
//! stores the wrapped key in the user metadata.

use gabion_protocol::access::hidden::{HIDDEN_PREFIX, STAMP_PREFIX};
use gabion_protocol::access::s3::{ACL, CONTENT_DESCRIPTIONS, NEW_OWNER, OBJECT_ACL, OBJECT_RECORD, POLICY};
use gabion_protocol::ids::Ino;
use gabion_protocol::messages::master::AttributeChange;

use super::{folders, rules};
use crate::migrate::levels::Added;
use crate::store::key::{self, Attributes, AttributesKey, InodeKey};
use crate::store::reply::VersionRefusal;
use crate::store::rows::RowsError;
use crate::store::tx::{ApplyError, Tx};

/// The prefixes of their names. Tags and ACLs are not among them, because S3 changes those in place.
const PREFIXES: [&str; 5] = ["s3.checksum", ETAG, "s3.header.", "s3.meta", "s3.part"];
const ETAG: &str = "s3.etag";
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
        rules::begin_draft(tx, file, &[])?;
    }
    Ok(())
}

/// Removes what describes or publishes the content of `file` before a write. A copy could otherwise bring it back into effect.
/// `replaced` has the ranges that the write overwrites or cuts off.
pub(super) fn drop_outdated(tx: &mut Tx<'_>, file: Ino, replaced: &[(u64, u64)]) -> Result<(), RowsError> {
    if tx.predates(Added::RewrittenObjects) || tx.command.is_mirror_round() {
        return Ok(());
    }
    let Some(mut attributes) = tx.get(&AttributesKey(file))? else {
        return Ok(());
    };
    let mut is_changed = tx.is_upgraded() && withdraw_public_access(&mut attributes);
    let length = tx.require(&InodeKey(file))?.file().map_or(0, |content| content.length);
    let mut overwritten = replaced.iter().filter(|&&(from, to)| from < to.min(length));
    if !tx.is_upgraded() {
        is_changed |= overwritten.any(|(from, _)| *from == 0) && attributes.extended.remove(ENCODING).is_some();
    } else if overwritten.next().is_some() || length >= described_length(&attributes).unwrap_or(1) {
        // Anything else continues a copy. Programs such as tar set its attributes first, and then append its content.
        for name in [ENCODING, ETAG].into_iter().chain(CONTENT_DESCRIPTIONS) {
            is_changed |= attributes.extended.remove(name).is_some();
        }
    }
    if is_changed {
        tx.put_attributes(file, attributes);
    }
    Ok(())
}

/// Returns the length of the object that `attributes` were stored with. It is the second word of the ETag's attribute.
fn described_length(attributes: &Attributes) -> Option<u64> {
    let etag = str::from_utf8(attributes.extended.get(ETAG)?).ok()?;
    etag.split(' ').nth(1)?.parse().ok()
}

/// Makes an object or a bucket private that `changes` have given to another owner, unless they also publish it.
pub(crate) fn after_change_of_owner(tx: &Tx<'_>, attributes: &mut Attributes, changes: &[AttributeChange]) {
    let publishes = |change: &AttributeChange| match change {
        AttributeChange::Set { name, .. } => name == OBJECT_ACL,
        other => matches!(other, AttributeChange::S3Bucket(_)),
    };
    if tx.command.is_mirror_round() || !tx.is_upgraded() || changes.iter().any(publishes) {
        return;
    }
    withdraw_public_access(attributes);
    let extended = &mut attributes.extended;
    if extended.contains_key(ACL) {
        // A stamp that is older than the bucket's name grants nothing.
        extended.insert(format!("{STAMP_PREFIX}{ACL}"), 0_u64.to_be_bytes().into());
    }
    if extended.contains_key(POLICY) {
        // The policy must stay, because its denials and its grants to keys still apply.
        extended.insert(format!("{HIDDEN_PREFIX}{NEW_OWNER}"), b"1".into());
    }
}

/// Makes an object private, and returns whether it was public. Its hidden record is emptied too, so that no copy of the ACL can
/// publish it again.
fn withdraw_public_access(attributes: &mut Attributes) -> bool {
    attributes.void_unrecorded_acl();
    let record = attributes.extended.get_mut(OBJECT_RECORD).map(std::mem::take);
    attributes.extended.remove(OBJECT_ACL).is_some() || record.is_some_and(|record| !record.is_empty())
}
