//! A mistake in a configuration file, at boot or in copying a machine never loses or splits data silently, and health is ok only
//! if clients can read and write.

#![allow(clippy::unwrap_used, reason = "the helpers of tests are tests too")]

mod addresses;
mod clones;
mod directories;
mod masters;
mod unmounted;

use std::path::Path;

use gabion_tests::command::{Outcome, Tool};
use gabion_tests::{Cluster, Detect, Plan};
use serde_json::Value;

/// Returns the plan of a cluster with one master, which warns without delay.
fn small_cluster() -> Plan {
    let plan = Cluster::plan().masters(1);
    plan.master_tables("[timing]\nplacement_wait = \"1s\"\n[health]\ngrace_max = \"1s\"")
}

/// As [`small_cluster`], but the master detects silent chunkservers within seconds.
fn quick_to_suspect() -> Plan {
    small_cluster().short_timeouts(Detect::Chunkservers)
}

/// Runs `gabion admin` with the words of `command`.
fn admin(cluster: &Cluster, command: &str) -> Outcome {
    cluster.operator().arg("admin").args(command.split(' ')).run()
}

/// Waits until the cluster is healthy and no fault is in its grace period.
#[track_caller]
fn await_healthy(cluster: &Cluster) {
    admin(cluster, "health --wait 50s").ok();
}

/// Uploads a small file that contains its own path, so that [`assert_readable`] can check it.
fn upload(cluster: &Cluster, path: &str, replicas: u8) -> Outcome {
    let arguments = ["upload", "--replicas", &replicas.to_string(), "-", path];
    cluster.gabion().args(arguments).run_with(path.as_bytes())
}

/// Asserts that no chunkserver takes such a file.
#[track_caller]
fn assert_upload_fails(cluster: &Cluster, path: &str, replicas: u8) {
    let arguments = ["--wait", "5s", "upload", "--replicas", &replicas.to_string(), "-", path];
    let upload = cluster.gabion().args(arguments);
    upload.run_with(path.as_bytes()).fails(5, &[path]);
}

#[track_caller]
fn assert_readable(cluster: &Cluster, path: &str) {
    assert_eq!(cluster.gabion().args(["cat", path]).run().ok().text(), path);
}

/// Asserts that a finding mentions all of `words` in its field `field`.
#[track_caller]
fn assert_mentions(finding: &Value, field: &str, words: &[&str]) {
    let text = finding[field].to_string();
    assert!(words.iter().all(|word| text.contains(word)), "{words:?}: {finding}");
}

/// Changes the configuration file of the server `name`.
fn configure(cluster: &Cluster, name: &str, change: impl FnOnce(&mut toml::Table)) {
    let path = &cluster.node(name).config;
    let mut settings: toml::Table = std::fs::read_to_string(path).unwrap().parse().unwrap();
    change(&mut settings);
    std::fs::write(path, settings.to_string()).unwrap();
}

/// Returns the value of the setting `dirs` for these directories.
fn dirs(paths: &[&Path]) -> toml::Value {
    Vec::from_iter(paths.iter().map(|path| path.to_str().unwrap())).into()
}

/// Returns the command that runs a second chunkserver with the name and key of `name`, on `dir` and listening at `address`.
fn second_server(cluster: &Cluster, name: &str, dir: &Path, address: &str) -> Tool {
    let settings = [
        format!("dirs=[{dir:?}]"),
        format!("listen={address}"),
        format!("advertise={address}"),
    ];
    let flags = settings.iter().flat_map(|setting| ["--set", setting]);
    cluster.server_tool(name).args(flags)
}
