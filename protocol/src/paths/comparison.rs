//! Decides when to compare the paths to some chunkservers. [`super::outlier`] judges the result.
//!
//! A late transfer does not show whether the cause is a disk, the client's own link or the link of one chunkserver. Only in the last
//! case does it help to go elsewhere. The client finds out by sending the same padded probe to each of them.

use std::time::{Duration, Instant};

const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(60);

/// Returns how long a test lasts at most, if its `fastest` probe has taken this long.
pub fn duration(fastest: Duration, stall_timeout: Duration) -> Duration {
    2 * fastest + stall_timeout / 3
}

/// Limits how often a client tests, because the probes add to the load of a cluster that may only be busy.
#[derive(Debug, Default)]
pub struct Schedule {
    due: Option<Instant>,
    pause: Duration,
}

impl Schedule {
    /// Returns whether a test may begin. The pause between tests doubles for as long as transfers keep asking for them.
    pub fn begin(&mut self, now: Instant) -> bool {
        self.pause = match self.due {
            Some(due) if now < due => return false,
            Some(due) if now < due + self.pause => PAUSE_MAX.min(2 * self.pause),
            _ => PAUSE_MIN,
        };
        self.due = Some(now + self.pause);
        true
    }

    /// Records that even the fastest probe has taken `took`. Tests get at most a fifth of the link's time.
    pub fn charge(&mut self, took: Duration, now: Instant) {
        self.due = self.due.max(Some(now + PAUSE_MAX.min(5 * took)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tests_become_rare_while_transfers_stay_late() {
        let (mut schedule, start) = (Schedule::default(), Instant::now());
        let at = |second| start + Duration::from_secs(second);
        let begun: Vec<_> = (0..200)
            .chain(400..402)
            .filter(|second| schedule.begin(at(*second)))
            .collect();
        assert_eq!(begun, [0, 1, 3, 7, 15, 31, 63, 123, 183, 400, 401]);
        schedule.charge(Duration::from_secs(1), at(402));
        assert!(!schedule.begin(at(406)) && schedule.begin(at(407)));
    }
}
