//! S3's errors for those of the cluster, and what every error document says.

use gabion_client::terminal::text::printable;
use gabion_client::versions::VERSIONS_DIRECTORY;
use gabion_client::{Error, ErrorCode, FsPath};
use hyper::StatusCode;
use s3s::{HttpResponse, S3Error, S3ErrorCode, s3_error};

use crate::documents::xml_output::Xml;
use crate::http::response::{plain_xml, with_headers};

pub(crate) const BUCKET_NAME_RULE: &str = "A bucket name must consist of 3 to 63 lowercase letters, digits, dots and \
                                           hyphens, and must begin and end with a letter or digit.";
pub(crate) const KEY_RULE: &str = "Objects are stored as files, so the keys 'a' and 'a/b' cannot both exist, \
    and a key's path cannot contain a symlink.";

/// Returns S3's error for one of the cluster. SDKs repeat a request after a status of 500 or 503, so only temporary errors
/// have one.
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
        ErrorCode::Versioned => S3ErrorCode::InvalidRequest,
        ErrorCode::ReadOnly | ErrorCode::Retained => S3ErrorCode::AccessDenied,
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

/// As [`from_cluster`], for the creation of `path`. Only the masters know which directories inside a bucket are versioned.
pub(crate) fn from_creation(error: Error, path: &FsPath) -> S3Error {
    match error.code() {
        ErrorCode::ReadOnly if path.names().any(|name| name == VERSIONS_DIRECTORY) => reserved_key(),
        _ => from_cluster(error),
    }
}

/// Returns the error for a key that leads into an archive. Its status is 400, because tools skip a key silently after a 403.
pub(crate) fn reserved_key() -> S3Error {
    s3_error!(
        InvalidArgument,
        "The key is not valid, because {VERSIONS_DIRECTORY} is reserved for old versions."
    )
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

pub(crate) fn key_too_long() -> S3Error {
    s3_error!(KeyTooLongError, "A key cannot be longer than 1024 bytes.")
}

/// Returns the response that reports `error` for the request `id` to `path`.
pub(crate) fn response(error: &S3Error, path: &str, id: &str, region: &str) -> HttpResponse {
    let status = error.status_code().unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    let headers = error.headers().cloned().unwrap_or_default();
    let message = error.message().unwrap_or("The request could not be completed.");
    let fields = Xml::default()
        .text("Code", error.code().as_str())
        .text("Message", message)
        .text("Region", region)
        .text("Resource", path)
        .text("RequestId", id);
    let mut response = match status {
        StatusCode::NOT_MODIFIED => with_headers(headers),
        _ => plain_xml(&fields.into_root("Error"), headers),
    };
    *response.status_mut() = status;
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_repeat_only_what_may_pass() {
        let status = |code| {
            response(&from_cluster(Error::new(code, "why")), "", "", "")
                .status()
                .as_u16()
        };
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
