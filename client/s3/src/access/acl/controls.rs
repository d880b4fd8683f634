//! The settings of a bucket that restrict its ACLs and its policy.

use s3s::{S3Result, s3_error};

use crate::documents::xml_input::malformed;
use crate::documents::xml_output::Xml;
use crate::documents::xml_tree::Element;

/// The elements of a public access block, in the order of the fields of [`PublicAccessBlock`].
const SWITCHES: [&str; 4] = [
    "BlockPublicAcls",
    "IgnorePublicAcls",
    "BlockPublicPolicy",
    "RestrictPublicBuckets",
];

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

    /// Returns the block that has the switches of both.
    pub(crate) fn union(self, other: Self) -> Self {
        Self {
            refuses_acls: self.refuses_acls || other.refuses_acls,
            ignores_acls: self.ignores_acls || other.ignores_acls,
            refuses_policy: self.refuses_policy || other.refuses_policy,
            ignores_policy: self.ignores_policy || other.ignores_policy,
        }
    }

    /// Reads a `PublicAccessBlockConfiguration`. Fails with `MalformedXML`, or as S3 does if it names no switch.
    pub(crate) fn parse(configuration: &Element) -> S3Result<Self> {
        configuration.allow_only(&SWITCHES)?;
        if configuration.children().is_empty() {
            return Err(s3_error!(
                InvalidRequest,
                "A public access block needs at least one of {}.",
                SWITCHES.join(", ")
            ));
        }
        let [refuses_acls, ignores_acls, refuses_policy, ignores_policy] =
            SWITCHES.map(|name| configuration.value::<bool>(name).map(Option::unwrap_or_default));
        Ok(Self {
            refuses_acls: refuses_acls?,
            ignores_acls: ignores_acls?,
            refuses_policy: refuses_policy?,
            ignores_policy: ignores_policy?,
        })
    }

    /// Returns the element as S3 does, with all four switches. SDKs would read the `TRUE` of Amazon's own examples as false.
    pub(crate) fn to_xml(self) -> String {
        let values = [
            self.refuses_acls,
            self.ignores_acls,
            self.refuses_policy,
            self.ignores_policy,
        ];
        let switches = SWITCHES
            .iter()
            .zip(values)
            .fold(Xml::default(), |xml, (name, is_on)| xml.text(name, is_on));
        switches.into_root("PublicAccessBlockConfiguration")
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
        let name = rule.required("ObjectOwnership")?.text()?;
        Self::named(name).ok_or_else(|| malformed(format_args!("{name:?} is not a valid ObjectOwnership")))
    }

    fn named(name: &str) -> Option<Self> {
        match name {
            "BucketOwnerEnforced" => Some(Self::WithoutAcls),
            "BucketOwnerPreferred" | "ObjectWriter" => Some(Self::WithAcls),
            _ => None,
        }
    }

    /// Returns the `OwnershipControls` element for the ownership `name`. Fails with `InvalidArgument` if there is no such ownership.
    pub(crate) fn document(name: &str) -> S3Result<String> {
        Self::named(name).ok_or_else(|| s3_error!(InvalidArgument, "{name:?} is not a valid object ownership."))?;
        let rule = Xml::default().text("ObjectOwnership", name);
        Ok(Xml::default().child("Rule", rule).into_root("OwnershipControls"))
    }
}
