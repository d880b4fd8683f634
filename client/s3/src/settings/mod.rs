//! The settings of a bucket, and how they are kept in the cluster.
//!
//! The settings that decide access are a row in the masters, which no copy or restore carries. Each other [`Kind`] is an extended
//! attribute of the bucket's directory. Its name does not begin with `s3.`, because a gateway that serves a directory further up would
//! remove such attributes when it writes a marker.
//!
//! A value is the name of the bucket, a line feed, and the document that S3's API uses. The name keeps a copy of the
//! directory, such as a backup, from being published or expired by the settings of the original. A public access block and the object
//! ownership only restrict access, so they apply under any name.
//!
//! Until the upgrade is finished, the settings that decide access are attributes too, and are [recorded](crate::access::records).
//! If an attribute differs from its record, either a restore has brought back an older value, or a gateway of an earlier release has
//! stored a newer one. The gateway cannot tell which, so it allows only what both values allow.

mod access;
mod cache;
pub(crate) mod cors;
pub(crate) mod expiry;
mod kind;
pub(crate) mod lifecycle;
mod stored;

use gabion_client::Ino;
use gabion_client::versions::Versioning;
use gabion_protocol::messages::master::S3KeyId;
use s3s::{S3Result, s3_error};

pub(crate) use cache::SettingsCache;
pub(crate) use kind::Kind;
use stored::Source;
pub(crate) use stored::{NewestKeys, Stored};

use crate::access::acl::{Acl, Ownership, PublicAccessBlock};
use crate::access::policy::Policy;
use crate::documents::xml_input;
use crate::documents::xml_tree::Element;
use crate::objects::attributes;
use crate::settings::cors::Cors;
use crate::settings::lifecycle::Lifecycle;

/// The most tags of a bucket, as in S3.
const TAGS_MAX: usize = 50;

/// Explains [`Settings::is_contested`].
pub(crate) const CONTESTED: &str = "The bucket's policy, ACL, public access block or object ownership was restored, copied or changed \
    by an older gateway, so only the stricter of two versions applies. Put or delete that setting again.";

/// The settings of a bucket, ready for use. A bucket that does not exist has the default ones.
#[derive(Debug, Default)]
pub(crate) struct Settings {
    /// The directory from which they were read.
    pub(crate) directory: Option<Ino>,
    /// The revision since which that directory has had its name.
    pub(crate) arrival: u64,
    pub(crate) policy: Option<Policy>,
    pub(crate) cors: Cors,
    pub(crate) lifecycle: Lifecycle,
    pub(crate) acl: Acl,
    pub(crate) block: PublicAccessBlock,
    pub(crate) ownership: Ownership,
    pub(crate) versioning: Option<Versioning>,
    /// The settings that are stored, but cannot be used. A later release may have written them.
    pub(crate) unreadable: Vec<Kind>,
    /// The highest number among the access keys that the policy named when it was put, if that was recorded.
    pub(crate) newest_key: Option<u64>,
    /// The same for the keys of a mirror's other site, if the policy named any.
    pub(crate) newest_guest: Option<u64>,
    /// Whether a setting differs from its record.
    pub(crate) is_contested: bool,
    /// Whether the bucket got its name by a restore, a copy or a rename, and its policy has not been put or deleted since. Nothing shows
    /// which denials applied to that name before, so only keys without limits may use it.
    pub(crate) is_suspended: bool,
    /// The keys for this name that are bound to another bucket.
    pub(crate) closed_keys: Vec<S3KeyId>,
}

impl Settings {
    /// Returns the settings that are in effect for `stored`.
    pub(crate) fn new(stored: &Stored) -> Self {
        let mut settings = Self::from_source(stored, Source::Attribute);
        if stored.is_contested() {
            settings.restrict(Self::from_source(stored, Source::Record));
        }
        if !stored.has_valid_acl {
            settings.acl = Acl::Private;
        }
        // Public access does not pass to another owner.
        settings.block.ignores_policy |= stored.has_new_owner();
        settings
    }

    /// Withdraws all access that the `other` settings do not allow too.
    fn restrict(&mut self, other: Self) {
        self.is_contested = true;
        self.policy = Some(Policy::stricter(self.policy.take(), other.policy));
        self.block = self.block.union(other.block);
        if other.acl == Acl::Private {
            self.acl = Acl::Private;
        }
        if other.ownership == Ownership::WithoutAcls {
            self.ownership = Ownership::WithoutAcls;
        }
        self.unreadable.extend(other.unreadable);
    }

