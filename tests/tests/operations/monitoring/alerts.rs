//! A real Prometheus watches a cluster over HTTPS with the files of `gabion admin monitoring`: each alert fires when its fault
//! is made, and ends when it is repaired. Only the durations are shortened.

use std::collections::BTreeSet;
use std::path::Path;

use gabion_tests::command::Tool;
use gabion_tests::disk::SmallDisk;
use gabion_tests::process::{Process, command};
use gabion_tests::skip::{missing, skip};
use gabion_tests::syscalls::FailingCalls;
use gabion_tests::{Cluster, DEADLINE, MIB, until};
use serde_json::Value;

use super::certificates::Certificates;
use super::http::send;
use super::{TOKEN, configure, demand_token, quick_to_warn, upload};

/// Returns the names of the alerts in a file of rules, without their common beginning.
pub(super) fn names(rules: &str) -> BTreeSet<String> {
    let names = rules
        .lines()
        .filter_map(|line| line.trim().strip_prefix("- alert: Gabion"));
    names.map(str::to_owned).collect()
}

/// Returns a file of Prometheus with seconds in place of its minutes.
fn shortened(text: &str) -> String {
    let waits = (1..=15).map(|minutes| format!("for: {minutes}m"));
    let text = waits.fold(text.to_owned(), |text, wait| text.replace(&wait, "for: 2s"));
    let others = [
        ("15s", "1s"),
        ("[1m]", "[4s]"),
        ("offset 2m", "offset 5s"),
        ("[5m]", "[6s]"),
        ("[15m]", "[30s]"),
    ];
    others
        .iter()
        .fold(text, |text, (long, short)| text.replace(long, short))
}

struct Prometheus {
    _process: Process,
    address: String,
    dashboard: Value,
    /// The alerts that have not fired and ended yet.
    untried: BTreeSet<String>,
}

impl Prometheus {
    fn start(cluster: &Cluster, token: &Path, certificates: &Certificates) -> Self {
        let out = cluster.scratch("prometheus");
        let write = cluster
            .operator()
            .args(["admin", "monitoring", "--job", "east", "--out"]);
        let write = write.arg(&out).arg("--token-file").arg(token);
        let _ = write.arg("--ca-file").arg(certificates.path("ca.crt")).run().ok();
        let (configuration, rules) = (out.join("east-prometheus.yml"), out.join("east-alerts.yml"));
        let check = |what| Tool::new(Path::new("promtool")).args(["check", what]);
        let _ = check("config").arg(&configuration).run().ok();
        for name in [&cluster.wait_leader(), "c1"] {
            let curl = certificates.curl(cluster, name, "/metrics");
            let metrics = curl.args(["--oauth2-bearer", TOKEN]).run().ok().text();
            let _ = check("metrics").run_with(metrics.as_bytes()).ok();
        }
        let read = |file: &Path| std::fs::read_to_string(file).unwrap();
        for file in [&configuration, &rules] {
            std::fs::write(file, shortened(&read(file))).unwrap();
        }
        let address = cluster.spare_address(1);
        let mut server = command(Path::new("prometheus"), None);
        server.arg("--config.file").arg(configuration);
        server.arg("--storage.tsdb.path").arg(out.join("data"));
        server.args(["--web.listen-address", &address]);
        Self {
            _process: Process::start("prometheus", server, &out.join("log")),
            address,
            dashboard: serde_json::from_str(&read(&out.join("east-dashboard.json"))).unwrap(),
            untried: names(&read(&rules)),
        }
    }

    /// Waits until `query` has a result.
    fn finds(&self, query: &str) {
        let encoded: String = query.bytes().map(|byte| format!("%{byte:02x}")).collect();
        until(query, DEADLINE, || {
            let answer = send(&self.address, &format!("GET /api/v1/query?query={encoded}"), &[])?;
            let answer: Value = serde_json::from_str(&answer.body).ok()?;
            answer["data"]["result"].get(0).map(drop)
        });
    }

    /// Checks that nothing is pending, that `alerts` fire after `make`, and that all alerts end after `repair`, which gets what
    /// `make` returned.
    fn sees<T>(
        &mut self,
        alerts: &[&str],
        cluster: &mut Cluster,
        make: impl FnOnce(&mut Cluster) -> T,
        repair: impl FnOnce(&mut Cluster, T),
    ) {
        // A busy machine has slow syncs and elections of its own.
        let of_the_machine = ["LogSlow", "LeaderChanges"]
            .into_iter()
            .filter(|name| !alerts.contains(name));
        let quiet = format!(
            "absent(ALERTS{{alertname!~'Gabion({})'}}) and on () sum(up) == 6",
            of_the_machine.collect::<Vec<_>>().join("|")
        );
        self.finds(&quiet);
        let fault = make(cluster);
        for alert in alerts {
            self.finds(&format!(
                "ALERTS{{alertname='Gabion{alert}', alertstate='firing', job='east'}}"
            ));
            self.untried.remove(*alert);
        }
        repair(cluster, fault);
        self.finds(&quiet);
        eprintln!("fired and ended: {alerts:?}");
    }

