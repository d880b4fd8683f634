//! Compares the wall clocks of servers and clients. The leader's own may be the wrong one, so most servers decide what is right.

use std::collections::BTreeMap;
use std::time::Duration;

use gabion_protocol::health::Subjects;
use gabion_protocol::limits::CLOCK_REPORT_PERIOD;
use gabion_protocol::text::rough_span;

/// The largest difference that is tolerated. A request may also have waited in a process that was paused.
const SKEW_MS_MAX: u64 = 60 * 60 * 1000;
/// The most clients that are remembered.
const CLIENTS_MAX: usize = 1000;

/// The latest reading of each clock, by the name of its owner. `now` is the leader's monotonic time in all calls.
#[derive(Debug, Default)]
pub struct Clocks {
    servers: BTreeMap<String, Reading>,
    clients: BTreeMap<String, Reading>,
}

#[derive(Debug, Clone, Copy)]
struct Reading {
    wall_ms: i64,
    at: Duration,
}

impl Reading {
    /// Returns the time that the clock shows at `now`.
    fn shown_ms(self, now: Duration) -> i64 {
        let passed = now.saturating_sub(self.at);
        self.wall_ms.saturating_add(passed.as_millis() as i64)
    }
}

impl Clocks {
    /// Records that the clock of the master or chunkserver `name` shows `wall_ms`.
    pub fn record_server(&mut self, name: String, wall_ms: i64, now: Duration) {
        self.servers.insert(name, Reading { wall_ms, at: now });
    }

    /// Records that the clock of the client `name` shows `wall_ms`.
    pub fn record_client(&mut self, name: String, wall_ms: i64, now: Duration) {
        if self.clients.len() < CLIENTS_MAX || self.clients.contains_key(&name) {
            self.clients.insert(name, Reading { wall_ms, at: now });
        }
    }

    /// Returns the clocks that are wrong, given that the clock of the `leader` shows `wall_ms`.
    pub fn wrong(&mut self, leader: String, wall_ms: i64, now: Duration) -> Subjects {
        self.record_server(leader, wall_ms, now);
        for readings in [&mut self.servers, &mut self.clients] {
            readings.retain(|_, reading| now.saturating_sub(reading.at) < CLOCK_REPORT_PERIOD * 3);
        }
        let mut shown = Vec::from_iter(self.servers.values().map(|reading| reading.shown_ms(now)));
        shown.sort_unstable();
        // Of two servers in the middle, the one that agrees with the leader counts.
        let right_ms = wall_ms.clamp(shown[(shown.len() - 1) / 2], shown[shown.len() / 2]);
        // Many mounts with right clocks must leave room for a wrong one.
        self.clients
            .retain(|_, reading| reading.shown_ms(now).abs_diff(right_ms) > SKEW_MS_MAX);
        let describe = |(name, reading): (&String, &Reading)| {
            let shown_ms = reading.shown_ms(now);
            let (skew_ms, side) = (
                shown_ms.abs_diff(right_ms),
                if shown_ms > right_ms { "ahead" } else { "behind" },
            );
            // Half a minute keeps the time in transit from turning 40 days into 39.
            let skew = rough_span(Duration::from_millis(skew_ms.saturating_add(30_000)));
            (skew_ms > SKEW_MS_MAX).then(|| (name.clone(), format!("its clock is {skew} {side}")))
        };
        self.servers.iter().chain(&self.clients).filter_map(describe).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY_MS: i64 = 86_400_000;

    #[test]
    fn most_servers_decide_which_clock_is_wrong() {
        let wrong = |leader_day: i64, server_days: &[i64], client_day: i64| {
            let (mut clocks, now) = (Clocks::default(), Duration::ZERO);
            for (number, day) in server_days.iter().enumerate() {
                clocks.record_server(format!("c{number}"), day * DAY_MS, now);
            }
            clocks.record_client("gateway".to_owned(), client_day * DAY_MS, now);
            let found = clocks.wrong("m1".to_owned(), leader_day * DAY_MS, now).into_iter();
            Vec::from_iter(found.map(|(name, text)| format!("{name}: {text}")))
        };
        assert_eq!(wrong(0, &[0, 0], 0), [""; 0]);
        assert_eq!(wrong(0, &[], 40), ["gateway: its clock is 40 days ahead"]);
        assert_eq!(wrong(0, &[-3], 0), ["c0: its clock is 3 days behind"]);
        assert_eq!(wrong(5, &[0, 0], 0), ["m1: its clock is 5 days ahead"]);
    }

    #[test]
    fn right_clocks_do_not_crowd_out_a_wrong_one() {
        let (mut clocks, now) = (Clocks::default(), Duration::ZERO);
        (0..CLIENTS_MAX).for_each(|number| clocks.record_client(number.to_string(), 0, now));
        assert_eq!(clocks.wrong("m1".to_owned(), 0, now).len(), 0);
        clocks.record_client("mount".to_owned(), DAY_MS, now);
        assert_eq!(clocks.wrong("m1".to_owned(), 0, now).len(), 1);
    }

    #[test]
    fn a_clock_is_forgotten_once_its_reports_have_stopped() {
        let mut clocks = Clocks::default();
        clocks.record_client("gateway".to_owned(), DAY_MS, Duration::ZERO);
        let found = [2, 3].map(|periods| clocks.wrong("m1".to_owned(), 0, CLOCK_REPORT_PERIOD * periods).len());
        assert_eq!(found, [1, 0]);
    }
}
