//! Decides when a running server replaces its certificate, and what it logs. The files' contents and the time are arguments.

use jiff::{SignedDuration, Timestamp};

use super::certificate::Certificate;
use super::files::{CertificateFiles, Contents};
use gabion_protocol::WireError;

/// How long before its expiry a certificate causes warnings.
const WARNING_PERIOD: SignedDuration = SignedDuration::from_hours(30 * 24);
/// How often a warning about the dates is repeated.
const REMINDER_PERIOD: SignedDuration = SignedDuration::from_hours(24);

/// The result of reading both files.
type Reading = Result<Contents, WireError>;

/// What has become of files that changed.
#[derive(Debug)]
pub(super) enum Change {
    /// The server is to use this certificate from now on.
    Accepted(Certificate),
    /// The server keeps its certificate.
    Rejected(WireError),
}

/// What is wrong with the dates of the certificate in use.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Reminder {
    ExpiresSoon(Timestamp),
    Invalid(WireError),
}

/// What remains to be done about the latest reading.
enum Progress {
    /// It has been seen once.
    New,
    /// It is fine, except that its certificate is not valid yet.
    Early(Certificate),
    Done,
}

/// Follows the files of one certificate.
pub(super) struct Renewal {
    files: CertificateFiles,
    current: Certificate,
    latest: Reading,
    progress: Progress,
    reminded: Option<(Reminder, Timestamp)>,
}

impl Renewal {
    /// Begins with the certificate `current`, which was parsed from `contents`.
    pub(super) fn new(files: CertificateFiles, contents: Contents, current: Certificate) -> Self {
        Self {
            files,
            current,
            latest: Ok(contents),
            progress: Progress::Done,
            reminded: None,
        }
    }

    /// Takes the next reading of the files. A rejection is returned once for each change.
    ///
    /// A change counts only when two readings in a row agree. A chain that is half written may be valid by itself, and a
    /// certificate whose key follows a moment later is no reason for an error.
    pub(super) fn observe(&mut self, reading: Reading, now: Timestamp) -> Option<Change> {
        if reading != self.latest {
            (self.latest, self.progress) = (reading, Progress::New);
            return None;
        }
        let parsed = match (&self.progress, &self.latest) {
            (Progress::Done, _) => return None,
            (Progress::Early(certificate), _) if now < certificate.not_before => return None,
            (Progress::Early(certificate), _) => Ok(certificate.clone()),
            (Progress::New, Ok(contents)) => Certificate::parse(&self.files, contents),
            (Progress::New, Err(error)) => Err(error.clone()),
        };
        self.progress = match &parsed {
            Ok(certificate) if now < certificate.not_before => Progress::Early(certificate.clone()),
            _ => Progress::Done,
        };
        match parsed.and_then(|certificate| certificate.check_dates(&self.files, now).map(|()| certificate)) {
            Ok(certificate) => {
                self.current = certificate.clone();
                Some(Change::Accepted(certificate))
            }
            Err(error) => Some(Change::Rejected(error)),
        }
    }

    /// Returns a reminder if one is due: immediately when it differs from the last one, and otherwise once a day.
    pub(super) fn reminder(&mut self, now: Timestamp) -> Option<Reminder> {
        let expiry = self.current.not_after;
        let reminder = match self.current.check_dates(&self.files, now) {
            Err(error) => Reminder::Invalid(error),
            Ok(()) if now.duration_until(expiry) <= WARNING_PERIOD => Reminder::ExpiresSoon(expiry),
            Ok(()) => return None,
        };
        if let Some((last, time)) = &self.reminded
            && *last == reminder
            && now.duration_since(*time) < REMINDER_PERIOD
        {
            return None;
        }
        self.reminded = Some((reminder.clone(), now));
        Some(reminder)
    }
}
