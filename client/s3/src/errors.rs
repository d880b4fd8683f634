//! S3's errors for those of the cluster, and what every error document says.

use gabion_client::terminal::text::printable;
use gabion_client::{Error, ErrorCode};
use hyper::StatusCode;
use hyper::header::CONTENT_TYPE;
use s3s::{HttpResponse, S3Error, S3ErrorCode, StdError, s3_error};

pub(crate) const BUCKET_NAME_RULE: &str = "A bucket name must consist of 3 to 63 lowercase letters, digits, dots and \
                                           hyphens, and must begin and end with a letter or digit.";
pub(crate) const KEY_RULE: &str = "Objects are stored as files, so the keys 'a' and 'a/b' cannot both exist, \
    and a key's path cannot contain a symlink.";

/// Returns S3's error for one of the cluster. SDKs repeat a request after a status of 500 or 503, so only what may pass
/// has one.
pub(crate) fn from_cluster(error: Error) -> S3Error {
    let mut message = printable(&error.to_string()).into_owned();
    if error.code() == ErrorCode::WrongKey {
        // The line is always the same, so that the log summarises its repetitions.
        tracing::warn!(
            help = "if the key has been revoked or its root key retired, install a new key and restart the gateway",
            "the cluster refuses this gateway's key"
        );
    }
    let code = match error.code() {
        ErrorCode::NotFound => S3ErrorCode::NoSuchKey,
        ErrorCode::InvalidArgument | ErrorCode::InvalidPath | ErrorCode::LimitExceeded => S3ErrorCode::InvalidArgument,
        ErrorCode::Exists | ErrorCode::IsDirectory | ErrorCode::NotDirectory => {
            message = format!("{message}. {KEY_RULE}");
            S3ErrorCode::InvalidRequest
        }
        ErrorCode::NotEmpty => S3ErrorCode::BucketNotEmpty,
        ErrorCode::PreconditionFailed => return precondition_failed(),
        ErrorCode::Conflict => S3ErrorCode::OperationAborted,
        ErrorCode::ReadOnly => S3ErrorCode::AccessDenied,
        ErrorCode::WrongRole | ErrorCode::WrongKey => {
            message = format!("The cluster has denied the gateway access: {message}");
            S3ErrorCode::AccessDenied
        }
        // S3 has neither; these are the codes of Ceph.
        ErrorCode::QuotaExceeded => return quota_exceeded(message),
        ErrorCode::NoSpace => return custom("InsufficientCapacity", StatusCode::INSUFFICIENT_STORAGE, message),
        ErrorCode::Busy => S3ErrorCode::SlowDown,
        ErrorCode::TooFewServers => S3ErrorCode::ServiceUnavailable,
        _ if error.is_retryable() => S3ErrorCode::ServiceUnavailable,
        _ => S3ErrorCode::InternalError,
    };
    S3Error::with_message(code, message)
}

/// Returns S3's error for a body that `s3s` has refused. The types of its errors are private, so their texts must do.
pub(crate) fn from_body(error: &StdError) -> S3Error {
    let text = error.to_string();
    if text.ends_with("SignatureMismatch") {
        s3_error!(
            SignatureDoesNotMatch,
            "A chunk of the body does not match its signature."
        )
    } else {
        s3_error!(IncompleteBody, "The body cannot be read: {text}.")
    }
}

/// Returns an error with a code that `s3s` does not have.
pub(crate) fn custom(code: &'static str, status: StatusCode, message: impl Into<String>) -> S3Error {
    let mut error = S3Error::with_message(S3ErrorCode::Custom(code.into()), message.into());
    error.set_status_code(status);
    error
}

/// Returns the error for an object or part that is longer than the `free` bytes of a quota.
pub(crate) fn over_quota(free: u64) -> S3Error {
    quota_exceeded(format!("The bucket's quota has only {free} bytes left."))
}

fn quota_exceeded(message: String) -> S3Error {
    custom("QuotaExceeded", StatusCode::FORBIDDEN, message)
}

/// Returns the error for a request that has lost too many races against other changes.
pub(crate) fn contended() -> S3Error {
    s3_error!(
        SlowDown,
        "Concurrent requests keep changing this object or bucket. Try again."
    )
}

pub(crate) fn precondition_failed() -> S3Error {
    s3_error!(
        PreconditionFailed,
        "At least one of the preconditions you specified did not hold."
    )
}

/// Returns the response that reports `error`.
pub(crate) fn response(error: S3Error) -> HttpResponse {
    error.to_http_response().expect("XML is written to memory")
}

/// If `answer` is an error, adds the path and the id of the request, the region, and a message where `s3s` gives none.
pub(crate) fn complete(answer: &mut HttpResponse, path: &str, id: &str, region: &str) {
    if answer.status() < StatusCode::BAD_REQUEST {
        return;
    }
    let body = answer.body().bytes().unwrap_or_default();
    let Some(document) = str::from_utf8(&body)
        .ok()
        .and_then(|text| text.strip_suffix("</Error>"))
    else {
        return;
    };
    let bare_code = document
        .strip_suffix("</Code>")
        .and_then(|text| text.rsplit('>').next());
    let message = bare_code
        .map(|code| format!("<Message>{}</Message>", explain(code)))
        .unwrap_or_default();
    let path = quick_xml::escape::escape(path);
    let context = format!("<Region>{region}</Region><Resource>{path}</Resource><RequestId>{id}</RequestId>");
    *answer.body_mut() = format!("{document}{message}{context}</Error>").into();
    answer
        .headers_mut()
        .insert(CONTENT_TYPE, hyper::header::HeaderValue::from_static("application/xml"));
}

fn explain(code: &str) -> &'static str {
    match code {
        "SignatureDoesNotMatch" => {
            "The signature does not match. Check your secret key. Signed headers such as Content-Type must have the \
             values that were signed, and no proxy may change the host or the path."
        }
        "InvalidBucketName" => BUCKET_NAME_RULE,
        "KeyTooLongError" => "A key cannot be longer than 1024 bytes.",
        "InvalidURI" => "The path and the query string must be percent-encoded UTF-8.",
        "MalformedXML" | "MissingRequestBodyError" => {
            "The request body is missing, or is not valid XML for this operation."
        }
        _ => "The request could not be completed.",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_repeat_only_what_may_pass() {
        let status = |code| response(from_cluster(Error::new(code, "why"))).status().as_u16();
        for code in [
            ErrorCode::NoLeader,
            ErrorCode::NoQuorum,
            ErrorCode::Timeout,
            ErrorCode::Unreachable,
            ErrorCode::Busy,
        ] {
            assert_eq!(status(code), 503, "{code:?}");
        }
        // Lost bytes must never look like a key that does not exist.
        assert!(status(ErrorCode::Missing) >= 500 && status(ErrorCode::Corrupt) >= 500);
        assert_eq!(status(ErrorCode::OutcomeUnknown), 500);
        for code in [ErrorCode::QuotaExceeded, ErrorCode::WrongRole, ErrorCode::WrongKey] {
            assert_eq!(status(code), 403, "{code:?}");
        }
        assert_eq!(status(ErrorCode::NotDirectory), 400);
    }
}
