//! Arranges preconditions: where replicas are placed, which master leads, and how far a transfer gets.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use gabion_protocol::messages::master::ReplicaState;
use gabion_protocol::{ChunkId, ServerId};

use super::{Cluster, in_state};
use crate::command::Outcome;
use crate::proxy::Valve;
use crate::scaled;
use crate::wait::{DEADLINE, until};

/// The valves in front of a cluster's chunkservers.
#[derive(Debug)]
pub struct Valves(Vec<Arc<Valve>>);

impl Valves {
    /// Lets about `bytes` more pass through each valve, and holds up the rest.
    pub fn close_after(&self, bytes: u64) {
        self.0.iter().for_each(|valve| valve.close_after(bytes));
    }

    /// Lets everything pass.
    pub fn open(&self) {
        self.0.iter().for_each(|valve| valve.open());
    }

    /// Waits until a valve has closed, which means that a transfer is held in its middle.
    ///
    /// # Panics
    /// After [`DEADLINE`].
    #[track_caller]
    pub fn await_closed(&self) {
        until("a valve closes", DEADLINE, || {
            self.0.iter().any(|valve| valve.is_closed()).then_some(())
        });
    }
}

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
        let others: Vec<&str> = others.iter().map(String::as_str).collect();
        self.begin_maintenance(&others);
        let written = write();
        self.end_maintenance(&others);
        written
    }

    /// Puts chunkservers into maintenance. They receive no new replicas, and their replicas still count if they are suspected by
    /// accident.
    ///
    /// # Panics
    /// If the masters refuse.
    #[track_caller]
    pub fn begin_maintenance(&self, servers: &[&str]) {
        self.maintenance(servers, &["--for", "1h", "--force"]);
    }

    /// Returns chunkservers from maintenance to service.
    ///
    /// # Panics
    /// If the masters refuse.
    #[track_caller]
    pub fn end_maintenance(&self, servers: &[&str]) {
        self.maintenance(servers, &["--end"]);
    }

    #[track_caller]
    fn maintenance(&self, servers: &[&str], options: &[&str]) {
        for name in servers {
            let command = ["admin", "server", "maintenance", name, "--apply"];
            self.operator().args(command).args(options).run().ok();
        }
    }

    /// Asserts that an upload stored its data, and waits for any replica that it left out.
    ///
    /// A client leaves out a chunkserver that does not answer a probe within 0.7 s, which happens on a busy machine. Use this
    /// instead of [`Outcome::ok`] where the upload only prepares a test.
    ///
    /// # Panics
    /// If the upload failed, or the missing replicas are not created within [`DEADLINE`].
    #[track_caller]
    pub fn assert_stored(&self, upload: Outcome) {
        // Earlier releases word the message differently.
        let says = |words: &str| upload.unlike(8, &[words]).is_none();
        if says("fewer replicas") || says("fewer copies") {
            self.await_whole(scaled(DEADLINE, 10 * DEADLINE));
        } else {
            upload.ok();
        }
    }

    /// Puts a [`Valve`] in front of each chunkserver, and starts the prepared cluster. With the valves you can hold a transfer
    /// or a copy in its middle. Heartbeats do not pass through them.
    ///
    /// # Panics
    /// If the cluster does not start.
    pub fn start_with_valves(&mut self) -> Valves {
        let valves = self.add_valves();
        self.start_all();
        self.wait_ready();
        valves
    }

    /// Puts a [`Valve`] in front of each chunkserver of a prepared cluster.
    ///
    /// # Panics
    /// If a valve cannot listen.
    pub fn add_valves(&mut self) -> Valves {
        let mut valves = Vec::new();
        for (number, name) in (0..).zip(self.chunkservers()) {
            let listen = self.spare_address(number);
            self.advertise(&name, &listen);
            let valve = Valve::new(self.runtime(), &listen, &self.node(&name).address);
            valves.push(valve);
        }
        Valves(valves)
    }

    /// Returns the name of the chunkserver that has the most live replicas of `chunks`.
    ///
    /// # Panics
    /// If there is no replica.
    #[track_caller]
    pub fn fullest(&self, chunks: &BTreeSet<ChunkId>) -> String {
        let mut held = BTreeMap::<ServerId, usize>::new();
        for chunk in chunks {
            for server in in_state(&self.chunk_row(*chunk), ReplicaState::Live) {
                *held.entry(server).or_default() += 1;
            }
        }
        let fullest = held.into_iter().max_by_key(|(_, count)| *count);
        self.name_of(fullest.expect("the chunks have replicas").0)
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
