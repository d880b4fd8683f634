//! Measures at both ends of a connection how long its requests take. The difference between the two is the network's share.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::busy_time::BusyTime;
use crate::process::monotonic;

/// The stopwatches at one end of a connection. The users of the connection start them, because only they can tell a request from a
/// poll that waits for news.
#[derive(Debug, Clone)]
pub struct Stopwatches {
    opened: Duration,
    /// Runs while the dialer waits for an answer, or while the acceptor works on one.
    pub busy: BusyTime,
    /// Runs while a request waits for its turn on a master.
    pub queued: BusyTime,
}

/// A reading of [`Stopwatches`], in microseconds since the connection was opened **[format]**.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Times {
    /// All of that time.
    pub open_us: u64,
    /// The time of [`Stopwatches::busy`].
    pub busy_us: u64,
    /// The time of [`Stopwatches::queued`].
    pub queued_us: u64,
}

impl Stopwatches {
    pub(super) fn new() -> Self {
        Self {
            opened: monotonic(),
            busy: BusyTime::default(),
            queued: BusyTime::default(),
        }
    }

    /// Returns the times so far.
    #[must_use]
    pub fn read(&self) -> Times {
        let micros = |time: Duration| time.as_micros() as u64;
        Times {
            open_us: micros(monotonic().saturating_sub(self.opened)),
            busy_us: micros(self.busy.total()),
            queued_us: micros(self.queued.total()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::frame::Kind;

    #[test]
    fn golden_times() {
        let (open_us, busy_us, queued_us) = (3, 2, 1);
        assert_eq!(
            crate::messages::encode(&Times {
                open_us,
                busy_us,
                queued_us
            }),
            [3, 2, 1]
        );
        assert_eq!([Kind::TimesRequest as u8, Kind::TimesResponse as u8], [11, 12]);
    }
}
