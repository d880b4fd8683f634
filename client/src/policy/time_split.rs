//! Splits the time of a mount's programs between the mount, the network and the servers.
//!
//! The mount is sampled. While a program waits, the sample counts for the connections that are waiting too, or else for the mount
//! itself. The stopwatches at both ends of a connection then tell how much of its time the server has needed.

use std::collections::BTreeMap;

use gabion_protocol::net::Times;
use serde::{Deserialize, Serialize};

/// Where the time has gone, in microseconds. The parts add up to the time that was measured.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TimeSplit {
    /// No program was waiting for the mount.
    pub programs_us: u64,
    /// The mount was working, or waiting between two attempts to reach a chunkserver.
    pub mount_us: u64,
    /// Requests or answers were on their way.
    pub network_us: u64,
    /// Requests were waiting for their turn on a master.
    pub masters_queue_us: u64,
    /// The mount was waiting to repeat a request that the masters had refused, or to reach them again.
    pub masters_retry_us: u64,
    /// The masters were carrying out requests.
    pub masters_work_us: u64,
    /// Chunkservers were reading or writing, or waiting to do so.
    pub disks_us: u64,
    /// The mount was waiting for servers that gave no figures.
    pub unknown_us: u64,
    /// The server that programs have waited for longest. For a write, it stands for its whole chain.
    pub slowest_server: Option<String>,
}

/// What one end of a connection has measured at the beginning and at the end.
pub(crate) type Readings = (Times, Times);

/// The figures of one connection.
#[derive(Debug)]
pub(crate) struct ServerTimes {
    pub(crate) name: String,
    pub(crate) is_master: bool,
    /// The time in which programs have waited for it.
    pub(crate) waited_us: u64,
    pub(crate) own: Readings,
    pub(crate) peer: Option<Readings>,
}

/// Returns the fraction of the time between two readings in which a stopwatch has run. Fractions can be compared although the two
/// ends are read at slightly different moments.
fn fraction((first, last): Readings, stopwatch: fn(Times) -> u64) -> f64 {
    stopwatch(last).saturating_sub(stopwatch(first)) as f64 / last.open_us.saturating_sub(first.open_us).max(1) as f64
}

impl TimeSplit {
    pub(crate) fn new(programs_us: u64, mount_us: u64, connections: &[ServerTimes]) -> Self {
        let mut split = Self {
            programs_us,
            mount_us,
            ..Self::default()
        };
        let mut by_server = BTreeMap::<&str, u64>::new();
        for connection in connections.iter().filter(|connection| connection.waited_us > 0) {
            *by_server.entry(&connection.name).or_default() += connection.waited_us;
            split.add(connection);
        }
        let slowest = by_server.into_iter().max_by_key(|(_, waited_us)| *waited_us);
        split.slowest_server = slowest.map(|(name, _)| name.to_owned());
        split
    }

    fn add(&mut self, connection: &ServerTimes) {
        let Some(peer) = connection.peer else {
            self.unknown_us += connection.waited_us;
            return;
        };
        let waiting = fraction(connection.own, |times| times.busy_us);
        let part = |stopwatch| (connection.waited_us as f64 * fraction(peer, stopwatch) / waiting).round() as u64;
        let server = part(|times| times.busy_us).min(connection.waited_us);
        self.network_us += connection.waited_us - server;
        if connection.is_master {
            let queue = part(|times| times.queued_us).min(server);
            self.masters_queue_us += queue;
            self.masters_work_us += server - queue;
        } else {
            self.disks_us += server;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns readings that are `span` apart, with these percentages of busy and queued time in between.
    fn readings(span: u64, busy: u64, queued: u64) -> Readings {
        let times = |open_us, busy_us, queued_us| Times {
            open_us,
            busy_us,
            queued_us,
        };
        (
            times(500, 70, 30),
            times(500 + span, 70 + span * busy / 100, 30 + span * queued / 100),
        )
    }

    #[test]
    fn the_network_gets_what_the_servers_have_not_needed() {
        let server = |name: &str, waited_us, peer| ServerTimes {
            name: name.to_owned(),
            is_master: name == "m",
            waited_us,
            own: readings(1000, 50, 0),
            peer,
        };
        let connections = [
            server("m", 300, Some(readings(1200, 40, 10))),
            server("a", 200, Some(readings(1000, 5, 0))),
            // A server also works on requests that their sender has given up.
            server("a", 150, Some(readings(1000, 90, 0))),
            server("old", 50, None),
        ];
        let expected = TimeSplit {
            programs_us: 200,
            mount_us: 100,
            network_us: 60 + 180,
            masters_queue_us: 60,
            masters_retry_us: 0,
            masters_work_us: 180,
            disks_us: 20 + 150,
            unknown_us: 50,
            slowest_server: Some("a".to_owned()),
        };
        assert_eq!(TimeSplit::new(200, 100, &connections), expected);
    }
}
