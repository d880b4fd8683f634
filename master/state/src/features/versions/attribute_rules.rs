//! The rules of versions for a change of attributes.

use gabion_protocol::messages::master::AttributeChange;

use super::object_metadata::{self, ObjectMetadata};
use super::{folders, settings, stand_ins};
use crate::store::hooks::AttributeEdit;
use crate::store::key::Attributes;
use crate::store::tx::{ApplyError, Tx};

/// Keeps the version whose metadata `edit` replaces, and applies its changes to settings and locks. Call this before the `new`
/// attributes are stored.
pub(crate) fn apply(tx: &mut Tx<'_>, edit: AttributeEdit<'_>, new: &mut Attributes) -> Result<(), ApplyError> {
    if new.owner != edit.old.owner {
        object_metadata::after_change_of_owner(tx, new, edit.changes);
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
