//! The actions that a request needs, besides the main action of its operation.

use hyper::{HeaderMap, Method, Uri};
use s3s::S3Result;

use super::Rights;
use crate::access::acl::Acl;
use crate::access::policy::{Action, RetentionDays, Scope, Target};
use crate::http::headers::{header, parameter};
use crate::objects::imported::NamedId;
use crate::objects::locks;

/// What the head of a request asks for.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Call<'a> {
    pub(crate) action: Action,
    pub(crate) method: &'a Method,
    /// Empty if the request is for a bucket.
    pub(crate) key: &'a str,
    pub(crate) version: Option<NamedId>,
    pub(crate) uri: &'a Uri,
    pub(crate) headers: &'a HeaderMap,
}

/// Returns the retention that a request for `action` asks for in its `headers`. The operation refuses an invalid one.
pub(crate) fn retention(action: Action, headers: &HeaderMap) -> RetentionDays {
    match action {
        Action::PutObjectRetention => RetentionDays::NotYetKnown,
        Action::PutObject => {
            let asked = locks::parse_retention(header(headers, locks::MODE), header(headers, locks::UNTIL));
            RetentionDays::of(asked.unwrap_or_default())
        }
        _ => RetentionDays::Absent,
    }
}

/// Fails with `AccessDenied` unless `rights` cover everything in the head of a request. The operation itself checks the
/// rest: the ACL of an object that is read, the source of a copy, and each key of DeleteObjects.
pub(crate) fn authorize(rights: &Rights, call: Call<'_>) -> S3Result {
    let Call { action, headers, .. } = call;
    let is_listing = matches!(
        action,
        Action::ListBucket | Action::ListBucketMultipartUploads | Action::ListBucketVersions
    );
    let key = match (action.scope(), call.key) {
        (Scope::Object, "") if action == Action::DeleteObject => {
            let possible = rights.check_possible(action);
            return possible.or_else(|error| rights.check_possible(Action::DeleteObjectVersion).map_err(|_| error));
        }
        (Scope::Object, key) => key,
        (Scope::Bucket, _) if is_listing && call.method != Method::HEAD => {
            let [prefix, delimiter] = ["prefix", "delimiter"].map(|name| parameter(call.uri, name));
            let listing = Target::Listing {
                prefix: prefix.as_deref().unwrap_or_default(),
                delimiter: delimiter.as_deref(),
            };
            return rights.check(action, listing);
        }
        (Scope::Account | Scope::Bucket, _) => return rights.check(action, Target::Bucket),
    };
    let check = |action| rights.check_object(action, key, call.version);
    let has = |name| header(headers, name).is_some_and(|value| !value.is_empty());
    match action {
        Action::GetObject => rights.check_reading(key, call.version).map(drop)?,
        _ => check(action)?,
    }
    match action {
        Action::GetObjectAttributes => check(Action::GetObject)?,
        Action::PutObject => {
            for (name, action) in [
                ("x-amz-tagging", Action::PutObjectTagging),
                (locks::MODE, Action::PutObjectRetention),
                (locks::LEGAL_HOLD, Action::PutObjectLegalHold),
            ] {
                if has(name) {
                    check(action)?;
                }
            }
            if Acl::of_headers(headers)? == Acl::PublicRead {
                check(Action::PutObjectAcl)?;
                rights.check_acl(Acl::PublicRead, Some(key))?;
            }
        }
        _ => {}
    }
    // The outcome of the condition tells whether the object has a certain content.
    let is_conditional = ["if-match", "x-amz-if-match-size", "x-amz-if-match-last-modified-time"]
        .into_iter()
        .any(has);
    match matches!(action, Action::PutObject | Action::DeleteObject) && is_conditional {
        true => check(Action::GetObject),
        false => Ok(()),
    }
}
