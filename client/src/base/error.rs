//! The error type of this library: a [`WireError`] whose message begins with what the caller wanted.

use std::sync::Arc;
use std::{fmt, io};

use gabion_protocol::path::PathError;
use gabion_protocol::{Action, ErrorCode, FsPath, WireError};

/// The exit code of a command that has done only a part of its work.
#[cfg(feature = "terminal")]
pub(crate) const PARTIAL: u8 = 8;

/// Why an operation failed, what was tried, and what to do next.
///
/// Programs branch on what it `is_…` or on [`Error::code`]; people read [`Error::report`].
///
/// ```no_run
/// # async fn example(client: gabion_client::Client, path: gabion_client::FsPath) -> Result<(), gabion_client::Error> {
/// let entry = match client.stat(&path).await {
///     Err(error) if error.is_not_found() => None,
///     entry => Some(entry?),
/// };
/// # drop(entry); Ok(()) }
/// ```
///
/// As a [`std::io::Error`] it has the kind that the same failure has on a local file system.
///
/// # Errors of reaching the masters
///
/// The `# Errors` sections of [`Client`](crate::Client) list what is special to a call. Besides, every call that needs
/// the masters can fail with:
/// * [`ErrorCode::Unreachable`], [`ErrorCode::NoQuorum`], [`ErrorCode::NoLeader`] or [`ErrorCode::Timeout`] if no
///   leader has answered when [`Config::wait`](crate::Config::wait) is over;
/// * [`ErrorCode::WrongKey`], [`ErrorCode::WrongRole`], [`ErrorCode::WrongCluster`] or [`ErrorCode::WrongVersion`] if
///   the masters refuse this client or its request: a revoked key causes the first, and a missing grant the second;
/// * [`ErrorCode::OutcomeUnknown`] if a command was sent and may have run, but no master has confirmed it: look before
///   you repeat it;
/// * [`ErrorCode::NoSpace`] if the command adds metadata and the disks of the masters are nearly full;
/// * [`ErrorCode::NotDirectory`] or [`ErrorCode::LimitExceeded`] if a path leads over a file or over too many symlinks.
#[derive(Debug, Clone)]
pub struct Error(Box<Failure>);

#[derive(Debug, Clone)]
struct Failure {
    details: WireError,
    cause: Cause,
    /// What this machine reported, if the failure is its own.
    source: Option<Arc<io::Error>>,
}

/// What an error's code does not tell. Codes travel between processes, so they cannot grow as freely.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Cause {
    /// A request to the cluster failed.
    Request,
    /// A procedure found the problem itself, on this machine or in the cluster's answers.
    Refusal,
    /// The caller's options make no sense together.
    Usage,
    /// This machine denies access to a local file.
    LocalAccess,
    /// The reader of a pipe has closed it.
    ClosedPipe,
    /// A command has done a part of its work, and must not simply be repeated.
    #[cfg(feature = "terminal")]
    Partial,
}

impl Error {
    /// Creates an error with the default [`Action`] of `code`.
    #[must_use]
    pub fn new(code: ErrorCode, message: impl Into<String>) -> Self {
        WireError::new(code, message).into()
    }

    /// Creates the error for `what` (a verb phrase) that the user stopped.
    #[must_use]
    pub fn interrupted(what: impl fmt::Display) -> Self {
        Self::new(ErrorCode::Interrupted, "interrupted").context(what)
    }

    /// Creates the error for `what` (a verb phrase) that failed on this machine with `error`. The code follows from the
    /// kind of `error`, and is [`ErrorCode::LocalFile`] for all that has no code of its own.
    #[must_use]
    pub fn local(what: impl fmt::Display, error: &io::Error) -> Self {
        use io::ErrorKind;
        let code = match error.kind() {
            ErrorKind::NotFound => ErrorCode::NotFound,
            ErrorKind::AlreadyExists => ErrorCode::Exists,
            ErrorKind::IsADirectory => ErrorCode::IsDirectory,
            ErrorKind::NotADirectory => ErrorCode::NotDirectory,
            ErrorKind::StorageFull | ErrorKind::QuotaExceeded => ErrorCode::NoSpace,
            ErrorKind::Interrupted => ErrorCode::Interrupted,
            ErrorKind::InvalidInput | ErrorKind::InvalidFilename => ErrorCode::InvalidArgument,
            _ => ErrorCode::LocalFile,
        };
        let wire = WireError::new(code, error.to_string())
            .in_step(what)
            .action(Action::GiveUp);
        let details = match code {
            ErrorCode::NoSpace => wire.help("free up disk space on this machine, then run the command again"),
            _ => wire,
        };
        Self::from(details).with_source(error)
    }

