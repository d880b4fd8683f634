//! Who may do what in a bucket: the one place where an access key, a policy and ACLs are combined.
//!
//! 1. A read-only key never changes anything.
//! 2. A key without limits can always read, replace and delete the policy, so that nobody is locked out for ever.
//! 3. A statement that denies the action wins, in the bucket's policy or in the key's own. So does a policy that cannot be read.
//! 4. A key may do what it was created for, but not in a later bucket of the same name. Only a key without limits administers buckets, or uses a suspended one.
//! 5. A statement that names the key allows the action, unless the key is newer than the policy. So does the key's own policy.
//! 6. If the gateway allows anonymous access, so does a statement for everyone or a public ACL, except for administration.
//!
//! A service account or a temporary credential counts as its parent. If it has a policy, that must allow the action too, and rule 2 does
//! not apply.

pub(crate) mod calls;

use std::sync::Arc;

use gabion_protocol::messages::master::S3KeyId;
use gabion_protocol::process::wall_ms;
use hyper::{HeaderMap, StatusCode};
use s3s::{S3Error, S3ErrorCode, S3Result, s3_error};

use crate::access::acl::{Acl, Ownership};
use crate::access::keys::{AccessKey, OwnPolicy};
use crate::access::policy::{Action, Answer, Class, Head, Policy, Question, RetentionDays, Scope, Target};
use crate::errors;
use crate::http::headers::is_true;
use crate::http::proxies::Peer;
use crate::objects::imported::NamedId;
use crate::settings::{CONTESTED, Kind, Settings};

/// Who has sent a request, and how.
pub(crate) struct Requester {
    /// `None` if the request is anonymous.
    pub(crate) key: Option<AccessKey>,
    /// The service account or temporary credential that has signed for `key`.
    pub(crate) delegate: Option<AccessKey>,
    pub(crate) client: Peer,
    pub(crate) head: Head,
    /// Whether the gateway was started with `--allow-anonymous`.
    pub(crate) allows_anonymous: bool,
    /// How far the leader's clock is ahead of the gateway's.
    pub(crate) lead_ms: i64,
}

impl Requester {
    /// Whether the requester needs no grant from the settings of `bucket` to use it.
    pub(crate) fn is_member(&self, bucket: &str) -> bool {
        self.key.as_ref().is_some_and(|key| key.reaches(bucket))
    }

    /// Returns the key and its delegate.
    pub(crate) fn keys(&self) -> impl Iterator<Item = &AccessKey> {
        self.key.iter().chain(&self.delegate)
    }

    /// Whether the policy of a delegate narrows the rights of the key.
    pub(crate) fn is_narrowed(&self) -> bool {
        self.delegate
            .as_ref()
            .is_some_and(|key| key.policies().next().is_some())
    }

    /// Whether the requester's key is one of `keys`.
    pub(crate) fn is_among(&self, keys: &[S3KeyId]) -> bool {
        !keys.is_empty() && self.key.as_ref().is_some_and(|key| keys.contains(&key.id()))
    }

    fn signer(&self) -> Option<&str> {
        self.key.as_ref().map(|key| key.name.as_str())
    }

    /// Returns whether the key may see all buckets. Fails with `AccessDenied` if it may see none.
    pub(crate) fn check_listing_buckets(&self) -> S3Result<bool> {
        let Some(key) = &self.key else {
            return Err(s3_error!(AccessDenied, "Listing the buckets needs a signed request."));
        };
        // Amazon's examples name this resource as `*` or `arn:aws:s3:::*`.
        let question = self.question(Action::ListAllMyBuckets, "*", Target::Bucket);
        match self.ask_own(|policy| policy.answer(&question)) {
            Answer::DeniesOwnKey if !self.is_from_minio() => Err(s3_error!(
                AccessDenied,
                "The policy of this access key denies s3:ListAllMyBuckets."
            )),
            Answer::DeniesOwnKey | Answer::OutsideLimit => Ok(false),
            answer => Ok(answer == Answer::AllowsSigner || (!key.is_policy_only && key.bucket.is_none())),
        }
    }

    /// Whether MinIO's rules decide which buckets are shown. The policy of a delegate must not change the meaning of its parent's.
    fn is_from_minio(&self) -> bool {
        let first = self.keys().flat_map(AccessKey::policies).next();
        first.and_then(OwnPolicy::parsed).is_some_and(Policy::is_from_minio)
    }

