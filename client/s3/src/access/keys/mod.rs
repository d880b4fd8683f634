//! Access keys. They are kept in the cluster, as Ceph and MinIO keep theirs, so that a removed key is refused by
//! all gateways and no file has to be distributed.

pub(crate) mod delegation;
mod files;
pub(crate) mod minio;
mod own_policy;
mod store;

use gabion_client::Error;
use gabion_protocol::keys::{Identity, Role, Secret, is_person_name};
use gabion_protocol::messages::master::mirrors::GuestS3Key;
use gabion_protocol::messages::master::{ListedS3Key, S3Key, S3KeyId, S3Owner, S3Scope};
use serde::{Deserialize, Serialize};

pub(crate) use own_policy::OwnPolicy;
pub(crate) use store::KeyStore;

/// The name of the key that the first start of a gateway makes, unless another is chosen.
pub(crate) const FIRST_KEY: &str = "gabion";

/// A secret, and what its holder may do.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
// A limit that a later release adds must not be ignored by this one.
#[serde(deny_unknown_fields)]
pub(crate) struct AccessKey {
    /// The access key id.
    #[serde(skip)]
    pub(crate) name: String,
    /// A key that is created later has a higher number, even if it reuses a name.
    #[serde(skip)]
    pub(crate) number: u64,
    /// Set if the key belongs to the other site of a mirror. Its number is then one of that site.
    #[serde(skip)]
    pub(crate) guest: Option<Guest>,
    /// Whom the key belongs to. The masters choose the owner of a new key that has none.
    #[serde(skip)]
    pub(crate) owner: Option<S3Owner>,
    pub(crate) secret: String,
    /// The only bucket that the key reaches; all if `None`.
    pub(crate) bucket: Option<String>,
    #[serde(rename = "read_only")]
    pub(crate) is_read_only: bool,
    /// Whether the key may do only what policies allow it. A gateway that does not know this field ignores such a key.
    #[serde(rename = "policy_only", default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_policy_only: bool,
    /// What the key may do. It requires `is_policy_only`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) policy: Option<OwnPolicy>,
    /// A second policy that must also allow whatever `policy` does.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) boundary: Option<OwnPolicy>,
    /// The time from which the key is refused, in milliseconds since 1970.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) expires_ms: Option<i64>,
    /// Set for a service account and for a temporary credential. [`AccessKey::under`] explains what its limits mean then.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) parent: Option<Parent>,
    /// Set if the key stands for an account of MinIO.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) imported: Option<Imported>,
    /// Whether a session token describes the key, which the masters then do not have.
    #[serde(skip)]
    pub(crate) is_temporary: bool,
    /// Set while the key does not work because of its owner.
    #[serde(skip)]
    pub(crate) suspension: Option<Suspension>,
}

/// A sign-in provider refuses the owner of a key.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct Suspension;

/// The key whose rights a service account or a temporary credential has.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Parent {
    pub(crate) name: String,
    number: u64,
    /// Whether the parent belongs to another site than this key. Each site of a mirror numbers its own keys.
    #[serde(rename = "other_site", default, skip_serializing_if = "std::ops::Not::not")]
    is_of_other_site: bool,
}

/// What the last import has found about an account.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Imported {
    /// The name that the operator has given to that installation of MinIO.
    pub(crate) source: String,
    /// Whether the key is refused, because the account is locked out or its rights cannot be expressed.
    #[serde(rename = "disabled")]
    pub(crate) is_disabled: bool,
    /// Whether the key's policy was replaced here.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) has_own_policy: bool,
    /// The account's expiry. If the key has another, it was set here.
    pub(crate) expires_ms: Option<i64>,
    /// The [time of the archive](minio::Archive::exported) that has last changed the key, or of a later one.
    #[serde(default)]
    pub(crate) exported: String,
}

/// Fails with the rule for names if `name` is not one. A name is printed without quotes.
pub(crate) fn check_name(name: &str) -> Result<(), &'static str> {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.@+".contains(&byte);
    match (1..=128).contains(&name.len()) && !name.starts_with('.') && name.bytes().all(is_allowed) {
        true => Ok(()),
        false => {
            Err("the name must consist of 1 to 128 letters, digits or any of -_.@+, and must not begin with a dot")
        }
    }
}

/// Returns whether a key may have `secret`.
pub(crate) fn is_valid_secret(secret: &str) -> bool {
    (8..=128).contains(&secret.len()) && !secret.contains(char::is_control)
}

/// What a key of another site may reach.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Guest {
    /// The mirrored buckets; `None` if the mirror has all.
    buckets: Option<Vec<String>>,
}

impl Guest {
    pub(crate) fn reaches(&self, bucket: &str) -> bool {
        self.buckets
            .as_ref()
            .is_none_or(|all| all.iter().any(|own| own == bucket))
    }
}

