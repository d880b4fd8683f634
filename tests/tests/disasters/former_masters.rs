//! Masters that come back after a restore, and masters that were put back from old copies.

use gabion_tests::cluster::Access;
use gabion_tests::command::{Outcome, Tool};
use gabion_tests::files::assert_right;
use gabion_tests::{Cluster, DEADLINE, MIB};

use super::procedure::Procedure;
use super::{back_up, copy, elect, kill_masters, plan, restore, upload};

/// Returns how a client reaches only `masters`.
fn access_to(cluster: &Cluster, masters: &[&str]) -> Access {
    Access {
        masters: masters.iter().map(|name| cluster.node(name).address.clone()).collect(),
        ..cluster.access()
    }
}

/// Runs the command `line`, which must fail and name `reason` when its `--wait` has passed.
#[track_caller]
fn refused(gabion: Tool, line: &str, reason: &str) -> Outcome {
    let outcome = gabion.args(["--wait", "5s"]).args(line.split(' ')).run();
    let code = outcome.code();
    assert!([1, 5].contains(&code), "{outcome}");
    outcome.fails(code, &[reason])
}

/// Asserts that the client gave up on a change.
///
/// The client asks again and again. If the time ends while it awaits an answer, it cannot know the outcome, and says so.
#[track_caller]
fn assert_gave_up(change: Outcome) {
    if change.unlike(1, &["OUTCOME_UNKNOWN"]).is_some() {
        // If the leader has stalled, the client quotes its last refusal without the advice.
        let has_stalled = change.stderr.contains("before that:");
        let advice = (!has_stalled).then_some("follow the advice for MASTERS_BEHIND");
        change.fails(5, advice.as_slice());
    }
}

#[test]
fn former_masters_stop_when_they_meet_the_restored_one() {
    let mut cluster = plan().start();
    let file = upload(&cluster, "/f", 100);
    elect(&cluster, "m1");
    cluster.kill("m1");
    let own = cluster.node("m1").dir.clone();
    restore(&cluster, "m1", &own)
        .arg("--apply")
        .run()
        .fails(4, &["master 2 seems to be running"]);
    // The operator insists, so the other two still form a majority when the restored master starts.
    restore(&cluster, "m1", &own).args(["--apply", "--force"]).run().ok();
    cluster.start("m1");
    for round in ["while it runs", "at its start"] {
        for former in ["m2", "m3"] {
            if round == "at its start" {
                cluster.start(former);
            }
            let (succeeded, log) = cluster.wait_ended(former, DEADLINE);
            let last = log.rsplit("starting").next().unwrap();
            assert!(
                !succeeded && last.contains("a restore has replaced this master"),
                "{former}, {round}"
            );
        }
    }
    cluster.wait_ready();
    assert_right(&cluster, &[file, upload(&cluster, "/g", 100)]);
    let node = cluster.node("m2");
    let add = cluster
        .operator()
        .args(["admin", "raft", "add", "2", "--apply", "--client", &node.address]);
    add.args(["--raft", node.raft_address.as_ref().unwrap()])
        .run()
        .fails(4, &["was used before"]);
}

#[test]
fn former_masters_that_never_meet_the_restored_one_accept_nothing() {
    let mut cluster = plan().start();
    let file = upload(&cluster, "/f", 100);
    elect(&cluster, "m1");
    kill_masters(&mut cluster);
    let restored = cluster.prepare_joining_master();
    restore(&cluster, &restored, &cluster.node("m1").dir)
        .arg("--apply")
        .run()
        .ok();
    cluster.start(&restored);
    for server in cluster.chunkservers() {
        cluster.stop(&server);
        let config = &cluster.node(&server).config;
        let listed = format!("masters = [{:?}, ", cluster.node(&restored).address);
        std::fs::write(
            config,
            std::fs::read_to_string(config).unwrap().replace("masters = [", &listed),
        )
        .unwrap();
        cluster.start(&server);
    }
    let gabion = cluster.program("gabion");
    let new = access_to(&cluster, &[&restored]);
    cluster.wait_ready();
    new.tool(&gabion).args(["upload", "-", "/new"]).run_with(&file.1).ok();

    cluster.start("m2");
    cluster.start("m3");
    let found = cluster.await_finding("MASTERS_BEHIND", 7);
    assert!(
        found["summary"].as_str().unwrap().contains("a restore has replaced"),
        "{found}"
    );
    let old = access_to(&cluster, &["m2", "m3"]);
    let hurried = |line: &str| refused(old.tool(&gabion), line, "a restore has replaced");
    assert_gave_up(hurried("mkdir /split"));
    hurried("ls /").fails(5, &[]);
    // A client that lists both groups finds the right one, and the chunkservers keep serving it.
    let both = access_to(&cluster, &["m2", "m3", &restored]);
    both.tool(&gabion)
        .args(["upload", "-", "/newer"])
        .run_with(&file.1)
        .ok();
    for path in ["/f", "/new", "/newer"] {
        assert!(
            new.tool(&gabion).args(["cat", path]).run().ok().stdout == file.1,
            "{path}"
        );
    }
}

#[test]
fn masters_from_old_copies_say_so_and_can_be_restored() {
    let mut cluster = plan().start();
    let file = upload(&cluster, "/old", MIB + 1);
    elect(&cluster, "m1");
    kill_masters(&mut cluster);
    for master in cluster.masters() {
        copy(&cluster.node(&master).dir, &cluster.scratch(&master));
    }
    cluster.start_all();
    cluster.wait_ready();
    // More elections than the copies will need.
    for _ in 0..8 {
        cluster.make_leader(&cluster.follower());
    }
    upload(&cluster, "/new", MIB + 2);
    back_up(&cluster).run().ok();
    // A heartbeat to the last leader makes each chunkserver store its term.
    cluster.fresh_status();
    kill_masters(&mut cluster);
    for master in cluster.masters() {
        copy(&cluster.scratch(&master), &cluster.node(&master).dir);
    }
    cluster.start_all();
    let found = cluster.await_finding("MASTERS_BEHIND", 7);
    assert!(found["summary"].as_str().unwrap().contains("old copies"), "{found}");
    assert_gave_up(refused(cluster.gabion(), "mkdir /lost", "old copies"));
    back_up(&cluster)
        .args(["--keep", "1"])
        .run()
        .fails(4, &["refusing to create a backup"]);

    Procedure::read("recover/disasters.md", "Restore from a surviving master", "m1").run(&mut cluster);
    cluster.wait_ready();
    Procedure::read("recover/disasters.md", "Review access", "m1").run(&mut cluster);
    let status = cluster
        .operator()
        .args(["admin", "restore", "status", "--until-compared", "-o", "json"]);
    assert_eq!(
        status.run().ok().json()["unclaimed_replicas"],
        6,
        "two chunks on three servers"
    );
    cluster.await_finding("RESTORE_OPEN", 8);
    assert!(
        cluster.stat("/lost").is_none(),
        "the outdated masters accepted a change"
    );
    back_up(&cluster)
        .args(["--keep", "1"])
        .run()
        .fails(4, &["refusing to create a backup", "were restored"]);
    assert_right(&cluster, &[file, upload(&cluster, "/newer", 100)]);
}
