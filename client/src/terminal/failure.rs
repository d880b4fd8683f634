//! Why a command failed, how that is shown, and its exit code.

use std::fmt::Display;
use std::io;

use gabion_protocol::output::note;
use gabion_protocol::{ErrorCode, WireError};

use crate::Error;
use crate::base::error::{self, Cause};
use crate::procedures::Outcome;

/// Exit code of a command that did a part of its work, or left something degraded.
pub const PARTIAL: u8 = error::PARTIAL;
/// Exit code of a command the user stopped.
pub const INTERRUPTED: u8 = 130;

/// Why a command failed.
#[derive(Debug)]
pub enum Failure {
    /// The cluster or this machine has reported an error.
    Error(Error),
    /// Everything was reported already; only the exit code is left.
    Told {
        /// The exit code.
        exit_code: u8,
    },
    /// The reader of standard output is gone, so that nothing needs to be reported.
    ReaderGone,
}

impl Failure {
    /// Creates the failure for arguments that make no sense.
    #[must_use]
    pub fn usage(message: impl Into<String>, help: impl Into<String>) -> Self {
        Error::usage(message, help).into()
    }

    /// Refuses to serve plain HTTP at an `address` that other machines can reach.
    ///
    /// # Errors
    /// A failure that names the options for HTTPS and for plain HTTP.
    pub fn unless_loopback(address: std::net::SocketAddr) -> Result<(), Self> {
        address.ip().to_canonical().is_loopback().ok_or_else(|| {
            Self::usage(
                format!("other machines can reach {address}, and the traffic would not be encrypted"),
                "add --tls-certificate and --tls-key, or --allow-http if you trust the network",
            )
        })
    }

    /// Creates a failure that this machine found, with a code of the cluster's table.
    #[must_use]
    pub fn code(code: ErrorCode, message: impl Into<String>, help: impl Into<String>) -> Self {
        Error::refused(code, message, help).into()
    }

    /// Creates the failure of a local file operation: `cannot {action} {path}: {error}`.
    #[must_use]
    pub fn local(action: &str, path: impl Display, error: &io::Error) -> Self {
        Error::file(action, path, error).into()
    }

    /// Creates the failure for standard output that cannot be written.
    #[must_use]
    pub fn stdout(error: io::Error) -> Self {
        if error.kind() == io::ErrorKind::BrokenPipe {
            return Self::ReaderGone;
        }
        Self::local("write", "standard output", &error)
    }

    /// Creates the failure for a task of this program that ended in a panic.
    #[must_use]
    pub fn defect(what: impl Display) -> Self {
        Error::defect(what).into()
    }

    /// Changes this into the failure of something that is done in part: `done` says how far, and `help` how to
    /// continue. Trying again would do that part twice. So nothing of the failure may advise that, not even its exit
    /// code.
    #[must_use]
    pub fn in_part(self, done: impl Display, help: impl Into<String>) -> Self {
        match self {
            Self::Error(error) => Self::Error(error.in_part(done, help.into())),
            Self::Told { .. } | Self::ReaderGone => self,
        }
    }

    /// Creates the failure for a command that the user stopped.
    #[must_use]
    pub fn interrupted() -> Self {
        Error::cancelled().into()
    }

    /// Returns the exit code of a command that ends with this failure.
    #[must_use]
    pub fn exit_code(&self) -> u8 {
        match self {
            Self::Error(error) => error.exit_code(),
            Self::Told { exit_code } => *exit_code,
            Self::ReaderGone => 0,
        }
    }

    /// Returns the name of the failure, a word for scripts.
    #[must_use]
    pub fn name(&self) -> &'static str {
        match self {
            Self::Error(error) => error.name_and_exit_code().0,
            Self::Told { .. } => "FAILED",
            Self::ReaderGone => "READER_GONE",
        }
    }

    /// Replaces the advice by `help` if the cluster returned this `code`: a command knows its own options better than a
    /// master does.
    #[must_use]
    pub fn advise(self, code: ErrorCode, help: &str) -> Self {
        match self {
            Self::Error(error) if error.cause() == Cause::Request => Self::Error(error.advise(code, help)),
            other => other,
        }
    }

    /// Returns the whole failure as a terminal shows it, or `None` if there is nothing left to report.
    #[must_use]
    pub fn report(&self) -> Option<String> {
        match self {
            Self::Error(error) => Some(error.report()),
            Self::Told { .. } | Self::ReaderGone => None,
        }
    }

    /// Writes the report to standard error, and returns the exit code. It is for Gabion's own programs.
    #[must_use]
    pub fn print(self) -> u8 {
        if let Some(report) = self.report() {
            note(report);
        }
        self.exit_code()
    }

    /// Returns the failure in one line, for a list of many.
    #[must_use]
    pub fn line(&self) -> String {
        match self {
            Self::Error(error) => error.line(),
            Self::Told { exit_code } => format!("exit code {exit_code}"),
            Self::ReaderGone => "standard output was closed".to_owned(),
        }
    }

    /// Whether the failure will affect every other file as well, so that it is useless to continue.
    #[must_use]
    pub fn concerns_all(&self) -> bool {
        match self {
            Self::ReaderGone => true,
            Self::Error(error) => error.concerns_all(),
            Self::Told { .. } => error::is_unavailable_or_interrupted(self.exit_code()),
        }
    }

    /// Whether the failure has this code. It is for Gabion's own programs.
    #[must_use]
    pub fn is(&self, code: ErrorCode) -> bool {
        self.name() == code.name()
    }

    /// Whether the user stopped the command.
    #[must_use]
    pub fn is_interrupt(&self) -> bool {
        self.exit_code() == INTERRUPTED
    }
}

