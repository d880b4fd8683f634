//! The settings that CreateBucket can give a new bucket.

use hyper::{HeaderMap, StatusCode};
use s3s::{S3Error, S3Result};

use crate::access::acl::{Acl, Ownership, PUBLIC_READ};
use crate::access::policy::{Action, Target};
use crate::access::rights::Rights;
use crate::documents::xml_output::Xml;
use crate::documents::xml_tree::Element;
use crate::errors;
use crate::http::headers::header;
use crate::settings::{Kind, Settings};

/// Returns the documents for the ACL, the object ownership and the tags of a new bucket. Fails if any of them is invalid, or
/// `rights` do not allow it.
pub(crate) fn initial_settings(
    rights: &Rights,
    headers: &HeaderMap,
    tags: Option<&Element>,
) -> S3Result<Vec<(Kind, String)>> {
    let mut documents = Vec::new();
    if Acl::of_headers(headers)? == Acl::PublicRead {
        rights.check(Action::PutBucketAcl, Target::Bucket)?;
        rights.check_publishing(false)?;
        documents.push((Kind::Acl, PUBLIC_READ.to_owned()));
    }
    // The other two cannot give anybody access, so every key that may create the bucket may choose them.
    if let Some(ownership) = header(headers, "x-amz-object-ownership").filter(|name| !name.is_empty()) {
        documents.push((Kind::Ownership, Ownership::document(ownership)?));
    }
    if let Some(tags) = tags.filter(|tags| !tags.children().is_empty()) {
        let set = tags.children().iter().fold(Xml::default(), Xml::element);
        documents.push((Kind::Tags, Xml::default().child("TagSet", set).into_root("Tagging")));
    }
    let mut settings = Settings::default();
    for (kind, document) in &documents {
        if document.len() as u64 > kind.bytes_max() {
            return Err(Kind::too_long(kind.bytes_max()));
        }
        settings.set(*kind, document, &rights.bucket)?;
    }
    match settings.acl == Acl::PublicRead && !settings.honours_acls() {
        true => Err(acl_without_ownership()),
        false => Ok(documents),
    }
}

pub(super) fn acl_without_ownership() -> S3Error {
    let message = "A bucket cannot have both a public ACL and the object ownership BucketOwnerEnforced.";
    errors::custom("InvalidBucketAclWithObjectOwnership", StatusCode::BAD_REQUEST, message)
}
