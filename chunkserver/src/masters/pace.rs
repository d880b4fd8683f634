//! How often the reports to the leader are sent. A leader spends more on receiving a small report than on its content, so the
//! chunkservers of a large cluster send fewer and larger ones. Heartbeats keep their pace.
//!
//! Servers are numbered in the order in which they joined, so a high number shows that the cluster is large. The first ones keep the
//! fast pace, which costs a fixed amount however the cluster grows.

use std::time::Duration;

use gabion_protocol::ServerId;
use gabion_protocol::limits::INVENTORY_DIGESTS;

/// The highest number of a server that reports at the fast pace.
const FAST_SERVERS: u32 = 64;

/// The least times between two reports of each kind.
#[derive(Debug, Clone, Copy)]
pub(super) struct Pace {
    pub(super) inventory: Duration,
    /// Digests in an inventory report. At either pace, all of them are sent within about eight seconds.
    pub(super) digests: usize,
    /// An operator's request to start a scrub comes with the answer to this report, and waits only a few seconds for it.
    pub(super) scrub: Duration,
    pub(super) addresses: Duration,
    pub(super) revocations: Duration,
}

impl Pace {
    const FAST: Self = Self {
        inventory: Duration::ZERO,
        digests: INVENTORY_DIGESTS,
        scrub: Duration::from_secs(1),
        addresses: Duration::from_secs(2),
        revocations: Duration::from_secs(1),
    };
    const SLOW: Self = Self {
        inventory: Duration::from_secs(4),
        digests: 8 * INVENTORY_DIGESTS,
        scrub: Duration::from_secs(3),
        addresses: Duration::from_secs(8),
        revocations: Duration::from_secs(30),
    };

    pub(super) fn of(server: ServerId) -> Self {
        if server.0 <= FAST_SERVERS {
            Self::FAST
        } else {
            Self::SLOW
        }
    }
}
