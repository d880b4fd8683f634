//! Decides whether a chunk may displace another one in a full cache.
//!
//! A job that reads more than fits, in a new order each time, would displace most chunks before it needs them again. A full cache
//! therefore keeps nearly all that it has, and changes slowly.

use std::time::Duration;

use gabion_protocol::checksum::crc;

/// An entry that nobody has used for this long gives way to any other.
const IDLE: Duration = Duration::from_secs(24 * 3600);
/// One in this many chunks displaces an entry that is still in use.
const ONE_IN: u32 = 16;
/// The same chunks are chosen for this long, so that all processes agree about all pieces of a chunk.
const PERIOD_SECONDS: u64 = 3600;

/// Why blocks are to be stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Urgency {
    /// A program has read them.
    Read,
    /// The user has asked for them, or the cache already has other blocks of their chunk.
    Requested,
}

/// Returns whether the chunk `name` may displace an entry that has been `unused` for that long. `now` counts from 1970.
pub(super) fn may_displace(name: &str, urgency: Urgency, unused: Duration, now: Duration) -> bool {
    let period = now.as_secs() / PERIOD_SECONDS;
    // A CRC is linear, so it would choose the same groups of chunks in every period without the multiplication.
    let lot = (u64::from(crc(name.as_bytes())) << 32 ^ period).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    let is_chosen = crc(&lot.to_le_bytes()).is_multiple_of(ONE_IN);
    urgency == Urgency::Requested || unused >= IDLE || is_chosen
}
