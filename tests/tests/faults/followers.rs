//! Masters that have lost data.

#![allow(clippy::unwrap_used, reason = "the helpers of tests are tests too")]

use gabion_tests::cluster::Cluster;
use gabion_tests::load::Load;
use gabion_tests::{DEADLINE, until};

/// A master whose directory was deleted has forgotten its votes: it could help elect a leader that lacks acknowledged
/// entries. It is refused under its old id, says why and what to do, and the documented command lets it join under a
/// new id; the old one is gone then. Nothing is lost, and the cluster survives the loss of another master afterwards.
#[test]
fn an_emptied_master_is_refused_and_joins_under_a_new_id() {
    let mut cluster = Cluster::plan().start();
    let load = Load::start(&cluster, 2);
    load.await_progress(20, DEADLINE);
    let victim = cluster.follower();
    cluster.kill(&victim);
    std::fs::remove_dir_all(&cluster.node(&victim).dir).unwrap();
    cluster.start(&victim);
    let refused = |log: &str| {
        let log = log.to_lowercase();
        log.contains("stale_directory") || log.contains("emptied") || log.contains("new id")
    };
    until(
        "somebody says that the emptied master may not come back",
        DEADLINE,
        || {
            let logs = cluster
                .masters()
                .into_iter()
                .map(|name| cluster.node(&name).process().log());
            logs.into_iter().any(|log| refused(&log)).then_some(())
        },
    );
    // It counts for nothing: it does not vote, does not follow, does not lead.
    let status = cluster.status();
    assert_ne!(format!("m{}", status.leader.unwrap().0), victim);
    load.await_progress(20, DEADLINE);
    let held = cluster.status_of(&victim).map_or(0, |seen| seen.applied);
    assert_eq!(held, 0, "an emptied master must not be given state under its old id");
    assert_eq!(cluster.await_finding("MASTER_REFUSED", 5)["subjects"][0], victim);
    // It ends by itself, or waits for a person; either way it is stopped now.
    if cluster.ended(&victim) {
        let _ = cluster.wait_ended(&victim, DEADLINE);
    } else {
        cluster.kill(&victim);
    }

    let new = cluster.prepare_joining_master();
    cluster.start(&new);
    let number = new.trim_start_matches('m').to_owned();
    let replaces = victim.trim_start_matches('m').to_owned();
    let add = |apply: bool| {
        let node = cluster.node(&new);
        let tool = cluster
            .operator()
            .args(["admin", "raft", "add", &number, "--replaces", &replaces])
            .args([
                "--raft",
                node.raft_address.as_deref().unwrap(),
                "--client",
                &node.address,
            ]);
        if apply { tool.arg("--apply") } else { tool }
    };
    add(false).run().ok();
    assert_eq!(cluster.status().masters.len(), 3, "a plan changes nothing");
    add(true).run().ok();
    until("the new master votes and the old one is gone", DEADLINE, || {
        let masters = cluster.status_of(&cluster.leader()?)?.masters;
        let mut voters: Vec<_> = masters
            .iter()
            .filter(|m| m.voter)
            .map(|m| format!("m{}", m.id))
            .collect();
        voters.sort();
        (voters.len() == 3 && voters.contains(&new) && !voters.contains(&victim)).then_some(())
    });
    load.await_progress(20, DEADLINE);
    // The leader dies: the new master's vote is then needed for every write, and it may have to lead, which the
    // configuration of no chunkserver says.
    let leader = cluster.wait_leader();
    cluster.kill(&leader);
    load.await_progress(20, DEADLINE);
    cluster.start(&leader);
    cluster.make_leader(&new);
    load.await_progress(20, DEADLINE);
    until("all three masters of the new group follow", DEADLINE, || {
        let leader = cluster.status_of(&cluster.leader()?)?.leader;
        let follows = |name: &String| *name == victim || cluster.status_of(name).is_some_and(|s| s.leader == leader);
        cluster.masters().iter().all(follows).then_some(())
    });
    load.stop().assert_unnoticed(&cluster);
    cluster.assert_clean();
}

/// A master whose directory is put back from a replica taken while it ran, so that its start counter tells nothing: it has
/// forgotten what it acknowledged since, does not start, and says what to do. The cluster goes on.
#[test]
fn an_older_copy_of_a_running_master_is_refused() {
    let mut cluster = Cluster::plan().start();
    cluster.gabion().args(["mkdir", "/before"]).run().ok();
    let victim = cluster.follower();
    let dir = cluster.node(&victim).dir.clone();
    let copy = cluster.scratch("copy");
    cluster.pause(&victim);
    let copied = std::process::Command::new("cp").arg("-a").arg(&dir).arg(&copy).status();
    assert!(copied.unwrap().success());
    cluster.resume(&victim);
    for number in 0..20 {
        cluster
            .gabion()
            .args(["upload", "-", &format!("/since-{number}")])
            .run_with(b"since")
            .ok();
    }
    let wanted = cluster.status().applied;
    until("the victim has it all", DEADLINE, || {
        (cluster.status_of(&victim)?.applied >= wanted).then_some(())
    });
    let leader = cluster.wait_leader();
    assert_ne!(leader, victim);
    cluster.kill(&victim);
    std::fs::remove_dir_all(&dir).unwrap();
    std::fs::rename(&copy, &dir).unwrap();
    cluster.start(&victim);
    let (success, log) = cluster.wait_ended(&victim, DEADLINE);
    assert!(!success, "{victim} must not start from an older copy");
    for part in ["STALE_DIRECTORY", "is stale", "with a new id"] {
        assert!(log.contains(part), "{part:?} is not in {log}");
    }
    cluster.gabion().args(["mkdir", "/after"]).run().ok();
    assert_eq!(cluster.wait_leader(), leader, "nobody was disturbed");
    cluster.assert_all_run();
    assert_eq!(cluster.names("/").len(), 22);
}