impl From<WireError> for Failure {
    fn from(error: WireError) -> Self {
        Self::Error(error.into())
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        match error.cause() {
            Cause::ClosedPipe => Self::ReaderGone,
            _ => Self::Error(error),
        }
    }
}

/// The results of a command on many things. It continues after failures and lists them at the end.
#[derive(Debug, Default)]
pub struct Tally {
    /// Number of things that succeeded.
    pub done: u64,
    failed: Vec<(String, Failure)>,
    skipped: u64,
}

impl From<Outcome> for Tally {
    fn from(outcome: Outcome) -> Self {
        let failures = outcome.failures.into_iter();
        Self {
            done: outcome.succeeded,
            failed: failures.map(|(what, error)| (what, error.into())).collect(),
            skipped: outcome.skipped,
        }
    }
}

impl Tally {
    /// Counts one more success.
    pub fn succeeded(&mut self) {
        self.done += 1;
    }

    /// Records that `what` has failed.
    pub fn failed(&mut self, what: impl Into<String>, failure: Failure) {
        self.failed.push((what.into(), failure));
    }

    /// Counts one more thing that was not tried, because an earlier failure would have affected it too.
    pub fn skipped(&mut self) {
        self.skipped += 1;
    }

    /// Whether the last failure will affect everything else as well.
    #[must_use]
    pub fn is_hopeless(&self) -> bool {
        self.failed.last().is_some_and(|(_, failure)| failure.concerns_all())
    }

    /// Ends the command. If there was only one thing and it failed, its failure is returned as it is. If there were
    /// several, each failure is listed with `say`. `verb` completes the sentence `2 of 7 files could not be …`.
    ///
    /// # Errors
    /// [`Failure`] if anything failed: with exit code 8, or with the common code of all failures if nothing succeeded.
    pub fn finish(mut self, noun: &str, verb: &str, say: &mut dyn FnMut(&str)) -> Result<(), Failure> {
        let total = self.done + self.failed.len() as u64 + self.skipped;
        if self.failed.is_empty() && self.skipped == 0 {
            return Ok(());
        }
        if total == 1
            && let Some((_, failure)) = self.failed.pop()
        {
            return Err(failure);
        }
        if let Some(at) = self.failed.iter().position(|(_, failure)| failure.is_interrupt()) {
            return Err(self.failed.swap_remove(at).1);
        }
        if self
            .failed
            .iter()
            .any(|(_, failure)| matches!(failure, Failure::ReaderGone))
        {
            return Err(Failure::ReaderGone);
        }
        let of = super::text::count(total, noun);
        let (name, exit_code) = self.name_and_exit_code();
        say(&format!(
            "error[{name}]: {} of {of} could not be {verb}",
            self.failed.len() as u64 + self.skipped
        ));
        for (what, failure) in &self.failed {
            say(&format!("  {}  {}", super::text::printable(what), failure.line()));
        }
        if let Some((_, last)) = self.failed.last().filter(|_| self.skipped > 0) {
            say(&format!(
                "  skipped {} after the last error",
                super::text::count(self.skipped, noun)
            ));
            if let Failure::Error(error) = last
                && error.cause() == Cause::Request
            {
                // The attempts and the advice: once, not for every file.
                say(&error.report());
            }
        }
        Err(Failure::Told { exit_code })
    }

    /// Returns what all failures have in common if nothing succeeded, else that the command has succeeded in part.
    fn name_and_exit_code(&self) -> (&'static str, u8) {
        let mut causes = self
            .failed
            .iter()
            .map(|(_, failure)| (failure.name(), failure.exit_code()));
        match causes.next() {
            Some(first) if self.done == 0 && causes.all(|cause| cause == first) => first,
            _ => ("PARTIAL", PARTIAL),
        }
    }
}

#[cfg(test)]
mod tests {
    use gabion_protocol::Action;

    use super::*;

