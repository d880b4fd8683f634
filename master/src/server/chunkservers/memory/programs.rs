//! The programs that the chunkservers run, as their handshakes and reports describe them. All times are monotonic.

use std::collections::BTreeMap;
use std::time::Duration;

use gabion_protocol::config::Span;
use gabion_protocol::hello::PeerInfo;
use gabion_protocol::ids::{Incarnation, ServerId};
use gabion_protocol::messages::master::Program;
use gabion_protocol::text::cut;

/// Longer versions are cut, so that the programs of all servers fit into one message.
const VERSION_BYTES_MAX: usize = 32;

/// The latest process of a chunkserver.
#[derive(Debug)]
struct Process {
    /// Identifies the process, as its handshake does.
    run: Incarnation,
    program: Program,
    /// When the uptime in `program` was received.
    reported_at: Duration,
}

/// The latest process of each chunkserver that this master has heard from.
#[derive(Debug, Default)]
pub(crate) struct ServerPrograms(BTreeMap<ServerId, Process>);

impl ServerPrograms {
    /// Records that `peer` has spoken for `server`. A new process replaces the report of the previous one.
    pub(crate) fn heard(&mut self, server: ServerId, peer: &PeerInfo) {
        if self.0.get(&server).is_none_or(|known| known.run != peer.incarnation) {
            self.reported(server, peer, Program::from_level(peer.level), Duration::ZERO);
        }
    }

    /// Records the report that `peer` has sent for `server` at `now`.
    pub(crate) fn reported(&mut self, server: ServerId, peer: &PeerInfo, report: Program, now: Duration) {
        let program = Program {
            level: peer.level,
            version: report.version.map(|text| cut(&text, VERSION_BYTES_MAX).to_owned()),
            uptime_ms: report.uptime_ms,
        };
        let process = Process {
            run: peer.incarnation,
            program,
            reported_at: now,
        };
        self.0.insert(server, process);
    }

    /// Returns the program of `server`, with the uptime that it has at `now` if it still runs.
    pub(crate) fn of(&self, server: ServerId, now: Duration) -> Option<Program> {
        let process = self.0.get(&server)?;
        let since_report = Span(now.saturating_sub(process.reported_at)).millis();
        Some(Program {
            uptime_ms: process
                .program
                .uptime_ms
                .map(|uptime| uptime.saturating_add(since_report)),
            ..process.program.clone()
        })
    }
}

#[cfg(test)]
mod tests {
    use gabion_protocol::hello::LEVEL_MAX;
    use gabion_protocol::keys::{Identity, Role};

    use super::*;

    #[test]
    fn a_report_holds_until_another_process_speaks() {
        let peer = |run, level| PeerInfo {
            identity: Identity {
                role: Role::Chunkserver,
                id: "c1".to_owned(),
            },
            boot: 1,
            incarnation: Incarnation([run; 16]),
            level,
            nonce: [0; 16],
        };
        let (mut programs, server, seconds) = (ServerPrograms::default(), ServerId(1), Duration::from_secs);
        assert_eq!(programs.of(server, seconds(0)), None);
        programs.reported(server, &peer(1, LEVEL_MAX), Program::own(seconds(5)), seconds(100));
        programs.heard(server, &peer(1, LEVEL_MAX));
        assert_eq!(programs.of(server, seconds(160)), Some(Program::own(seconds(65))));
        // The operator has gone back to the previous release.
        programs.heard(server, &peer(2, 2));
        assert_eq!(programs.of(server, seconds(170)), Some(Program::from_level(2)));
    }
}
