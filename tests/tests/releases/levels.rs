//! The feature level: a new cluster has the highest. One at the previous level does all its work there, as it does while its servers
//! are upgraded, until an operator finishes the upgrade.

#![allow(clippy::unwrap_used, reason = "the helpers of tests are tests too")]

use std::time::{Duration, Instant};

use gabion_protocol::hello::{LEVEL_MAX, LEVEL_MIN};
use gabion_tests::cluster::Cluster;
use gabion_tests::command::{Outcome, Tool};
use gabion_tests::load::Load;
use gabion_tests::released::finish_upgrade;
use gabion_tests::{DEADLINE, MIB, content, seconds, until};
use serde_json::Value;

fn upgrade(cluster: &Cluster) -> Tool {
    cluster.operator().args(["admin", "upgrade"])
}

fn status(cluster: &Cluster) -> Value {
    upgrade(cluster).args(["status", "-o", "json"]).run().ok().json()
}

/// Returns a status in which `count` masters are ready. A master that needs over a second to answer is shown as silent.
#[track_caller]
fn await_ready_masters(cluster: &Cluster, count: usize) -> Value {
    until(&format!("{count} masters are ready"), DEADLINE, || {
        let shown = status(cluster);
        let masters = shown["masters"].as_array().unwrap().iter();
        let ready = masters.filter(|master| master["state"] == "ready").count();
        (ready >= count).then_some(shown)
    })
}

fn finish(cluster: &Cluster) -> Outcome {
    upgrade(cluster).args(["finish", "--apply"]).run()
}

/// Waits until each master has applied the level.
#[track_caller]
fn wait_level(cluster: &Cluster, level: u32) {
    for master in cluster.masters() {
        until(&format!("{master} has level {level}"), seconds(60), || {
            (cluster.status_of(&master)?.level == level).then_some(())
        });
    }
}

/// Nobody has to know of levels who sets a cluster up. After everything was killed and started, the level is what it was.
#[test]
fn a_new_cluster_has_the_highest_level() {
    let mut cluster = Cluster::plan().start();
    wait_level(&cluster, LEVEL_MAX);
    let now = await_ready_masters(&cluster, 3);
    assert_eq!(
        (&now["level"], &now["newest_level"]),
        (&LEVEL_MAX.into(), &LEVEL_MAX.into()),
        "{now}"
    );
    let masters = now["masters"].as_array().unwrap();
    assert_eq!(masters.len(), 3, "{now}");
    let outcome = upgrade(&cluster).args(["finish"]).run().ok();
    assert!(outcome.stderr.contains("nothing to do"), "{outcome}");
    cluster.kill_all();
    cluster.start_all();
    cluster.wait_ready();
    wait_level(&cluster, LEVEL_MAX);
    cluster.assert_clean();
}

/// At the previous level everything works. The level stays over restarts, does not rise while a master is missing, which is
/// named, and rises under load when an operator says so; no client notices. A command that needs a higher level and is logged
/// all the same would break the first part, a level that rises with a master missing the second.
#[test]
fn a_cluster_that_is_kept_low_works_and_rises_when_told() {
    let mut cluster = Cluster::plan().previous_level().start();
    ordinary_work(&cluster);
    let load = Load::start(&cluster, 4);
    load.await_progress(40, seconds(60));
    let outcome = until("all masters answer in time for a plan", DEADLINE, || {
        let plan = upgrade(&cluster).args(["finish"]).run();
        let is_late = plan.unlike(4, &["is not responding"]).is_none();
        (!is_late).then(|| plan.ok())
    });
    assert!(outcome.stderr.contains("--apply"), "{outcome}");
    let follower = cluster.follower();
    cluster.kill(&follower);
    finish(&cluster).fails(4, &["CONFLICT", &follower]);
    load.await_progress(20, seconds(60));
    let missing = await_ready_masters(&cluster, 2);
    assert_eq!(
        (&missing["level"], &missing["can_finish"]),
        (&LEVEL_MIN.into(), &false.into()),
        "{missing}"
    );
    let named: Vec<_> = missing["masters"]
        .as_array()
        .unwrap()
        .iter()
        .filter(|master| master["state"] != "ready")
        .collect();
    assert_eq!(named.len(), 1, "{missing}");
    assert_eq!(format!("m{}", named[0]["id"]), follower);
    cluster.start(&follower);
    cluster.wait_ready();
    wait_level(&cluster, LEVEL_MIN);

    until("all masters can be reached", seconds(60), || {
        status(&cluster)["can_finish"].as_bool()?.then_some(())
    });
    finish_upgrade(&cluster);
    wait_level(&cluster, LEVEL_MAX);
    load.await_progress(20, seconds(60));
    load.stop().assert_unnoticed(&cluster);
    cluster.kill_all();
    cluster.start_all();
    cluster.wait_ready();
    wait_level(&cluster, LEVEL_MAX);
    cluster.assert_clean();
}

