//! A chunkserver goes away as its operator wants it: drained, left alone for a while, removed. No replica that is needed goes,
//! whatever dies meanwhile, and who asks too early is told why.

#![allow(clippy::unwrap_used, reason = "the helpers of tests are tests too")]

use gabion_protocol::messages::master::ReplicaState;
use gabion_tests::cluster::{Cluster, in_state};
use gabion_tests::files::Files;
use gabion_tests::load::Load;
use gabion_tests::{DEADLINE, Detect, MIB, content, scaled, seconds, until};
use serde_json::Value;

fn server<'a>(cluster: &Cluster, args: impl IntoIterator<Item = &'a str>) -> gabion_tests::command::Tool {
    cluster.operator().args(["admin", "server"]).args(args)
}

/// What the masters say a server holds.
fn held(cluster: &Cluster, name: &str) -> Option<Value> {
    let outcome = server(cluster, ["show", name, "-o", "json"]).run();
    (outcome.code() == 0).then(|| outcome.json())
}

fn condition(cluster: &Cluster, name: &str) -> Option<String> {
    let outcome = server(cluster, ["list", "-o", "json"]).run();
    let listed = (outcome.code() == 0).then(|| outcome.json())?;
    let servers = listed["servers"].as_array()?;
    let found = servers.iter().find(|server| server["name"] == name)?;
    Some(found["condition"].as_str()?.to_owned())
}

/// A server is drained while clients write, read and remove, and the leader is killed in the middle of it: all its replicas
/// go elsewhere and nobody notices. Removing it is refused before, with the reason, and allowed after; then its directory
/// is refused, and an empty one joins under a new number. A drain that the leader keeps in its head, or a removal that
/// believes a replica under way, would break it.
#[test]
fn a_server_is_drained_under_load_though_the_leader_dies() {
    let plan = Cluster::plan()
        .chunkservers(5)
        .master_tables("[timing]\ntoken = \"5s\"");
    let mut cluster = plan.start();
    let upload = || Files::upload_in(&cluster, "4MiB", (80, 7 * MIB), 2000);
    let files = cluster.placing_on(&["c1", "c2", "c3"], upload);
    let chunks = files.chunks(&cluster);
    let drained = cluster.number_of("c2");
    // This file's replica can only move to c5, so the drain cannot end while c5 is down.
    cluster.placing_on(&["c1", "c2", "c3", "c4"], || {
        let upload = cluster.gabion().args(["upload", "--replicas", "4", "-", "/everywhere"]);
        upload.run_with(b"four replicas").ok();
    });

    let refused = server(&cluster, ["remove", "c2", "--apply"]).run();
    refused.fails(4, &["cannot remove", "c2", "in service", "drain"]);
    let planned = server(&cluster, ["drain", "c2"]).run().ok();
    assert!(planned.stderr.contains("--apply"), "{planned}");
    assert_eq!(
        condition(&cluster, "c2").unwrap(),
        "in-service",
        "that was only the plan"
    );

    cluster.stop("c5");
    let load = Load::start(&cluster, 3);
    load.await_progress(10, DEADLINE);
    server(&cluster, ["drain", "c2", "--apply"]).run().ok();
    let refused = server(&cluster, ["remove", "c2", "--apply"]).run();
    refused.fails(4, &["cannot remove", "c2", "would be under-replicated", "repair"]);
    until("replicas are on their way and some are left", DEADLINE, || {
        let left = held(&cluster, "c2")?["needed"].as_u64()?;
        (cluster.copying() > 0 && left > 0).then_some(())
    });
    let leader = cluster.wait_leader();
    cluster.kill(&leader);
    cluster.wait_leader_other_than(&leader);
    let left = until("the new leader tells", DEADLINE, || held(&cluster, "c2"));
    assert!(left["needed"].as_u64() > Some(0), "{left}");
    assert_eq!(left["condition"], "draining", "it is in the log");
    cluster.start("c5");
    until("nothing is left there", seconds(900), || {
        let held = held(&cluster, "c2")?;
        (held["copies"] == 0 && held["unsettled"] == 0).then_some(())
    });
    cluster.start(&leader);
    cluster.wait_ready();
    load.await_progress(10, DEADLINE);
    load.stop().assert_unnoticed(&cluster);
    cluster.await_whole(DEADLINE);
    for id in &chunks {
        let info = cluster.chunk_row(*id);
        let live = in_state(&info, ReplicaState::Live);
        assert!(live.len() >= 3 && !live.contains(&drained), "{info:?}");
    }
    files.assert_right(&cluster);
    cluster.assert_clean();

    server(&cluster, ["remove", "c2", "--apply"]).run().ok();
    until("its row is gone", DEADLINE, || {
        let servers = cluster.status().servers;
        servers.iter().all(|one| one.server != drained).then_some(())
    });
    cluster.stop("c2");
    cluster.start("c2");
    let (ended_well, said) = cluster.wait_ended("c2", DEADLINE);
    assert!(!ended_well, "a removed server came back: {said}");
    let said = &said[said
        .rfind("was removed")
        .unwrap_or_else(|| panic!("it says why: {said}"))..];
    assert!(said.contains("empty directories"), "and what to do: {said}");
    std::fs::remove_dir_all(&cluster.node("c2").dir).unwrap();
    cluster.start("c2");
    cluster.wait_ready();
    assert!(cluster.number_of("c2") > drained, "numbers are not used again");
    files.assert_right(&cluster);
    cluster.assert_clean();
}

