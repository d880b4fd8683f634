//! A cluster of the previous release is upgraded one process at a time, rolled back and upgraded again, while clients work.
//!
//! `ops/test upgrade` builds its programs. Without them, these tests are skipped.

#![allow(clippy::unwrap_used, reason = "the helpers of tests are tests too")]

mod clients;
mod handover;
mod procedure;

use std::collections::BTreeSet;
use std::path::PathBuf;

use clients::OldClient;
use gabion_protocol::hello::{LEVEL_MAX, LEVEL_MIN};
use gabion_tests::catalogue::{self, assert_same, bucket_access};
use gabion_tests::cluster::fs_path;
use gabion_tests::load::{Load, connect};
use gabion_tests::released;
use gabion_tests::sample::{self, level2, level3, level4, level5};
use gabion_tests::{Cluster, DEADLINE, mount, seconds, until};
use serde_json::Value;

/// Frequent snapshots and a short log, so that a master that was away needs a snapshot.
const SHORT_LOG: &str = "[raft]\nsnapshot_every = 1000\nkeep_log = 20\n";
/// Keeps a busy machine from causing elections.
const SLOW_HEARTBEAT: &str = "[raft]\nheartbeat = \"500ms\"\n";
/// How far a snapshot must be ahead of a log entry before masters drop that entry. The masters of both releases keep
/// `keep_log` entries, and wait until they can drop up to 4096 at a time.
const DROPPED_AFTER: u64 = 20 + 4096 + 1;

/// Which programs a process runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Build {
    /// Those of the release.
    Old,
    /// Those under test.
    New,
}

/// A cluster in the middle of an upgrade, and its clients. The clients come first, so that they are dropped first.
struct Upgrade {
    old_clients: Vec<OldClient>,
    load: Load,
    cluster: Cluster,
    old_programs: PathBuf,
    /// The servers that run the programs under test.
    upgraded: BTreeSet<String>,
}

/// Old and new clients work all the time and see no failure. Old and new masters take turns as leader, and each kind
/// sends a snapshot to the other. The masters' states are equal after each step, and the stored data stays as it was.
#[test]
fn a_rolling_upgrade_goes_unnoticed() {
    let Some(old_programs) = released::previous_programs() else {
        return;
    };
    // The fourth chunkserver lets writes have three replicas while one server is being replaced.
    let plan = Cluster::plan().chunkservers(4).programs(&old_programs);
    let cluster = plan.master_tables(SHORT_LOG).master_tables(SLOW_HEARTBEAT).start();
    let has_mount = mount::is_possible(&["fallocate"]);
    sample::fill(&cluster);
    level2::fill(&cluster);
    if has_mount {
        level2::fill_through_mount(&cluster);
    }
    level3::fill(&cluster);
    if has_mount {
        level3::mounts::fill(&cluster);
    }
    // The peer is never upgraded, so its mirrors end up connecting two releases.
    let peer = Cluster::plan().masters(1).programs(&old_programs).start();
    level4::fill(&cluster, &peer);
    level5::fill(&cluster, &peer);
    sample::settle(&cluster);
    let kept = catalogue::all(&cluster);

    let mut old_clients = vec![OldClient::gateway(&cluster), OldClient::command_line(&cluster)];
    old_clients.extend(has_mount.then(|| OldClient::mount(&cluster)));
    old_clients.extend(has_mount.then(|| OldClient::write_back_mount(&cluster)));
    old_clients.push(OldClient::mirror(&cluster, &peer));
    let mut upgrade = Upgrade {
        old_clients,
        load: Load::start(&cluster, 1),
        cluster,
        old_programs,
        upgraded: BTreeSet::new(),
    };
    upgrade.cluster.use_programs(None);
    upgrade.roll_forward_and_back();
    upgrade.gateways_agree(&kept);
    upgrade.finish();
    assert_same(&kept["bucket_access"], &bucket_access::all(&upgrade.cluster));
    upgrade.old_gateways_are_refused();
    upgrade.old_tools_work();
    upgrade.old_servers_are_refused();

    drop(upgrade.old_clients);
    let cluster = upgrade.cluster;
    upgrade.load.stop().assert_unnoticed(&cluster);
    clients::remove_mirror(&cluster);
    let remove = cluster.gabion().args(["rm", "-r", "-f", "--now", "/load"]);
    remove.args(clients::DIRECTORIES).run().ok();
    let mut found = catalogue::all(&cluster);
    let is_from_load = |entry: &mut Value| {
        let path = std::path::Path::new(entry["path"].as_str().unwrap());
        path.starts_with("/load") || clients::DIRECTORIES.iter().any(|directory| path.starts_with(directory))
    };
    let replaced = found["trash"]
        .as_array_mut()
        .unwrap()
        .extract_if(.., is_from_load)
        .count();
    assert!(
        replaced > 0,
        "the trash must keep what the old clients replace after the upgrade"
    );
    assert_same(&without_access_attributes(kept), &without_access_attributes(found));
    sample::resume(&cluster);
    level2::use_objects(&cluster);
    if has_mount {
        level2::use_mount(&cluster);
    }
    level3::use_all(&cluster);
    if has_mount {
        level3::mounts::use_files(&cluster);
    }
    level4::use_all(&cluster, &peer);
    level5::use_all(&cluster, &peer);
    cluster.await_whole(DEADLINE);
    cluster.assert_clean();
}