    fn with_source(mut self, error: &io::Error) -> Self {
        // An `io::Error` cannot be cloned, so it is rebuilt from its number or its text.
        let source = match error.raw_os_error() {
            Some(number) => io::Error::from_raw_os_error(number),
            None => io::Error::new(error.kind(), error.to_string()),
        };
        self.0.source = Some(Arc::new(source));
        self
    }

    /// Returns this error as the reason why `what` (a verb phrase) failed: the message begins with `what`.
    #[must_use]
    pub fn context(mut self, what: impl fmt::Display) -> Self {
        self.0.details = self.0.details.in_step(what);
        self
    }

    /// Returns the code that programs branch on.
    #[must_use]
    pub fn code(&self) -> ErrorCode {
        self.0.details.code
    }

    /// Returns the exit code of a command that fails with this error.
    #[must_use]
    pub fn exit_code(&self) -> u8 {
        self.name_and_exit_code().1
    }

    /// Returns the whole error as a terminal shows it, on several lines: what failed, what was tried, why, and what to
    /// do next.
    #[must_use]
    pub fn report(&self) -> String {
        let (name, _) = self.name_and_exit_code();
        self.0.details.report().replacen(self.code().name(), name, 1)
    }

    /// Returns all that is known about the failure, for programs.
    #[must_use]
    pub fn details(&self) -> &WireError {
        &self.0.details
    }

    /// Converts this error into its details, for callers that add to them.
    #[must_use]
    pub(crate) fn into_details(self) -> WireError {
        self.0.details
    }
}

/// The errors of procedures.
impl Error {
    fn caused(cause: Cause, code: ErrorCode, message: impl Into<String>, help: Option<String>) -> Self {
        // These texts never travel, so they are not clipped.
        let details = WireError {
            message: message.into(),
            help,
            ..WireError::new(code, "")
        };
        let source = None;
        Self(Box::new(Failure { details, cause, source }))
    }

    /// Creates the error for a problem that a procedure has found itself.
    pub(crate) fn refused(code: ErrorCode, message: impl Into<String>, help: impl Into<String>) -> Self {
        Self::caused(Cause::Refusal, code, message, Some(help.into()))
    }

    /// Creates the error for options that make no sense.
    pub(crate) fn usage(message: impl Into<String>, help: impl Into<String>) -> Self {
        Self::caused(Cause::Usage, ErrorCode::InvalidArgument, message, Some(help.into()))
    }

    /// Creates the error for a procedure that its caller has cancelled.
    pub(crate) fn cancelled() -> Self {
        Self::caused(Cause::Refusal, ErrorCode::Interrupted, "interrupted by the user", None)
    }

    /// Creates the error for a bug, such as a task that has panicked.
    pub(crate) fn defect(what: impl fmt::Display) -> Self {
        Self::refused(
            ErrorCode::Internal,
            format!("internal error: {what}"),
            "this is a bug in Gabion; please report it, and include any messages printed above",
        )
    }

    /// Creates the error for the pipe `path`, whose reader has closed it.
    pub(crate) fn closed_pipe(path: impl fmt::Display) -> Self {
        let mut error = Self::file("write", path, &io::ErrorKind::BrokenPipe.into());
        error.0.cause = Cause::ClosedPipe;
        error
    }

