//! An operator sees who loads the leader, and limits a key. The figures themselves are checked in virtual time.

use std::time::Instant;

use gabion_tests::cluster::fs_path;
use gabion_tests::load::connect;
use gabion_tests::{Cluster, DEADLINE, scaled, until};
use serde_json::json;

#[test]
fn top_names_the_busy_directory_to_operators_only() {
    let cluster = Cluster::borrowed();
    let _ = cluster.gabion().args(["mkdir", "-p", "/teams/a/data"]).run().ok();
    until("top shows the listing", DEADLINE, || {
        let _ = cluster.gabion().args(["list", "/teams/a/data"]).run().ok();
        let report = cluster
            .operator()
            .args(["top", "-n", "100", "-o", "json"])
            .run()
            .ok()
            .json();
        let mut rows = report["directories"].as_array()?.iter();
        rows.any(|row| row["name"] == "/teams/a" && row["requests"].as_u64() > Some(0))
            .then_some(())
    });
    let table = cluster.operator().args(["top"]).run().ok().text();
    assert!(
        ["KEY", "MACHINE", "DIRECTORY", "REQUESTS/S"]
            .iter()
            .all(|heading| table.contains(heading)),
        "{table}"
    );
    let _ = cluster.gabion().args(["top"]).run().fails(6, &["WRONG_ROLE"]);
}

#[test]
fn a_limit_is_planned_applied_listed_and_cleared() {
    let cluster = Cluster::plan().masters(1).chunkservers(1).start();
    let key = |args: &str| cluster.operator().args(["admin", "key"]).args(args.split(' ')).run();
    let limits = || key("limits -o json").ok().json()["limits"].clone();
    let _ = key("limit ci").fails(2, &["--share"]);
    assert_eq!(key("limit ci --share 25 -o json").ok().json()["changed"], false);
    assert_eq!(limits(), json!([]));
    let _ = key("limit ci --share 25 --requests 200 --apply").ok();
    assert_eq!(
        limits(),
        json!([{"key": "ci", "share": 25, "requests_per_second": 200}])
    );
    let _ = key("limit ci --clear --apply").ok();
    assert_eq!(limits(), json!([]));
}

/// This is also a measurement: at full size, it prints how long another key waits beside 32 copies of 16,000 files.
#[test]
fn another_key_keeps_working_beside_many_copies() {
    let cluster = Cluster::plan().masters(1).chunkservers(1).start();
    let run = |args: &[&str]| drop(cluster.gabion().args(args).run().ok());
    run(&["mkdir", "/set"]);
    run(&["touch", "/set/a", "/set/b"]);
    for round in 0..scaled(4, 13) {
        run(&["cp", "-r", "/set", "/half"]);
        run(&["mv", "/half", &format!("/set/{round}")]);
    }
    let mut access = cluster.access();
    access.key_file = cluster.issue("client", "other", "other.key");
    let (other, term) = (cluster.runtime().block_on(connect(&access)), cluster.status().term);

    let copy = |number| {
        cluster
            .gabion()
            .args(["cp", "-r", "/set", &format!("/copy{number}")])
            .start()
    };
    let (mut copies, mut waits) = (Vec::from_iter((0..scaled(4, 32)).map(copy)), Vec::new());
    while waits.is_empty() || copies.iter_mut().any(|copy| copy.is_running()) {
        let (began, directory) = (Instant::now(), fs_path(&format!("/small{}", waits.len())));
        cluster.runtime().block_on(other.create_dir(&directory)).unwrap();
        waits.push(began.elapsed());
    }
    copies.into_iter().for_each(|copy| drop(copy.wait().ok()));
    assert_eq!(cluster.status().term, term);
    waits.sort();
    println!(
        "a mkdir took {:?} in the median, and at most {:?}",
        waits[waits.len() / 2],
        waits[waits.len() - 1]
    );
}