/// Removes the attributes in which gateways record the access to a bucket. After the upgrade they move that into the masters, and the
/// part `bucket_access` shows that its effect is the same.
fn without_access_attributes(mut catalogue: Value) -> Value {
    let is_access = |attribute: &Value| {
        let name = attribute["name"].as_str().unwrap().trim_start_matches("recorded.");
        matches!(
            name.strip_prefix("s3-bucket."),
            Some("acl" | "block" | "id" | "ownership" | "policy")
        )
    };
    for entry in catalogue["tree"].as_object_mut().unwrap().values_mut() {
        if let Some(attributes) = entry.get_mut("attributes").and_then(Value::as_array_mut) {
            attributes.retain(|attribute| !is_access(attribute));
        }
    }
    catalogue
}

impl Upgrade {
    /// Upgrades the masters and a chunkserver, and rolls them back. The first master of each pass gets a snapshot, which
    /// can only come from a master of the other build.
    fn roll_forward_and_back(&mut self) {
        for build in [Build::New, Build::Old] {
            self.replace_with_snapshot("m1", build);
            self.lead_in_turns(["m1", "m2"]);
            self.replace("c1", build);
            self.replace("m2", build);
            self.lead_in_turns(["m2", "m3"]);
            // This master leads, and hands over when it is stopped.
            self.replace("m3", build);
        }
    }

    /// Upgrades every server in the order that `gabion admin upgrade next` names, and raises the feature level. That is refused
    /// as long as one of them is old.
    fn finish(&mut self) {
        // An operator may also restart a server out of order.
        self.replace("c1", Build::New);
        let [first, _] = [(); 2].map(|()| self.replace_next());
        self.cluster.make_leader(&first);
        let last_master = self.next_server();
        assert!(last_master.starts_with('m'), "{last_master}");
        self.finish_is_refused(&last_master);
        for _ in 0..3 {
            self.replace_next();
        }
        self.finish_is_refused(&self.next_server());
        self.await_versions();
        self.replace_next();
        assert_eq!(self.next_step()["action"], "finish");
        self.await_versions();
        assert_eq!(self.cluster.status().level, LEVEL_MIN);
        // The gateway is the only old client that must be upgraded by now.
        self.finish_is_refused("S3 gateways");
        drop(self.old_clients.remove(0));
        released::finish_upgrade(&self.cluster);
        self.await_work();
    }

    fn next_step(&self) -> Value {
        let next = ["admin", "upgrade", "next", "--wait", "2m", "-o", "json"];
        self.cluster.operator().args(next).run().ok().json()
    }

    fn next_server(&self) -> String {
        let name = self.next_step()["server"].as_str().unwrap().to_owned();
        assert!(!self.upgraded.contains(&name), "{name} was upgraded already");
        name
    }

    /// Upgrades the server that `gabion admin upgrade next` names, without any other check, and returns its name.
    fn replace_next(&mut self) -> String {
        let name = self.next_server();
        self.cluster.stop(&name);
        self.await_work();
        self.start(&name, Build::New);
        name
    }