fn disk<'a>(cluster: &Cluster, args: impl IntoIterator<Item = &'a str>) -> gabion_tests::command::Tool {
    cluster.operator().args(["admin", "disk"]).args(args)
}

/// What the leader was told of the victim's disks: the state and number of replicas of each directory.
fn disks_of(cluster: &Cluster, server: &str) -> Vec<(String, String, u64)> {
    let listed = disk(cluster, ["list", "--server", server, "-o", "json"]).run();
    if listed.code() != 0 {
        return Vec::new();
    }
    let disks = listed.json()["disks"].as_array().cloned().unwrap_or_default();
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let told = |disk: Value| {
        (
            text(&disk["directory"]),
            text(&disk["state"]),
            disk["copies"].as_u64().unwrap_or(0),
        )
    };
    disks.into_iter().map(told).collect()
}

/// One of two disks of a server is drained, and the leader is killed in the middle of it: its replicas go to other servers, the
/// other disk is left alone, and the word is on the disk, so neither a restart nor another leader forgets it. Too few servers
/// are a reason to refuse. A drain that lives in a leader's memory, or on all of a server, would break it.
#[test]
fn a_disk_is_drained_though_the_leader_and_its_server_are_restarted() {
    let second = tempfile::tempdir().unwrap();
    let plan = Cluster::plan().chunkservers(4).short_tokens();
    let mut cluster = plan.second_dir("c2", second.path()).start();
    let upload = || Files::upload_in(&cluster, "1MiB", (scaled(5, 240), 5 * MIB), scaled(30, 2000));
    let files = cluster.placing_on(&["c1", "c2", "c3"], upload);
    let chunks = files.chunks(&cluster);
    let number = cluster.number_of("c2");
    let drained = second.path().to_str().unwrap().to_owned();
    let of = |cluster: &Cluster, directory: &str| disks_of(cluster, "c2").into_iter().find(|disk| disk.0 == directory);
    let before = until("both disks are told of, with their replicas", DEADLINE, || {
        of(&cluster, &drained).filter(|disk| disk.2 > 5)
    });
    assert_eq!(before.1, "serving");

    disk(&cluster, ["drain", "c2", "/nowhere", "--apply"])
        .run()
        .fails(3, &["c2", "no disk", "/nowhere"]);
    let planned = disk(&cluster, ["drain", "c2", &drained]).run().ok();
    assert!(
        planned.stderr.contains("--apply") && planned.stderr.contains("replica"),
        "{planned}"
    );
    assert_eq!(of(&cluster, &drained).unwrap().1, "serving", "that was only the plan");
    cluster.begin_maintenance(&["c4"]);
    let refused = disk(&cluster, ["drain", "c2", &drained, "--apply"]).run();
    refused.fails(5, &["cannot drain", "2 available", "3 replicas", "add a chunkserver"]);
    cluster.end_maintenance(&["c4"]);

    disk(&cluster, ["drain", "c2", &drained, "--apply"]).run().ok();
    assert_eq!(
        of(&cluster, &drained).unwrap().1,
        "draining",
        "the tool waits for the server"
    );
    let leader = cluster.wait_leader();
    cluster.kill(&leader);
    cluster.wait_leader_other_than(&leader);
    cluster.kill("c2");
    cluster.start("c2");
    cluster.start(&leader);
    cluster.wait_ready();
    until("nothing is left on it", scaled(DEADLINE, seconds(900)), || {
        of(&cluster, &drained).filter(|disk| disk.1 == "draining" && disk.2 == 0)
    });
    cluster.await_whole(DEADLINE);
    files.assert_right(&cluster);
    let first = disks_of(&cluster, "c2")
        .into_iter()
        .find(|disk| disk.0 != drained)
        .unwrap();
    assert!(
        first.1 == "serving" && first.2 > 5,
        "the other disk serves on: {first:?}"
    );
    let kept = chunks
        .iter()
        .filter(|id| in_state(&cluster.chunk_row(**id), ReplicaState::Live).contains(&number));
    assert!(kept.count() > 5, "only that disk was emptied");
    // What comes to the server goes to the other disk.
    cluster.placing_on(&["c1", "c2", "c3"], || {
        let upload = cluster.gabion().args(["upload", "--chunk-size", "1MiB", "-", "/more"]);
        cluster.assert_stored(upload.run_with(&content::bytes(1, 12 * MIB)));
    });
    until("the new replicas are told of", DEADLINE, || {
        of(&cluster, &first.0).filter(|disk| disk.2 > first.2)
    });
    assert_eq!(of(&cluster, &drained).unwrap().2, 0, "a drained disk takes nothing");

    disk(&cluster, ["drain", "c2", &drained, "--cancel", "--apply"])
        .run()
        .ok();
    assert_eq!(of(&cluster, &drained).unwrap().1, "serving");
    assert!(!second.path().join("draining").exists());
    files.assert_right(&cluster);
    cluster.assert_clean();
}

