//! Kills the leader, a chunkserver or the gateway in the middle of a client's transfers.

use std::path::PathBuf;

use gabion_tests::command::Outcome;
use gabion_tests::{Cluster, DEADLINE, MIB, until};

use super::{Data, Session};

/// Bytes of a transfer that pass before a process is killed.
const BEFORE_THE_FAULT: u64 = 3 * MIB;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Victim {
    Leader,
    Chunkserver,
    Gateway,
}

impl Session {
    /// Uploads and downloads once for each victim.
    fn survives_kills(&mut self) {
        for victim in [Victim::Leader, Victim::Chunkserver, Victim::Gateway] {
            self.bucket = format!("{victim:?}").to_lowercase();
            self.gateway.create_bucket(&self.bucket);
            for word in ["upload", "download"] {
                let outcome = self.run_and_kill(word, victim);
                // A client may give up when its connections break, and its user runs it again. Of the other faults it
                // must notice nothing.
                if outcome.code() != 0 && victim == Victim::Gateway {
                    self.script(word).run().ok();
                } else {
                    assert_eq!(outcome.code(), 0, "{victim:?} was killed: {outcome}");
                }
            }
            self.assert_copied();
        }
    }

    /// Runs the script, holds its transfer up in the middle, and kills `victim` then.
    fn run_and_kill(&mut self, word: &str, victim: Victim) -> Outcome {
        self.valve.close_after(BEFORE_THE_FAULT);
        let mut running = self.script(word).start();
        until("the transfer has reached the valve", DEADLINE, || {
            (self.valve.is_closed() || !running.is_running()).then_some(())
        });
        assert!(self.valve.is_closed(), "it ended before the fault: {}", running.wait());
        let server = match victim {
            Victim::Leader => Some(self.cluster.wait_leader()),
            // Not the same one twice: the one that was killed during the upload has few replicas.
            Victim::Chunkserver => Some(self.cluster.chunkservers().swap_remove(usize::from(word == "upload"))),
            Victim::Gateway => None,
        };
        match &server {
            Some(server) => self.cluster.kill(server),
            None => {
                self.gateway.kill();
                self.gateway.restart();
            }
        }
        self.valve.open();
        let outcome = running.wait();
        if let Some(server) = server {
            self.cluster.start(&server);
            self.cluster.wait_ready();
        }
        outcome
    }
}

/// Runs the client's upload and download once for each victim.
pub(super) fn drive(program: impl Into<PathBuf>, script: &'static str, data: Data) {
    if let Some(mut session) = Session::start_on(Cluster::plan(), program, script, data, &[]) {
        session.survives_kills();
    }
}

/// The other clients meet these faults only with the full sizes.
#[test]
fn rclone() {
    drive("/usr/bin/rclone", "rclone.sh", Data::Files);
}
