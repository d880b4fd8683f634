//! Refuses the headers that change the meaning of a request, and that the gateway does not obey. To ignore one would report
//! success for something that has not happened.
//!
//! Unknown headers pass, as in S3, because SDKs and proxies keep adding harmless ones.

use hyper::http::request::Parts;
use s3s::{S3Result, s3_error};

use crate::access::acl::Acl;
use crate::http::headers::{ENCRYPTION, ENCRYPTION_ALGORITHM, header};
use crate::objects::locks;

/// The features that no operation has, and the prefixes of the headers that ask S3 or another store for them.
const FEATURES: &[(&str, &[&str])] = &[
    ("This kind of server-side encryption", &[ENCRYPTION]),
    (
        "Encryption with your own key",
        &[
            "x-amz-copy-source-server-side-encryption",
            "x-goog-encryption-",
            "x-minio-replication-server-side-encryption",
        ],
    ),
    ("This kind of Object Lock", &["x-amz-object-lock-"]),
    ("An ACL with individual grants", &["x-amz-grant-"]),
    ("Appending to an object", &["x-amz-write-offset-bytes"]),
    ("Renaming an object", &["x-amz-rename-source"]),
    (
        "Unpacking an archive",
        &["x-amz-meta-snowball-auto-extract", "x-minio-extract"],
    ),
    (
        "This kind of copy",
        &["x-cos-copy-source", "x-goog-copy-source", "x-oss-copy-source"],
    ),
    (
        "This kind of condition",
        &[
            "cf-copy-destination-if-",
            "x-amz-delete-if-",
            "x-cos-forbid-overwrite",
            "x-goog-if-",
            "x-oss-forbid-overwrite",
        ],
    ),
    ("Overriding the method", &["x-http-method-override"]),
];

/// Fails if the header, parameter or field `name`, in lower case, asks for a feature that the gateway lacks.
pub(crate) fn check(name: &str, value: &str) -> S3Result {
    let feature = match name {
        "x-amz-acl" => return Acl::parse(value).map(drop),
        ENCRYPTION if value == ENCRYPTION_ALGORITHM => None,
        locks::MODE | locks::UNTIL | locks::LEGAL_HOLD => None,
        _ if is_off(value) => None,
        "transfer-encoding" => {
            let is_plain = |coding: &str| matches!(coding.trim(), "aws-chunked" | "chunked" | "identity");
            (!value.to_ascii_lowercase().split(',').all(is_plain)).then_some("A compressed transfer")
        }
        _ => FEATURES
            .iter()
            .find(|(_, prefixes)| prefixes.iter().any(|prefix| name.starts_with(prefix)))
            .map(|(feature, _)| *feature),
    };
    feature.map_or(Ok(()), |feature| {
        Err(s3_error!(
            NotImplemented,
            "{feature} is not supported. Remove {name:?} from the request."
        ))
    })
}

/// Fails if `head` has a condition or a range that `operation` would not obey.
pub(crate) fn check_for_operation(operation: &str, head: &Parts) -> S3Result {
    let has = |name: &str| header(&head.headers, name).is_some_and(|value| !is_off(value));
    let writes_object = matches!(
        operation,
        "CompleteMultipartUpload" | "CopyObject" | "CreateMultipartUpload" | "PutObject"
    );
    // Some clients repeat the conditions of an upload in all its requests, although these change no object.
    let changes_nothing =
        head.method.is_safe() || matches!(operation, "AbortMultipartUpload" | "UploadPart" | "UploadPartCopy");
    let is_accepted = |name: &str| match name {
        "if-match" => changes_nothing || writes_object || operation == "DeleteObject",
        "if-none-match" => changes_nothing || writes_object || operation == "CreateBucket",
        // RFC 9110 gives If-Match precedence.
        "if-unmodified-since" => changes_nothing || has("if-match"),
        "x-amz-if-match-size" | "x-amz-if-match-last-modified-time" => operation == "DeleteObject",
        "x-amz-if-match-initiated-time" => operation == "AbortMultipartUpload",
        "content-range" | "range" => operation != "PutObject",
        "x-amz-copy-source-range" => operation != "CopyObject",
        // MinIO then deletes a whole prefix. DeleteBucket needs no rule, because it fails unless the bucket is empty.
        "x-minio-force-delete" => operation != "DeleteObject",
        _ => !name.starts_with("x-amz-if-"),
    };
    match head
        .headers
        .keys()
        .find(|name| !is_accepted(name.as_str()) && has(name.as_str()))
    {
        Some(name) => Err(s3_error!(NotImplemented, "{operation} does not support {name}.")),
        None => Ok(()),
    }
}

fn is_off(value: &str) -> bool {
    value.is_empty() || value.eq_ignore_ascii_case("false")
}
