//! The ACL of an object.
//!
//! A public ACL is [recorded](crate::access::records) together with the object's bucket and key. It is void for any other name of the file
//! and in a copy, because a policy or a public access block may have covered only the original place. Once the file has left that place,
//! its stamp keeps it void even if the file returns. The masters withdraw it when the file gets other content or another owner.
//! They do so only in an upgraded cluster, so the gateway also compares the file's generation.

use gabion_client::objects::ETAG;
use gabion_client::{AttributeChange, AttributeFilter, Ino, Metadata};

use super::{ATTRIBUTE, Acl, PUBLIC_READ};
use crate::access::records::{self, Stamps};
use crate::objects::attributes;

/// The hidden attribute with the generation of the content that was published, in decimal **[format]**.
const GENERATION: &str = "s3.acl-generation";

/// The inode of a bucket's directory, a slash, and the key of an object.
#[derive(Debug)]
pub(crate) struct Place(String);

impl Place {
    pub(crate) fn new(bucket: Ino, key: &str) -> Self {
        Self(format!("{}/{key}", bucket.0))
    }

    /// Returns the filter for what [`Self::acl_of`] needs.
    pub(crate) fn filter() -> AttributeFilter {
        records::filter([ATTRIBUTE, GENERATION, ETAG])
    }

    /// Returns the ACL that `object` has at this place. It must have been read with [`Self::filter`].
    pub(crate) fn acl_of(&self, object: &Metadata, stamps: &Stamps) -> Acl {
        match records::find(object, ATTRIBUTE) {
            _ if object.version_info().is_some_and(|version| version.is_old) => Acl::Private,
            Some(record) if record != self.0.as_bytes() => Acl::Private,
            _ if !stamps.has_stayed(object, ATTRIBUTE) || has_other_content(object) => Acl::Private,
            _ => Acl::claimed_by(object),
        }
    }

    /// Returns the changes that make this `generation` of the object at this place public. A new object has the generation 0.
    pub(crate) fn publish(&self, generation: u32) -> Vec<AttributeChange> {
        let mut changes = vec![attributes::set(ATTRIBUTE, PUBLIC_READ)];
        changes.extend(records::write(ATTRIBUTE, self.0.as_str()));
        changes.push(records::stamp(ATTRIBUTE));
        changes.push(attributes::set(records::hidden(GENERATION), generation.to_string()));
        changes
    }
}

/// Whether `object` was changed in place since it was published. If no generation was recorded, the upload counts as the publication.
fn has_other_content(object: &Metadata) -> bool {
    match attributes::text(object, &records::hidden(GENERATION)) {
        _ if !object.entry.is_file() => false,
        Some(published) => published != object.generation.to_string(),
        None => object.generation != 0 && object.attribute(ETAG).is_some(),
    }
}

/// Returns the changes that make an existing object private.
pub(crate) fn withdrawal() -> Vec<AttributeChange> {
    [attributes::unset(ATTRIBUTE), records::write(ATTRIBUTE, "")].concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stored_form_stays_the_same() {
        let changes = Place::new(Ino(7), "a/b").publish(12);
        assert_eq!(changes[0], attributes::set("s3.acl", "public-read"));
        assert_eq!(changes[1..3], records::write("s3.acl", "7/a/b"));
        let generation = attributes::set("\0hidden:s3.acl-generation", "12");
        assert_eq!(changes[3..], [records::stamp("s3.acl"), generation]);
        assert_eq!(records::hidden(ATTRIBUTE), gabion_protocol::access::s3::OBJECT_RECORD);
    }
}
