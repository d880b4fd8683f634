//! Decides from the kernel's counters whether a path that works is lossy or slow. No other code has a threshold for that.

use std::time::Duration;

use super::observation::Fault;

/// The round trip from which a path is distant. A delayed acknowledgement takes 40 ms.
const DISTANT: Duration = Duration::from_millis(100);
/// The least delay by which one path stands out from others. It allows for two delayed acknowledgements. A very busy process can
/// cause more, and is then avoided like a slow link.
const OUTLIER_MIN: Duration = Duration::from_millis(90);
/// The bytes per second below which a path is narrow: 20 Mbit/s.
const NARROW: f64 = 2.5e6;
/// The least data from which a rate is computed.
const BULK_BYTES: u64 = 128 << 10;
/// This is more than a handshake sends.
const PASSED_BYTES: u64 = 4 << 10;
/// The least data in flight on average. The acknowledgement of less may wait for the peer's reply, and so for its disk.
const IN_FLIGHT_BYTES: f64 = 10_000.0;
/// The least delay that shows a queue in front of a bottleneck.
const QUEUE: Duration = Duration::from_millis(5);
/// A test that takes more round trips than this was not held back by TCP's slow start.
const SLOW_START_ROUND_TRIPS: u32 = 8;
/// A path is lossy if at least this many segments were sent again, and at least one in [`LOSS_ONE_IN`].
const LOSSES_MIN: u64 = 3;
const LOSS_ONE_IN: u64 = 64;

pub(super) fn is_distant(round_trip: Duration) -> bool {
    round_trip >= DISTANT
}

/// Returns whether a path is lossy on which so many of these `segments` were `repeated`.
pub(super) fn is_lossy(repeated: u64, segments: u64) -> bool {
    repeated >= LOSSES_MIN && repeated * LOSS_ONE_IN >= segments
}

/// Returns the position of the probe that the network has delayed much more than all others, if there is one.
pub fn outlier(delays: &[Duration]) -> Option<usize> {
    let (position, worst) = delays.iter().copied().enumerate().max_by_key(|(_, delay)| *delay)?;
    let similar = delays.iter().filter(|delay| **delay * 3 >= worst).count();
    (worst > OUTLIER_MIN && similar == 1).then_some(position)
}

/// What a connection has sent during some period.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Traffic {
    pub(super) round_trip: Duration,
    pub(super) round_trip_deviation: Duration,
    pub(super) round_trip_min: Duration,
    pub(super) segments: u64,
    pub(super) repeated: u64,
    pub(super) bytes: u64,
    /// For how long data was waiting for the network, and not for the receiving process.
    pub(super) sending: Duration,
}

impl Traffic {
    /// Returns the round trip that most packets take. Distance and queues delay every packet. An outage or a lost
    /// acknowledgement delays a few by a lot, which raises the deviation about twice as much as the average.
    fn usual_round_trip(&self) -> Duration {
        match self.round_trip_deviation < self.round_trip {
            true => self.round_trip,
            false => self.round_trip_min,
        }
    }

    /// Returns the fault that the traffic shows. A narrow path also has a long round trip and loses packets, so it is checked first.
    pub(super) fn fault(&self) -> Option<Fault> {
        let rate = self.bytes as f64 / self.sending.as_secs_f64();
        let is_bulk = self.bytes >= BULK_BYTES && rate * self.round_trip.as_secs_f64() >= IN_FLIGHT_BYTES;
        // Without a queue, a low rate comes from TCP's slow start or from its timeouts.
        let has_queue = self.usual_round_trip() >= 4 * self.round_trip_min + QUEUE;
        if is_bulk && has_queue && rate < NARROW {
            Some(Fault::Narrow)
        } else if self.segments > 0 && is_distant(self.usual_round_trip()) {
            Some(Fault::Distant)
        } else if is_lossy(self.repeated, self.segments) {
            Some(Fault::Lossy)
        } else {
            None
        }
    }

    /// As [`Self::fault`], for the single burst of a test. Other traffic may have filled the queue before the test connected, so
    /// that even its shortest round trip is long.
    pub(super) fn fault_of_test(&self) -> Option<Fault> {
        let is_slow = self.bytes >= BULK_BYTES && (self.bytes as f64) < NARROW * self.sending.as_secs_f64();
        let is_queued =
            self.usual_round_trip() >= 3 * QUEUE && self.sending > SLOW_START_ROUND_TRIPS * self.round_trip_min;
        self.fault().max((is_slow && is_queued).then_some(Fault::Narrow))
    }

    /// Returns whether loss explains why a test has stopped delivering. Unlike a broken path, it lets some large packets through.
    pub(super) fn is_stalled_by_loss(&self) -> bool {
        self.bytes >= PASSED_BYTES && self.fault_of_test() >= Some(Fault::Lossy)
    }

