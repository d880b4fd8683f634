//! Arranges preconditions: where replicas are placed, and which master leads.

use std::collections::BTreeSet;

use gabion_protocol::ChunkId;
use gabion_protocol::messages::master::ReplicaState;

use super::{Cluster, in_state};
use crate::wait::{DEADLINE, until};

impl Cluster {
    /// Runs `write` while only the chunkservers named in `servers` receive new replicas. If you name as many servers as a file
    /// has replicas, each of them gets a replica of every chunk.
    ///
    /// The other chunkservers are in maintenance meanwhile. They keep serving reads.
    ///
    /// # Panics
    /// If the masters refuse the maintenance.
    #[track_caller]
    pub fn placing_on<T>(&self, servers: &[&str], write: impl FnOnce() -> T) -> T {
        let registered = self.status().servers.into_iter().map(|server| server.name);
        let others: BTreeSet<String> = registered.filter(|name| !servers.contains(&name.as_str())).collect();
        let maintenance = |options: &[&str]| {
            for name in &others {
                let command = ["admin", "server", "maintenance", name, "--apply"];
                self.operator().args(command).args(options).run().ok();
            }
        };
        maintenance(&["--for", "1h", "--force"]);
        let written = write();
        maintenance(&["--end"]);
        written
    }

    /// Returns the names of the chunkservers that have a live replica of `chunk`.
    ///
    /// # Panics
    /// If the masters cannot tell.
    #[track_caller]
    pub fn holders(&self, chunk: ChunkId) -> Vec<String> {
        let live = in_state(&self.chunk_row(chunk), ReplicaState::Live);
        let servers = self.status().servers.into_iter();
        let holders = servers.filter(|server| live.contains(&server.server));
        holders.map(|server| server.name).collect()
    }

    /// Transfers the leadership to `master`, unless it leads already.
    ///
    /// # Panics
    /// If it does not lead within [`DEADLINE`].
    #[track_caller]
    pub fn make_leader(&self, master: &str) {
        let id = self.node(master).number().to_string();
        until(&format!("{master} leads"), DEADLINE, || {
            if self.leader()? == master {
                return Some(());
            }
            // A transfer is an election, which another master may win. The next poll shows the result.
            let transfer = ["admin", "raft", "transfer-leader", "--to", &id];
            let _ = self.operator().args(transfer).run();
            None
        });
    }
}
