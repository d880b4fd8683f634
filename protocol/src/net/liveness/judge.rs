//! Decides from the kernel's figures whether a path still delivers.
//!
//! Time is counted in looks, and not read from a clock, so a pause of this process is never held against the path.

use std::time::Duration;

use crate::round_trip::timeout_for;

/// The time between two looks while bytes are unacknowledged.
pub(super) const LOOK: Duration = Duration::from_millis(150);
/// After this time without an acknowledgement, the process checks its other connections too.
const OVERDUE: Duration = Duration::from_millis(250);
/// After this time without an acknowledgement, the path is broken.
const BROKEN: Duration = Duration::from_secs(1);
/// The silence after which a connection that waits for its peer sends a probe. A poll for locks is answered sooner.
const PROBE_AFTER: Duration = Duration::from_millis(crate::limits::LOCK_POLL_MS + 100);
/// How often that time doubles while the probes are acknowledged, so that long polls stay cheap.
const PROBE_DOUBLINGS: u32 = 2;

/// What the kernel has measured on a connection. Behind a proxy or a relay, the figures cover only the first hop.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct PathStats {
    /// The smoothed round trip. It includes queues and delayed acknowledgements, so a busy peer can add about 40 ms.
    pub round_trip: Duration,
    /// The mean deviation of the recent round trips from the smoothed one.
    pub round_trip_deviation: Duration,
    /// The shortest round trip of the last minutes.
    pub round_trip_min: Duration,
    /// The number of segments with data that were sent.
    pub segments_sent: u64,
    /// The number of retransmissions, without those that the peer has reported as duplicates.
    pub segments_repeated: u64,
    /// The number of bytes that the peer's kernel has acknowledged.
    pub bytes_acknowledged: u64,
    /// The number of bytes that have arrived from the peer.
    pub bytes_received: u64,
    /// The time spent sending, without the time spent waiting for the peer to read.
    pub sending_time: Duration,
}

/// The state of a socket at one look.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Sample {
    pub(super) stats: PathStats,
    /// The number of bytes that were written and are not acknowledged yet.
    pub(super) unacknowledged: u32,
    /// Whether the peer has no room for them, because its process does not read.
    pub(super) is_window_closed: bool,
    /// The number of consecutive retransmissions or window probes that have had no effect.
    pub(super) retries: u8,
    pub(super) since_sent: Duration,
    pub(super) since_received: Duration,
}

/// What has become of the bytes that were written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Verdict {
    /// All have arrived. If the connection waits for its peer, it should send a probe after this time.
    Delivered {
        probe_in: Duration,
    },
    InFlight,
    /// They wait for the peer's process to read.
    Unread,
    /// They should have been acknowledged by now.
    Overdue,
    Broken,
}

/// The memory of earlier looks at one socket.
#[derive(Debug, Default)]
pub(super) struct Judge {
    previous: Sample,
    /// For how long the oldest byte has been unacknowledged.
    stalled: Duration,
    /// The number of probes since the connection last carried anything else.
    pub(super) probes: u32,
}

impl Judge {
    pub(super) fn look(&mut self, sample: Sample) -> Verdict {
        let previous = std::mem::replace(&mut self.previous, sample);
        if sample.unacknowledged == 0 {
            self.stalled = Duration::ZERO;
            if sample.since_received < sample.since_sent {
                self.probes = 0;
            }
            let due = PROBE_AFTER * 2_u32.pow(self.probes.min(PROBE_DOUBLINGS));
            let probe_in = due.saturating_sub(sample.since_sent.min(sample.since_received));
            return Verdict::Delivered { probe_in };
        }
        if sample.stats.bytes_acknowledged != previous.stats.bytes_acknowledged {
            self.stalled = Duration::ZERO;
        }
        self.stalled += LOOK;
        let exceeds = |base| self.stalled >= timeout_for(base, sample.stats.round_trip);
        // Only retries that are at least one look old count. A kernel may ignore one window probe, because it limits its answers.
        let failed = sample.retries.min(previous.retries);
        if exceeds(BROKEN) && failed >= 2 + u8::from(sample.is_window_closed) {
            Verdict::Broken
        } else if sample.is_window_closed {
            Verdict::Unread
        } else if exceeds(OVERDUE) {
            Verdict::Overdue
        } else {
            Verdict::InFlight
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn stalled(retries: u8, round_trip_ms: u64) -> Sample {
        Sample {
            stats: PathStats {
                round_trip: Duration::from_millis(round_trip_ms),
                ..PathStats::default()
            },
            unacknowledged: 100,
            retries,
            ..Sample::default()
        }
    }

    /// Returns the number of the first look that has this verdict, if nothing changes.
    fn looks_until(wanted: Verdict, sample: Sample) -> Option<u32> {
        let mut judge = Judge::default();
        (1..1000).find(|_| judge.look(sample) == wanted)
    }

    #[test]
    fn a_silent_path_is_broken_after_a_second_and_four_round_trips() {
        assert_eq!(looks_until(Verdict::Overdue, stalled(0, 1)), Some(2));
        assert_eq!(looks_until(Verdict::Broken, stalled(2, 1)), Some(7));
        assert_eq!(looks_until(Verdict::Broken, stalled(2, 300)), Some(15));
        assert_eq!(looks_until(Verdict::Broken, stalled(1, 1)), None);
    }

    #[test]
    fn a_peer_that_does_not_read_only_has_to_answer_window_probes() {
        let unread = |retries| Sample {
            is_window_closed: true,
            ..stalled(retries, 1)
        };
        assert_eq!(looks_until(Verdict::Overdue, unread(2)), None);
        assert_eq!(looks_until(Verdict::Broken, unread(2)), None);
        assert_eq!(looks_until(Verdict::Broken, unread(3)), Some(7));
    }

    #[test]
    fn probes_become_rarer_until_the_peer_sends_something() {
        let probe_in_ms = |probes, received_ms| {
            let mut judge = Judge {
                probes,
                ..Judge::default()
            };
            match judge.look(Sample {
                since_sent: Duration::from_millis(100),
                since_received: Duration::from_millis(received_ms),
                ..Sample::default()
            }) {
                Verdict::Delivered { probe_in } => probe_in.as_millis(),
                other => panic!("{other:?}"),
            }
        };
        assert_eq!(
            [0, 1, 2, 9].map(|probes| probe_in_ms(probes, 9000)),
            [1000, 2100, 4300, 4300]
        );
        assert_eq!(probe_in_ms(9, 50), 1050);
    }

    proptest! {
        #[test]
        fn a_path_that_delivers_anything_each_second_is_never_broken(
            stalls in prop::collection::vec((1..7, 0..9_u8, 0..400_u64), 1..50),
        ) {
            let mut judge = Judge::default();
            for (acknowledged, (looks, retries, round_trip_ms)) in (1..).zip(stalls) {
                let mut sample = stalled(retries, round_trip_ms);
                sample.stats.bytes_acknowledged = acknowledged;
                for _ in 0..looks {
                    prop_assert_ne!(judge.look(sample), Verdict::Broken);
                }
            }
        }
    }
}