    /// Creates the error for a failed operation on a local file: `cannot {action} {path}: {error}`.
    pub(crate) fn file(action: &str, path: impl fmt::Display, error: &io::Error) -> Self {
        use io::ErrorKind;
        let (cause, code, help) = match error.kind() {
            ErrorKind::NotFound => (Cause::Refusal, ErrorCode::NotFound, None),
            ErrorKind::AlreadyExists => (Cause::Refusal, ErrorCode::Exists, None),
            ErrorKind::NotADirectory => (Cause::Refusal, ErrorCode::NotDirectory, None),
            ErrorKind::IsADirectory => (Cause::Refusal, ErrorCode::IsDirectory, None),
            ErrorKind::PermissionDenied => {
                let help = "check the permissions of the path and its parent directories";
                (Cause::LocalAccess, ErrorCode::LocalFile, Some(help))
            }
            ErrorKind::ReadOnlyFilesystem => {
                let help = "the file system is mounted read-only";
                (Cause::LocalAccess, ErrorCode::LocalFile, Some(help))
            }
            ErrorKind::StorageFull | ErrorKind::QuotaExceeded => {
                let help = "free up disk space on this machine, or choose another destination";
                (Cause::Refusal, ErrorCode::NoSpace, Some(help))
            }
            _ => (Cause::Refusal, ErrorCode::LocalFile, None),
        };
        // The text of the system without Rust's "(os error N)".
        let why = error.to_string();
        let why = why.split(" (os error").next().unwrap_or_default();
        let message = format!("cannot {action} {path}: {why}");
        Self::caused(cause, code, message, help.map(str::to_owned)).with_source(error)
    }

    pub(crate) fn cause(&self) -> Cause {
        self.0.cause
    }

    /// Returns the name that scripts see, and the exit code.
    pub(crate) fn name_and_exit_code(&self) -> (&'static str, u8) {
        match self.cause() {
            Cause::Usage => ("USAGE", 2),
            #[cfg(feature = "terminal")]
            Cause::Partial => ("PARTIAL", PARTIAL),
            Cause::LocalAccess => ("PERMISSION_DENIED", 6),
            Cause::Request | Cause::Refusal | Cause::ClosedPipe => (self.code().name(), self.code().exit_code()),
        }
    }

    /// Returns this error as the reason why a command has stopped halfway. `done` says how far it got.
    #[cfg(feature = "terminal")]
    pub(crate) fn in_part(self, done: impl fmt::Display, help: String) -> Self {
        let (code, why) = (self.code(), self.0.details.why.as_ref().map(|why| format!(" ({why})")));
        let cause = if code == ErrorCode::Interrupted {
            Cause::Refusal
        } else {
            Cause::Partial
        };
        Self::caused(
            cause,
            code,
            format!("{self}{}; {done}", why.unwrap_or_default()),
            Some(help),
        )
    }

    /// Returns the error in one line, with its name.
    pub(crate) fn line(&self) -> String {
        format!("[{}] {self}", self.name_and_exit_code().0)
    }

    /// Replaces the advice with `help` if the code is `code`.
    pub(crate) fn advise(mut self, code: ErrorCode, help: &str) -> Self {
        if self.code() == code {
            self.0.details.help = Some(help.to_owned());
        }
        self
    }

    /// Whether every other file would fail too, so that it is useless to continue.
    pub(crate) fn concerns_all(&self) -> bool {
        match (self.cause(), self.code()) {
            (Cause::ClosedPipe, _) => true,
            // The problem is with this one file, not with reaching the cluster.
            (Cause::Request, _) if self.details().action == Action::Refresh => false,
            // No master answers, and the user should check what has been done before more is done.
            (Cause::Request, ErrorCode::OutcomeUnknown) => true,
            // The cluster refuses the key altogether. A denial is different, because the key may be granted other paths.
            (Cause::Request, ErrorCode::WrongKey | ErrorCode::WrongCluster | ErrorCode::WrongVersion) => true,
            _ => is_unavailable_or_interrupted(self.exit_code()),
        }
    }
}

pub(crate) fn is_unavailable_or_interrupted(exit_code: u8) -> bool {
    [ErrorCode::Unreachable, ErrorCode::Interrupted]
        .map(ErrorCode::exit_code)
        .contains(&exit_code)
}

/// What programs tell apart most often.
impl Error {
    /// Whether there is no such file, directory, snapshot, chunk or server.
    #[must_use]
    pub fn is_not_found(&self) -> bool {
        self.code() == ErrorCode::NotFound
    }

    /// Whether the path or name is taken.
    #[must_use]
    pub fn is_already_exists(&self) -> bool {
        self.code() == ErrorCode::Exists
    }

    /// Whether the key of this client does not permit the call, has been revoked, or is not one of this cluster.
    #[must_use]
    pub fn is_permission_denied(&self) -> bool {
        matches!(
            self.code(),
            ErrorCode::WrongKey | ErrorCode::WrongRole | ErrorCode::BadToken | ErrorCode::WrongCluster
        )
    }

