//! The HTTP port: probes, metrics and the page say what is so, and only to those who may know.

#![allow(clippy::unwrap_used, reason = "the helpers of tests are tests too")]

mod alerts;
mod certificates;
mod generated;
pub(crate) mod http;
mod https;
mod notify;

use std::collections::BTreeSet;
use std::net::{TcpListener, TcpStream};
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;

use gabion_tests::command::Outcome;
use gabion_tests::{Cluster, DEADLINE, Detect, MIB, Plan, content, seconds, until};
use http::{address, metrics, send, shows};

const TOKEN: &str = "a-token-for-these-tests";
/// The one metric that a server without a certificate does not export.
const EXPIRY_METRIC: &str = "gabion_http_certificate_expiry_timestamp_seconds";

/// Returns the plan of a cluster that notices faults and warns of them within seconds.
fn quick_to_warn() -> Plan {
    let plan = Cluster::plan()
        .short_timeouts(Detect::Chunkservers)
        .short_timeouts(Detect::Leader);
    plan.master_tables("[health]\ngrace_max = \"1s\"")
}

fn upload(cluster: &Cluster, path: &str) -> Outcome {
    let bytes = content::bytes(1, 2 * MIB);
    cluster.gabion().args(["upload", "-", path]).run_with(&bytes)
}

/// Changes the configuration file of the server `name`, and returns what it was.
fn configure(cluster: &Cluster, name: &str, change: impl Fn(&str) -> String) -> String {
    let file = &cluster.node(name).config;
    let before = std::fs::read_to_string(file).unwrap();
    std::fs::write(file, change(&before)).unwrap();
    before
}

/// Makes all servers demand [`TOKEN`] from their next start on, and returns its file.
fn demand_token(cluster: &Cluster) -> PathBuf {
    let file = cluster.scratch("http: #token");
    std::fs::write(&file, format!("{TOKEN}\n")).unwrap();
    std::fs::set_permissions(&file, std::fs::Permissions::from_mode(0o600)).unwrap();
    for name in [cluster.masters(), cluster.chunkservers()].concat() {
        configure(cluster, &name, |rest| format!("http_token_file = {file:?}\n{rest}"));
    }
    file
}

/// Returns the names of metrics in `text`; for the series of a histogram, that of the histogram.
fn metrics_named(text: &str) -> BTreeSet<&str> {
    text.split(|char: char| !char.is_ascii_lowercase() && char != '_')
        .filter(|word| word.starts_with("gabion_") || word.starts_with("process_"))
        .map(|name| {
            ["_bucket", "_count", "_sum"]
                .into_iter()
                .fold(name, str::trim_end_matches)
        })
        .collect()
}

#[test]
fn probes_and_pages_follow_the_cluster() {
    let mut cluster = quick_to_warn().prepare();
    let probe = |cluster: &Cluster, name| cluster.server_tool(name).arg("--probe").run();
    for (name, lack) in [("m1", "does not belong to a cluster"), ("c1", "has not registered")] {
        let _ = probe(&cluster, name).fails(1, &["is not responding at"]);
        cluster.start(name);
        shows(&cluster, name, "/ready", 503, &[lack]);
        shows(&cluster, name, "/live", 200, &[]);
        let _ = probe(&cluster, name).fails(1, &[lack]);
    }
    for name in ["m2", "m3", "c2", "c3"] {
        cluster.start(name);
    }
    cluster.wait_ready();
    for name in ["m1", "c1"] {
        until("the probe succeeds", DEADLINE, || {
            (probe(&cluster, name).code() == 0).then_some(())
        });
    }
    // If a server is suspected by accident, the third replica is created afterwards.
    let uploaded = upload(&cluster, "/salaries");
    assert!([0, 8].contains(&uploaded.code()), "{uploaded}");
    let follower = cluster.follower();
    let page = shows(&cluster, &follower, "/", 200, &["2.0 MiB", " fully replicated"]);
    assert!(page.head.contains("refresh: 10") && page.head.contains("default-src 'none'"));
    assert!(!shows(&cluster, &follower, "/?still", 200, &[]).head.contains("refresh"));
    let disk = cluster.node("c1").dir.display().to_string();
    shows(&cluster, &follower, "/server/c1", 200, &[&disk]);
    shows(&cluster, "c1", "/", 200, &[&disk]);
    shows(&cluster, &follower, "/server/c9", 404, &[]);

    cluster.kill("c3");
    shows(
        &cluster,
        &follower,
        "/",
        200,
        &["Warning:", "SERVER_LOST", "2 of 3 replicas"],
    );
    shows(&cluster, &follower, "/health", 200, &["health: warning", "SERVER_LOST"]);
    cluster.kill("c2");
    cluster.kill("c1");
    for (path, status) in [("/", 200), ("/health?format=json", 503)] {
        assert!(
            !shows(&cluster, &follower, path, status, &["CHUNKS_MISSING"])
                .body
                .contains("salaries")
        );
    }

    // The master that is left must explain the outage, and must not be restarted for it.
    for other in cluster.masters().iter().filter(|name| **name != follower) {
        cluster.kill(other);
    }
    shows(
        &cluster,
        &follower,
        "/",
        200,
        &["Error:", "NO_LEADER", "1 of 3 masters"],
    );
    shows(&cluster, &follower, "/ready", 503, &[]);
    shows(&cluster, &follower, "/live", 200, &[]);
    assert!(!metrics(&cluster, &follower).contains_key("gabion_files"));
}

