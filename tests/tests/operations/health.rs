//! Findings come with their faults and end with them, and events tell of both. Full disks, refused masters and unknown
//! replicas are made by other suites, which wait for their findings too.

#![allow(clippy::unwrap_used, reason = "the helpers of tests are tests too")]

use std::path::Path;

use gabion_protocol::messages::master::{Admin, Call, Response};
use gabion_tests::binaries::binary;
use gabion_tests::cluster::Cluster;
use gabion_tests::command::{Outcome, Running, Tool};
use gabion_tests::process::read_log;
use gabion_tests::wait::watch;
use gabion_tests::{DEADLINE, Detect, MIB, content, damage, seconds, until};
use rustix::process::Signal;
use serde_json::{Value, json};

/// Faults become warnings after a second.
const QUICK: &str = "[health]\ngrace_max = \"1s\"\n";

fn tool(cluster: &Cluster, words: &str) -> Tool {
    cluster
        .operator()
        .arg("admin")
        .args(words.split(' '))
        .deadline(seconds(180))
}

fn admin(cluster: &Cluster, words: &str) -> Outcome {
    tool(cluster, words).run()
}

/// Starts an admin command that appends everything it prints to `file`, where the test can read it while the command runs.
fn start_printing_to(file: &Path, cluster: &Cluster, words: &str) -> Running {
    let shell = cluster.access().tool(Path::new("/bin/sh"));
    let shell = shell.env("GABION_KEY_FILE", cluster.path().join("operator.key"));
    let shell = shell.args(["-c", "exec \"$@\" >> \"$0\" 2>&1"]).arg(file);
    shell.arg(binary("gabion")).arg("admin").args(words.split(' ')).start()
}

fn upload(cluster: &Cluster, path: &str, replicas: &str) {
    let upload = cluster.gabion().args(["upload", "--replicas", replicas, "-", path]);
    let outcome = upload.run_with(&content::bytes(1, MIB));
    assert!([0, 8].contains(&outcome.code()), "{outcome}");
}

#[track_caller]
fn await_well(cluster: &Cluster) {
    let outcome = admin(cluster, "health --wait 150s").ok();
    assert!(outcome.text().starts_with("health: ok\n"), "{outcome}");
}

fn is_event(event: &Value, code: &str, words: &str) -> bool {
    event["code"] == code && event["text"].as_str().unwrap().contains(words)
}

#[track_caller]
fn await_event(cluster: &Cluster, code: &str, words: &str) -> Value {
    until(&format!("the event {code} says {words}"), DEADLINE, || {
        cluster.events().into_iter().find(|event| is_event(event, code, words))
    })
}

/// Chunkservers die one after the other and come back. The first faults are logged although no operator asks for the health.
#[test]
fn lost_chunkservers_are_found_and_their_findings_end() {
    let mut cluster = Cluster::plan()
        .masters(1)
        .short_timeouts(Detect::Chunkservers)
        .master_tables(QUICK)
        .start();
    upload(&cluster, "/secret", "3");
    cluster.settled();
    await_well(&cluster);
    cluster.kill("c3");
    await_event(&cluster, "SERVER_LOST", "c3");
    await_event(
        &cluster,
        "REPAIR_STUCK",
        "needs 3 chunkservers in service, but the cluster has 2",
    );
    assert_eq!(cluster.await_finding("CHUNKS_UNDER", 8)["count"], 1);
    // The exit code is another one while a healthy server is suspected by accident.
    let waited = until("the worst finding is a warning", DEADLINE, || {
        Some(admin(&cluster, "health --wait 1s")).filter(|outcome| outcome.code() == 8)
    });
    waited.fails(8, &["did not recover"]);
    for user in [cluster.operator(), cluster.gabion()] {
        let status = user.args(["admin", "status"]).run().ok();
        assert!(status.text().contains("warning SERVER_LOST"), "{status}");
    }
    cluster.kill("c2");
    cluster.await_finding("CHUNKS_LAST_REPLICA", 5);
    cluster.await_finding("TOO_FEW_SERVERS", 5);
    cluster.kill("c1");
    let missing = cluster.await_finding("CHUNKS_MISSING", 7);
    let next = missing["command"]
        .as_str()
        .unwrap()
        .strip_prefix("gabion admin ")
        .unwrap();
    assert!(
        !admin(&cluster, next).text().is_empty(),
        "the next command names the chunk"
    );
    for name in cluster.chunkservers() {
        cluster.start(&name);
    }
    await_well(&cluster);
    await_event(&cluster, "SERVER_STARTED", "c3 restarted");
    await_event(&cluster, "SERVER_LOST", "ended");
    assert!(!admin(&cluster, "events").ok().text().contains("secret"));
}