    /// Returns whether MinIO would show `bucket` to a key with these policies.
    fn is_shown_by_minio(&self, bucket: &str) -> bool {
        let top = Target::Listing {
            prefix: "",
            delimiter: Some("/"),
        };
        [Action::ListBucket, Action::GetBucketLocation]
            .into_iter()
            .any(|action| {
                self.ask_own(|policy| policy.answer(&self.question(action, bucket, top))) == Answer::AllowsSigner
            })
    }

    /// Returns whether the key itself, its own policy, or else the `policy` of `bucket`, grants the requester anything in it.
    pub(crate) fn is_granted(&self, bucket: &str, policy: Option<&Policy>) -> bool {
        let (signer, is_from_minio) = (self.signer(), self.is_from_minio());
        if is_from_minio && self.is_shown_by_minio(bucket) {
            return true;
        }
        let own = || self.keys().flat_map(AccessKey::policies).filter_map(|own| own.parsed());
        let is_granted = |action: &Action| {
            let best = |policy: &Policy| policy.best_answer(signer, *action, bucket);
            let of_key = self.ask_own(best);
            // A key that may only write, whatever the bucket is called, does not learn the names.
            let is_blind = action.class() != Class::Read
                && self.ask_own(|own| own.best_answer(signer, *action, "")) == Answer::AllowsSigner;
            let is_allowed = (of_key == Answer::AllowsSigner && !is_from_minio && !is_blind)
                || policy.map(best) == Some(Answer::AllowsSigner);
            (self.is_member(bucket) || is_allowed)
                && of_key < Answer::OutsideLimit
                && !own()
                    .chain(policy)
                    .any(|policy| policy.always_denies(signer, *action, bucket))
        };
        // Many policies grant these on every bucket.
        let is_general = |action: &Action| action.scope() == Scope::Account || *action == Action::GetBucketLocation;
        Action::ALL.iter().filter(|action| !is_general(action)).any(is_granted)
    }

    fn question<'a>(&'a self, action: Action, bucket: &'a str, target: Target<'a>) -> Question<'a> {
        Question {
            signer: self.signer(),
            action,
            bucket,
            target,
            version: None,
            client: self.client,
            head: &self.head,
            now_ms: wall_ms(),
            lead_ms: self.lead_ms,
            retention: RetentionDays::Absent,
        }
    }

    /// Returns the answer of the key's own policies. Any of them can deny, but all must allow. One that cannot be read denies everything.
    /// Those of a delegate can only object.
    fn ask_own(&self, question: impl Fn(&Policy) -> Answer) -> Answer {
        let ask = |own: &OwnPolicy| own.parsed().map_or(Answer::DeniesOwnKey, &question);
        let limits = self.delegate.iter().flat_map(AccessKey::policies);
        let objections = limits.filter_map(|limit| match ask(limit) {
            Answer::AllowsSigner => None,
            answer => Some(answer.max(Answer::OutsideLimit)),
        });
        let answers = self.key.iter().flat_map(AccessKey::policies).map(ask);
        let both = |first: Answer, second: Answer| match first.max(second) {
            Answer::DeniesOwnKey => Answer::DeniesOwnKey,
            _ => first.min(second),
        };
        objections.fold(answers.reduce(both).unwrap_or(Answer::Silent), Answer::max)
    }
}

/// What one requester may do in one bucket.
#[derive(Clone)]
pub(crate) struct Rights {
    pub(crate) requester: Arc<Requester>,
    pub(crate) bucket: String,
    pub(crate) settings: Arc<Settings>,
    /// The retention that the request asks for.
    pub(crate) retention: RetentionDays,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Verdict {
    Allowed,
    IfObjectIsPublic,
    ReadOnlyKey,
    UnreadablePolicy,
    DeniedByPolicy,
    DeniedByOwnPolicy,
    OutsideLimit,
    Suspended,
    NotGranted,
}

impl Verdict {
    fn is_explicit_denial(self) -> bool {
        matches!(self, Self::DeniedByPolicy | Self::DeniedByOwnPolicy)
    }
}

impl Rights {
    /// Whether the requester needs no grant from the settings to use the bucket.
    pub(crate) fn is_member(&self) -> bool {
        self.requester.is_member(&self.bucket) && !self.requester.is_among(&self.settings.closed_keys)
    }

    /// Fails with `AccessDenied` unless `action` is allowed on `target`.
    pub(crate) fn check(&self, action: Action, target: Target<'_>) -> S3Result {
        self.enforce(self.verdict(action, target), action)
    }