#[test]
fn metrics_count_what_happened_and_are_those_of_manual_rules_and_dashboard() {
    let cluster = Cluster::plan()
        .masters(1)
        .chunkservers(1)
        .master_tables("[cluster]\nreplicas = 1")
        .start();
    let both = || ["m1", "c1"].map(|name| metrics(&cluster, name));
    shows(
        &cluster,
        "m1",
        "/metrics",
        200,
        &["\ngabion_files 0", "\ngabion_quotas{"],
    );
    let before = both();
    let _ = upload(&cluster, "/a").ok();
    let _ = cluster.gabion().args(["cat", "/a"]).run().ok();
    let _ = cluster.gabion().args(["cat", "/nothing"]).run().fails(3, &[]);
    let exported = shows(&cluster, "m1", "/metrics", 200, &["\ngabion_files 1"]).body
        + &shows(&cluster, "c1", "/metrics", 200, &[]).body;
    let after = both();
    for (before, after) in before.iter().zip(&after) {
        // A key gets series of its own with its first request. The master's tests check that they are limited.
        let is_fixed = |series: &&String| !series.starts_with("gabion_key_");
        assert!(
            before.keys().filter(is_fixed).eq(after.keys().filter(is_fixed)),
            "work adds no series"
        );
        assert!(after.len() < 250, "{} series", after.len());
    }
    let growth = |name: &str| {
        let sum = |all: &[std::collections::BTreeMap<String, f64>]| -> f64 {
            let series = all.iter().flatten().filter(|(series, _)| series.starts_with(name));
            series.map(|(_, value)| value).sum()
        };
        (sum(&after) - sum(&before)) as u64
    };
    assert_eq!(growth("gabion_file_bytes"), 2 * MIB);
    assert!(growth("gabion_disk_written_bytes_total") >= 2 * MIB);
    assert!(growth("gabion_chunkserver_read_bytes_total{purpose=\"client\"}") >= 2 * MIB);
    assert_eq!(
        growth("gabion_chunkserver_read_bytes_total{purpose=\"replication\"}"),
        0
    );
    for series in [
        "gabion_master_request_duration_seconds_count{operation=\"command\"}",
        "gabion_master_request_duration_seconds_count{operation=\"query\"}",
        "gabion_chunkserver_request_duration_seconds_count{operation=\"read\"}",
        "gabion_key_requests_total",
        "gabion_key_opened_bytes_total",
        "gabion_raft_sync_duration_seconds_count",
        "gabion_disk_sync_duration_seconds_count",
    ] {
        assert!(growth(series) > 0, "{series}");
    }

    let manual = std::fs::read_to_string("../docs/reference/metrics.md").unwrap();
    let mut exported = metrics_named(&exported);
    assert!(exported.insert(EXPIRY_METRIC));
    assert_eq!(metrics_named(&manual), exported);
    let out = cluster.scratch("monitoring");
    let _ = cluster
        .operator()
        .args(["admin", "monitoring", "--out"])
        .arg(&out)
        .run()
        .ok();
    let written = |name| std::fs::read_to_string(out.join(name)).unwrap();
    let used = written("gabion-alerts.yml") + &written("gabion-dashboard.json");
    assert_eq!(&metrics_named(&used) - &exported, BTreeSet::new());
    assert!(
        alerts::names(&used)
            .iter()
            .all(|name| manual.contains(&format!("`Gabion{name}`")))
    );
    for name in ["m1", "c1"] {
        assert!(written("gabion-targets.json").contains(&address(&cluster, name)));
    }
    assert!(!written("gabion-prometheus.yml").contains("https"));
    for (flags, end) in [
        (&["--https"][..], "    scheme: https\n"),
        (
            &["--ca-file", "/ca.crt"],
            "    scheme: https\n    tls_config:\n      ca_file: \"/ca.crt\"\n",
        ),
    ] {
        let write = cluster.operator().args(["admin", "monitoring", "--out"]).arg(&out);
        let _ = write.args(flags).run().ok();
        assert!(written("gabion-prometheus.yml").ends_with(end), "{flags:?}");
    }
    // A period in which something was read and written shows a peak in every graph.
    let is_idle = |page: &str| ["peak 0 B", "peak 0/", "peak –"].iter().any(|zero| page.contains(zero));
    until("the page shows the activity of a period", 2 * DEADLINE, || {
        let _ = upload(&cluster, &format!("/{}", cluster.names("/").len())).ok();
        let _ = cluster.gabion().args(["cat", "/a"]).run().ok();
        gabion_tests::wait::try_until(seconds(10), || {
            let page = shows(&cluster, "m1", "/", 200, &[]).body;
            (page.contains("The last hour") && !is_idle(&page)).then_some(())
        })
    });
}