/// Any master gives the leader's overview, the last one alive says that there is no leader, and a follower of the events gets
/// each of them once through all this.
#[test]
fn health_and_events_work_without_a_leader() {
    let mut cluster = Cluster::plan()
        .master_tables(QUICK)
        // If another master leads after the outage, it waits for this long before it logs the end of a finding.
        .master_tables("[timing]\nsuspect = \"20s\"\nlost = \"20s\"")
        .start();
    await_well(&cluster);
    let (followed, watched) = (cluster.scratch("followed"), cluster.scratch("watched"));
    let mut following = start_printing_to(&followed, &cluster, "events -f --since 1d -o jsonl");
    until("a follower gives the leader's overview", DEADLINE, || {
        let follower = cluster.follower();
        let Ok(Response::Overview(overview)) = cluster.ask(&follower, &Call::Admin(Admin::Overview)) else {
            return None;
        };
        let has_disks = overview.servers.iter().all(|server| server.disks.len() == 1);
        (overview.is_from_leader() && format!("m{}", overview.made_by) != follower && has_disks).then_some(())
    });
    let first = cluster.wait_leader();
    cluster.kill(&first);
    let leader = until("the election of the new leader is an event", DEADLINE, || {
        let leader = cluster.wait_leader_other_than(&first);
        let is_logged = cluster
            .events()
            .iter()
            .any(|event| is_event(event, "LEADER_ELECTED", &leader));
        is_logged.then_some(leader)
    });
    await_event(&cluster, "MASTER_DOWN", &first);
    cluster.await_finding("MASTER_DOWN", 8);
    // The leader stays, and must see that it has no majority.
    let second = cluster
        .masters()
        .into_iter()
        .find(|name| ![&first, &leader].contains(&name))
        .unwrap();
    cluster.kill(&second);
    cluster.await_finding("NO_LEADER", 5);
    let mut watching = start_printing_to(&watched, &cluster, "status --watch 100ms");
    until("the watcher shows the outage", DEADLINE, || {
        let shown = read_log(&watched);
        (shown.contains("error NO_LEADER") && shown.contains("1 of 3 masters up")).then_some(())
    });
    assert_eq!(cluster.await_finding("MASTER_DOWN", 5)["count"], 2);
    assert!(!cluster.events().is_empty(), "events can be listed without a leader");
    admin(&cluster, "status --wait 500ms").fails(5, &[]);
    cluster.start(&first);
    cluster.start(&second);
    await_well(&cluster);
    await_event(&cluster, "MASTER_DOWN", "ended");
    watching.signal(Signal::INT);
    assert_eq!(watching.wait().code(), 130, "{}", read_log(&watched));
    let last = cluster.events().len() as u64;
    let numbers = until("the follower has printed every event", DEADLINE, || {
        let printed = read_log(&followed);
        let events = printed
            .lines()
            .filter_map(|line| serde_json::from_str::<Value>(line).ok());
        let numbers = Vec::from_iter(events.map(|event| event["number"].as_u64().unwrap()));
        numbers.contains(&last).then_some(numbers)
    });
    following.signal(Signal::INT);
    following.wait();
    assert_eq!(numbers, Vec::from_iter(1..=numbers.len() as u64));
}

#[test]
fn a_muted_finding_does_not_count_for_the_exit_code() {
    let cluster = Cluster::plan().tls(gabion_protocol::tls::TlsMode::Require).start();
    admin(&cluster, "tls prefer --apply").ok();
    await_event(&cluster, "GRANTS_UNPROTECTED", "");
    cluster.await_finding("GRANTS_UNPROTECTED", 8);
    admin(&cluster, "health mute DISK_FAILED --for 1h").fails(3, &["no such finding"]);
    admin(&cluster, "health mute GRANTS_UNPROTECTED --for 31d").fails(4, &["30d"]);
    admin(&cluster, "health mute grants_unprotected --for 1h").ok();
    cluster.await_finding("GRANTS_UNPROTECTED", 0);
    admin(&cluster, "health unmute GRANTS_UNPROTECTED").ok();
    cluster.await_finding("GRANTS_UNPROTECTED", 8);
}

