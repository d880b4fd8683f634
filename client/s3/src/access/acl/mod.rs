//! The two canned ACLs that the gateway has, and the settings of a bucket that restrict public access.

mod controls;
mod place;

use gabion_client::{AttributeChange, Metadata};
use hyper::HeaderMap;
use s3s::{S3Error, S3Result, s3_error};

pub(crate) use controls::{Ownership, PublicAccessBlock};
pub(crate) use place::{Place, withdrawal};

use crate::documents::xml_output::Xml;
use crate::documents::xml_tree::Element;
use crate::http::headers::header;
use crate::objects::attributes;

/// The attribute of a public object. It begins with `s3.`, so gateways of every release drop it when they replace the
/// object's attributes.
pub(crate) const ATTRIBUTE: &str = gabion_protocol::access::s3::OBJECT_ACL;
/// The id and the name of the owner of everything: there are no accounts.
pub(crate) const OWNER: &str = "gabion";
pub(crate) const PUBLIC_READ: &str = "public-read";
const EVERYONE: &str = "http://acs.amazonaws.com/groups/global/AllUsers";

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Acl {
    #[default]
    Private,
    /// Everyone may read the object, or list the bucket.
    PublicRead,
}

impl Acl {
    /// Returns the canned ACL `name`. Fails with `NotImplemented` for one that the gateway lacks.
    pub(crate) fn parse(name: &str) -> S3Result<Self> {
        match name {
            // The owner of the bucket owns every object anyway.
            "" | "private" | "bucket-owner-read" | "bucket-owner-full-control" => Ok(Self::Private),
            PUBLIC_READ => Ok(Self::PublicRead),
            "authenticated-read" | "aws-exec-read" | "log-delivery-write" | "public-read-write" => {
                Err(unsupported(&format!("The canned ACL {name:?}")))
            }
            _ => Err(s3_error!(
                InvalidArgument,
                "{name:?} is not a canned ACL. Use private or public-read."
            )),
        }
    }

    /// Returns the ACL in `x-amz-acl`. Fails as [`Self::parse`].
    pub(crate) fn of_headers(headers: &HeaderMap) -> S3Result<Self> {
        Self::parse(header(headers, "x-amz-acl").unwrap_or_default())
    }

    /// Returns the ACL in the attributes of an object or an upload. [`Place::acl_of`] decides whether it is valid.
    pub(crate) fn claimed_by(object: &Metadata) -> Self {
        match attributes::text(object, ATTRIBUTE) {
            Some(PUBLIC_READ) => Self::PublicRead,
            _ => Self::Private,
        }
    }

    /// Returns the canned ACL that has the same grants as `document`. Fails with `NotImplemented` if there is none.
    pub(crate) fn of_document(document: &[u8]) -> S3Result<Self> {
        let policy = Element::parse(document, "AccessControlPolicy")?;
        policy.allow_only(&["Owner", "AccessControlList"])?;
        Self::of_policy(&policy, Some(OWNER))
    }

    /// Returns the ACL in an `AccessControlPolicy` whose `owner` has this id. MinIO leaves the id out.
    pub(crate) fn of_policy(policy: &Element, owner: Option<&str>) -> S3Result<Self> {
        let grants = policy.required("AccessControlList")?;
        grants.allow_only(&["Grant"])?;
        let mut acl = Self::Private;
        for grant in grants.children() {
            let grantee = grant.required("Grantee")?;
            let text = |name| grantee.optional_text(name);
            match (text("ID")?, text("URI")?, grant.required("Permission")?.text()?) {
                (id, None, _) if id.filter(|id| !id.is_empty()) == owner && text("EmailAddress")?.is_none() => {}
                (None, Some(EVERYONE), "READ") => acl = Self::PublicRead,
                (id, uri, permission) => {
                    let grantee = id.or(uri).unwrap_or_default();
                    return Err(unsupported(&format!("The grant of {permission:?} to {grantee:?}")));
                }
            }
        }
        Ok(acl)
    }

    /// Returns the attribute for a new multipart upload, if it needs one.
    pub(crate) fn attribute(self) -> Option<AttributeChange> {
        (self == Self::PublicRead).then(|| attributes::set(ATTRIBUTE, PUBLIC_READ))
    }

    /// Returns the `AccessControlPolicy` element.
    pub(crate) fn to_xml(self) -> String {
        let grant = |kind, grantee, permission: &str| {
            let grant = Xml::default().typed_child("Grantee", kind, grantee);
            grant.text("Permission", permission)
        };
        let owner = || Xml::default().text("ID", OWNER).text("DisplayName", OWNER);
        let mut grants = Xml::default().child("Grant", grant("CanonicalUser", owner(), "FULL_CONTROL"));
        if self == Self::PublicRead {
            grants = grants.child("Grant", grant("Group", Xml::default().text("URI", EVERYONE), "READ"));
        }
        let policy = Xml::default().child("Owner", owner());
        policy
            .child("AccessControlList", grants)
            .into_root("AccessControlPolicy")
    }
}

fn unsupported(what: &str) -> S3Error {
    s3_error!(
        NotImplemented,
        "{what} is not supported. Use the ACL private or public-read, or a bucket policy."
    )
}