/// The status shows the version of every server, and an uptime that belongs to its current process.
#[test]
fn the_status_shows_versions_and_uptimes() {
    let mut cluster = Cluster::plan().prepare();
    // These times are taken before the starts. The harness counts a process's age only from some moment after its start.
    let first_start = Instant::now();
    cluster.start_all();
    cluster.wait_ready();
    let restarts = [cluster.follower(), "c2".to_owned()].map(|name| {
        cluster.kill(&name);
        let time = Instant::now();
        cluster.start(&name);
        (name, time)
    });
    cluster.wait_ready();
    let uptimes = until("every server has reported its uptime", seconds(60), || {
        let status = cluster.operator().args(["admin", "status", "-o", "json"]);
        let status = status.run().ok().json();
        let masters = status["masters"].as_array()?.iter();
        let masters = masters.map(|master| (format!("m{}", master["id"]), master));
        let servers = status["servers"].as_array()?.iter();
        let servers = servers.map(|server| (server["name"].as_str().unwrap().to_owned(), server));
        let uptimes = masters.chain(servers).map(|(name, record)| {
            let uptime = record["uptime_ms"].as_u64()?;
            assert_eq!(record["version"], env!("CARGO_PKG_VERSION"), "{name}");
            Some((name, Duration::from_millis(uptime)))
        });
        uptimes.collect::<Option<Vec<_>>>()
    });
    assert_eq!(uptimes.len(), 6);
    for (name, uptime) in uptimes {
        let restart = restarts.iter().find(|(other, _)| *other == name);
        let began = restart.map_or(first_start, |(_, time)| *time);
        assert!(uptime <= began.elapsed(), "{name}: {uptime:?}");
    }
}

/// One of each kind of change, and what is read back of them.
fn ordinary_work(cluster: &Cluster) {
    let gabion = |arguments: &[&str]| cluster.gabion().args(arguments).run().ok();
    let (small, large) = (b"small".as_slice(), content::bytes(1, 3 * MIB));
    gabion(&["mkdir", "-p", "/a/b"]);
    cluster.gabion().args(["upload", "-", "/a/small"]).run_with(small).ok();
    let upload = ["upload", "--chunk-size", "1MiB", "-", "/a/large"];
    cluster.gabion().args(upload).run_with(&large).ok();
    cluster
        .gabion()
        .args(["append", "-", "/a/small"])
        .run_with(b" and more")
        .ok();
    gabion(&["snapshot", "create", "/a@then"]);
    gabion(&["truncate", "5", "/a/small"]);
    gabion(&["cp", "-r", "/a", "/copy"]);
    gabion(&["ln", "-s", "/a/large", "/link"]);
    gabion(&["xattr", "set", "/a/small", "user.k", "v"]);
    gabion(&["chmod", "600", "/a/small"]);
    gabion(&["mv", "/a/large", "/a/b/large"]);
    gabion(&["rm", "/a/b/large"]);
    gabion(&["trash", "restore", "/a/b/large"]);
    cluster
        .operator()
        .args(["quota", "set", "/a", "--bytes", "1GiB"])
        .run()
        .ok();
    assert_eq!(gabion(&["cat", "/a/small"]).stdout, small);
    assert_eq!(gabion(&["cat", "/a/.snapshot/then/small"]).stdout, b"small and more");
    assert_eq!(gabion(&["cat", "/a/b/large"]).stdout, large);
    assert_eq!(gabion(&["cat", "/copy/large"]).stdout, large);
    assert_eq!(status(cluster)["level"], LEVEL_MIN);
}