    /// Whether a disk or a quota is full.
    #[must_use]
    pub fn is_out_of_space(&self) -> bool {
        matches!(self.code(), ErrorCode::NoSpace | ErrorCode::QuotaExceeded)
    }

    /// Whether another client was faster: it has changed or replaced the file, or is its only writer.
    #[must_use]
    pub fn is_conflict(&self) -> bool {
        matches!(
            self.code(),
            ErrorCode::Conflict | ErrorCode::Fenced | ErrorCode::PreconditionFailed
        )
    }

    /// Whether bytes are damaged or lost, as far as this client can see.
    #[must_use]
    pub fn is_corrupt(&self) -> bool {
        matches!(
            self.code(),
            ErrorCode::Corrupt | ErrorCode::Missing | ErrorCode::ChecksumMismatch
        )
    }

    /// Whether the change may have been made all the same: look before you repeat it.
    #[must_use]
    pub fn is_outcome_unknown(&self) -> bool {
        self.code() == ErrorCode::OutcomeUnknown
    }

    /// Whether the same call may succeed later, and does no harm if it is repeated. The client has repeated it already
    /// for as long as [`Config::wait`](crate::Config::wait) says.
    #[must_use]
    pub fn is_retryable(&self) -> bool {
        self.0.details.is_transient()
    }
}

impl From<WireError> for Error {
    fn from(wire: WireError) -> Self {
        Self(Box::new(Failure {
            details: wire,
            cause: Cause::Request,
            source: None,
        }))
    }
}

impl From<PathError> for Error {
    fn from(error: PathError) -> Self {
        Self::new(ErrorCode::InvalidPath, error.to_string())
    }
}

impl fmt::Display for Error {
    /// Writes one line; [`Error::report`] has the rest.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.details.message)
    }
}

impl std::error::Error for Error {
    /// Returns the error of this machine, if that is the cause.
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        self.0.source.as_deref().map(|source| source as _)
    }
}

impl From<Error> for io::Error {
    fn from(error: Error) -> Self {
        use io::ErrorKind;
        let kind = match error.code() {
            ErrorCode::NotFound => ErrorKind::NotFound,
            ErrorCode::Exists => ErrorKind::AlreadyExists,
            ErrorCode::IsDirectory => ErrorKind::IsADirectory,
            ErrorCode::NotDirectory => ErrorKind::NotADirectory,
            ErrorCode::NotEmpty => ErrorKind::DirectoryNotEmpty,
            ErrorCode::InvalidArgument => ErrorKind::InvalidInput,
            ErrorCode::InvalidPath => ErrorKind::InvalidFilename,
            ErrorCode::ReadOnly => ErrorKind::ReadOnlyFilesystem,
            ErrorCode::NoSpace => ErrorKind::StorageFull,
            ErrorCode::QuotaExceeded => ErrorKind::QuotaExceeded,
            ErrorCode::Timeout => ErrorKind::TimedOut,
            ErrorCode::Unreachable | ErrorCode::NoLeader | ErrorCode::NoQuorum => ErrorKind::HostUnreachable,
            ErrorCode::Busy => ErrorKind::ResourceBusy,
            _ if error.is_permission_denied() || error.cause() == Cause::LocalAccess => ErrorKind::PermissionDenied,
            _ if error.is_corrupt() => ErrorKind::InvalidData,
            // Never `Interrupted`: whoever reads or writes through `std::io` repeats such a call for ever.
            _ => ErrorKind::Other,
        };
        Self::new(kind, error)
    }
}

/// Returns `error` as the reason why `what`, done with `path`, failed. `what` replaces the step that a server has named,
/// unless that step is about something else: another path, or a token.
pub(crate) fn retold(what: String, path: &FsPath, error: impl Into<Error>) -> Error {
    let mut error: Error = error.into();
    let is_same_subject = |step: &str| !step.contains('/') || step.ends_with(path.as_str());
    if error.details().step.as_deref().is_some_and(is_same_subject) && error.code() != ErrorCode::BadToken {
        error.0.details.message = error.details().reason().to_owned();
    }
    error.context(what)
}

/// Returns the error for a master's answer that does not fit the request.
pub(crate) fn unexpected_from_master() -> WireError {
    unexpected("a master")
}

