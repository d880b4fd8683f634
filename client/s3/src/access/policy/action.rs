//! The actions that a policy can name. Each operation needs one or more of them.

use super::pattern::Pattern;

/// What an action applies to, and so which resources of a statement count for it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Scope {
    /// Only the policy of a key can name such an action.
    Account,
    Bucket,
    Object,
}

/// How much trust an action needs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Class {
    Read,
    Write,
    /// Overrides a lock, changes the settings of a bucket, or deletes it. A bucket that is created again has lost its quota.
    Administer,
}

macro_rules! actions {
    ($($scope:ident $class:ident: $($name:ident)*;)*) => {
        /// An action, named as in Amazon's Service Authorization Reference.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub(crate) enum Action {
            $($($name,)*)*
        }

        impl Action {
            pub(crate) const ALL: &[Self] = &[$($(Self::$name,)*)*];

            fn describe(self) -> (&'static str, Scope, Class) {
                match self {
                    $($(Self::$name => (concat!("s3:", stringify!($name)), Scope::$scope, Class::$class),)*)*
                }
            }
        }
    };
}

actions! {
    Account Read: ListAllMyBuckets;
    Object Read: GetObject GetObjectAcl GetObjectAttributes GetObjectTagging GetObjectVersion ListMultipartUploadParts
        GetObjectLegalHold GetObjectRetention GetObjectVersionAcl GetObjectVersionAttributes GetObjectVersionTagging;
    Object Write: AbortMultipartUpload DeleteObject DeleteObjectTagging DeleteObjectVersion PutObject PutObjectAcl
        PutObjectTagging DeleteObjectVersionTagging PutObjectLegalHold PutObjectRetention PutObjectVersionAcl
        PutObjectVersionTagging;
    Object Administer: BypassGovernanceRetention;
    Bucket Read: GetAccelerateConfiguration GetBucketAcl GetBucketCORS GetBucketLocation GetBucketLogging
        GetBucketNotification GetBucketObjectLockConfiguration GetBucketOwnershipControls GetBucketPolicy
        GetBucketPolicyStatus GetBucketPublicAccessBlock GetBucketRequestPayment GetBucketTagging GetBucketVersioning
        GetBucketWebsite GetEncryptionConfiguration GetLifecycleConfiguration GetReplicationConfiguration ListBucket
        ListBucketMultipartUploads ListBucketVersions;
    Bucket Write: CreateBucket;
    Bucket Administer: DeleteBucket DeleteBucketPolicy PutBucketAcl PutBucketCORS PutBucketOwnershipControls
        PutBucketPolicy PutBucketPublicAccessBlock PutBucketTagging PutEncryptionConfiguration PutLifecycleConfiguration
        PutBucketObjectLockConfiguration PutBucketVersioning;
}

impl Action {
    /// Returns the actions that `pattern` names, in any letter case.
    pub(crate) fn matching(pattern: &str) -> impl Iterator<Item = Self> {
        let wanted = Pattern::of_wildcards(&pattern.to_ascii_lowercase());
        let all = Self::ALL.iter().copied();
        all.filter(move |action| wanted.matches(&action.name().to_ascii_lowercase(), None))
    }

    /// Returns the name in a policy, such as `s3:GetObject`.
    pub(crate) fn name(self) -> &'static str {
        self.describe().0
    }

    /// Returns the action that takes the place of this one if the request names a version, or `None` if it cannot name one.
    pub(crate) fn on_version(self) -> Option<Self> {
        Some(match self {
            Self::DeleteObject => Self::DeleteObjectVersion,
            Self::DeleteObjectTagging => Self::DeleteObjectVersionTagging,
            Self::GetObject => Self::GetObjectVersion,
            Self::GetObjectAcl => Self::GetObjectVersionAcl,
            Self::GetObjectAttributes => Self::GetObjectVersionAttributes,
            Self::GetObjectTagging => Self::GetObjectVersionTagging,
            Self::PutObjectAcl => Self::PutObjectVersionAcl,
            Self::PutObjectTagging => Self::PutObjectVersionTagging,
            Self::GetObjectLegalHold
            | Self::GetObjectRetention
            | Self::PutObjectLegalHold
            | Self::PutObjectRetention => self,
            _ => return None,
        })
    }

    pub(crate) fn scope(self) -> Scope {
        self.describe().1
    }

    pub(crate) fn class(self) -> Class {
        self.describe().2
    }
}