/// A mute and the age of its finding outlive the leader. The mute does not cover a second server.
#[test]
fn a_mute_holds_under_the_next_leader_until_it_gets_worse() {
    // A healthy server that was lost by accident would end the mute, so that takes longer than usual.
    let plan = Cluster::plan().chunkservers(4).short_timeouts(Detect::Chunkservers);
    let mut cluster = plan
        .master_tables(QUICK)
        .master_tables("[timing]\nlost = \"10s\"")
        .start();
    await_well(&cluster);
    cluster.kill("c4");
    await_event(&cluster, "SERVER_LOST", "c4");
    admin(&cluster, "health mute SERVER_LOST --for 1h").ok();
    let age = |cluster: &Cluster| cluster.await_finding("SERVER_LOST", 0)["age_ms"].as_u64().unwrap();
    until("the finding is some seconds old", DEADLINE, || {
        (age(&cluster) >= 4000).then_some(())
    });
    let leader = cluster.wait_leader();
    cluster.stop(&leader);
    cluster.start(&leader);
    assert!(age(&cluster) >= 2000, "its age begins anew");
    cluster.kill("c3");
    await_event(&cluster, "SERVER_LOST", "unmuted: the finding got worse");
    assert_eq!(cluster.await_finding("SERVER_LOST", 8)["muted_for_ms"], Value::Null);
    let began = cluster
        .events()
        .into_iter()
        .filter(|event| event["text"] == "1 chunkserver lost: c4");
    assert_eq!(began.count(), 1);
}

/// Damage that there is nothing to repair from stands, and names its server.
#[test]
fn damage_is_found() {
    let cluster = Cluster::plan().masters(1).master_tables(QUICK).start();
    upload(&cluster, "/f", "1");
    let holding = |name: String| Some((damage::chunk_files(&cluster.node(&name).dir).pop()?.0, name));
    let (file, holder) = cluster.chunkservers().into_iter().find_map(holding).unwrap();
    damage::flip_bit(&file, 500_000);
    admin(&cluster, "scrub start").ok();
    await_event(&cluster, "REPLICAS_DAMAGED", &holder);
    assert_eq!(
        cluster.await_finding("REPLICAS_DAMAGED", 7)["subjects"],
        json!([holder])
    );
}

#[test]
fn a_late_scrub_ends_with_a_pass() {
    let tables = format!("{QUICK}scrub_age = \"4s\"\n[cluster]\nreplicas = 1\n");
    let cluster = Cluster::plan()
        .masters(1)
        .chunkservers(1)
        .master_tables(&tables)
        .start();
    cluster.await_finding("SCRUB_LATE", 8);
    until("a pass ends the finding", DEADLINE, || {
        admin(&cluster, "scrub start").ok();
        (admin(&cluster, "health --wait 3s").code() == 0).then_some(())
    });
}

/// Each change has an event, with the operator's name; files, reads, repeated changes and
/// idle time have none.
#[test]
fn changes_of_operators_are_events_and_nothing_else_is() {
    let cluster = Cluster::plan().plain().masters(1).previous_level().start();
    assert!(
        admin(&cluster, "health --wait 60s")
            .ok()
            .text()
            .contains("note UPGRADE_OPEN")
    );
    let earlier = cluster.events().len();
    let key = cluster.issue("operator", "ann", "ann.key");
    for change in [
        "upgrade finish",
        "balance stop",
        "balance stop",
        "server maintenance c2 --for 150m",
    ] {
        tool(&cluster, change)
            .args(["--apply", "--key-file"])
            .arg(&key)
            .run()
            .ok();
    }
    cluster.fresh_status();
    let health = admin(&cluster, "health").ok().text();
    assert!(
        health.contains("note SWITCHED_OFF: c2 is in maintenance") && !health.contains("UPGRADE"),
        "{health}"
    );
    upload(&cluster, "/f", "2");
    let finished = format!("feature level: 5 -> {}", cluster.status().level);
    let expected = [
        finished.as_str(),
        "balance: running -> stopped",
        "chunkserver c2: in service -> in maintenance for 2 h",
    ];
    until("the changes are logged", DEADLINE, || {
        (cluster.events().len() >= earlier + expected.len()).then_some(())
    });
    watch(seconds(3), || {
        let events = cluster.events().split_off(earlier);
        let is_right = events.iter().map(|event| &event["text"]).eq(expected)
            && events.iter().all(|event| event["operator"] == "ann");
        (!is_right).then(|| format!("{events:?}"))
    });
    for words in [&["health"][..], &["events"], &["health", "unmute", "SERVER_LOST"]] {
        cluster.gabion().arg("admin").args(words).run().fails(6, &["operator"]);
    }
    admin(&cluster, "health --explain NOTHING").fails(2, &["SERVER_LOST"]);
    let explained = tool(&cluster, "health --explain NO_LEADER --key-file")
        .arg(cluster.scratch("none"))
        .run()
        .ok();
    assert!(explained.text().contains("Start masters"), "{explained}");
}
