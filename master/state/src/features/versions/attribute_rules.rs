//! The rules of versions for a change of attributes.

use gabion_protocol::access::s3::{BUCKET_PREFIX, OBJECT_ACL};
use gabion_protocol::messages::master::AttributeChange;

use super::object_metadata::{self, ObjectMetadata};
use super::{folders, settings, stand_ins};
use crate::access::protection;
use crate::store::hooks::AttributeEdit;
use crate::store::key::{Attributes, InodeKey};
use crate::store::tx::{ApplyError, Tx};

/// Keeps the version whose metadata `edit` replaces, and applies its changes to settings and locks. Call this before the `new`
/// attributes are stored.
pub(crate) fn apply(tx: &mut Tx<'_>, edit: AttributeEdit<'_>, new: &mut Attributes) -> Result<(), ApplyError> {
    // A gateway would delete versions on the sender's behalf, if a lifecycle rule or a policy told it to.
    if !bucket_settings(edit.old).eq(bucket_settings(new)) && tx.require(&InodeKey(edit.ino))?.versioning().is_some() {
        protection::require_for_versions(tx, edit.ino)?;
    }
    if new.owner != edit.old.owner {
        object_metadata::after_change_of_owner(tx, new, edit.changes);
    }
    if tx.is_upgraded() && !edit.old.extended.contains_key(OBJECT_ACL) {
        new.void_unrecorded_acl();
    }
    stand_ins::refuse_forgery(tx, edit.ino, new)?;
    if ObjectMetadata::of(tx, edit.old).is_replaced_by(tx, new) {
        object_metadata::before_replacement(tx, edit.ino, edit.changes)?;
    }
    for change in edit.changes {
        if let AttributeChange::Versions(change) = change {
            let is_marked = folders::is_marked(tx, edit.old) || folders::is_marked(tx, new);
            settings::change(tx, edit.path, edit.ino, is_marked, *change)?;
        }
    }
    Ok(())
}

/// Returns the settings of an S3 bucket, with their records and stamps.
fn bucket_settings(attributes: &Attributes) -> impl Iterator<Item = (&String, &Vec<u8>)> {
    let all = attributes.extended.iter();
    all.filter(|(name, _)| name.contains(BUCKET_PREFIX))
}
