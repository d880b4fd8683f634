//! Rates the link to another master by the probes that were sent over it.
//!
//! Every bad rating needs evidence from the kernel, which acknowledges packets even while its process is busy or paused.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::classifier::{is_distant, is_lossy};
use super::observation::Fault;

/// A link is slow or narrow only after this many such results in a row, because a busy process can cause a single one.
const STREAK: u32 = 3;
/// The number of recent probes among which losses are counted.
const WINDOW: u64 = 40;
/// A probe is several full-size packets long, so it finds what small heartbeats miss.
pub(super) const PROBE_BYTES: usize = 4096;
const WINDOW_SEGMENTS: u64 = WINDOW * PROBE_BYTES.div_ceil(1448) as u64;

/// The state of a link, from best to worst **[format]**.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Link {
    /// It has no fault.
    Good,
    /// Its bandwidth is low, but enough for the current traffic.
    Narrow,
    /// It loses packets.
    Lossy,
    /// Its round trip is long.
    Slow,
    /// Connections open, but large packets do not arrive.
    Choked,
    /// The other machine does not answer at all.
    Cut,
}

impl Link {
    /// Returns how the health checks describe this state.
    pub fn fault(self) -> Option<Fault> {
        match self {
            Self::Good => None,
            Self::Narrow => Some(Fault::Narrow),
            Self::Lossy => Some(Fault::Lossy),
            Self::Slow => Some(Fault::Distant),
            Self::Choked | Self::Cut => Some(Fault::Broken),
        }
    }
}

/// The result of one probe.
#[derive(Debug, Clone, Copy)]
pub(super) enum Probe {
    /// The answer came after `took`. The other fields are from the kernel.
    Answered {
        took: Duration,
        round_trip: Duration,
        has_lost: bool,
    },
    /// The probe has not arrived, although the kernel has repeated packets.
    Stuck,
    /// The network did not deliver the attempt to connect.
    Cut,
    /// The other process is down, busy or too old, which says nothing about the network.
    Inconclusive,
}

/// The recent probes of one link.
#[derive(Debug, Default)]
pub(super) struct LinkMeter {
    /// One bit for each probe, which is set if it lost a packet. The lowest bit is the latest.
    losses: u64,
    is_lossy: bool,
    was_stuck: bool,
    slow_streak: u32,
    narrow_streak: u32,
    /// The result of the latest probe.
    probed: Option<Link>,
}

impl LinkMeter {
    /// Returns the state of the link, if it is known.
    pub(super) fn rating(&self) -> Option<Link> {
        let best = if self.narrow_streak == STREAK {
            Link::Narrow
        } else {
            Link::Good
        };
        self.probed.map(|link| link.max(best))
    }

    /// Records a test of the bandwidth. Returns whether another one should follow soon to confirm it.
    pub(super) fn record_bandwidth(&mut self, is_narrow: bool) -> bool {
        self.narrow_streak = if is_narrow {
            STREAK.min(self.narrow_streak + 1)
        } else {
            0
        };
        is_narrow && self.narrow_streak < STREAK
    }

    /// Records a probe, and returns the new rating.
    pub(super) fn record(&mut self, probe: Probe) -> Option<Link> {
        self.probed = self.rate(probe);
        self.rating()
    }

    fn rate(&mut self, probe: Probe) -> Option<Link> {
        let mut is_slow = false;
        let was_stuck = std::mem::replace(&mut self.was_stuck, matches!(probe, Probe::Stuck));
        match probe {
            Probe::Answered {
                took,
                round_trip,
                has_lost,
            } => {
                self.losses = (self.losses << 1) | u64::from(has_lost);
                self.slow_streak = if is_distant(took) {
                    STREAK.min(self.slow_streak + 1)
                } else {
                    0
                };
                // The kernel must agree. Its round trip is smoothed and lags behind, so half is enough.
                is_slow = self.slow_streak == STREAK && is_distant(2 * round_trip);
            }
            // The second probe had a new connection, whose small packets got through.
            Probe::Stuck if was_stuck => return Some(Link::Choked),
            Probe::Stuck => self.losses = (self.losses << 1) | 1,
            Probe::Cut => {
                *self = Self::default();
                return Some(Link::Cut);
            }
            Probe::Inconclusive => return None,
        }
        self.losses &= (1 << WINDOW) - 1;
        // Becoming lossy takes one more loss than staying so, which keeps the rating from flapping.
        let lost = self.losses.count_ones().saturating_sub(u32::from(!self.is_lossy));
        self.is_lossy = is_lossy(lost.into(), WINDOW_SEGMENTS);
        match probe {
            _ if is_slow => Some(Link::Slow),
            _ if self.is_lossy => Some(Link::Lossy),
            Probe::Stuck => None,
            _ => Some(Link::Good),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns one letter for the rating after each probe: `.` is fine, `l` loses a packet, `b` waits for a busy process, `f`
    /// goes far, `s` is stuck and `x` is cut.
    fn ratings(probes: &str) -> String {
        let answered = |took, round_trip, has_lost| Probe::Answered {
            took: Duration::from_millis(took),
            round_trip: Duration::from_millis(round_trip),
            has_lost,
        };
        let mut meter = LinkMeter::default();
        let rate = |letter| {
            let link = meter.record(match letter {
                '.' => answered(1, 1, false),
                'l' => answered(200, 1, true),
                'b' => answered(900, 44, false),
                'f' => answered(300, 90, false),
                's' => Probe::Stuck,
                _ => Probe::Cut,
            });
            link.map_or('?', |link| ['.', 'N', 'L', 'S', 'C', 'X'][link as usize])
        };
        probes.chars().map(rate).collect()
    }

    #[test]
    fn a_busy_process_and_a_forgotten_connection_leave_the_link_good() {
        assert_eq!(ratings("bbbbbb.s..ff."), ".......?.....");
    }

    #[test]
    fn only_three_slow_tests_in_a_row_make_a_link_narrow() {
        let mut meter = LinkMeter {
            probed: Some(Link::Good),
            ..LinkMeter::default()
        };
        let narrow = [true, false, true, true, true, false].map(|is_slow| {
            meter.record_bandwidth(is_slow);
            meter.rating() == Some(Link::Narrow)
        });
        assert_eq!(narrow, [false, false, false, false, true, false]);
    }

    #[test]
    fn each_fault_gets_its_rating_until_it_ends() {
        assert_eq!(ratings(".ffff."), "...SS.");
        assert_eq!(ratings(".sxx.s."), ".?XX.?.");
        assert_eq!(ratings(".sss."), ".?CC.");
        assert_eq!(ratings(".lllls"), "....LL");
        let lossy = ratings(&format!("l.l.l.l{}", ".".repeat(36)));
        assert_eq!(lossy, format!("......{}.", "L".repeat(36)));
    }
}