/// Takes a value out of the result of a request to the masters: `unpack!(answer, Response::Page(page) => page)`. Returns
/// the error of the request, or [`unexpected_from_master`] if the answer does not match the pattern.
macro_rules! unpack {
    ($answer:expr, $expected:pat => $value:expr) => {
        match $answer {
            Ok($expected) => Ok($value),
            Ok(_) => Err($crate::base::error::unexpected_from_master()),
            Err(error) => Err(error),
        }
    };
}
pub(crate) use unpack;

/// Returns the error for a chunkserver's answer that does not fit the request.
pub(crate) fn unexpected_from_chunkserver() -> WireError {
    unexpected("a chunkserver")
}

fn unexpected(who: &str) -> WireError {
    WireError::new(
        ErrorCode::Protocol,
        format!("{who} sent a response that does not match the request"),
    )
    .help("if the client and the server run different releases, upgrade the older one; otherwise, report this as a bug")
}

/// Adds to an error what the caller wanted.
pub(crate) trait Context<T> {
    /// Puts `what`, a verb phrase, in front of the error's message. An error that already has a step, as the masters'
    /// refusals do, is returned as it is, and `what` is not called.
    fn context<D: fmt::Display>(self, what: impl FnOnce() -> D) -> Result<T, Error>;
}

impl<T, E: Into<Error>> Context<T> for Result<T, E> {
    fn context<D: fmt::Display>(self, what: impl FnOnce() -> D) -> Result<T, Error> {
        self.map_err(|error| {
            let error: Error = error.into();
            match error.details().step {
                None => error.context(what()),
                Some(_) => error,
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use std::error::Error as _;

    use gabion_protocol::messages::{decode, encode};

    use super::*;

    #[test]
    fn a_local_failure_keeps_its_cause_and_its_kind() {
        let full = io::Error::from_raw_os_error(rustix::io::Errno::NOSPC.raw_os_error());
        let error = Error::local("cannot write a", &full).context("cannot download /a");
        let source = error.source().and_then(|source| source.downcast_ref::<io::Error>());
        assert_eq!(source.and_then(io::Error::raw_os_error), full.raw_os_error());
        assert!(error.is_out_of_space() && !error.is_retryable());
        assert_eq!(io::Error::from(error).kind(), io::ErrorKind::StorageFull);
    }

    /// `read_to_end` and `write_all` would never end.
    #[test]
    fn no_failure_asks_for_the_same_call_again_at_once() {
        let stopped = io::Error::from(io::ErrorKind::Interrupted);
        for error in [
            Error::interrupted("cannot read /a"),
            Error::local("cannot read a", &stopped),
        ] {
            assert_ne!(io::Error::from(error).kind(), io::ErrorKind::Interrupted);
        }
    }

    #[test]
    fn a_colon_in_a_path_does_not_end_the_step() {
        let path = FsPath::parse("/a: b").unwrap();
        let read = Error::new(ErrorCode::Conflict, "it has changed").context("cannot read /a: b");
        let error = retold("cannot write /a: b".to_owned(), &path, read);
        assert_eq!(error.to_string(), "cannot write /a: b: it has changed");
    }

    #[test]
    fn what_cannot_be_done_is_said_once() {
        let path = FsPath::parse("/a").unwrap();
        let received = |code, message: &str| decode::<WireError>(&encode(&WireError::new(code, message))).unwrap();
        let refused = |message: &str| received(ErrorCode::Exists, message);
        let write = |message: &str| retold("cannot write /a".to_owned(), &path, refused(message)).to_string();
        assert_eq!(write("cannot upload to /a: /a exists"), "cannot write /a: /a exists");
        assert_eq!(write("/a exists"), "cannot write /a: /a exists");
        assert_eq!(write("cannot find /b: gone"), "cannot write /a: cannot find /b: gone");
        let expired = "cannot use the token for chunk 0-1-2: it has expired";
        let error = retold(
            "cannot write /a".to_owned(),
            &path,
            received(ErrorCode::BadToken, expired),
        );
        assert_eq!(error.to_string(), format!("cannot write /a: {expired}"));
        let list = |message: &str| Err::<(), _>(refused(message)).context(|| "cannot list /a").unwrap_err();
        assert_eq!(list("cannot list /a: gone").to_string(), "cannot list /a: gone");
        assert_eq!(
            list("no master is leader").to_string(),
            "cannot list /a: no master is leader"
        );
    }
}
