//! Removes the file of an object.

use gabion_client::{AttributeFilter, ChangeOptions, Error, ErrorCode, Metadata, objects};
use gabion_protocol::messages::master::EditAction;

use crate::access::acl::{self, Acl, Place};
use crate::access::records;
use crate::store::object_changes::has_other_names;
use crate::store::{self, Object};

/// Where deleted objects go.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Removal {
    ToTrash,
    ForGood,
}

impl Removal {
    /// Removes the file `found`, which is `object`, under the conditions in `change`. If `found` was read with its revision, its link
    /// count and the record of its ACL, a public ACL is withdrawn in the same step. Otherwise it would be valid again when the file
    /// returns from the trash or from another hard link.
    pub(crate) async fn apply(self, object: &Object, found: &Metadata, change: ChangeOptions) -> Result<(), Error> {
        let Object { bucket, path, .. } = object;
        if Box::pin(self.leaves_public_file(object, found)).await? {
            let withdrawal = store::change(change.precondition, acl::withdrawal(true)).if_unchanged(found);
            let action = match self {
                Self::ToTrash => EditAction::MoveToTrash,
                Self::ForGood => EditAction::Remove,
            };
            let edits = [
                (path, EditAction::Update, withdrawal),
                (path, action, ChangeOptions::default()),
            ];
            match objects::edit_together(&bucket.client, edits).await {
                // Masters whose disks are full refuse changes of attributes, but deletion must still work.
                Err(error) if error.code() == ErrorCode::NoSpace => {}
                removed => return removed,
            }
        }
        match self {
            Self::ToTrash => bucket.names().move_to_trash(path, change).await,
            Self::ForGood => bucket.names().delete(path, change).await,
        }
    }

    /// Whether the file `found` outlives this removal, with a public ACL that belongs to `object` alone.
    async fn leaves_public_file(self, object: &Object, found: &Metadata) -> Result<bool, Error> {
        if !found.has_revision() || Acl::claimed_by(found) == Acl::Private {
            return Ok(false);
        }
        if !has_other_names(found) {
            return Ok(matches!(self, Self::ToTrash));
        }
        let bucket = object
            .bucket
            .names()
            .stat(&object.bucket.path, AttributeFilter::None)
            .await?;
        let acl = Place::new(bucket.entry.ino, &object.key).acl_of(found);
        Ok(acl == Acl::PublicRead && records::find(found, acl::ATTRIBUTE).is_some())
    }
}
