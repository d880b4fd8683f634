//! Failed requests, by the few reasons that operators tell apart.

use std::sync::atomic::{AtomicU64, Ordering};

use gabion_protocol::ErrorCode;

use super::scrape::Scrape;

/// The values of the label `reason`. Other codes are ordinary answers, such as a name that does not exist or a redirect to the
/// leader, and would hide these.
const REASONS: [(&str, &[ErrorCode]); 6] = {
    use ErrorCode as E;
    [
        ("busy", &[E::Busy]),
        (
            "unavailable",
            &[
                E::NoLeader,
                E::NoQuorum,
                E::Timeout,
                E::Unreachable,
                E::TooFewServers,
                E::OutcomeUnknown,
            ],
        ),
        ("no_space", &[E::NoSpace]),
        (
            "denied",
            &[
                E::WrongKey,
                E::WrongRole,
                E::BadToken,
                E::WrongCluster,
                E::StaleDirectory,
            ],
        ),
        ("damage", &[E::Corrupt, E::Missing, E::ChecksumMismatch, E::DiskFailed]),
        ("internal", &[E::Internal, E::Protocol, E::WrongVersion]),
    ]
};

/// Counts the requests that a server could not carry out.
#[derive(Debug, Default)]
pub struct Failures([AtomicU64; REASONS.len()]);

impl Failures {
    /// Counts a request that was answered with `code`, if that is a failure.
    #[inline]
    pub fn record(&self, code: ErrorCode) {
        if let Some(reason) = REASONS.iter().position(|(_, codes)| codes.contains(&code)) {
            self.0[reason].fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Adds the counts to `scrape`.
    pub fn measure(&self, scrape: &mut Scrape) {
        let family = scrape.counter("gabion_failed_requests", "Number of failed requests, by reason");
        for ((reason, _), count) in REASONS.iter().zip(&self.0) {
            family.with(&[("reason", reason)], count.load(Ordering::Relaxed));
        }
    }
}