    /// Returns whether a busy receiver could explain `fault`. Its delayed acknowledgements look like a queue, but lose nothing.
    pub(super) fn is_doubtful(&self, fault: Option<Fault>) -> bool {
        fault == Some(Fault::Narrow) && self.repeated < LOSSES_MIN
    }

    /// Returns whether there was enough traffic to show any fault, so that a new period can begin.
    pub(super) fn is_conclusive(&self) -> bool {
        self.segments >= LOSSES_MIN * LOSS_ONE_IN
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_long_delay_that_no_other_server_shares_is_an_outlier() {
        let outlier_of = |millis: [u64; 3]| outlier(&millis.map(Duration::from_millis));
        assert_eq!(
            [[2, 230, 40], [1, 45, 1], [500, 700, 400], [1, 300, 300]].map(outlier_of),
            [Some(1), None, None, None]
        );
    }

    #[test]
    fn a_paused_reader_is_no_proof_of_a_narrow_path() {
        let paused = Traffic {
            round_trip: Duration::from_millis(20),
            sending: Duration::from_millis(256),
            segments: 160,
            bytes: 224 << 10,
            ..Traffic::default()
        };
        let overflowing = Traffic { repeated: 30, ..paused };
        assert!(paused.is_doubtful(paused.fault()) && !overflowing.is_doubtful(overflowing.fault()));
    }

    #[test]
    fn each_fault_is_told_from_what_resembles_it() {
        use Fault::*;
        for (what, [round_trip, least, sending], [segments, repeated, kib], fault) in [
            ("a local network", [1, 0, 3], [181, 0, 256], None),
            ("one delayed acknowledgement", [6, 0, 45], [181, 1, 256], None),
            ("slow start", [30, 30, 150], [181, 0, 256], None),
            ("small requests to a busy peer", [40, 0, 7000], [180, 0, 140], None),
            ("small writes to a slow disk", [8, 0, 880], [110, 0, 140], None),
            ("ordinary congestion", [2, 0, 100], [9000, 40, 12_000], None),
            ("an old round trip", [300, 0, 0], [0, 0, 0], None),
            ("loss with a timeout", [1, 0, 210], [190, 9, 256], Some(Lossy)),
            ("10 Mbit/s", [50, 0, 210], [230, 49, 256], Some(Narrow)),
            (
                "a test behind a full queue",
                [61, 53, 964],
                [302, 116, 256],
                Some(Narrow),
            ),
            (
                "a test beside other senders",
                [27, 17, 2460],
                [186, 0, 256],
                Some(Narrow),
            ),
            ("a long link", [300, 300, 1500], [181, 0, 256], Some(Distant)),
        ] {
            let traffic = Traffic {
                round_trip: Duration::from_millis(round_trip),
                round_trip_deviation: Duration::from_millis(round_trip / 2),
                round_trip_min: Duration::from_millis(least),
                sending: Duration::from_millis(sending),
                segments,
                repeated,
                bytes: kib << 10,
            };
            if !what.starts_with("a test") {
                assert_eq!(traffic.fault(), fault, "{what}");
            }
            if kib == 256 {
                assert_eq!(traffic.fault_of_test(), fault, "{what}");
            }
        }
    }

    /// Returns the verdicts on a slow transfer with losses after each of these round trips, which are smoothed as in RFC 6298.
    fn verdicts(millis: impl Iterator<Item = u64>) -> Vec<Option<Fault>> {
        let mut traffic = Traffic {
            sending: Duration::from_secs(2),
            segments: 200,
            repeated: 20,
            bytes: 256 << 10,
            ..Traffic::default()
        };
        Vec::from_iter(millis.map(Duration::from_millis).map(|sample| {
            traffic.round_trip_deviation = (3 * traffic.round_trip_deviation + sample.abs_diff(traffic.round_trip)) / 4;
            traffic.round_trip = (7 * traffic.round_trip + sample) / 8;
            traffic.fault_of_test()
        }))
    }

    #[test]
    fn a_link_that_goes_down_and_up_is_lossy_and_never_slow() {
        for (outage, period) in [(200, 5), (900, 5), (900, 50), (3000, 10)] {
            let verdicts = verdicts((0..200).map(|packet| if packet % period == 0 { outage } else { 0 }));
            assert_eq!(verdicts, [Some(Fault::Lossy); 200], "{outage} ms in {period} packets");
        }
        assert_eq!(verdicts([50; 7].into_iter())[6], Some(Fault::Narrow), "a queue");
    }

    #[test]
    fn a_stalled_test_shows_a_broken_path_only_if_no_large_packet_has_passed() {
        let after = |bytes| {
            Traffic {
                bytes,
                repeated: 5,
                ..Traffic::default()
            }
            .is_stalled_by_loss()
        };
        assert_eq!([900, 30_000].map(after), [false, true]);
    }
}
