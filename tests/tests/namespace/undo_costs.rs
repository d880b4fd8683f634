//! What the trash and a restore cost, counted by the servers' metrics.

use std::time::Instant;

use gabion_tests::Cluster;
use gabion_tests::mount::{self, Mount};

use crate::operations::monitoring::http::metrics;

fn start() -> Cluster {
    Cluster::plan()
        .masters(1)
        .chunkservers(1)
        .master_tables("[cluster]\nreplicas = 1")
        .start()
}

/// Returns how much `work` adds to each of `series`, which are given by their server and the beginning of their names.
fn growth<const N: usize>(cluster: &Cluster, series: [(&str, &str); N], work: impl FnOnce()) -> [f64; N] {
    let count = |(server, prefix): (&str, &str)| {
        let mut found = metrics(cluster, server);
        found.retain(|name, _| name.starts_with(prefix));
        assert!(!found.is_empty(), "{server} has no {prefix}");
        found.values().sum::<f64>()
    };
    let before = series.map(count);
    work();
    let after = series.map(count);
    std::array::from_fn(|at| after[at] - before[at])
}

#[test]
fn the_trash_adds_no_sync() {
    if !mount::is_possible(&[]) {
        return;
    }
    let cluster = start();
    let series = [
        ("m1", "gabion_raft_sync_duration_seconds_count"),
        ("c1", "gabion_disk_sync_duration_seconds_count"),
    ];
    let mounts = [
        ("kept", Mount::start(&cluster, &[])),
        ("lost", Mount::start(&cluster, &["--now"])),
    ];
    for step in ["echo 1 > $f", "echo 2 > $f", "echo 3 > new; mv new $f", "rm $f"] {
        let [(with, seconds), (without, _)] = mounts.each_ref().map(|(directory, mount)| {
            let script = format!("set +x; mkdir -p {directory}; cd {directory}; for f in {{1..100}}; do {step}; done");
            let began = Instant::now();
            let syncs = growth(&cluster, series, || drop(mount.run(&script)));
            (syncs, began.elapsed().as_secs_f64())
        });
        eprintln!("{step}: {with:?} syncs in {seconds:.1} s with the trash, and {without:?} without");
        // The log also gets a tick each second. A further sync for each file would add a hundred.
        assert!(with[0] <= without[0] + seconds + 20.0 && with[1] <= without[1] + 20.0);
    }
    let listed = cluster.gabion().args(["trash", "list", "-o", "json"]).run().ok().text();
    assert_eq!(
        (listed.matches("\"/kept/").count(), listed.matches("\"/lost/").count()),
        (300, 0)
    );
}

#[test]
fn restoring_a_snapshot_costs_as_much_in_a_large_tree_as_in_a_small_one() {
    let cluster = start();
    let gabion = |line: &str| cluster.gabion().args(line.split(' ')).run().ok().text();
    let series = [
        (
            "m1",
            "gabion_master_request_duration_seconds_count{operation=\"query\"}",
        ),
        (
            "m1",
            "gabion_master_request_duration_seconds_count{operation=\"command\"}",
        ),
    ];
    let [small, large] = [("/small", 3), ("/large", 1200)].map(|(top, directories)| {
        let put = |name: &str, bytes: &[u8]| {
            let upload = cluster.gabion().args(["upload", "-f", "-", &format!("{top}/{name}")]);
            upload.run_with(bytes).ok();
        };
        let paths = String::from_iter((0..directories).map(|number| format!(" {top}/{number}/below")));
        gabion(&format!("mkdir -p{paths}"));
        put("0/below/changed", b"old");
        gabion(&format!("snapshot create {top}@s"));
        put("0/below/changed", b"newer");
        put("new", b"new");
        gabion(&format!("rm -r {top}/1"));
        let requests = growth(&cluster, series, || {
            drop(gabion(&format!("snapshot restore --delete {top}@s")))
        });
        assert_eq!(gabion(&format!("cat {top}/0/below/changed")), "old");
        let removed = cluster.gabion().args(["stat", &format!("{top}/new")]);
        removed.run().fails(3, &["new"]);
        assert_eq!(cluster.names(&format!("{top}/1")), ["below"]);
        requests
    });
    eprintln!("the queries and commands were {small:?} for a small tree, and {large:?} for a large one");
    // The masters compare a directory in pages.
    assert!(large[0] <= small[0] + 10.0 && large[1] <= small[1] + 2.0);
}
