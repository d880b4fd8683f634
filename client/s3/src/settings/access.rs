//! The settings that decide access, as the masters keep them in a row **[format]**.
//!
//! A mirror's rounds do not carry the row, and gateways of earlier releases do not read it. A bucket with such settings therefore has
//! their digest in the place of the former policy. Those gateways take it for a policy that they cannot read, and refuse every request.
//! The row remembers the digest, so a mirror's target notices that its source has changed the settings.

use std::collections::BTreeMap;

use gabion_client::{AttributeChange, Metadata};
use gabion_protocol::access::s3::POLICY;
use gabion_protocol::keys::hex;
use gabion_protocol::messages::encode;
use gabion_protocol::messages::master::{S3BucketChange, S3KeyId, S3Settings};
use ring::digest::{SHA256, digest};
use serde::{Deserialize, Serialize};

use super::kind::Kind;
use crate::access::policy::Policy;
use crate::objects::attributes;

/// The highest numbers among the access keys that a policy names, of this site and of a mirror's other one.
pub(super) type Newest = (Option<u64>, Option<u64>);

/// The value of a bucket's row.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
// A restriction that a later release adds must not be ignored by this one.
#[serde(deny_unknown_fields)]
pub(super) struct Access {
    /// The value of each setting, under the name of its former attribute.
    pub(super) values: BTreeMap<String, String>,
    /// The [`edition`] of the directory for which they were stored.
    pub(super) edition: String,
    /// Whether the bucket stays suspended until its policy is put or deleted.
    pub(super) is_suspended: bool,
    /// Whether its owner has changed since its policy was put.
    pub(super) has_new_owner: bool,
}

fn hash(value: &impl Serialize) -> String {
    hex(digest(&SHA256, &encode(value)).as_ref())
}

fn edition_of<'a>(attribute: impl Fn(&str) -> Option<&'a [u8]>) -> String {
    hash(&Kind::ACCESS.map(|kind| attribute(kind.attribute())))
}

/// Returns a text that changes with the digest of `directory`, and with the settings that an earlier release keeps in it.
pub(super) fn edition(directory: &Metadata) -> String {
    edition_of(|name| directory.attribute(name))
}

/// Returns whether `directory` has a digest. Unlike a policy, that does not begin with the name of a bucket.
pub(super) fn has_digest(directory: &Metadata) -> bool {
    directory
        .attribute(POLICY)
        .is_some_and(|value| value.starts_with(b"\n"))
}

/// Returns whether the digest of `directory` stands for this `policy`.
pub(super) fn describes(directory: &Metadata, policy: Option<&str>) -> bool {
    let beginning = format!("\n{} ", hash(&policy));
    attributes::text(directory, POLICY).is_some_and(|digest| digest.starts_with(&beginning))
}

impl Access {
    /// Returns the settings in a row's `value`. If a later release has written that, they have a policy that cannot be read.
    pub(super) fn decode(value: &[u8]) -> Self {
        serde_json::from_slice(value).unwrap_or_else(|_| Self {
            values: [(POLICY.to_owned(), String::new())].into(),
            ..Self::default()
        })
    }

    /// Gives `bucket` one setting, or removes it if there is no `document`.
    pub(super) fn set(&mut self, kind: Kind, bucket: &str, document: Option<&str>) {
        match document {
            Some(document) => self
                .values
                .insert(kind.attribute().to_owned(), format!("{bucket}\n{document}")),
            None => self.values.remove(kind.attribute()),
        };
        if kind == Kind::Policy {
            (self.is_suspended, self.has_new_owner) = (false, false);
        }
    }

    /// Returns the bucket for which the policy was put, and its document.
    pub(super) fn policy(&self) -> Option<(&str, &str)> {
        self.values.get(POLICY)?.split_once('\n')
    }

    /// Returns the changes that store the row and its digest, in a directory that has no other access settings afterwards.
    pub(super) fn store(mut self, newest: Newest, creator: Option<S3KeyId>) -> Vec<AttributeChange> {
        let policy = self.policy().map(|(_, document)| document);
        let digest = (!self.values.is_empty()).then(|| format!("\n{} {}", hash(&policy), hash(&self.values)));
        self.edition = edition_of(|name| digest.as_deref().filter(|_| name == POLICY).map(str::as_bytes));
        let mut changes = Vec::from_iter(digest.map(|digest| attributes::set(POLICY, digest)));
        changes.push(self.row(newest, creator));
        changes
    }

    /// Returns the change that stores only the row.
    pub(super) fn row(&self, (newest_key, newest_guest): Newest, creator: Option<S3KeyId>) -> AttributeChange {
        let policy = self
            .policy()
            .and_then(|(bucket, document)| Policy::parse(document, bucket).ok());
        let settings = S3Settings {
            named_keys: policy.iter().flat_map(Policy::signers).map(str::to_owned).collect(),
            newest_key,
            newest_guest,
            value: serde_json::to_vec(self).expect("the settings have only texts and flags"),
        };
        AttributeChange::S3Bucket(Box::new(S3BucketChange { settings, creator }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stored_form_stays_the_same() {
        let stored =
            r#"{"values":{"s3-bucket.acl":"b\npublic-read"},"edition":"","is_suspended":false,"has_new_owner":false}"#;
        let mut access = Access::default();
        access.set(Kind::Acl, "b", Some("public-read"));
        assert_eq!(serde_json::to_string(&access).unwrap(), stored);
        assert_eq!(Access::decode(stored.as_bytes()).values, access.values);
        // The digest begins with the SHA-256 of a zero byte, which stands for no policy.
        let changes = access.store((None, None), None);
        assert!(matches!(&changes[0], AttributeChange::Set { value, .. } if value.starts_with(b"\n6e340b9cffb37a98")));
    }

    #[test]
    fn a_row_of_a_later_release_has_an_unreadable_policy() {
        let later = br#"{"values":{},"edition":"","is_suspended":false,"has_new_owner":false,"more":1}"#;
        assert_eq!(Access::decode(later).values[POLICY], "");
    }
}