    /// As [`Self::check`], for the object `key` or one `version` of it. A version has actions of its own. Unlike in S3, a denial of the
    /// plain action covers it too, because naming the current version would otherwise get around that denial.
    pub(crate) fn check_object(&self, action: Action, key: &str, version: Option<NamedId>) -> S3Result {
        let (verdict, action) = self.object_verdict(action, key, version);
        self.enforce(verdict, action)
    }

    /// Returns the verdict for [`Self::check_object`], and the action that has decided it.
    fn object_verdict(&self, action: Action, key: &str, version: Option<NamedId>) -> (Verdict, Action) {
        let decide = |action: Action| {
            self.combine(
                action,
                action.class(),
                self.answer(action, Target::Object(key), version),
            )
        };
        let verdict = decide(action);
        // Policies from before versioning could not name the actions on the tags, ACL and attributes of the null version.
        let is_plain = version == Some(NamedId::NULL)
            && !self.settings.is_versioned()
            && !matches!(action, Action::GetObject | Action::DeleteObject);
        match version.and_then(|_| action.on_version()) {
            Some(own) if !verdict.is_explicit_denial() && !is_plain => (decide(own), own),
            _ => (verdict, action),
        }
    }

    /// Returns whether the request with these `headers` overrides a retention of `key` in governance mode. It must ask for that, and
    /// be allowed to.
    pub(crate) fn bypasses_governance(&self, headers: &HeaderMap, key: &str) -> bool {
        is_true(headers, "x-amz-bypass-governance-retention")
            && self.check_object(Action::BypassGovernanceRetention, key, None).is_ok()
    }

    /// Fails with `AccessDenied` unless the legal hold of `key` may be lifted. That counts as administration, or else every key that
    /// can delete a version could also remove its protection.
    pub(crate) fn check_lifting_hold(&self, key: &str) -> S3Result {
        let action = Action::PutObjectLegalHold;
        self.enforce(
            self.combine(
                action,
                Class::Administer,
                self.answer(action, Target::Object(key), None),
            ),
            action,
        )
    }

    /// Fails with `AccessDenied` if `action` cannot be allowed on any object, so that the list of keys need not be read.
    pub(crate) fn check_possible(&self, action: Action) -> S3Result {
        let answer = self.ask(|policy, signer| policy.best_answer(signer, action, &self.bucket));
        self.enforce(self.combine(action, action.class(), answer), action)
    }

    /// Returns whether a policy grants the requester's key anything in the bucket.
    pub(crate) fn is_granted(&self) -> bool {
        let counts = |_: &&Policy| !self.reuses_name() && !self.settings.is_suspended;
        self.requester
            .is_granted(&self.bucket, self.settings.policy.as_ref().filter(counts))
    }

    /// Fails with `AccessDenied` unless `acl` is public. It belongs to an object whose reading depends on it.
    pub(crate) fn check_public(&self, acl: Acl, version: Option<NamedId>) -> S3Result {
        match acl {
            Acl::PublicRead => Ok(()),
            Acl::Private => Err(self.not_public(version)),
        }
    }

    /// Returns the denial for an object, or a `version` of it, that only a public ACL would have opened.
    pub(crate) fn not_public(&self, version: Option<NamedId>) -> S3Error {
        self.denial(
            Verdict::NotGranted,
            version.map_or(Action::GetObject, |_| Action::GetObjectVersion),
        )
    }

    /// Returns the error to report if reading `key` has failed with `error`. As in S3, only those who may list the bucket learn
    /// which keys it lacks.
    pub(crate) fn conceal_absence(&self, key: &str, error: S3Error) -> S3Error {
        match error.code() {
            S3ErrorCode::NoSuchKey | S3ErrorCode::NoSuchVersion | S3ErrorCode::NoSuchBucket
                if !self.may_know_absence(key) =>
            {
                self.denial(Verdict::NotGranted, Action::GetObject)
            }
            _ => error,
        }
    }

    /// Returns whether reading `key` depends on the object's ACL. Fails with `AccessDenied` if it is denied anyway.
    pub(crate) fn check_reading(&self, key: &str, version: Option<NamedId>) -> S3Result<bool> {
        match self.object_verdict(Action::GetObject, key, version) {
            (Verdict::IfObjectIsPublic, _) => Ok(true),
            (verdict, action) => self.enforce(verdict, action).map(|()| false),
        }
    }

