//! A hundred simulated chunkservers, in the scenarios of `gabion-bench fleet`.
//!
//! The benchmark itself fails if the simulated replicas differ from the masters' rows, or if a needed replica is dropped. These
//! tests add counts. Times and rates are left to real runs of the benchmark.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use gabion_tests::binaries::binary;
use gabion_tests::command::Tool;

/// Returns the numbers of servers and of chunks. Unoptimised programs could not keep up with the full size.
fn size() -> (u32, u32) {
    match cfg!(debug_assertions) {
        true => (20, 5_000),
        false => (100, 100_000),
    }
}

/// Returns the benchmark with the options in `line`, to be run in `dir`.
fn fleet(dir: &Path, line: &str) -> Tool {
    let tool = Tool::new(&binary("gabion-bench")).directory(dir).without("GABION_BIN");
    let tool = tool.args(["fleet", "--output", "json"]).args(line.split(' '));
    tool.deadline(Duration::from_secs(1800))
}

/// Runs `tool`, and returns its figures by scenario and name. Those without a value are left out.
fn figures(tool: Tool) -> BTreeMap<String, f64> {
    let document = tool.run().ok().json();
    let results = document["results"].as_array().expect("the results are a list").iter();
    let named = results.filter_map(|figure| {
        let name = format!("{}: {}", figure["scenario"].as_str()?, figure["what"].as_str()?);
        Some((name, figure["value"].as_f64()?))
    });
    named.collect()
}

#[test]
fn simulated_chunkservers_send_as_many_requests_as_real_ones() {
    let dir = tempfile::tempdir().unwrap();
    let figures = figures(fleet(dir.path(), "--only calibration"));
    assert_eq!(figures.len(), 2, "{figures:#?}");
    assert!(
        figures.values().all(|ratio| (0.9..=1.1).contains(ratio)),
        "{figures:#?}"
    );
}

#[test]
fn a_cluster_with_many_files_gets_over_a_loss_a_new_master_and_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    let shape = "--servers 12 --racks 4 --chunks 1000 --encode-one-in 0 --chunk-size 1MiB --files 3000";
    let figures = figures(fleet(dir.path(), &format!("{shape} --operations 100 --only files")));
    for (name, least) in [
        ("files: files", 3000.0),
        ("files: chunks that lost a replica", 100.0),
        ("files: files that one client created meanwhile", 1.0),
        ("files: chunks found equal to the masters' rows", 1300.0),
    ] {
        assert!(figures[name] >= least, "{name}: {figures:#?}");
    }
}

#[test]
fn a_hundred_chunkservers_survive_every_scenario() {
    let dir = tempfile::tempdir().unwrap();
    let (servers, chunks) = size();
    let shape = format!(
        "--servers {servers} --racks {} --chunks {chunks} --chunk-size 4MiB --saved saved",
        servers / 4
    );
    let work = "--clients 600 --operations 500 --seconds 5 --repair-seconds 600";
    let line = format!("{shape} {work} --only idle,allocate,server,rack,failover,operator");
    let figures = figures(fleet(dir.path(), &line));
    let (disks, chunks) = (f64::from(12 * servers), f64::from(chunks));
    for (name, expected) in [
        (
            "allocate: chunks found equal to the masters' rows",
            chunks + 500.0..=f64::MAX,
        ),
        ("idle: compactions", 1.0..=f64::MAX),
        ("server: chunks that lost a replica", 0.25 * chunks..=0.35 * chunks),
        ("server: chunks left to repair", 0.0..=0.0),
        ("server: chunks found equal to the masters' rows", chunks..=f64::MAX),
        ("rack: chunks that lost a replica", 0.05 * chunks..=0.7 * chunks),
        ("rack: shards rebuilt", 1.0..=f64::MAX),
        ("rack: chunks left to repair", 0.0..=0.0),
        ("rack: files written meanwhile", 1.0..=f64::MAX),
        ("failover: clients served by the new leader", 600.0..=600.0),
        // These have a value if they happened at all.
        ("failover: seconds until all inventories are compared", 0.0..=f64::MAX),
        ("failover: seconds until repair resumes", 0.0..=f64::MAX),
        ("operator: seconds until its first replica is copied", 0.0..=f64::MAX),
        ("operator: disks listed", disks..=disks),
        ("operator: replicas in its exact plan", 0.25 * chunks..=0.35 * chunks),
        ("operator: replicas moved", 1.0..=f64::MAX),
    ] {
        let is_expected = figures.get(name).is_some_and(|value| expected.contains(value));
        assert!(is_expected, "{name} is not in {expected:?}: {figures:#?}");
    }
    let other = fleet(dir.path(), "--servers 50 --saved saved --only idle");
    other.run().fails(1, &["was saved with --servers"]);
    let left = std::fs::read_dir(dir.path())
        .unwrap()
        .map(|entry| entry.unwrap().file_name());
    assert_eq!(Vec::from_iter(left), ["saved"]);
}
