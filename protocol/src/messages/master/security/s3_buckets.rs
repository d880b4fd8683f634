//! What decides the access to an S3 bucket. The masters keep it outside the namespace, under the bucket's name **[format]**.

use serde::{Deserialize, Serialize};

/// The access settings of a bucket. Whatever the masters must act on is a typed field.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct S3Settings {
    /// The access keys that the policy names. The mirror of a single bucket hands them over.
    pub named_keys: Vec<String>,
    /// The highest number among those of this site when the policy was put. `None` if an old release has not recorded it.
    pub newest_key: Option<u64>,
    /// The same for those of a mirror's other site, if there are any.
    pub newest_guest: Option<u64>,
    /// The settings in the gateway's format. The masters never read them.
    pub value: Vec<u8>,
}

/// Identifies an S3 key, even if its name is used again.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct S3KeyId {
    /// The access key id.
    pub name: String,
    /// Its number at its own site.
    pub number: u64,
    /// Whether that is the other site of a mirror.
    pub is_guest: bool,
}

/// Gives a directory access settings under its present name, and binds the keys for that name which have no bucket yet.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct S3BucketChange {
    /// The settings.
    pub settings: S3Settings,
    /// The key that creates the bucket. If it is bound to another one, the error is [`crate::ErrorCode::PreconditionFailed`].
    pub creator: Option<S3KeyId>,
}

/// What the masters know about a directory as a bucket.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct S3BucketState {
    /// The last settings for its name. If there are none, a renamed bucket has those of its former name.
    pub settings: Option<S3Settings>,
    /// Whether the settings were stored for this directory, and it has stayed at its path since. Without `settings`, this concerns
    /// the attributes of earlier releases, and only the names above the bucket.
    pub is_current: bool,
    /// The keys for this name that are bound to another bucket.
    pub closed_keys: Vec<S3KeyId>,
}
