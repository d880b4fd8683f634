//! Why a request has failed, in words for the person who has sent it.

use gabion_client::{Error, ErrorCode, FsPath, PathError};
use hyper::StatusCode;

pub(crate) type Result<T, E = Problem> = std::result::Result<T, E>;

#[derive(Debug)]
pub(crate) struct Problem {
    pub(crate) status: StatusCode,
    pub(crate) message: String,
}

impl Problem {
    pub(crate) fn new(status: StatusCode, message: impl Into<String>) -> Self {
        Self {
            status,
            message: message.into(),
        }
    }

    pub(crate) fn invalid(message: impl Into<String>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, message)
    }

    pub(crate) fn unavailable(message: impl Into<String>) -> Self {
        Self::new(StatusCode::SERVICE_UNAVAILABLE, message)
    }

    pub(crate) fn clocks_differ() -> Self {
        Self::unavailable(
            "The clocks of the console and the leader differ too much. `gabion admin health` names the wrong one.",
        )
    }

    pub(crate) fn not_found(path: &FsPath) -> Self {
        Self::new(StatusCode::NOT_FOUND, format!("There is no file or folder at {path}."))
    }

    /// Returns the refusal of an `action` on `path` by a mode or an ACL.
    pub(crate) fn denied(action: &str, path: &FsPath) -> Self {
        Self::new(
            StatusCode::FORBIDDEN,
            format!("The permissions of {path} do not allow you to {action}."),
        )
    }

    pub(crate) fn changed(path: &FsPath) -> Self {
        Self::new(
            StatusCode::CONFLICT,
            format!("Somebody has just changed {path}. Please try again."),
        )
    }

    /// Puts a sentence first that says what was `done` before the failure.
    pub(crate) fn after(self, done: Option<String>) -> Self {
        let message = done.map_or_else(|| self.message.clone(), |done| format!("{done} {}", self.message));
        Self { message, ..self }
    }

    /// Whether the thing does not exist for this person.
    pub(crate) fn is_absence(&self) -> bool {
        matches!(self.status, StatusCode::NOT_FOUND | StatusCode::FORBIDDEN)
    }

    pub(crate) fn title(&self) -> &'static str {
        match self.status {
            StatusCode::UNAUTHORIZED => "You are not signed in",
            StatusCode::FORBIDDEN => "You do not have access",
            StatusCode::NOT_FOUND => "Not found",
            StatusCode::INSUFFICIENT_STORAGE => "There is not enough space",
            StatusCode::SERVICE_UNAVAILABLE => "Not available right now",
            _ => "That did not work",
        }
    }
}

/// Returns `None` in place of the problems that say that something does not exist for this person.
pub(crate) fn if_present<T>(result: Result<T, impl Into<Problem>>) -> Result<Option<T>> {
    match result.map_err(Into::into) {
        Err(problem) if problem.is_absence() => Ok(None),
        result => result.map(Some),
    }
}

impl From<Error> for Problem {
    fn from(error: Error) -> Self {
        let status = match error.code() {
            ErrorCode::NotFound | ErrorCode::NotDirectory => StatusCode::NOT_FOUND,
            ErrorCode::ReadOnly | ErrorCode::Retained => StatusCode::FORBIDDEN,
            ErrorCode::Exists | ErrorCode::NotEmpty | ErrorCode::PreconditionFailed | ErrorCode::Conflict => {
                StatusCode::CONFLICT
            }
            _ if error.is_permission_denied() => StatusCode::FORBIDDEN,
            _ if error.is_out_of_space() => StatusCode::INSUFFICIENT_STORAGE,
            _ if error.is_retryable() || error.is_outcome_unknown() => StatusCode::SERVICE_UNAVAILABLE,
            _ if error.is_corrupt() => StatusCode::INTERNAL_SERVER_ERROR,
            _ => StatusCode::BAD_REQUEST,
        };
        if status == StatusCode::SERVICE_UNAVAILABLE {
            // The details name servers, which only the operator needs to know.
            tracing::warn!(%error, "a request to the cluster has failed");
            return Self::unavailable("The storage cannot be reached. Please try again in a moment.");
        }
        if error.code() == ErrorCode::QuotaExceeded {
            return Self::new(status, "This would exceed the quota of the folder.");
        }
        let mut characters = error.details().message.trim_end_matches('.').chars();
        let first = String::from_iter(characters.next().into_iter().flat_map(char::to_uppercase));
        Self::new(status, format!("{first}{}.", characters.as_str()))
    }
}

impl From<PathError> for Problem {
    fn from(error: PathError) -> Self {
        Self::invalid(format!("This name cannot be used: {error}."))
    }
}
