//! Which chunkservers fail together because they share a machine or a disk.
//!
//! Pure: the servers and their reports are arguments.

use std::collections::{BTreeMap, BTreeSet};

use gabion_protocol::health::Subjects;
use gabion_protocol::ids::ServerId;
use gabion_protocol::messages::master::HardwareReport;

use gabion_state::key::Server;

/// The last report of each chunkserver.
#[derive(Debug, Default)]
pub struct Hardware(BTreeMap<ServerId, HardwareReport>);

impl Hardware {
    /// Replaces the last report of its server by `report`.
    pub fn record(&mut self, report: HardwareReport) {
        self.0.insert(report.server, report);
    }

    /// Returns a rack for each of `servers`, if the machines must stand in for racks. They must if all servers are in one rack, and
    /// some but not all of them share a machine. A server that has not reported then has a rack of its own.
    #[must_use]
    pub fn racks(&self, servers: &[(ServerId, Server)]) -> BTreeMap<ServerId, String> {
        let current = || servers.iter().filter(|(_, server)| !server.retired);
        let named = BTreeSet::from_iter(current().map(|(_, server)| &server.rack));
        let machine = |id: &ServerId| self.0.get(id).map(|report| &report.machine);
        let known = Vec::from_iter(current().filter_map(|(id, _)| machine(id)));
        if named.len() > 1 || !(2..known.len()).contains(&BTreeSet::from_iter(&known).len()) {
            return BTreeMap::new();
        }
        let rack = |id: &ServerId| machine(id).cloned().unwrap_or_else(|| id.to_string());
        current().map(|(id, _)| (*id, rack(id))).collect()
    }

    /// Returns those of `servers` that use a disk of an earlier one.
    #[must_use]
    pub fn shared_disks<'a>(&self, servers: impl IntoIterator<Item = &'a (ServerId, Server)>) -> Subjects {
        let (mut users, mut shared) = (BTreeMap::new(), BTreeMap::new());
        for (id, server) in servers.into_iter().filter(|(_, server)| !server.retired) {
            let Some(report) = self.0.get(id) else { continue };
            for disk in &report.disks {
                let first = *users.entry((&report.machine, disk)).or_insert(&server.name);
                if *first != server.name {
                    shared.insert(server.name.clone(), format!("it uses the same disk as {first}"));
                }
            }
        }
        shared.into_iter().collect()
    }
}

#[cfg(test)]
mod tests {
    use gabion_protocol::ids::Incarnation;

    use super::*;

    /// Takes the rack, the machine and the disk of each server. One without a machine has not reported.
    fn cluster(servers: &[(&str, &str, u64)]) -> (Hardware, Vec<(ServerId, Server)>) {
        let (mut hardware, mut rows, incarnation) = (Hardware::default(), Vec::new(), Incarnation([0; 16]));
        for (server, (rack, machine, disk)) in (1..).map(ServerId).zip(servers) {
            let row = Server {
                name: format!("c{server}"),
                incarnation,
                boot: 1,
                address: String::new(),
                rack: (*rack).to_owned(),
                retired: false,
            };
            rows.push((server, row));
            if !machine.is_empty() {
                hardware.record(HardwareReport {
                    server,
                    incarnation,
                    machine: (*machine).to_owned(),
                    disks: vec![*disk, *disk],
                });
            }
        }
        (hardware, rows)
    }

    #[test]
    fn machines_stand_in_for_racks_only_where_that_keeps_replicas_apart() {
        let racks = |servers: &[(&str, &str)]| {
            let (hardware, rows) = cluster(&Vec::from_iter(
                servers.iter().map(|(rack, machine)| (*rack, *machine, 0)),
            ));
            Vec::from_iter(hardware.racks(&rows).into_values()).join(" ")
        };
        assert_eq!(racks(&[("", "a"), ("", "a"), ("", "b"), ("", "")]), "a a b 4");
        assert_eq!(racks(&[("r", "a"), ("r", "a"), ("r", "b")]), "a a b");
        assert_eq!(racks(&[("r", "a"), ("r", "a"), ("s", "b")]), "");
        assert_eq!(racks(&[("", "a"), ("", "b"), ("", "c")]), "");
        assert_eq!(racks(&[("", "a"), ("", "a"), ("", "")]), "");
    }

    #[test]
    fn only_one_disk_of_one_machine_is_shared() {
        let (hardware, rows) = cluster(&[("", "a", 1), ("", "a", 2), ("", "b", 1), ("", "a", 1), ("", "", 1)]);
        let expected = ("c4".to_owned(), "it uses the same disk as c1".to_owned());
        assert_eq!(hardware.shared_disks(&rows), [expected]);
    }
}
