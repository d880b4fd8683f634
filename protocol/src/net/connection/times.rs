//! Measures at both ends of a connection how long its requests take. The difference between the two is the network's share.

use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::Connection;
use super::shared::Shared;
use crate::Feature;
use crate::busy_time::BusyTime;
use crate::frame::Kind;
use crate::messages::decode;
use crate::process::monotonic;

/// The connections that this process has dialed. Those that have ended are removed before the list grows.
static DIALED: Mutex<Vec<Weak<Shared>>> = Mutex::new(Vec::new());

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

pub(super) fn add_dialed(connection: &Arc<Shared>) {
    let mut dialed = DIALED.lock();
    if dialed.len() == dialed.capacity() {
        dialed.retain(|other| other.strong_count() > 0);
        let open = dialed.len();
        dialed.reserve(open);
    }
    dialed.push(Arc::downgrade(connection));
}

impl Connection {
    /// Returns the open connections that this process has dialed.
    #[must_use]
    pub fn all_dialed() -> Vec<Self> {
        let dialed = DIALED.lock().clone();
        let alive = dialed.iter().filter_map(Weak::upgrade).map(Self);
        alive.filter(|connection| !connection.is_closed()).collect()
    }

    /// Returns the stopwatches of this end.
    #[must_use]
    pub fn stopwatches(&self) -> &Stopwatches {
        &self.0.stopwatches
    }

    /// Reads the stopwatches of the other end. Returns `None` if the peer runs an older release, or does not answer within `deadline`.
    pub async fn peer_times(&self, deadline: Duration) -> Option<Times> {
        if self.peer().introduction.level < Feature::Shares.level() {
            return None;
        }
        let answer = self
            .call_raw(Kind::TimesRequest, Vec::new(), Bytes::new(), deadline)
            .await;
        decode(&answer.ok()?.message).ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
