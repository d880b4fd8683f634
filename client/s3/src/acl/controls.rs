//! The settings of a bucket that restrict its ACLs and its policy.

use s3s::S3Result;

use crate::xml_input::malformed;
use crate::xml_tree::Element;

/// The four switches of S3's Block Public Access.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct PublicAccessBlock {
    pub(crate) refuses_acls: bool,
    pub(crate) ignores_acls: bool,
    pub(crate) refuses_policy: bool,
    /// Whether the statements that allow something to everyone are ignored.
    pub(crate) ignores_policy: bool,
}

impl PublicAccessBlock {
    pub(crate) const EVERYTHING: Self = Self {
        refuses_acls: true,
        ignores_acls: true,
        refuses_policy: true,
        ignores_policy: true,
    };

    /// Reads a `PublicAccessBlockConfiguration`. Fails with `MalformedXML`.
    pub(crate) fn parse(configuration: &Element) -> S3Result<Self> {
        let names = [
            "BlockPublicAcls",
            "IgnorePublicAcls",
            "BlockPublicPolicy",
            "RestrictPublicBuckets",
        ];
        configuration.allow_only(&names)?;
        let [refuses_acls, ignores_acls, refuses_policy, ignores_policy] =
            names.map(|name| configuration.value::<bool>(name).map(Option::unwrap_or_default));
        Ok(Self {
            refuses_acls: refuses_acls?,
            ignores_acls: ignores_acls?,
            refuses_policy: refuses_policy?,
            ignores_policy: ignores_policy?,
        })
    }
}

/// S3's Object Ownership. Everything has the same owner here, so it only decides whether ACLs count.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Ownership {
    #[default]
    WithAcls,
    WithoutAcls,
}

impl Ownership {
    /// Reads an `OwnershipControls` element. Fails with `MalformedXML`.
    pub(crate) fn parse(controls: &Element) -> S3Result<Self> {
        controls.allow_only(&["Rule"])?;
        let rule = controls.required("Rule")?;
        rule.allow_only(&["ObjectOwnership"])?;
        match rule.required("ObjectOwnership")?.text()? {
            "BucketOwnerEnforced" => Ok(Self::WithoutAcls),
            "BucketOwnerPreferred" | "ObjectWriter" => Ok(Self::WithAcls),
            other => Err(malformed(format_args!("{other:?} is not a valid ObjectOwnership"))),
        }
    }
}
