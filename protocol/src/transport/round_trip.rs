//! Scales timeouts by the measured round trip, so that one value suits both a local network and a long link.

use std::time::Duration;

/// A longer round trip counts as this one, so that a wrong measurement cannot disable a timeout.
const ROUND_TRIP_MAX: Duration = Duration::from_secs(2);

/// Returns the timeout for a path with this `round_trip`. `base` is the timeout that suits a local network.
#[must_use]
pub fn timeout_for(base: Duration, round_trip: Duration) -> Duration {
    base.saturating_add(4 * round_trip.min(ROUND_TRIP_MAX))
}
