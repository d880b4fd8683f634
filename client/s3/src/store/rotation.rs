//! Chooses which of the gateway's clients serves a request.
//!
//! Requests normally get the clients in turn, so that long transfers use the memory and connections of all. A high rate of requests
//! means that most of them are small. Many in a row then get the same client, because their messages can share system calls on its
//! connections, and their chunks can share batches.

use std::time::Duration;

use gabion_protocol::limits::REPLY_SLOTS;

/// The period in which requests are counted.
const PERIOD: Duration = Duration::from_millis(100);
/// The rate is high if the previous period had at least this many requests.
const BUSY_REQUESTS: u64 = 50;
/// How many requests in a row get the same client at a high rate. This is half of the commands that a session can have in flight.
const RUN_REQUESTS: u64 = REPLY_SLOTS / 2;

/// The latest choice, and the rate of requests.
#[derive(Debug, Default)]
pub(crate) struct Rotation {
    client: usize,
    /// The number of the current period, and its requests so far.
    period: u128,
    requests: u64,
    is_busy: bool,
}

impl Rotation {
    /// Returns the number of the client, below `clients`, for a request that arrives at `now`.
    pub(crate) fn choose(&mut self, clients: usize, now: Duration) -> usize {
        let period = now.as_millis() / PERIOD.as_millis();
        if period > self.period {
            self.is_busy = period == self.period + 1 && self.requests >= BUSY_REQUESTS;
            (self.period, self.requests) = (period, 0);
        }
        if !self.is_busy || self.requests.is_multiple_of(RUN_REQUESTS) {
            self.client = (self.client + 1) % clients;
        }
        self.requests += 1;
        self.client
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_share_a_client_only_after_a_busy_period() {
        let mut rotation = Rotation::default();
        let mut choose = |count, period| Vec::from_iter((0..count).map(|_| rotation.choose(3, PERIOD * period)));
        assert_eq!(choose(60, 1), [1, 2, 0].repeat(20), "transfers that start together");
        assert_eq!(choose(70, 2), [[1; 32].as_slice(), &[2; 32], &[0; 6]].concat());
        assert_eq!(choose(3, 4), [1, 2, 0], "after a pause");
        assert_eq!(choose(3, 5), [1, 2, 0], "at a low rate");
    }
}
