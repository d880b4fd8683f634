//! How a client fills a link that is faster than one connection.
//!
//! A connection can be limited by the core that encrypts it, or by a network that caps each flow. A client that moves much data therefore
//! uses the lanes of a [long link](super::long_link) too. Chunks keep their length.

use std::time::Duration;

use gabion_protocol::net::LANES_MAX;

/// Speeds are measured over periods of this length.
pub(crate) const PERIOD: Duration = Duration::from_millis(250);
/// A client gets another lane for each such amount that it has moved in this period and the previous one. A narrow link thus keeps one
/// connection, and the lanes on a chunkserver are limited by its throughput.
const LANE_BYTES: u64 = 2 << 20;
/// An upload that stores fewer bytes in a second sends one chunk at a time.
const LANE_RATE_MIN: f64 = (4 << 20) as f64;

/// The bulk data that a client has moved recently, in both directions.
#[derive(Debug, Default)]
pub(crate) struct Traffic {
    /// The number of the current period.
    period: u128,
    /// The bytes of the previous period and of the current one.
    bytes: [u64; 2],
}

impl Traffic {
    pub(crate) fn record(&mut self, bytes: u64, now: Duration) {
        let period = now.as_millis() / PERIOD.as_millis();
        match period.saturating_sub(self.period) {
            0 => self.bytes[1] += bytes,
            1 => self.bytes = [self.bytes[1], bytes],
            _ => self.bytes = [0, bytes],
        }
        self.period = self.period.max(period);
    }

    /// Returns how many lanes the client may use to each chunkserver.
    pub(crate) fn lanes(&mut self, now: Duration) -> usize {
        self.record(0, now);
        let earned = self.bytes.iter().sum::<u64>() / LANE_BYTES;
        (1 + earned).min(LANES_MAX as u64) as usize
    }
}

/// Decides how many chunks of a local file are sent at once.
///
/// It uses twice as many as the upload's speed would need, if each were as fast as the fastest so far. The number therefore keeps doubling
/// while each chunk has a limit of its own. If the chunks share a disk or a link, it stays at two.
#[derive(Debug)]
pub(crate) struct ChunkLanes {
    count: usize,
    /// The most bytes that one chunk has stored in a second.
    best_rate: f64,
    /// When the current period began, and the bytes that were stored by then.
    began: (Duration, u64),
    /// The most chunks that were sent at once in the current period.
    busiest: usize,
}

impl ChunkLanes {
    pub(crate) fn new(stored: u64, now: Duration) -> Self {
        Self {
            count: 1,
            best_rate: 0.0,
            began: (now, stored),
            busiest: 1,
        }
    }

    /// Returns the number of chunks to send at once. The upload has `stored` so many bytes, and is `sending` so many chunks.
    pub(crate) fn count(&mut self, stored: u64, sending: usize, now: Duration) -> usize {
        self.busiest = self.busiest.max(sending);
        let elapsed = now.saturating_sub(self.began.0);
        if elapsed >= PERIOD {
            let rate = stored.saturating_sub(self.began.1) as f64 / elapsed.as_secs_f64();
            self.best_rate = self.best_rate.max(rate / self.busiest as f64);
            self.count = match self.best_rate < LANE_RATE_MIN {
                true => 1,
                false => ((2.0 * rate / self.best_rate).round() as usize).clamp(1, LANES_MAX),
            };
            (self.began, self.busiest) = ((now, stored), sending.max(1));
        }
        self.count
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the number of chunks after each period. Each chunk can carry `each` MiB/s, and all of them together `all`.
    fn chunks(each: u64, all: u64) -> Vec<usize> {
        let (mut lanes, mut stored, mut sending) = (ChunkLanes::new(0, Duration::ZERO), 0, 1);
        let period = |number| {
            stored += (all.min(each * sending as u64) << 20) / 4;
            sending = lanes.count(stored, sending, number * PERIOD);
            sending
        };
        (1..=6).map(period).collect()
    }

    #[test]
    fn an_upload_sends_more_chunks_only_while_that_makes_it_faster() {
        assert_eq!(chunks(20, 9999), [2, 4, 8, 8, 8, 8]);
        assert_eq!(chunks(100, 200), [2, 4, 4, 4, 4, 4]);
        assert_eq!(chunks(9999, 110), [2; 6]);
        assert_eq!(chunks(2, 9999), [1; 6]);
    }

    #[test]
    fn lanes_follow_the_recent_traffic() {
        // Each lane carries so many KiB in a hundredth of a second.
        let settled = |kib: u64, lanes_max: usize| {
            let mut traffic = Traffic::default();
            for now in (0..200).map(|step| Duration::from_millis(10 * step)) {
                let lanes = traffic.lanes(now).min(lanes_max);
                traffic.record((kib << 10) * lanes as u64, now);
            }
            [2000, 2500].map(|now| traffic.lanes(Duration::from_millis(now)))
        };
        assert_eq!(settled(200, LANES_MAX), [8, 1]);
        assert_eq!(settled(25, 1), [1, 1]);
    }
}