/// A server in maintenance is away for longer than it takes to be lost: nothing is copied, and reads go on. When it is back
/// in time nothing was done; when its time is over and it is still away, its replicas are made anew like any other's.
#[test]
fn maintenance_holds_repair_back_and_ends() {
    let mut cluster = Cluster::plan()
        .chunkservers(4)
        .short_timeouts(Detect::Chunkservers)
        .short_tokens()
        .start();
    let files = cluster.placing_on(&["c1", "c2", "c3"], || Files::upload(&cluster, 2, 12));
    let chunks = files.chunks(&cluster);
    let numbers = |cluster: &Cluster| -> Vec<_> {
        let rows = chunks.iter().map(|id| cluster.chunk_row(*id).replicas);
        rows.collect()
    };
    let before = numbers(&cluster);
    // An accidental suspicion of the other two holders must not start a repair.
    cluster.begin_maintenance(&["c2", "c3"]);
    let refused = server(&cluster, ["maintenance", "c1", "--for", "10m", "--apply"]).run();
    assert!(refused.stderr.contains("only readable replica"), "{refused}");
    server(&cluster, ["maintenance", "c1", "--for", "10m", "--force", "--apply"])
        .run()
        .ok();
    assert_eq!(condition(&cluster, "c1").unwrap(), "maintenance");
    cluster.kill("c1");
    cluster.wait_lost("c1");
    // The leader plans repairs twice a second.
    gabion_tests::wait::watch(seconds(3), || {
        let copying = cluster.copying();
        (copying > 0).then(|| format!("{copying} replicas are made of a server in maintenance"))
    });
    assert_eq!(numbers(&cluster), before);
    files.assert_right(&cluster);
    cluster.start("c1");
    cluster.wait_ready();
    assert_eq!(numbers(&cluster), before, "back in time, nothing has changed");

    server(&cluster, ["maintenance", "c1", "--end", "--apply"]).run().ok();
    server(&cluster, ["maintenance", "c1", "--for", "6s", "--force", "--apply"])
        .run()
        .ok();
    cluster.kill("c1");
    until("its time is over", DEADLINE, || {
        (condition(&cluster, "c1")? == "in-service").then_some(())
    });
    let dead = cluster.number_of("c1");
    until("three replicas are elsewhere", DEADLINE, || {
        let whole = |info: gabion_protocol::messages::master::ChunkInfo| {
            let live = in_state(&info, ReplicaState::Live);
            live.iter().filter(|server| **server != dead).count() == 3
        };
        chunks.iter().all(|id| whole(cluster.chunk_row(*id))).then_some(())
    });
    files.assert_right(&cluster);
    cluster.end_maintenance(&["c2", "c3"]);
    cluster.settled();
    // Dead and replaced, it can be removed without a drain.
    server(&cluster, ["remove", "c1", "--apply"]).run().ok();
    until("its row is gone", DEADLINE, || {
        let servers = cluster.status().servers;
        servers.iter().all(|one| one.server != dead).then_some(())
    });
    cluster.assert_clean();
}

