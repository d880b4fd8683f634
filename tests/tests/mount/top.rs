//! `gabion top` names the part that slows a mount down.

use std::time::Duration;

use gabion_tests::mount::Mount;
use gabion_tests::network::Network;
use gabion_tests::skip::skip;
use gabion_tests::syscalls::FailingCalls;
use gabion_tests::{Cluster, DEADLINE, until};

/// Waits for a report in which `part` has more than half of the time, while a program keeps writing small files.
fn expect_blame(cluster: &Cluster, mount: &Mount, part: &str) {
    let stop = cluster.scratch(&format!("stop-{part}"));
    let script = format!("set +x; until [ -e {stop:?} ]; do echo x > f; done");
    let writer = mount.background_shell(&script).start();
    until(&format!("top blames {part}"), DEADLINE, || {
        let top = cluster.gabion().args(["top", "-o", "json"]).arg(mount.path());
        let report = top.run().ok().json();
        eprintln!("{report}");
        let total: u64 = report.as_object()?.values().filter_map(serde_json::Value::as_u64).sum();
        assert!(total > 1_990_000, "{report}");
        (report[part].as_u64()? > total / 2).then_some(())
    });
    std::fs::write(stop, "").unwrap();
    writer.wait().ok();
}

#[test]
fn slow_disks_are_told_from_slow_masters() {
    needs!("strace");
    let cluster = Cluster::plan().masters(1).start();
    let mount = Mount::start(&cluster, &[]);
    let idle = mount.run("env -i PATH=$PATH gabion top $M");
    assert!(
        idle.lines()
            .any(|line| line.starts_with("programs") && line.ends_with("100%")),
        "{idle}"
    );
    mount.run("fails 'is not in a mount' gabion top $L");
    for (node, threads, part) in [
        ("c1", "index-writer", "disks_us"),
        ("m1", "raft-log", "masters_work_us"),
    ] {
        let (process, log) = (cluster.node(node).process().id(), cluster.scratch(threads));
        let _slow = FailingCalls::begin_with("delay_exit=150000", process, threads, "fdatasync", "1+", &[], &log);
        expect_blame(&cluster, &mount, part);
    }
    let name = cluster.gabion().args(["whoami", "-o", "json"]).run().ok().json()["name"].clone();
    for (requests, part) in [("4", "masters_queue_us"), ("1", "masters_retry_us")] {
        let limit = [
            "admin",
            "key",
            "limit",
            name.as_str().unwrap(),
            "--requests",
            requests,
            "--apply",
        ];
        cluster.operator().args(limit).run().ok();
        expect_blame(&cluster, &mount, part);
    }
}

#[test]
fn a_long_link_is_not_blamed_on_the_servers() {
    needs!();
    if let Some(why) = Network::missing_for_partial_failures() {
        return skip("a_long_link_is_not_blamed_on_the_servers", &why);
    }
    let cluster = Cluster::plan().masters(1).namespaces().start();
    let mount = Mount::start_with(&cluster, cluster.network().on("u1", cluster.gabion()), &[]);
    let _far = cluster.network().delay("u1", Duration::from_millis(200));
    expect_blame(&cluster, &mount, "network_us");
}