    fn may_know_absence(&self, key: &str) -> bool {
        let listing = Target::Listing {
            prefix: key,
            delimiter: None,
        };
        (self.is_member() && !self.requester.is_narrowed())
            || self.verdict(Action::ListBucket, listing) == Verdict::Allowed
    }

    /// Fails unless the bucket takes ACLs, and `acl` is private or may be public. It is for the object `key`, or else for the bucket.
    pub(crate) fn check_acl(&self, acl: Acl, key: Option<&str>) -> S3Result {
        if self.settings.ownership == Ownership::WithoutAcls {
            let message = "The bucket does not allow ACLs, because its object ownership is BucketOwnerEnforced.";
            return Err(errors::custom(
                "AccessControlListNotSupported",
                StatusCode::BAD_REQUEST,
                message,
            ));
        }
        if acl == Acl::Private {
            return Ok(());
        }
        self.check_publishing(self.settings.block.refuses_acls)?;
        // A denial for a key does not bind anonymous requests, so the key must not publish what it is denied.
        let listing = Target::Listing {
            prefix: "",
            delimiter: None,
        };
        let (action, target) = key.map_or((Action::ListBucket, listing), |key| {
            (Action::GetObject, Target::Object(key))
        });
        match self.verdict(action, target) {
            Verdict::DeniedByPolicy => Err(s3_error!(
                AccessDenied,
                "The policy of the bucket {} denies you {}, so you cannot grant it to everyone.",
                self.bucket,
                action.name()
            )),
            verdict @ Verdict::DeniedByOwnPolicy => Err(self.denial(verdict, action)),
            _ => Ok(()),
        }
    }

    /// Fails with `AccessDenied` if the gateway publishes nothing, or the bucket's public access block `is_in_the_way`.
    /// To accept a setting that has no effect would deceive the client.
    pub(crate) fn check_publishing(&self, is_in_the_way: bool) -> S3Result {
        match (self.requester.allows_anonymous, is_in_the_way) {
            (true, false) => Ok(()),
            (true, true) => Err(s3_error!(
                AccessDenied,
                "The bucket's public access block forbids making anything public."
            )),
            (false, _) => Err(s3_error!(
                AccessDenied,
                "Nothing can be made public, because the gateway was started without --allow-anonymous."
            )),
        }
    }

    fn verdict(&self, action: Action, target: Target<'_>) -> Verdict {
        self.combine(action, action.class(), self.answer(action, target, None))
    }

    fn answer(&self, action: Action, target: Target<'_>, version: Option<NamedId>) -> Answer {
        let ask = |in_minio| {
            self.ask(|policy, signer| {
                let action = if in_minio != action && policy.is_from_minio() {
                    in_minio
                } else {
                    action
                };
                policy.answer(&Question {
                    signer,
                    version,
                    retention: self.retention,
                    ..self.requester.question(action, &self.bucket, target)
                })
            })
        };
        match ask(action) {
            allowed @ (Answer::AllowsSigner | Answer::AllowsEveryone) => allowed,
            // MinIO lists the versions to whoever may list the bucket.
            _ if action == Action::ListBucketVersions => ask(Action::ListBucket),
            answer => answer,
        }
    }

    /// Returns the policies' answer to `question`. A key that reuses a name is bound by the denials for that name, but does not inherit
    /// its grants.
    fn ask(&self, question: impl Fn(&Policy, Option<&str>) -> Answer) -> Answer {
        let own = self
            .requester
            .ask_own(|policy| question(policy, self.requester.signer()));
        let Some(policy) = &self.settings.policy else {
            return own;
        };
        // A service account may have been a key of its own when the policy was put. The denials for its name still bind it.
        if let Some(delegate) = &self.requester.delegate
            && policy.signers().contains(&delegate.name.as_str())
            && question(policy, Some(delegate.name.as_str())) == Answer::Denies
        {
            return own.max(Answer::Denies);
        }
        own.max(match question(policy, self.requester.signer()) {
            Answer::AllowsSigner if self.reuses_name() => question(policy, None),
            answer => answer,
        })
    }

    /// Whether the policy names the requester's key, but was put for an earlier key of that name.
    fn reuses_name(&self) -> bool {
        self.requester.key.as_ref().is_some_and(|key| {
            let is_newer = match &key.guest {
                Some(guest) => !guest.reaches(&self.bucket) || Some(key.number) > self.settings.newest_guest,
                None => self.settings.newest_key.is_some_and(|newest| key.number > newest),
            };
            is_newer && self.settings.signers().contains(&key.name.as_str())
        })
    }