#[test]
fn maintenance_of_the_last_holder_needs_force_and_is_listed() {
    let cluster = Cluster::plan().masters(1).start();
    cluster.gabion().args(["upload", "-", "/file"]).run_with(b"x").ok();
    cluster.begin_maintenance(&["c2", "c3"]);
    let begin = || server(&cluster, ["maintenance", "c1", "--for", "10m", "--apply"]);
    let refused = begin().run();
    assert!(refused.stderr.contains("only readable replica"), "{refused}");
    assert_eq!(condition(&cluster, "c1").unwrap(), "in-service");
    begin().arg("--force").run().ok();
    assert_eq!(condition(&cluster, "c1").unwrap(), "maintenance");
}

/// The drain needs c4, which is stopped, so the waiting command is certain to see the leader die in the middle of it.
#[test]
fn waiting_for_a_drain_survives_the_leader_and_names_obstacles() {
    let mut cluster = Cluster::plan().chunkservers(4).short_tokens().start();
    cluster.placing_on(&["c1", "c2", "c3"], || {
        cluster.gabion().args(["upload", "-", "/four"]).run_with(b"four").ok();
    });
    let setrep = |cluster: &Cluster, replicas| drop(cluster.gabion().args(["setrep", replicas, "/four"]).run().ok());
    let refused = server(&cluster, ["drain", "c2", "--wait"]).run();
    refused.fails(4, &["c2 is not being drained", "--apply"]);

    // This drain cannot end, so the command fails when its time is up.
    setrep(&cluster, "4");
    let start = server(&cluster, ["drain", "c2", "--force", "--apply", "--wait", "5s"]);
    start.run().fails(5, &["cannot finish"]);
    let blocked = server(&cluster, ["drain", "c2", "--wait"]).env("GABION_WAIT", "3s");
    let words = ["cannot finish", "need 4 replicas", "3 other chunkservers"];
    blocked.run().fails(5, &words);
    server(&cluster, ["drain", "c2", "--cancel", "--apply"]).run().ok();

    setrep(&cluster, "3");
    cluster.placing_on(&["c1", "c2", "c3"], || {
        cluster.gabion().args(["upload", "-", "/last"]).run_with(b"last").ok();
    });
    cluster.stop("c4");
    let waiting = server(&cluster, ["drain", "c2", "--force", "--apply", "--wait"]);
    let mut waiting = waiting.env("GABION_WAIT", "2m").start();
    until("the drain has started", DEADLINE, || {
        (condition(&cluster, "c2")? == "draining").then_some(())
    });
    let leader = cluster.wait_leader();
    cluster.kill(&leader);
    cluster.wait_leader_other_than(&leader);
    assert!(waiting.is_running());
    cluster.start("c4");
    let said = waiting.wait().ok().stderr;
    assert!(
        said.contains("still to copy") && said.contains("c2 is drained"),
        "{said}"
    );
    let left = until("the leader tells", DEADLINE, || held(&cluster, "c2"));
    assert!(left["copies"] == 0 && left["unsettled"] == 0, "{left}");
}