    fn finish_is_refused(&self, old_server: &str) {
        // During an election the refusal is another one.
        until(
            &format!("{old_server} prevents finishing the upgrade"),
            DEADLINE,
            || {
                let finish = self.cluster.operator().args(["admin", "upgrade", "finish", "--apply"]);
                let outcome = finish.run();
                assert_ne!(outcome.code(), 0, "{old_server} is old: {outcome}");
                outcome.unlike(4, &["CONFLICT", old_server]).is_none().then_some(())
            },
        );
    }

    /// Waits until the status shows this version, and an uptime, for exactly the chunkservers that were upgraded.
    fn await_versions(&self) {
        until("the status shows the chunkservers' versions", DEADLINE, || {
            let status = self.cluster.operator().args(["admin", "status", "-o", "json"]);
            let status = status.run().ok().json();
            let is_right = |server: &Value| {
                let is_new = server["version"] == env!("CARGO_PKG_VERSION") && server["uptime_ms"].is_u64();
                is_new == self.upgraded.contains(server["name"].as_str().unwrap())
            };
            status["servers"].as_array().unwrap().iter().all(is_right).then_some(())
        });
    }

    /// A new gateway allows and denies what the release did, and so does an old gateway that starts after it.
    fn gateways_agree(&mut self, kept: &Value) {
        let kept = &kept["bucket_access"];
        assert_same(kept, &bucket_access::all(&self.cluster));
        self.with_old_programs(|cluster| assert_same(kept, &bucket_access::all(cluster)));
    }

    /// The release's gateway cannot see the keys any more. It must say so, and must not claim to have removed one.
    fn old_gateways_are_refused(&mut self) {
        self.with_old_programs(|cluster| {
            let keys = cluster.access().tool(&cluster.program("gabion-s3"));
            let outcome = keys.args(["keys", "remove", "gabion"]).run();
            assert!(
                outcome.code() != 0 && outcome.stderr.contains("the upgrade is finished"),
                "{outcome}"
            );
        });
    }

    /// The release's tools for operators can read a cluster whose feature level they do not know.
    fn old_tools_work(&mut self) {
        self.with_old_programs(|cluster| {
            let admin = |line: &str| {
                cluster
                    .operator()
                    .arg("admin")
                    .args(line.split(' '))
                    .args(["-o", "json"])
            };
            assert_eq!(admin("status").run().ok().json()["level"], LEVEL_MAX);
            for line in [
                "raft status",
                "server list",
                "disk list",
                "scrub status",
                "inventory status",
                "balance plan",
            ] {
                admin(line).run().ok();
            }
            cluster.assert_masters_agree();
        });
        self.with_old_programs(|cluster| {
            let admin = |line: &str| cluster.operator().arg("admin").args(line.split(' ')).run();
            assert_eq!(admin("upgrade status -o json").ok().json()["level"], LEVEL_MAX);
            admin("upgrade status").ok();
            admin("events").ok();
            // The exit code depends on the findings of the moment.
            assert!(admin("health -o json").json()["findings"].is_array());
        });
        self.with_old_programs(|cluster| {
            let admin = |line: &str| cluster.operator().arg("admin").args(line.split(' '));
            for line in [
                "key list",
                "audit",
                "config list",
                "tls status",
                "root status",
                "holder list",
            ] {
                admin(line).run().ok();
            }
            // A timer on a machine that is not upgraded yet keeps making backups.
            admin("backup create").arg(cluster.scratch("backups")).run().ok();
        });
        let verify = self.cluster.verify().arg("backup");
        verify.arg(self.cluster.scratch("backups")).run().ok();
    }

    /// After the upgrade is finished, an old master stops and an old chunkserver is refused. Neither harms its data.
    fn old_servers_are_refused(&mut self) {
        until("m3 has the new feature level", DEADLINE, || {
            (self.cluster.status_of("m3")?.level == LEVEL_MAX).then_some(())
        });
        self.cluster.stop("m3");
        let logged = self.log("m3").len();
        self.with_old_programs(|cluster| cluster.start("m3"));
        let (has_succeeded, log) = self.cluster.wait_ended("m3", DEADLINE);
        let log = &log[logged..];
        assert!(!has_succeeded, "an old master must fail:\n{log}");
        assert!(
            log.contains("feature level"),
            "the old master failed for another reason:\n{log}"
        );
        self.start("m3", Build::New);

        self.cluster.await_whole(DEADLINE);
        self.cluster.stop("c4");
        let logged = self.log("c4").len();
        self.with_old_programs(|cluster| cluster.start("c4"));
        until("the old chunkserver is refused", DEADLINE, || {
            self.log("c4")[logged..].contains("WRONG_VERSION").then_some(())
        });
        self.await_work();
        // The server may keep trying, or give up.
        if self.cluster.ended("c4") {
            self.cluster.wait_ended("c4", DEADLINE);
        } else {
            self.cluster.kill("c4");
        }
        self.start("c4", Build::New);
    }

