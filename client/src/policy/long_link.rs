//! How one transfer fills a long link.
//!
//! With Linux's default buffers, a TCP connection carries 2 to 3 MiB per round trip. A distant client therefore uses several
//! connections, called lanes. A download spreads its reads over them, and an upload sends one chunk on each.

use std::time::Duration;

use gabion_protocol::limits::PACKET_BYTES;
use gabion_protocol::net::LANES_MAX;

/// A client gets one lane for each such part of its round trip.
const LANE_ROUND_TRIP: Duration = Duration::from_millis(10);
/// Delayed acknowledgements do not raise the round trip of a local network this far.
const LONG_ROUND_TRIP: Duration = Duration::from_millis(100);
/// A shorter chunk would end before its connection has gathered speed.
pub(crate) const CHUNK_BYTES_MIN: u64 = 8 << 20;
/// The chunk length for data that must be buffered. All lanes together then hold as much as two default chunks.
const BUFFERED_CHUNK_BYTES: u64 = 16 << 20;

/// Returns the number of lanes for a link with this round trip.
pub(crate) fn lanes(round_trip: Duration) -> usize {
    (round_trip.as_millis() / LANE_ROUND_TRIP.as_millis()).clamp(1, LANES_MAX as u128) as usize
}

/// Returns whether a reader should prefer the chunkservers that it is connected to, given the `least` and the `current` round trip.
/// The kernel remembers the least one for minutes after a link has become slow.
pub(crate) fn is_connecting_slow(least: Duration, current: Duration) -> bool {
    lanes(least) > 1 || current >= LONG_ROUND_TRIP
}

/// Returns the length at which an upload ends its chunks, so that each lane gets one. `length` is that of the whole file, or
/// `None` if the chunks must be buffered.
pub(crate) fn chunk_length(lanes: usize, length: Option<u64>, chunk_bytes: u64) -> u64 {
    if lanes == 1 {
        return chunk_bytes;
    }
    let share = length.map_or(BUFFERED_CHUNK_BYTES, |length| length.div_ceil(lanes as u64));
    share
        .next_multiple_of(PACKET_BYTES as u64)
        .max(CHUNK_BYTES_MIN)
        .min(chunk_bytes)
}

/// Returns how many reads a download may have in flight after one of `current` has taken `took`. The number grows from the
/// `configured` one only while reads return promptly, because on a narrow link more of them would queue until they time out.
///
/// A client that `is_fast` enough for all lanes needs two reads on each, so that none waits for its next request.
pub(crate) fn reads_in_flight(
    current: usize,
    configured: usize,
    took: Duration,
    round_trip: Duration,
    is_fast: bool,
) -> usize {
    // A new connection needs about 12 round trips for its handshake and its first read.
    let is_prompt = took < Duration::from_secs(1) + 12 * round_trip;
    let wanted = if is_prompt {
        current.saturating_add(3)
    } else {
        current.saturating_sub(1)
    };
    wanted.clamp(
        configured,
        configured.saturating_mul(lanes(round_trip).max(1 + usize::from(is_fast))),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_distant_clients_get_more_lanes_and_shorter_chunks() {
        assert_eq!(
            [0, 19, 20, 50, 100, 300].map(Duration::from_millis).map(lanes),
            [1, 1, 2, 5, 8, 8]
        );
        let mib = |lanes, length: Option<u64>| chunk_length(lanes, length.map(|mib| mib << 20), 64 << 20) >> 20;
        assert_eq!([None, Some(256)].map(|length| mib(1, length)), [64, 64]);
        assert_eq!(
            [None, Some(0), Some(250), Some(9999)].map(|length| mib(8, length)),
            [16, 8, 32, 64]
        );
        assert_eq!(chunk_length(8, Some(u64::MAX), 3 << 19), 3 << 19);
    }

    #[test]
    fn connecting_is_slow_as_soon_as_the_link_is() {
        let is_slow =
            |(least, current)| is_connecting_slow(Duration::from_millis(least), Duration::from_millis(current));
        assert_eq!([(0, 40), (20, 20), (0, 300)].map(is_slow), [false, true, true]);
    }

    #[test]
    fn reads_multiply_only_on_a_link_that_is_long_and_wide() {
        let settled = |from, took, round_trip| {
            let [took, round_trip] = [took, round_trip].map(Duration::from_millis);
            (0..100).fold(from, |current, _| reads_in_flight(current, 8, took, round_trip, false))
        };
        assert_eq!(
            [settled(8, 1, 0), settled(8, 500, 100), settled(64, 5000, 100)],
            [8, 64, 8]
        );
        assert_eq!(reads_in_flight(15, 8, Duration::ZERO, Duration::ZERO, true), 16);
    }
}