    /// Returns the settings in one `source`. One that cannot be read is replaced by the choice that allows least.
    fn from_source(stored: &Stored, source: Source) -> Self {
        let (newest_key, newest_guest) = stored.newest();
        let mut settings = Self {
            directory: Some(stored.directory()),
            arrival: stored.arrival,
            versioning: stored.versioning(),
            is_suspended: stored.is_suspended,
            newest_key,
            newest_guest,
            closed_keys: stored.closed_keys(),
            ..Self::default()
        };
        for kind in Kind::ALL {
            let is_readable = match stored.document_in(kind, source) {
                Some(document) => settings.set(kind, document, stored.bucket()).is_ok(),
                // The policy of a directory that was renamed or copied may hold denials that its owner relies on.
                None => !(kind == Kind::Policy || kind.only_restricts()) || stored.value(kind, source).is_none(),
            };
            if !is_readable {
                settings.unreadable.push(kind);
                if matches!(kind, Kind::PublicAccessBlock | Kind::Ownership) {
                    settings.block = PublicAccessBlock::EVERYTHING;
                }
            }
        }
        settings
    }

    /// Replaces one setting of `bucket` by `document`. Fails with S3's error if that is invalid or unsupported.
    pub(crate) fn set(&mut self, kind: Kind, document: &str, bucket: &str) -> S3Result {
        let root = || Element::parse(document.as_bytes(), kind.root().unwrap_or_default());
        match kind {
            Kind::Policy => self.policy = Some(Policy::parse(document, bucket)?),
            Kind::Acl => self.acl = Acl::parse(document)?,
            Kind::Cors => self.cors = Cors::parse(&root()?)?,
            Kind::Lifecycle => self.lifecycle = Lifecycle::parse(&root()?)?,
            Kind::Ownership => self.ownership = Ownership::parse(&root()?)?,
            Kind::PublicAccessBlock => self.block = PublicAccessBlock::parse(&root()?)?,
            Kind::Tags => attributes::check_tags(&tags(&root()?)?, TAGS_MAX).map(drop)?,
        }
        Ok(())
    }

    /// Returns the names of the access keys that the policy mentions.
    pub(crate) fn signers(&self) -> Vec<&str> {
        self.policy.as_ref().map(Policy::signers).unwrap_or_default()
    }

    /// Whether versioning is enabled or suspended.
    pub(crate) fn is_versioned(&self) -> bool {
        self.versioning.is_some()
    }

    /// Fails with `InvalidRequest` unless versions can be locked.
    pub(crate) fn require_object_lock(&self) -> S3Result {
        match self.versioning.is_some_and(|versioning| versioning.has_object_lock) {
            true => Ok(()),
            // Clients recognise this text, which is S3's.
            false => Err(s3_error!(InvalidRequest, "Bucket is missing Object Lock Configuration")),
        }
    }

    /// Whether a public ACL of the bucket or of an object has an effect.
    pub(crate) fn honours_acls(&self) -> bool {
        !self.block.ignores_acls && self.ownership == Ownership::WithAcls
    }

    /// Whether the statements for everyone have an effect.
    pub(crate) fn honours_policy(&self) -> bool {
        !(self.block.ignores_policy && self.has_public_policy())
    }

    /// See [`Policy::is_public`].
    pub(crate) fn has_public_policy(&self) -> bool {
        self.policy.as_ref().is_some_and(Policy::is_public)
    }

    /// Whether the policy or the ACL of the bucket allows something without a signature.
    pub(crate) fn is_public(&self) -> bool {
        let by_policy = self.honours_policy() && self.policy.as_ref().is_some_and(Policy::allows_anonymous);
        !self.is_suspended && (by_policy || (self.acl == Acl::PublicRead && self.honours_acls()))
    }
}

/// Returns the tags in a `Tagging` element.
pub(crate) fn tags(tagging: &Element) -> S3Result<Vec<attributes::Tag>> {
    tagging.allow_only(&["TagSet"])?;
    let set = tagging.required("TagSet")?;
    set.allow_only(&["Tag"])?;
    let text = |tag: &Element, name: &str| tag.required(name)?.text().map(str::to_owned);
    let tag = |tag: &Element| match tag.children().len() {
        2 => Ok((text(tag, "Key")?, text(tag, "Value")?)),
        _ => Err(xml_input::malformed("a Tag must have a Key and a Value")),
    };
    set.children().iter().map(tag).collect()
}
