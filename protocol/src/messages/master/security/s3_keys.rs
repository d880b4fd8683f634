//! The access keys of S3 gateways, which the masters keep outside the namespace **[format]**.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::ids::Timeline;
use crate::keys::{Identity, Secret};
use crate::messages::master::mirrors::GuestS3Key;

/// The buckets for which an S3 key was created. It decides which mirrors may hand the key to another site. Append only.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum S3Scope {
    /// Every bucket.
    AllBuckets,
    /// The bucket with this name.
    Bucket(String),
    /// The buckets whose policies name the key.
    BucketPolicies,
    /// The buckets that the key's own policy names.
    OwnPolicy,
}

/// The timeline and the revision at which a site has taken a name from its holder.
pub type Ending = (Timeline, u64);

/// Tells the successive holders of a name apart. It has the last ending of each site, by the tag of that site.
pub type Tenure = BTreeMap<u32, Ending>;

/// The people with whom an S3 key ends, each with the tenure that they had when they got it.
pub type Tenures = BTreeMap<Identity, Tenure>;

/// Whom an S3 key belongs to. The masters delete the key when its owner ends. Append only.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum S3Owner {
    /// The holder of a key, or a console user.
    Person(Identity),
    /// Another key of the same gateway. Service accounts have such an owner.
    Key {
        /// Its access key id.
        name: String,
        /// Its [number](StoredS3Key::number), so that a later key with that name does not count.
        number: u64,
    },
    /// The default if a client adds a key under a name that the masters do not know. The key ends with either of the two.
    Joint {
        /// The holder of that client key.
        creator: Identity,
        /// The person of the S3 key's name, who may have yet to join.
        namesake: Identity,
    },
}

impl S3Owner {
    /// Returns the people with whom the key ends, unless it belongs to another key.
    #[must_use]
    pub fn people(&self) -> Vec<Identity> {
        match self {
            Self::Person(person) => vec![person.clone()],
            Self::Key { .. } => Vec::new(),
            Self::Joint { creator, namesake } => vec![creator.clone(), namesake.clone()],
        }
    }
}

/// An S3 key. Whatever the masters must act on is a typed field.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct S3Key {
    /// The buckets for which the key was created.
    pub scope: S3Scope,
    /// The secret and the limits, in the gateway's format. The masters never read them.
    pub value: Secret<Vec<u8>>,
    /// The owner. Only a key from an earlier release has none. With `None`, [`S3KeyChange::Put`] keeps the owner of the key that it
    /// replaces, and gives a new key the default one.
    pub owner: Option<S3Owner>,
}

/// An S3 key as the masters store it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredS3Key {
    /// The key.
    pub key: S3Key,
    /// A key that is created later has a higher number, even if it reuses a name.
    pub number: u64,
    /// The revision of its last change.
    pub revision: u64,
    /// Its owners, and those of their names at the other sites whose files it reaches. A service account has none of its own.
    pub people: Tenures,
}

/// A change of the S3 keys of a gateway's root. Append only.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum S3KeyChange {
    /// Makes an [inherited](S3RootState::Inherited) root a settled one.
    Adopt,
    /// Stores a key. Its owner must be valid.
    Put {
        /// The access key id.
        name: String,
        /// The key.
        key: S3Key,
        /// The revision that the stored key must have; `None` if there must be none.
        replaces: Option<u64>,
    },
    /// Removes the key with this name, which must exist, and the keys that it owns. It may belong to the other site of a mirror.
    Remove(String),
    /// Makes the keys of a [displaced](S3RootState::Displaced) root valid again. They must have been valid at this path last.
    Reclaim,
}

/// How a gateway's root has come by its keys. Append only.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum S3RootState {
    /// The path has never had keys.
    New,
    /// The directory has no keys, but it has taken the path of another root, or is a copy of one.
    Replaced,
    /// The keys come from the directory's former path, or from the files of the previous release.
    Inherited,
    /// The root needs neither a first key nor [`S3KeyChange::Adopt`].
    Settled,
    /// As [`Self::Replaced`], but the directory has brought keys along. They are not valid here, and a new key would delete them.
    Displaced,
}

/// An S3 key of a gateway. Append only.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ListedS3Key {
    /// A key of this site, with its name.
    Own(String, StoredS3Key),
    /// A key that a mirror has taken over from its other site, and its owner. If that is a key, it is a guest too.
    Guest(GuestS3Key, Option<S3Owner>),
    /// A key of this site that does not work for now, because a sign-in provider refuses its owner.
    Suspended(String, StoredS3Key),
}

impl ListedS3Key {
    /// Returns the access key id.
    #[must_use]
    pub fn name(&self) -> &str {
        match self {
            Self::Own(name, _) | Self::Suspended(name, _) | Self::Guest(GuestS3Key { name, .. }, _) => name,
        }
    }
}

/// A page of the S3 keys of a gateway's root.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct S3KeyPage {
    /// The keys, in the order of their names.
    pub keys: Vec<ListedS3Key>,
    /// Whether more may follow.
    pub more: bool,
    /// The state of the root.
    pub state: S3RootState,
}