    fn finish(tally: Tally) -> (u8, String) {
        let mut said = String::new();
        let failure = tally
            .finish("file", "uploaded", &mut |line| said.push_str(&format!("{line}\n")))
            .unwrap_err();
        (failure.exit_code(), said)
    }

    #[test]
    fn one_failure_is_the_commands_own() {
        let mut tally = Tally::default();
        tally.failed("/a", WireError::new(ErrorCode::Exists, "there is a file").into());
        assert_eq!(finish(tally), (4, String::new()));
    }

    #[test]
    fn several_failures_are_listed() {
        let mut tally = Tally::default();
        tally.succeeded();
        tally.failed(
            "a\n",
            WireError::new(ErrorCode::Exists, "cannot write /a: it exists").into(),
        );
        tally.failed(
            "b",
            Failure::local("open", "b", &io::ErrorKind::PermissionDenied.into()),
        );
        let expected = "error[PARTIAL]: 2 of 3 files could not be uploaded\n  \
                        a\\n  [EXISTS] cannot write /a: it exists\n  \
                        b  [PERMISSION_DENIED] cannot open b: permission denied\n";
        assert_eq!(finish(tally), (8, expected.to_owned()));
    }

    #[test]
    fn the_same_failure_of_all_keeps_its_code() {
        let mut tally = Tally::default();
        for name in ["a", "b"] {
            tally.failed(name, WireError::new(ErrorCode::NotFound, "no such file").into());
        }
        let (code, said) = finish(tally);
        assert_eq!(code, 3);
        assert!(said.starts_with("error[NOT_FOUND]: 2 of 2 files"), "{said}");
    }

    #[test]
    fn advice_is_for_its_code_only() {
        let error = || Failure::from(WireError::new(ErrorCode::Exists, "/a exists").help("ask for replacement"));
        let advised = error().advise(ErrorCode::Exists, "use --force").report().unwrap();
        assert!(advised.ends_with("help   use --force"), "{advised}");
        let other = error().advise(ErrorCode::NotFound, "use --parents").report().unwrap();
        assert!(other.ends_with("help   ask for replacement"), "{other}");
    }

    #[test]
    fn an_unavailable_cluster_is_not_asked_for_every_file() {
        let mut tally = Tally::default();
        tally.failed("a", WireError::new(ErrorCode::NotFound, "no such file").into());
        assert!(!tally.is_hopeless());
        let elsewhere = WireError::new(ErrorCode::Unreachable, "no replica can be reached").action(Action::Refresh);
        tally.failed("c", elsewhere.into());
        assert!(!tally.is_hopeless(), "other files have other servers");
        let gone = WireError::new(ErrorCode::NoQuorum, "no majority").help("start m2");
        tally.failed("b", gone.into());
        assert!(tally.is_hopeless());
        let unheard = WireError::new(ErrorCode::OutcomeUnknown, "no answer");
        assert!(Failure::from(unheard).concerns_all(), "the next one waits as long");
        tally.skipped();
        let (code, said) = finish(tally);
        assert_eq!(code, 8);
        assert!(
            said.contains("4 of 4 files") && said.contains("skipped 1 file") && said.contains("start m2"),
            "{said}"
        );
    }

    #[test]
    fn what_is_done_in_part_is_not_to_be_tried_again() {
        let error = WireError::new(ErrorCode::NoQuorum, "cannot write /a: no majority").why("m2 is down");
        let failure = Failure::from(error.help("try again")).in_part("1 byte is there", "give the rest");
        assert_eq!(failure.exit_code(), 8);
        assert_eq!(
            failure.report().unwrap(),
            "error[PARTIAL]: cannot write /a: no majority (m2 is down); 1 byte is there\n  help   give the rest"
        );
        assert!(
            Failure::interrupted()
                .in_part("some is there", "give the rest")
                .is_interrupt()
        );
    }

    #[test]
    fn an_interrupt_is_an_interrupt() {
        let mut tally = Tally::default();
        tally.succeeded();
        tally.failed("a", Failure::interrupted());
        assert_eq!(finish(tally), (130, String::new()));
    }

    #[test]
    fn local_failures_have_the_tables_codes() {
        for (kind, code) in [
            (io::ErrorKind::NotFound, 3),
            (io::ErrorKind::AlreadyExists, 4),
            (io::ErrorKind::PermissionDenied, 6),
            (io::ErrorKind::StorageFull, 9),
            (io::ErrorKind::Other, 1),
        ] {
            assert_eq!(Failure::local("open", "x", &kind.into()).exit_code(), code);
        }
        let error = io::Error::from_raw_os_error(28);
        let report = Failure::local("write", "/tmp/x", &error).report().unwrap();
        assert_eq!(
            report,
            "error[NO_SPACE]: cannot write /tmp/x: No space left on device\n  \
             help   free up disk space on this machine, or choose another destination"
        );
    }
}