    fn log(&self, name: &str) -> String {
        gabion_tests::process::read_log(&self.cluster.node(name).log)
    }

    fn with_old_programs(&mut self, work: impl FnOnce(&mut Cluster)) {
        self.cluster.use_programs(Some(&self.old_programs));
        work(&mut self.cluster);
        self.cluster.use_programs(None);
    }

    /// Makes each of the masters the leader for a while.
    fn lead_in_turns(&mut self, masters: [&str; 2]) {
        for master in masters {
            self.cluster.make_leader(master);
            self.await_work();
        }
        self.verify_masters();
    }

    /// Stops a server gracefully, and starts it from `build`.
    fn replace(&mut self, name: &str, build: Build) {
        if name.starts_with('c') {
            // The other replicas must be there while this one is away.
            self.cluster.await_whole(DEADLINE);
        }
        self.cluster.stop(name);
        self.await_work();
        self.start(name, build);
    }

    /// Replaces a master, and keeps it away until the log that it needs is gone, so that it is sent a snapshot.
    fn replace_with_snapshot(&mut self, name: &str, build: Build) {
        // A master numbers its state directories, and starts a new one for each snapshot that it receives.
        let pointer = self.cluster.node(name).dir.join("state/CURRENT");
        let state_number = || std::fs::read_to_string(&pointer).unwrap();
        let before = state_number();
        // Masters drop their logs in the background and do not report it, so the first absence may be too short.
        until(&format!("{name} installs a snapshot"), seconds(900), || {
            self.cluster.stop(name);
            self.outrun_log();
            self.start(name, build);
            (state_number() != before).then_some(())
        });
    }

    /// Logs commands until every running master may drop all the entries that exist now.
    fn outrun_log(&self) {
        let cluster = &self.cluster;
        let needed = cluster.status().last_log + DROPPED_AFTER;
        let client = cluster.runtime().block_on(connect(&cluster.access()));
        let path = fs_path("/load");
        let is_behind = |master: &String| {
            cluster
                .status_of(master)
                .is_some_and(|status| status.snapshot < Some(needed))
        };
        while cluster.status().last_log < needed || cluster.masters().iter().any(is_behind) {
            let commands = (0..100).map(|_| client.set_attributes(&path, Some(0o755), None));
            for result in cluster.runtime().block_on(futures_util::future::join_all(commands)) {
                result.unwrap();
            }
        }
    }

    fn start(&mut self, name: &str, build: Build) {
        eprintln!("{name} starts with the {build:?} programs");
        match build {
            Build::Old => {
                self.upgraded.remove(name);
                self.with_old_programs(|cluster| cluster.start(name));
            }
            Build::New => {
                self.upgraded.insert(name.to_owned());
                self.cluster.start(name);
            }
        }
        self.cluster.wait_ready();
        if name.starts_with('m') {
            let logged = self.cluster.status().applied;
            until(&format!("{name} catches up"), DEADLINE, || {
                (self.cluster.status_of(name)?.applied >= logged).then_some(())
            });
            self.verify_masters();
        }
        self.await_work();
    }

    /// The tools of both builds find the masters' states equal.
    fn verify_masters(&mut self) {
        let verify = |cluster: &mut Cluster| cluster.assert_masters_agree();
        verify(&mut self.cluster);
        self.with_old_programs(verify);
    }

    /// Waits until every client has finished another round of work.
    fn await_work(&self) {
        let targets: Vec<_> = self.old_clients.iter().map(|client| client.rounds() + 1).collect();
        self.load.await_progress(5, DEADLINE);
        for (client, target) in self.old_clients.iter().zip(targets) {
            client.await_rounds(target);
        }
    }
}
