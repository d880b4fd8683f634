//! Why a call has failed. Kubernetes shows the message in an event, and decides by the code whether the call may still take effect.

use std::{fmt, io};

use gabion_client::{Error, ErrorCode, PathError};

/// A status code of gRPC.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Code {
    InvalidArgument = 3,
    NotFound = 5,
    AlreadyExists = 6,
    PermissionDenied = 7,
    ResourceExhausted = 8,
    FailedPrecondition = 9,
    Aborted = 10,
    OutOfRange = 11,
    Unimplemented = 12,
    Internal = 13,
    Unavailable = 14,
}

impl Code {
    pub(crate) fn because(self, message: impl fmt::Display) -> Status {
        Status {
            code: self,
            message: message.to_string(),
        }
    }
}

#[derive(Debug, Clone, derive_more::Display)]
#[display("{message}")]
pub(crate) struct Status {
    pub(crate) code: Code,
    pub(crate) message: String,
}

impl Status {
    /// Returns whether the cluster has refused the key, or lacks what was asked for.
    pub(crate) fn is_out_of_reach(&self) -> bool {
        matches!(self.code, Code::PermissionDenied | Code::NotFound)
    }
}

impl From<Error> for Status {
    fn from(error: Error) -> Self {
        let code = match error.code() {
            ErrorCode::NotFound => Code::NotFound,
            ErrorCode::InvalidArgument | ErrorCode::InvalidPath => Code::InvalidArgument,
            ErrorCode::LimitExceeded | ErrorCode::QuotaExceeded | ErrorCode::NoSpace => Code::ResourceExhausted,
            ErrorCode::WrongKey | ErrorCode::WrongRole => Code::PermissionDenied,
            _ => Code::Unavailable,
        };
        code.because(error.report().trim_start_matches("error: "))
    }
}

impl From<PathError> for Status {
    fn from(error: PathError) -> Self {
        Code::InvalidArgument.because(error)
    }
}

/// Returns a function that reports a failure to do `action` to a local file.
pub(crate) fn cannot<E: Into<io::Error>>(action: &str, path: &std::path::Path) -> impl FnOnce(E) -> Status {
    move |error| Code::Internal.because(format!("cannot {action} {}: {}", path.display(), error.into()))
}

/// Turns "not found" into `None`.
pub(crate) fn found<T>(result: Result<T, Error>) -> Result<Option<T>, Status> {
    match result {
        Err(error) if error.is_not_found() => Ok(None),
        result => Ok(Some(result?)),
    }
}

/// Refuses a request whose `field` is empty.
pub(crate) fn require(field: &str, value: &str) -> Result<(), Status> {
    match value {
        "" => Err(Code::InvalidArgument.because(format!("the {field} is missing"))),
        _ => Ok(()),
    }
}