    /// Applies the rules at the top of this module to the `answer` of the policy.
    fn combine(&self, action: Action, class: Class, answer: Answer) -> Verdict {
        use Action::{DeleteBucketPolicy, GetBucketPolicy, PutBucketPolicy};
        use Action::{ListBucket, ListBucketMultipartUploads, ListBucketVersions};
        let (key, settings) = (self.requester.key.as_ref(), &self.settings);
        let is_unlimited = key.is_some_and(AccessKey::is_unlimited);
        let is_open = self.requester.allows_anonymous && class != Class::Administer;
        let has_acls = is_open && settings.honours_acls();
        match (answer, action) {
            _ if class != Class::Read && self.requester.keys().any(|key| key.is_read_only) => Verdict::ReadOnlyKey,
            (_, GetBucketPolicy | PutBucketPolicy | DeleteBucketPolicy)
                if is_unlimited && !self.requester.is_narrowed() =>
            {
                Verdict::Allowed
            }
            (Answer::DeniesOwnKey, _) => Verdict::DeniedByOwnPolicy,
            _ if settings.unreadable.contains(&Kind::Policy) => Verdict::UnreadablePolicy,
            (Answer::Denies, _) => Verdict::DeniedByPolicy,
            (Answer::OutsideLimit, _) => Verdict::OutsideLimit,
            _ if settings.is_suspended && !is_unlimited => Verdict::Suspended,
            _ if is_unlimited || (class != Class::Administer && self.is_member()) => Verdict::Allowed,
            (Answer::AllowsSigner, _) => Verdict::Allowed,
            (Answer::AllowsEveryone, _) if is_open && settings.honours_policy() => Verdict::Allowed,
            (_, ListBucket | ListBucketMultipartUploads | ListBucketVersions)
                if has_acls && settings.acl == Acl::PublicRead =>
            {
                Verdict::Allowed
            }
            (_, Action::GetObject | Action::GetObjectVersion) if has_acls => Verdict::IfObjectIsPublic,
            _ => Verdict::NotGranted,
        }
    }

    fn enforce(&self, verdict: Verdict, action: Action) -> S3Result {
        match verdict {
            Verdict::Allowed => Ok(()),
            _ => Err(self.denial(verdict, action)),
        }
    }

    fn denial(&self, verdict: Verdict, action: Action) -> S3Error {
        let (name, bucket) = (action.name(), &self.bucket);
        let mut message = match verdict {
            // The answer is the same whether or not the bucket exists or has a policy.
            _ if self.requester.key.is_none() => format!("The request is not signed, and {name} is not public here."),
            Verdict::ReadOnlyKey => "This access key is read-only.".to_owned(),
            Verdict::DeniedByPolicy => format!("The policy of the bucket {bucket} denies {name}."),
            Verdict::DeniedByOwnPolicy => {
                format!("The policy of this access key denies {name} in the bucket {bucket}.")
            }
            Verdict::OutsideLimit => {
                format!("The policy of this access key does not allow {name} in the bucket {bucket}.")
            }
            Verdict::UnreadablePolicy => format!(
                "The policy of the bucket {bucket} cannot be evaluated. It may have been written for another bucket, or \
                 by a later release. Replace or delete it with an access key that has no limits."
            ),
            Verdict::Suspended => format!(
                "The bucket {bucket} was restored, copied, renamed or mirrored, so its policy may be out of date. Put or delete its \
                 policy with an access key that has no limits."
            ),
            _ if self.requester.is_among(&self.settings.closed_keys) => return bound_elsewhere(bucket),
            _ if self.reuses_name() => format!(
                "This access key is not valid for {name} in the bucket {bucket}. The bucket's policy was put for an earlier \
                 key of the same name. Put the policy again to apply it to this key."
            ),
            _ if self.requester.is_member(bucket) => {
                format!("{name} needs an access key that is not limited to one bucket.")
            }
            _ => format!("This access key is not valid for {name} in the bucket {bucket}."),
        };
        if self.settings.is_contested && self.requester.is_member(bucket) {
            message = format!("{message} {CONTESTED}");
        }
        S3Error::with_message(S3ErrorCode::AccessDenied, message)
    }
}

/// Returns the error for a key that is bound to another bucket with the name `bucket`.
pub(crate) fn bound_elsewhere(bucket: &str) -> S3Error {
    s3_error!(
        AccessDenied,
        "This access key belongs to another bucket that was named {bucket}. Restore that bucket, or remove the key and add it again."
    )
}

#[cfg(test)]
mod tests;