impl AccessKey {
    /// Returns a key that the masters have listed, unless a later release has written it.
    fn of_listed(listed: ListedS3Key) -> Option<Self> {
        match listed {
            ListedS3Key::Own(name, stored) => Some(Self {
                name,
                number: stored.number,
                owner: stored.key.owner,
                ..serde_json::from_slice(&stored.key.value.0).ok()?
            }),
            ListedS3Key::Suspended(name, stored) => Some(Self {
                suspension: Some(Suspension),
                ..Self::of_listed(ListedS3Key::Own(name, stored))?
            }),
            ListedS3Key::Guest(guest, owner) => Self::of_guest(guest).map(|key| Self { owner, ..key }),
        }
    }

    /// Returns the form in which the masters store the key.
    fn to_stored(&self) -> S3Key {
        let scope = match &self.bucket {
            _ if self.policy.is_some() || self.parent.is_some() => S3Scope::OwnPolicy,
            _ if self.is_policy_only => S3Scope::BucketPolicies,
            Some(bucket) => S3Scope::Bucket(bucket.clone()),
            None => S3Scope::AllBuckets,
        };
        let value = Secret(serde_json::to_vec(self).expect("a key has only texts and flags"));
        let owner = self.owner.clone();
        S3Key { scope, value, owner }
    }

    /// Returns a key that a mirror has taken over, unless a later release has written it.
    fn of_guest(
        GuestS3Key {
            name,
            number,
            text,
            buckets,
        }: GuestS3Key,
    ) -> Option<Self> {
        let mut key = Self {
            name,
            number,
            ..serde_json::from_slice(&text.0).ok()?
        };
        // The other buckets of this site are not those that its policy names. That of a service account only narrows.
        if buckets.is_some() && key.policy.is_some() && key.parent.is_none() {
            return None;
        }
        // A bucket may have another name here.
        if let Some(buckets) = buckets.as_ref().filter(|_| !key.is_policy_only) {
            key.bucket = Some(buckets.first()?.clone());
        }
        key.guest = Some(Guest { buckets });
        Some(key)
    }

    /// Returns the key `name` for everything. Without a `secret` it gets a new one, which fails if the system has no random
    /// numbers.
    pub(crate) fn new(name: &str, secret: Option<String>) -> Result<Self, Error> {
        Ok(Self {
            name: name.to_owned(),
            secret: secret.map_or_else(crate::store::random_hex::<20>, Ok)?,
            ..Self::default()
        })
    }

    /// Gives the key to the person of its name, unless it has a parent. It then does not end with the client key that stores it.
    pub(crate) fn owned_by_namesake(mut self) -> Self {
        if self.parent.is_none() && is_person_name(&self.name) {
            let (role, id) = (Role::Client, self.name.clone());
            self.owner = Some(S3Owner::Person(Identity { role, id }));
        }
        self
    }

    /// Returns the name of the key's owner, if that is a person.
    pub(crate) fn person(&self) -> Option<&str> {
        match &self.owner {
            Some(S3Owner::Person(person) | S3Owner::Joint { creator: person, .. }) => Some(&person.id),
            Some(S3Owner::Key { .. }) | None => None,
        }
    }

    /// Returns what tells the key from others of its name.
    pub(crate) fn id(&self) -> S3KeyId {
        S3KeyId {
            name: self.name.clone(),
            number: self.number,
            is_guest: self.guest.is_some(),
        }
    }

    /// Whether the key is valid for `bucket` without a policy, unless it is bound to another bucket of that name.
    pub(crate) fn reaches(&self, bucket: &str) -> bool {
        !self.is_policy_only && self.bucket.as_deref().is_none_or(|own| own == bucket)
    }

    /// Returns the key's own policies, all of which must allow a request.
    pub(crate) fn policies(&self) -> impl Iterator<Item = &OwnPolicy> {
        self.policy.iter().chain(&self.boundary)
    }

    pub(crate) fn is_disabled(&self) -> bool {
        self.suspension.is_some() || self.imported.as_ref().is_some_and(|imported| imported.is_disabled)
    }

    pub(crate) fn has_expired(&self, now_ms: i64) -> bool {
        self.expires_ms.is_some_and(|expiry| expiry <= now_ms)
    }

    /// Whether the key was created without any limit.
    pub(crate) fn is_unlimited(&self) -> bool {
        self.bucket.is_none() && !self.is_read_only && !self.is_policy_only
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_key_for_policies_has_a_field_that_older_gateways_refuse() {
        let mut key = AccessKey::new("ann", Some("s".to_owned())).unwrap();
        let stored = |key: &AccessKey| serde_json::to_string(key).unwrap();
        assert_eq!(stored(&key), r#"{"secret":"s","bucket":null,"read_only":false}"#);
        key.is_policy_only = true;
        assert_eq!(
            stored(&key),
            r#"{"secret":"s","bucket":null,"read_only":false,"policy_only":true}"#
        );
        (key.policy, key.boundary) = (Some(r#"{"a":1}"#.to_owned().into()), Some("{}".to_owned().into()));
        key.expires_ms = Some(7);
        assert!(stored(&key).ends_with(r#""policy_only":true,"policy":"{\"a\":1}","boundary":"{}","expires_ms":7}"#));
    }
}
