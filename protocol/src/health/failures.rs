//! The checks that judge a cluster by its outcomes. They find reads and writes that keep failing for a reason that no other check
//! knows. All times are arguments, and are monotonic.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use super::checks::*;
use super::wording::finding;
use crate::limits::{FINDING_DETAILS_MAX, HEALTH_TEXT_BYTES_MAX};
use crate::messages::master::{Direction, FailureReport, Finding, Overview, Severity};
use crate::text::cut;

/// Operations keep failing if this many have failed within [`WINDOW`], and the last one within [`QUIET`].
const FAILURES_MIN: usize = 3;
const WINDOW: Duration = Duration::from_secs(15 * 60);
const QUIET: Duration = Duration::from_secs(30);
/// How long after the end of an error its failures may still arrive.
const STRAGGLERS: Duration = Duration::from_secs(3);
/// The number of chunkservers that are kept of one report.
const SERVERS_MAX: usize = 16;

/// The latest reads and writes that have failed.
#[derive(Debug, Default)]
pub struct FailureLog {
    reads: Failures,
    writes: Failures,
}

#[derive(Debug, Default)]
struct Failures {
    /// The time of each failure, and the name of its client's key. The oldest comes first.
    latest: VecDeque<(Duration, String, FailureReport)>,
    /// Until when another finding accounts for new failures.
    explained_until: Duration,
}

impl FailureLog {
    /// Records that an operation of the client with the key named `key` has failed.
    pub fn record(&mut self, key: &str, mut report: FailureReport, now: Duration) {
        let failures = match report.direction {
            Direction::Read => &mut self.reads,
            Direction::Write => &mut self.writes,
        };
        if now < failures.explained_until {
            return;
        }
        if failures.latest.len() == FINDING_DETAILS_MAX {
            failures.latest.pop_front();
        }
        report.servers = report.servers.iter().copied().take(SERVERS_MAX).collect();
        failures.latest.push_back((now, key.to_owned(), report));
    }

    /// Returns the findings about failures that the findings of `overview` do not explain. Explained failures are forgotten, so the
    /// cluster is healthy again as soon as their cause is gone.
    pub fn findings(&mut self, overview: &Overview, now: Duration) -> Vec<Finding> {
        let of_writes = [
            SPACE_FULL,
            TOO_FEW_SERVERS,
            MASTERS_FULL,
            MASTERS_BEHIND,
            ADDRESS_UNREACHABLE,
        ];
        let of_reads = [CHUNKS_MISSING, MASTERS_BEHIND, ADDRESS_UNREACHABLE];
        let found = [
            self.writes
                .finding((&WRITES_FAILING, "writes"), &of_writes, overview, now),
            self.reads.finding((&READS_FAILING, "reads"), &of_reads, overview, now),
        ];
        found.into_iter().flatten().collect()
    }
}

impl Failures {
    fn finding(
        &mut self,
        (check, operations): (&Check, &str),
        causes: &[Check],
        overview: &Overview,
        now: Duration,
    ) -> Option<Finding> {
        // A muted finding or a note leaves the cluster's health at "ok", so it cannot stand in for this one.
        let explains = |found: &Finding| {
            found.severity == Severity::Error
                && !found.is_muted()
                && causes.iter().any(|cause| cause.code == found.code)
        };
        if overview.findings.iter().any(explains) {
            self.latest.clear();
            self.explained_until = now + STRAGGLERS;
        }
        self.latest.retain(|(at, ..)| now < *at + WINDOW);
        let (at, _, last) = self.latest.back()?;
        let keeps_failing = self.latest.len() >= FAILURES_MIN && now < *at + QUIET;
        let summary = format!("{operations} keep failing, most recently with {}", last.code);
        let described = self
            .latest
            .iter()
            .map(|(_, key, report)| describe(key, report, overview));
        let details = BTreeSet::from_iter(described).into_iter().collect();
        // The count stays at 1, because a higher one would end a mute.
        finding(check, keeps_failing.into(), summary, details, "admin health --detail")
    }
}

/// Returns a line such as `key ann: TIMEOUT on c1, c2`.
fn describe(key: &str, report: &FailureReport, overview: &Overview) -> String {
    let servers = overview.servers.iter().map(|server| &server.info);
    let blamed = servers.filter(|info| report.servers.contains(&info.server));
    let names = Vec::from_iter(blamed.map(|info| info.name.as_str()));
    let on = if names.is_empty() { "" } else { " on " };
    let line = format!("key {key}: {}{on}{}", report.code, names.join(", "));
    cut(&line, HEALTH_TEXT_BYTES_MAX).to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::health::tests::{after, healthy};
    use crate::{ErrorCode, ServerId};

    fn fail(log: &mut FailureLog, direction: Direction, seconds: impl IntoIterator<Item = u64>) {
        for second in seconds {
            let report = FailureReport {
                direction,
                code: ErrorCode::Timeout,
                servers: vec![ServerId(2), ServerId(99)],
            };
            log.record("ann", report, Duration::from_secs(second));
        }
    }

    fn codes(log: &mut FailureLog, overview: &Overview, second: u64) -> Vec<String> {
        let found = log.findings(overview, Duration::from_secs(second));
        found.into_iter().map(|finding| finding.code).collect()
    }

    #[test]
    fn only_repeated_and_recent_failures_are_a_finding() {
        let (mut log, overview) = (FailureLog::default(), healthy(3));
        fail(&mut log, Direction::Write, [0, 100]);
        fail(&mut log, Direction::Read, [100]);
        assert!(codes(&mut log, &overview, 100).is_empty());
        fail(&mut log, Direction::Write, [200]);
        assert_eq!(codes(&mut log, &overview, 229), ["WRITES_FAILING"]);
        assert!(codes(&mut log, &overview, 230).is_empty());
        fail(&mut log, Direction::Write, [2000]);
        assert!(codes(&mut log, &overview, 2000).is_empty(), "the others are too old");
        fail(&mut log, Direction::Read, 2000..3000);
        assert_eq!(log.reads.latest.len(), FINDING_DETAILS_MAX);
        let found = log.findings(&overview, Duration::from_secs(3000));
        assert_eq!((found[0].code.as_str(), found[0].count), ("READS_FAILING", 1));
        assert_eq!(found[0].details, ["key ann: TIMEOUT on c2"]);
    }

    #[test]
    fn an_error_explains_only_its_own_failures_and_only_while_it_counts() {
        let mut log = FailureLog::default();
        let mut too_few = after(60, |overview| overview.servers.truncate(1));
        fail(&mut log, Direction::Write, 0..3);
        fail(&mut log, Direction::Read, 0..3);
        assert_eq!(codes(&mut log, &too_few, 3), ["READS_FAILING"]);
        fail(&mut log, Direction::Write, [4; 3]);
        assert_eq!(codes(&mut log, &healthy(3), 4), ["READS_FAILING"]);
        fail(&mut log, Direction::Write, 100..103);
        let in_grace_period = after(0, |overview| overview.servers.truncate(1));
        assert_eq!(codes(&mut log, &in_grace_period, 103), ["WRITES_FAILING"]);
        too_few.findings[0].muted_for_ms = Some(1);
        assert_eq!(codes(&mut log, &too_few, 103), ["WRITES_FAILING"]);
    }
}