#[test]
fn all_but_probes_need_the_token() {
    let mut cluster = Cluster::plan().masters(1).chunkservers(1).prepare();
    for name in ["m1", "c1"] {
        let open = cluster
            .server_tool(name)
            .args(["--check-config", "--set", "http=0.0.0.0:7051"]);
        let _ = open.run().fails(2, &["http_token_file"]);
    }
    demand_token(&cluster);
    cluster.start_all();
    for name in ["m1", "c1"] {
        shows(&cluster, name, "/ready", 200, &[]);
        for path in ["/", "/metrics", "/health", "/events", "/server/c1", "/nothing"] {
            let refusal = shows(&cluster, name, path, 401, &["http_token_file"]);
            assert!(refusal.head.contains("www-authenticate: Basic"));
        }
        let (address, token) = (address(&cluster, name), format!("Authorization: Bearer {TOKEN}"));
        // More than the port takes at a time.
        let _silent: Vec<_> = (0..100).map(|_| TcpStream::connect(&address).unwrap()).collect();
        for (request, status) in [("GET /metrics", 200), ("HEAD /metrics", 200), ("POST /", 405)] {
            assert_eq!(send(&address, request, &[&token]).unwrap().status, status, "{request}");
        }
        assert!(!cluster.node(name).process().log().contains(TOKEN));
    }
}

#[test]
fn a_taken_port_stops_only_a_server_that_was_told_to_use_it() {
    let mut cluster = Cluster::plan().masters(1).chunkservers(1).prepare();
    let _taken = ["m1", "c1"].map(|name| {
        let address = address(&cluster, name);
        let taken = TcpListener::bind(&address).unwrap();
        let told = cluster.server_tool(name).args(["--set", &format!("http={address}")]);
        let _ = told.run().fails(5, &[&address, "set `http`"]);
        taken
    });
    cluster.start_all();
    cluster.wait_ready();
    for name in ["m1", "c1"] {
        assert!(cluster.node(name).process().log().contains("no status page"));
    }
}
