//! What can go wrong, and how much of an import that stops.

use gabion_client::terminal::Failure;
use gabion_client::{Error, ErrorCode};
use s3s::S3Error;

/// Why a key or a setting was not copied.
#[derive(Debug)]
pub(super) enum Trouble {
    /// It has changed on one side since it was listed.
    Changed,
    /// The reason, which concerns nothing else.
    Refused(String),
    /// A file or a directory is in its way.
    Blocked(String),
    /// The import cannot continue.
    Fatal(Failure),
}

pub(super) type Outcome<T = ()> = Result<T, Trouble>;

impl From<Error> for Trouble {
    fn from(error: Error) -> Self {
        let (code, concerns_all) = (error.code(), error.is_out_of_space() || error.is_permission_denied());
        match Failure::from(error) {
            failure if concerns_all || failure.concerns_all() => Self::Fatal(failure),
            _ if code == ErrorCode::PreconditionFailed => Self::Changed,
            failure
                if matches!(
                    code,
                    ErrorCode::IsDirectory | ErrorCode::NotDirectory | ErrorCode::NotEmpty | ErrorCode::Exists
                ) =>
            {
                Self::Blocked(failure.line())
            }
            failure => Self::Refused(failure.line()),
        }
    }
}

impl From<S3Error> for Trouble {
    fn from(error: S3Error) -> Self {
        Self::Refused(
            error
                .message()
                .unwrap_or_else(|| error.code().as_str())
                .trim_end_matches('.')
                .to_owned(),
        )
    }
}

impl Trouble {
    /// Returns the failure of a step without which the import cannot continue.
    pub(super) fn into_failure(self, what: &str) -> Failure {
        let help = "correct this, and run the command again; it continues where it has stopped";
        match self {
            Self::Changed => Failure::code(
                ErrorCode::Conflict,
                format!("cannot {what}: it has changed meanwhile"),
                help,
            ),
            Self::Refused(why) | Self::Blocked(why) => {
                Failure::code(ErrorCode::InvalidArgument, format!("cannot {what}: {why}"), help)
            }
            Self::Fatal(failure) => failure,
        }
    }
}