    /// As [`Self::sees`], for the death of `servers`.
    fn sees_death(&mut self, alerts: &[&str], cluster: &mut Cluster, servers: &[&str]) {
        let kill = |cluster: &mut Cluster| servers.iter().for_each(|name| cluster.kill(name));
        self.sees(alerts, cluster, kill, |cluster, ()| {
            servers.iter().for_each(|name| cluster.start(name))
        });
    }

    /// As [`Self::sees`], for a mistake in the configuration of the server `name`.
    fn sees_mistake(&mut self, alert: &str, cluster: &mut Cluster, name: &str, mistake: impl Fn(&str) -> String) {
        self.sees(
            &[alert],
            cluster,
            |cluster| restart(cluster, name, mistake),
            |cluster, before| drop(restart(cluster, name, |_| before.clone())),
        );
    }
}

/// As [`configure`], and restarts the server.
fn restart(cluster: &mut Cluster, name: &str, change: impl Fn(&str) -> String) -> String {
    let before = configure(cluster, name, change);
    cluster.stop(name);
    cluster.start(name);
    before
}

fn disturb_syncs(cluster: &Cluster, name: &str, threads: &str, fault: &str) -> FailingCalls {
    let (process, log) = (cluster.node(name).process().id(), cluster.scratch(threads));
    FailingCalls::begin_with(fault, process, threads, "fdatasync", "1+", &[], &log)
}

fn change_leaders(cluster: &mut Cluster) {
    let term = cluster.status().term;
    until("five elections", DEADLINE, || {
        let _ = cluster.operator().args(["admin", "raft", "transfer-leader"]).run();
        (cluster.status().term >= term + 5).then_some(())
    });
}

#[test]
fn each_fires_and_ends() {
    let needs = missing(&["prometheus", "promtool", "strace", "curl", "openssl", "faketime"]);
    let disks: Result<Vec<_>, _> = match needs {
        Some(why) => Err(why),
        None => (0..4).map(|_| SmallDisk::new(512 * MIB)).collect(),
    };
    let disks = match disks {
        Ok(disks) => disks,
        Err(why) => return skip("each_fires_and_ends", &why),
    };
    let mut plan = quick_to_warn();
    for (name, disk) in ["m3", "c1", "c2", "c3"].into_iter().zip(&disks) {
        plan = plan.dir(name, &disk.path().join(name));
    }
    let cluster = &mut plan.prepare();
    let token = demand_token(cluster);
    let certificates = Certificates::install(cluster);
    cluster.start_all();
    cluster.wait_ready();
    let _ = upload(cluster, "/a").ok();
    let mut prometheus = Prometheus::start(cluster, &token, &certificates);

    let (shorten, renew) = (
        |_: &mut Cluster| certificates.renew(13),
        |_: &mut Cluster, ()| certificates.renew(15),
    );
    prometheus.sees(&["CertificateExpiring"], cluster, shorten, renew);
    prometheus.sees_death(&["ServerLost", "RepairStuck", "HealthWarning"], cluster, &["c3"]);
    prometheus.sees_death(&["ChunksMissing"], cluster, &["c1", "c2", "c3"]);
    prometheus.sees_mistake("ScrapeFailed", cluster, "c2", |rest| format!("http = \"\"\n{rest}"));
    for (alert, disks) in [
        ("MasterDiskLow", &disks[..1]),
        ("SpaceLow", &disks[1..2]),
        ("HealthError", &disks[1..]),
    ] {
        let fill = |_: &mut Cluster| {
            disks.iter().for_each(SmallDisk::fill);
            if alert == "MasterDiskLow" {
                disks[0].spare(100 * MIB);
            }
        };
        prometheus.sees(&[alert], cluster, fill, |_, ()| {
            disks.iter().for_each(SmallDisk::relieve)
        });
    }
    let fail = |cluster: &mut Cluster| {
        let failing = disturb_syncs(cluster, "c1", "disk-write", "error=EIO");
        let _ = upload(cluster, "/b").fails(8, &["degraded"]);
        failing.end();
    };
    prometheus.sees(&["DiskFailed"], cluster, fail, |cluster, ()| {
        drop(restart(cluster, "c1", str::to_owned))
    });

    prometheus.sees(&["LeaderChanges"], cluster, change_leaders, |_, ()| {});
    let delay = |cluster: &mut Cluster| disturb_syncs(cluster, &cluster.follower(), "raft-log", "delay_exit=150000");
    prometheus.sees(&["LogSlow"], cluster, delay, |_, late| late.end());
    // It runs, and listens where the leader does not look for it.
    let (listed, other) = (
        cluster.node("m2").raft_address.clone().unwrap(),
        cluster.spare_address(2),
    );
    prometheus.sees_mistake("MasterBehind", cluster, "m2", |text| text.replacen(&listed, &other, 1));
    prometheus.sees_death(&["MasterDown"], cluster, &["m1"]);
    prometheus.sees_death(&["NoLeader"], cluster, &["m1", "m2"]);
    prometheus.sees_death(&["NoLeader"], cluster, &["m1", "m2", "m3"]);
    assert_eq!(prometheus.untried, BTreeSet::new());

    // With a finding, every panel has something to show.
    cluster.kill("c3");
    for panel in prometheus.dashboard["panels"].as_array().unwrap() {
        prometheus.finds(
            &panel["targets"][0]["expr"]
                .as_str()
                .unwrap()
                .replace("$__rate_interval", "1m"),
        );
    }
}
