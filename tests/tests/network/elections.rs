//! Counts the changes of leader that the network may have caused.

use gabion_tests::Cluster;

use super::faults::MASTERS;

/// What a master logs when the test's machine has stalled its process or its disk. Either is a good reason for a new leader.
const STALLS: [&str; 2] = ["this process was paused", "stalled on this master's disk"];

/// The moment from which elections are counted.
pub(super) struct Elections {
    term: u64,
    stalls: usize,
}

impl Elections {
    pub(super) fn from_now(cluster: &Cluster) -> Self {
        // A deaf master still claims to lead, and `Cluster::status` believes it if its successor answers late.
        let statuses = MASTERS.into_iter().filter_map(|name| cluster.status_of(name));
        let terms = statuses.filter_map(|status| status.leader.map(|_| status.term));
        Self {
            stalls: stalls(&logs(cluster)),
            term: terms.fold(cluster.status().term, u64::max),
        }
    }

    /// Asserts that at most `allowed` leaders were elected. Terms without a winner do not count.
    ///
    /// Each stall excuses two more: the successor may have the test's fault and give way, or the test may undo the change.
    #[track_caller]
    pub(super) fn assert_at_most(&self, allowed: usize, cluster: &Cluster) {
        let logs = logs(cluster);
        let terms = logs.lines().filter_map(|line| line.split_once("became leader term="));
        let terms = Vec::from_iter(terms.map(|(_, term)| term.parse::<u64>().unwrap()));
        assert!(!terms.is_empty(), "the logs name no leader");
        let leaders = terms.iter().filter(|term| **term > self.term).count();
        let stalls = stalls(&logs) - self.stalls;
        assert!(
            leaders <= allowed + 2 * stalls,
            "{leaders} new leaders after {stalls} stalls"
        );
    }
}

fn logs(cluster: &Cluster) -> String {
    MASTERS.map(|name| cluster.node(name).process().log()).join("\n")
}

fn stalls(logs: &str) -> usize {
    STALLS.iter().map(|line| logs.matches(line).count()).sum()
}
