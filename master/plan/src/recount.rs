//! Decides when changes among the chunkservers call for a new count of all chunks. Health learns from that count which chunks lack
//! replicas, and repair learns which stripes are crowded and which chunks lie in one rack.
//!
//! Pure: the state of the fleet and the monotonic time are arguments.

use std::time::Duration;

use gabion_protocol::ids::ServerId;

use super::cluster_view::ClusterView;

/// The servers of a rack become lost within this time. One count then covers all of them.
const LOST_TOGETHER: Duration = Duration::from_secs(1);
/// Time between two looks at where shards may go. The first look of a leader waits as long, because its clients come first.
const PLACES_INTERVAL: Duration = Duration::from_secs(60);
/// Longest time between two counts in a cluster with several racks. A writer that avoids a slow rack leaves no other trace.
const RACKS_INTERVAL: Duration = Duration::from_secs(60 * 60);

/// The chunkservers as they were last seen.
#[derive(Debug)]
pub struct Recount {
    lost: Vec<ServerId>,
    /// Since when a change of the lost servers has waited for its count.
    lost_since: Option<Duration>,
    /// The servers that can take shards, with their racks.
    places: Vec<(ServerId, String)>,
    places_seen: Duration,
    /// When the last count was due.
    counted: Duration,
}

impl Recount {
    /// Returns the state of a master that leads from `now` on.
    #[must_use]
    pub fn new(now: Duration) -> Self {
        Self {
            lost: Vec::new(),
            lost_since: None,
            places: Vec::new(),
            places_seen: now,
            counted: now,
        }
    }

    /// Returns whether the chunks should be counted again.
    pub fn is_due(&mut self, fleet: &ClusterView, now: Duration) -> bool {
        if !fleet.lost().eq(self.lost.iter().copied()) {
            self.lost = fleet.lost().collect();
            self.lost_since.get_or_insert(now);
        }
        let mut is_due = self.lost_since.take_if(|since| now >= *since + LOST_TOGETHER).is_some();
        if now >= self.places_seen + PLACES_INTERVAL {
            let places: Vec<_> = fleet.takers().map(|taker| (taker.server, taker.rack.clone())).collect();
            is_due |= places != self.places;
            (self.places, self.places_seen) = (places, now);
        }
        is_due |= fleet.has_several_racks && now >= self.counted + RACKS_INTERVAL;
        if is_due {
            self.counted = now;
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::repair::tests::{POLICY, silent};

    #[test]
    fn a_lost_rack_is_counted_once_and_a_steady_cluster_once_for_each_leader() {
        let mut recount = Recount::new(Duration::ZERO);
        let mut is_due = |lost: u32, ms| {
            let servers = (1..=9).map(|number| silent(number, if number <= lost { 60 } else { 0 }));
            recount.is_due(&ClusterView::new(servers.collect(), POLICY), Duration::from_millis(ms))
        };
        assert_eq!(
            [0, 59_000, 60_000, 120_000].map(|ms| is_due(0, ms)),
            [false, false, true, false]
        );
        let looks = [(1, 121_000), (3, 121_500), (3, 122_000), (3, 123_000)];
        assert_eq!(looks.map(|(lost, ms)| is_due(lost, ms)), [false, false, true, false]);
        assert!(is_due(3, 180_000), "fewer servers take replicas");
        assert_eq!([3_779_000, 3_780_000].map(|ms| is_due(3, ms)), [false, true]);
    }
}
