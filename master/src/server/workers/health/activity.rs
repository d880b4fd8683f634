//! What the cluster did in the last hour, for the status page. A longer or lasting history is the job of Prometheus.

use std::collections::{HashMap, VecDeque};
use std::time::Duration;

use gabion_protocol::ids::ServerId;
use gabion_protocol::messages::master::Activity;

/// The counts of this master at one moment, since its start.
#[derive(Debug)]
pub(crate) struct Reading {
    /// The monotonic time.
    pub(crate) at: Duration,
    pub(crate) commands: u64,
    /// The histogram of their requests: each bucket's bound in microseconds, and its count.
    pub(crate) durations: Vec<(u64, u64)>,
}

/// The periods that have ended, and what is known of the current one.
#[derive(Debug, Default)]
pub(crate) struct ActivityLog {
    pub(crate) periods: VecDeque<Activity>,
    began: Option<Reading>,
    /// The bytes read and written that each chunkserver reported last.
    totals: HashMap<ServerId, [u64; 2]>,
    /// By how much these have grown in the current period.
    moved: [u64; 2],
}

impl ActivityLog {
    /// Takes the bytes that `server` has read and written since its start. Its first report only says where counting begins,
    /// and so does one with lower numbers, which follows a restart.
    pub(crate) fn report(&mut self, server: ServerId, totals: [u64; 2]) {
        let before = self.totals.insert(server, totals).unwrap_or(totals);
        self.moved = [0, 1].map(|at| self.moved[at].saturating_add(totals[at].saturating_sub(before[at])));
    }

    /// Ends the current period if it is over at the time of `now`.
    pub(crate) fn advance(&mut self, now: Reading) {
        if let Some(began) = self.began.take_if(|began| now.at >= began.at + Activity::PERIOD) {
            let per_second = |count: u64| count.div_ceil((now.at - began.at).as_secs());
            let [read, written] = std::mem::take(&mut self.moved);
            if self.periods.len() == Activity::PERIODS {
                self.periods.pop_front();
            }
            self.periods.push_back(Activity {
                read_bytes_per_second: per_second(read),
                written_bytes_per_second: per_second(written),
                commands_per_second: per_second(now.commands - began.commands),
                command_p99_micros: p99_between(&began, &now),
            });
        }
        self.began.get_or_insert(now);
    }
}

/// Returns the lowest bound that at most one of 100 durations exceeds; 0 if there are none.
fn p99_between(began: &Reading, ended: &Reading) -> u64 {
    let pairs = ended.durations.iter().zip(&began.durations);
    let mut buckets = pairs.map(|((bound, count), (_, before))| (*bound, count - before));
    let (all, mut slow) = (buckets.clone().map(|(_, count)| count).sum::<u64>(), 0);
    let found = buckets.rfind(|(_, count)| {
        slow += count;
        slow > all / 100
    });
    found.map_or(0, |(bound, _)| bound)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_period_shows_only_what_happened_in_it() {
        let reading = |seconds, counts: [u64; 3]| Reading {
            at: Duration::from_secs(seconds),
            commands: counts.iter().sum(),
            durations: [100, 300, 1000].into_iter().zip(counts).collect(),
        };
        let mut log = ActivityLog::default();
        log.advance(reading(100, [0, 0, 50]));
        for totals in [[9000, 9000], [9300, 9000], [0, 0], [300, 90]] {
            log.report(ServerId(1), totals);
        }
        log.advance(reading(129, [1, 0, 50]));
        log.advance(reading(130, [290, 7, 53]));
        let expected = Activity {
            read_bytes_per_second: 20,
            written_bytes_per_second: 3,
            commands_per_second: 10,
            command_p99_micros: 300,
        };
        assert_eq!(log.periods, [expected]);
        (1..=120).for_each(|period| log.advance(reading(130 + 30 * period, [290, 7, 53])));
        assert_eq!(log.periods, [Activity::default(); 120]);
    }
}
