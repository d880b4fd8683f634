//! Servers crash and lose power at each step of encoding and decoding. Afterwards two servers are destroyed, and every byte is
//! compared.

use std::collections::BTreeMap;
use std::sync::Arc;

use gabion_tests::disk::SmallDisk;
use gabion_tests::proxy::Valve;
use gabion_tests::skip::skip;
use gabion_tests::{KIB, long};

use super::*;

/// The chunkservers that hold the replicas. The others are read only once they have shards.
const SOURCES: [&str; 3] = ["c1", "c2", "c3"];
const TARGETS: [&str; 2] = ["c4", "c5"];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Step {
    Building,
    Checking,
    Committed,
    Decoding,
    Decoded,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Victim {
    Leader,
    Source,
    Target,
    /// All servers at once. The chunkservers also lose whatever they have not synced.
    Power,
}

/// A cluster in which the transfers from each chunkserver can be held up.
struct Trial {
    cluster: Cluster,
    valves: BTreeMap<String, Arc<Valve>>,
    disk: Option<SmallDisk>,
    fault: (Victim, Step),
}

impl Trial {
    fn start(fault: (Victim, Step), disk: Option<SmallDisk>) -> Self {
        let mut plan = plan(5).short_tokens().chunkserver_lines("reserve = \"8MiB\"");
        if fault.0 == Victim::Leader {
            plan = plan.masters(3);
        }
        for (name, disk) in SOURCES.into_iter().chain(TARGETS).zip(disk.iter().cycle()) {
            plan = plan.dir(name, &disk.path().join(name));
        }
        let (mut cluster, mut valves) = (plan.prepare(), BTreeMap::new());
        for (number, name) in (0..).zip(cluster.chunkservers()) {
            let listen = cluster.spare_address(number);
            cluster.advertise(&name, &listen);
            let valve = Valve::new(cluster.runtime(), &listen, &cluster.node(&name).address);
            valves.insert(name, valve);
        }
        cluster.start_all();
        cluster.wait_ready();
        Self {
            cluster,
            valves,
            disk,
            fault,
        }
    }

    /// Prepares to hold up the transfers from `servers` in their middle, if the fault is due at `step`.
    fn hold(&self, step: Step, servers: &[&str]) {
        for name in servers.iter().filter(|_| self.fault.1 == step) {
            self.valves[*name].close_after(300 * KIB);
        }
    }

    /// Waits until a transfer is held up, and strikes, if the fault is due at `step`.
    fn strike_when_held(&mut self, step: Step) {
        if self.fault.1 == step {
            let held = || {
                self.valves
                    .iter()
                    .find(|(_, valve)| valve.is_closed())
                    .map(|(name, _)| name.clone())
            };
            let held = until("a transfer is held up", DEADLINE, held);
            let state = if step == Step::Decoding { "decoding" } else { "queued" };
            assert_eq!(
                bytes_in(&self.cluster, "/cold", state),
                THREE_SHARDS,
                "the step has not ended"
            );
            self.strike(step, &held);
        }
    }

    /// Kills the victim and starts it again, if the fault is due at `step`. `source` is a server that is being read.
    fn strike(&mut self, step: Step, source: &str) {
        if self.fault.1 != step {
            return;
        }
        let cluster = &mut self.cluster;
        match self.fault.0 {
            Victim::Leader => {
                let leader = cluster.wait_leader();
                cluster.kill(&leader);
                cluster.wait_leader_other_than(&leader);
            }
            Victim::Source => cluster.kill(source),
            Victim::Target => cluster.kill(TARGETS.into_iter().find(|name| *name != source).unwrap()),
            Victim::Power => cluster.kill_all(),
        }
        if let Some(disk) = &self.disk {
            disk.cut_power();
            disk.remount();
        }
        self.valves.values().for_each(|valve| valve.open());
        cluster.start_all();
        cluster.wait_ready();
    }

    fn run(mut self) {
        eprintln!("fault: {:?}", self.fault);
        let files = [self
            .cluster
            .placing_on(&SOURCES, || upload(&self.cluster, "/cold/file", THREE_SHARDS))];
        self.hold(Step::Building, &SOURCES);
        self.hold(Step::Checking, &TARGETS);
        set_policy(&self.cluster, "/cold", "3+2");
        self.strike_when_held(Step::Building);
        self.strike_when_held(Step::Checking);
        await_encoded(&self.cluster, &files);
        self.strike(Step::Committed, SOURCES[0]);
        await_stored(&self.cluster, 5);
        if matches!(self.fault.1, Step::Decoding | Step::Decoded) {
            self.hold(Step::Decoding, &[&SOURCES[..], &TARGETS].concat());
            run(&self.cluster, "ec clear /cold").ok();
            run(&self.cluster, "ec decode -R /cold").ok();
            self.strike_when_held(Step::Decoding);
            await_decoded(&self.cluster, "/cold");
            self.strike(Step::Decoded, SOURCES[0]);
            await_stored(&self.cluster, 3);
        }
        assert_sound(&self.cluster);
        let holders = stored(&self.cluster, "/cold/file")
            .into_iter()
            .flat_map(|chunk| chunk.servers);
        assert_survives(&mut self.cluster, &holders.take(2).collect::<Vec<_>>(), &files);
    }
}

/// Returns all steps in a long run, and otherwise those that matter most for the victim.
fn steps(usual: &[Step]) -> Vec<Step> {
    match long() {
        true => vec![
            Step::Building,
            Step::Checking,
            Step::Committed,
            Step::Decoding,
            Step::Decoded,
        ],
        false => usual.to_vec(),
    }
}

#[test]
fn the_leader_dies_at_each_step() {
    for step in steps(&[Step::Checking, Step::Decoding]) {
        Trial::start((Victim::Leader, step), None).run();
    }
}

#[test]
fn a_source_dies_at_each_step() {
    for step in steps(&[Step::Building, Step::Decoding]) {
        Trial::start((Victim::Source, step), None).run();
    }
}

#[test]
fn a_target_dies_at_each_step() {
    for step in steps(&[Step::Building, Step::Checking]) {
        Trial::start((Victim::Target, step), None).run();
    }
}

#[test]
fn the_power_fails_at_each_step() {
    for step in steps(&[Step::Checking, Step::Committed, Step::Decoded]) {
        match SmallDisk::cannot_cut_power().map_or_else(|| SmallDisk::new(1024 * MIB), Err) {
            Ok(disk) => Trial::start((Victim::Power, step), Some(disk)).run(),
            Err(why) => return skip("the_power_fails_at_each_step", &why),
        }
    }
}
