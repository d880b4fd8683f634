//! Lost replicas are made anew by the cluster itself, those in most need first, and nothing is lost or left over on the
//! way.

#![allow(clippy::unwrap_used, reason = "the helpers of tests are tests too")]

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use gabion_protocol::messages::master::{ChunkProblem, ReplicaState};
use gabion_protocol::{ChunkId, ServerId};
use gabion_tests::cluster::{Cluster, Valves, in_state};
use gabion_tests::files::Files;
use gabion_tests::wait::try_until;
use gabion_tests::{DEADLINE, Detect, KIB, MIB, content, damage, scaled, seconds, until};

#[test]
fn missing_chunks_are_listed_with_all_their_files() {
    let plan = Cluster::plan().masters(1).chunkservers(1);
    let mut cluster = plan.short_timeouts(Detect::Chunkservers).start();
    let upload = cluster.gabion().args(["upload", "--replicas", "1", "-", "/f"]);
    upload.run_with(b"lost").ok();
    for line in ["cp /f /copy", "snapshot create /@s", "rm /f"] {
        cluster.gabion().args(line.split(' ')).run().ok();
    }
    cluster.kill("c1");
    cluster.wait_lost("c1");
    let list = |tool: gabion_tests::command::Tool, options: &str| {
        let line = format!("admin chunk list --state missing {options}");
        tool.args(line.split(' ')).run().ok()
    };
    let table = list(cluster.operator(), "-o table").text();
    assert!(
        table.contains("CHUNK") && table.ends_with("/f  (4 B missing, in the trash)\n"),
        "{table}"
    );
    let json = list(cluster.operator(), "-o json").json();
    let files = json["files"].as_array().unwrap();
    let paths: Vec<_> = files.iter().map(|file| file["path"].as_str().unwrap()).collect();
    assert_eq!(paths, ["/.snapshot/s/copy", "/.snapshot/s/f", "/copy", "/f"]);
    assert_eq!(
        list(cluster.operator(), "-o jsonl").json()["id"],
        json["chunks"][0]["id"]
    );
    assert_eq!(list(cluster.operator(), "--files -o jsonl").text().lines().count(), 4);
    // A client key can list the chunks, but must not see the paths of others.
    let without_files = list(cluster.gabion(), "-o json").json();
    assert!(without_files["chunks"] == json["chunks"] && without_files["files"].is_null());
}

/// One of four servers dies with all it holds: every chunk has three replicas again, each read and compared, and when the
/// server comes back what is too much goes, and never more.
#[test]
fn a_lost_server_is_replaced_and_its_return_leaves_nothing_over() {
    let mut cluster = Cluster::plan()
        .chunkservers(4)
        .short_timeouts(Detect::Chunkservers)
        .short_tokens()
        .start();
    let files = Files::upload(&cluster, scaled(4, 60), scaled(24, 2000));
    let chunks = files.chunks(&cluster);
    let victim = cluster.fullest(&chunks);
    let dead = cluster.number_of(&victim);
    cluster.kill(&victim);
    cluster.wait_lost(&victim);
    let listed = cluster
        .operator()
        .args(["admin", "chunk", "list", "--state", "under", "-o", "jsonl"])
        .run()
        .ok();
    if let Some(line) = listed.text().lines().next() {
        let chunk: serde_json::Value = serde_json::from_str(line).unwrap();
        assert!(chunk["id"].is_string() && chunk["wanted"] == 3, "{line}");
    }
    cluster.settled();
    for id in &chunks {
        let info = cluster.chunk_row(*id);
        let live = in_state(&info, ReplicaState::Live);
        assert_eq!(live.iter().filter(|server| **server != dead).count(), 3, "{info:?}");
    }
    files.assert_right(&cluster);
    // An accidental suspicion shows in the status for a moment.
    until("the status shows nothing to repair", DEADLINE, || {
        let status = cluster.operator().args(["admin", "status", "-o", "json"]);
        let status = status.run().ok().json();
        (status["under_replicated"] == 0 && status["copies_in_progress"] == 0).then_some(())
    });

    cluster.start(&victim);
    cluster.wait_ready();
    let some: Vec<ChunkId> = chunks.iter().copied().take(8).collect();
    until("what is too much is dropped", DEADLINE, || {
        for id in &some {
            let live = in_state(&cluster.chunk_row(*id), ReplicaState::Live).len();
            assert!(live >= 3, "chunk {id} has {live} replicas left");
        }
        chunks
            .iter()
            .all(|id| cluster.chunk_row(*id).replicas.len() == 3)
            .then_some(())
    });
    cluster.assert_clean();
    until("the disks are as the rows", DEADLINE, || {
        (cluster.chunks_held() == 3 * chunks.len() as u64).then_some(())
    });
}

/// Kills the chunkserver with the most replicas of `large`, and waits until a valve holds up the repair of one of these chunks.
/// Returns the target of that copy, and a source that has sent a part of its data.
fn interrupt_a_copy(cluster: &mut Cluster, valves: &Valves, large: &BTreeSet<ChunkId>) -> (String, String) {
    // All valves together let less than one large chunk pass.
    valves.close_after(256 * KIB);
    let victim = cluster.fullest(large);
    cluster.kill(&victim);
    until("a copy is held in its middle", DEADLINE, || {
        let closed = valves.closed();
        large.iter().find_map(|chunk| {
            let target = in_state(&cluster.chunk_row(*chunk), ReplicaState::Copying).pop()?;
            let mut sources = cluster.holders(*chunk).into_iter();
            let source = sources.find(|name| *name != victim && closed.contains(name))?;
            Some((cluster.name_of(target), source))
        })
    })
}

/// While replicas are being made, first their target is killed, then their source, then the leader that ordered them:
/// whoever is left goes on, and all ends with three good replicas.
#[test]
fn source_target_and_leader_may_die_in_the_middle() {
    let mut cluster = Cluster::plan()
        .chunkservers(6)
        .short_timeouts(Detect::Chunkservers)
        .prepare();
    let valves = cluster.start_with_valves();
    let files = Files::upload_in(&cluster, "4MiB", (scaled(3, 60), 7 * MIB), 10);
    let chunks = files.chunks(&cluster);
    let is_large = |chunk: &ChunkId| cluster.chunk_row(*chunk).length >= 2 * MIB;
    let large = chunks.iter().copied().filter(is_large).collect();
    let (target, _) = interrupt_a_copy(&mut cluster, &valves, &large);
    cluster.kill(&target);
    valves.open();
    eprintln!("killed a target, {target}");
    cluster.settled();
    cluster.start_all();
    cluster.wait_ready();
    cluster.await_exact(&chunks, 3);
    files.assert_right(&cluster);

    // A source, and with it the leader.
    let (_, source) = interrupt_a_copy(&mut cluster, &valves, &large);
    let leader = cluster.wait_leader();
    cluster.kill(&source);
    cluster.kill(&leader);
    valves.open();
    eprintln!("killed a source, {source}, and the leader, {leader}");
    cluster.wait_leader_other_than(&leader);
    cluster.settled();
    files.assert_right(&cluster);
    cluster.start_all();
    cluster.wait_ready();
    cluster.await_exact(&chunks, 3);
    cluster.assert_clean();
}

/// Two of five servers die at once. Nothing is lost, and chunks that are down to one replica are repaired before the servers
/// count as lost, while all other chunks wait.
#[test]
fn last_replicas_are_repaired_first() {
    last_replicas(false);
}

/// The same holds if the leader dies together with the two servers.
#[test]
fn last_replicas_are_repaired_first_under_another_leader() {
    last_replicas(true);
}

/// Uploads a large and a small file to exactly these servers.
fn upload_on(cluster: &Cluster, servers: &[&str], directory: &str) -> Files {
    let upload = |len: u64| {
        let (path, bytes) = (format!("{directory}/{len}"), content::bytes(len, len));
        let tool = cluster
            .gabion()
            .args(["upload", "--parents", "--chunk-size", "1MiB", "-", &path]);
        cluster.assert_stored(tool.run_with(&bytes));
        (path, bytes)
    };
    Files(cluster.placing_on(servers, || [4 * MIB, 3 * KIB].map(upload).into()))
}

fn last_replicas(with_leader: bool) {
    let plan = Cluster::plan().chunkservers(5).short_timeouts(Detect::Chunkservers);
    let mut cluster = plan.master_tables("[timing]\nlost = \"10m\"").start();
    let last_files = upload_on(&cluster, &["c1", "c2", "c3"], "/last");
    let other_files = upload_on(&cluster, &["c1", "c3", "c4"], "/others");
    let (last, others) = (last_files.chunks(&cluster), other_files.chunks(&cluster));
    let rows = |cluster: &Cluster| -> Vec<_> { others.iter().map(|id| cluster.chunk_row(*id).replicas).collect() };
    let (before, target) = (rows(&cluster), cluster.number_of("c5"));
    // An accidental suspicion of these two must not make the other chunks urgent.
    cluster.begin_maintenance(&["c3", "c4"]);
    cluster.kill("c1");
    cluster.kill("c2");
    if with_leader {
        let leader = cluster.wait_leader();
        cluster.kill(&leader);
    }
    let is_copied = |id: &ChunkId| in_state(&cluster.chunk_row(*id), ReplicaState::Live).contains(&target);
    until("no chunk is down to one replica", DEADLINE, || {
        last.iter().all(is_copied).then_some(())
    });
    assert_eq!(
        rows(&cluster),
        before,
        "other chunks were copied before their server was lost"
    );
    until("no chunk is missing", DEADLINE, || {
        cluster.troubled(ChunkProblem::Missing).is_empty().then_some(())
    });
    last_files.assert_right(&cluster);
    other_files.assert_right(&cluster);
}

/// A server dies, and leaders follow each other faster than a silent server counts as lost. Each learns of the others how
/// long that one has been silent, so that it is lost when its time has come, and repair begins.
#[test]
fn leaders_that_follow_each_other_fast_hold_no_repair_back() {
    const LOST: Duration = seconds(8);
    const REIGN: Duration = seconds(4);
    let plan = Cluster::plan().chunkservers(4).short_timeouts(Detect::Leader);
    let mut cluster = plan.master_tables("[timing]\nsuspect = \"2s\"\nlost = \"8s\"").start();
    let files = upload_on(&cluster, &["c1", "c2", "c3"], "/d");
    let chunks = files.chunks(&cluster);
    // An accidental suspicion of these two must not start the repair.
    cluster.begin_maintenance(&["c2", "c3"]);
    let silent_since = Instant::now();
    for master in cluster.masters() {
        until(&format!("{master} receives another heartbeat of c1"), DEADLINE, || {
            let elapsed = silent_since.elapsed();
            let server = cluster
                .status_of(&master)?
                .servers
                .into_iter()
                .find(|server| server.name == "c1")?;
            (Duration::from_millis(server.beat_age_ms?) < elapsed).then_some(())
        });
    }
    cluster.kill("c1");
    until("repair begins", DEADLINE, || {
        let leader = cluster.wait_leader();
        cluster.kill(&leader);
        let reign = Instant::now();
        cluster.wait_leader_other_than(&leader);
        // Not before: it might be elected again.
        cluster.start(&leader);
        try_until(REIGN.saturating_sub(reign.elapsed()), || {
            chunks
                .iter()
                .any(|id| cluster.chunk_row(*id).replicas.len() > 3)
                .then_some(())
        })
    });
    assert!(
        silent_since.elapsed() > LOST - seconds(1),
        "the server was not lost yet"
    );
    cluster.end_maintenance(&["c2", "c3"]);
    cluster.await_whole(DEADLINE);
    files.assert_right(&cluster);
    cluster.start("c1");
    cluster.wait_ready();
    cluster.await_exact(&chunks, 3);
    cluster.assert_clean();
}

/// What was written while the third server was away is topped up when it is back.
#[test]
fn what_was_written_short_is_topped_up() {
    let mut cluster = Cluster::plan().short_timeouts(Detect::Chunkservers).start();
    cluster.kill("c3");
    cluster.wait_server("c3", false);
    for (path, len) in [("/small", 500), ("/large", 5 * MIB)] {
        let tool = cluster.gabion().args(["upload", "--chunk-size", "2MiB", "-", path]);
        tool.run_with(&content::bytes(len, len)).fails(8, &["2 of 3 replicas"]);
        assert!(cluster.stat(path).unwrap().degraded);
    }
    cluster.start("c3");
    until("the files are whole", DEADLINE, || {
        let whole = |path: &str| !cluster.stat(path).unwrap().degraded;
        (whole("/small") && whole("/large")).then_some(())
    });
    cluster.assert_clean();
}

/// A bit flips on one replica. Who reads the replica finds it, its server sets it aside, and a good replica takes its place: on
/// another server if there is one, else in the same place.
#[test]
fn a_damaged_copy_is_replaced_by_a_good_one() {
    for servers in [3, 4] {
        let cluster = Cluster::plan().chunkservers(servers).start();
        let bytes = content::bytes(7, 3 * MIB);
        let upload = cluster.gabion().args(["upload", "--chunk-size", "4MiB", "-", "/f"]);
        cluster.assert_stored(upload.run_with(&bytes));
        let extent = cluster.locate("/f").extents.remove(0);
        let victim = extent.replicas[0].server;
        let name = cluster.name_of(victim);
        let path = cluster.chunk_file(&name, extent.chunk).unwrap();
        damage::flip_bit(&path, 1_000_000);
        let found = cluster.verify().args(["replicas", "/f"]).run();
        let chunk = extent.chunk.to_string();
        assert!(
            found.code() == 7 && found.text().contains(&chunk),
            "it names {chunk}: {found}"
        );
        until("a good replica takes its place", DEADLINE, || {
            let info = cluster.chunk_row(extent.chunk);
            let healed = info.replicas.len() == 3
                && in_state(&info, ReplicaState::Live).len() == 3
                && info
                    .replicas
                    .iter()
                    .all(|(_, number, _)| *number != extent.replicas[0].token.grant.replica);
            (healed && cluster.troubled(ChunkProblem::Damaged).is_empty()).then_some(())
        });
        cluster.assert_clean();
        assert!(cluster.gabion().args(["cat", "/f"]).run().ok().stdout == bytes);
    }
}

/// A source's bytes are wrong: the replica comes from the next one, and the wrong one is found out and replaced, too.
#[test]
fn a_wrong_source_is_noticed_and_passed_over() {
    let mut cluster = Cluster::plan()
        .chunkservers(4)
        .short_timeouts(Detect::Chunkservers)
        .start();
    let bytes = content::bytes(9, 3 * MIB);
    let upload = cluster.gabion().args(["upload", "--chunk-size", "4MiB", "-", "/f"]);
    cluster.assert_stored(upload.run_with(&bytes));
    let extent = cluster.locate("/f").extents.remove(0);
    let holders: Vec<String> = extent
        .replicas
        .iter()
        .map(|copy| cluster.name_of(copy.server))
        .collect();
    // One of the two sources that will be left is bad, and read from or not; with a good one there is always a way.
    damage::flip_bit(&cluster.chunk_file(&holders[0], extent.chunk).unwrap(), 2_000_000);
    cluster.kill(&holders[2]);
    until("another good replica is made", DEADLINE, || {
        let info = cluster.chunk_row(extent.chunk);
        let fresh = in_state(&info, ReplicaState::Live);
        let known: Vec<ServerId> = extent.replicas.iter().map(|copy| copy.server).collect();
        fresh.iter().any(|server| !known.contains(server)).then_some(())
    });
    cluster.start(&holders[2]);
    cluster.wait_ready();
    // Whether the replica met the bad source is chance; a reader of all replicas meets it.
    let _ = cluster.verify().args(["replicas", "/f"]).run();
    until("three good replicas are left", DEADLINE, || {
        let info = cluster.chunk_row(extent.chunk);
        let gone = info
            .replicas
            .iter()
            .all(|(_, number, _)| *number != extent.replicas[0].token.grant.replica);
        (gone && info.replicas.len() == 3 && in_state(&info, ReplicaState::Live).len() == 3).then_some(())
    });
    cluster.assert_clean();
    assert!(cluster.gabion().args(["cat", "/f"]).run().ok().stdout == bytes);
}

/// An operator looks at a chunk, one replica of which has a flipped bit that nobody has met yet, and has it repaired: the plan
/// changes nothing; with `--apply` the replicas are read again, the bad one is found and replaced, and the answer says so.
#[test]
fn an_operator_has_a_chunk_repaired() {
    let mut cluster = Cluster::plan().chunkservers(4).start();
    let bytes = content::bytes(11, 3 * MIB);
    let tool = cluster
        .gabion()
        .args(["upload", "--parents", "--chunk-size", "4MiB", "-", "/a/f"]);
    cluster.assert_stored(tool.run_with(&bytes));
    let extent = cluster.locate("/a/f").extents.remove(0);
    let id = extent.chunk.to_string();
    let chunk = |args: &[&str]| cluster.operator().args(["admin", "chunk"]).args(args).run();
    let shown = chunk(&["show", &id, "-o", "json"]).ok().json();
    assert_eq!(
        (&shown["phase"], &shown["present"], &shown["owner_path"]),
        (&"sealed".into(), &3.into(), &"/a/f".into()),
        "{shown}"
    );
    let bad = extent.replicas[1].token.grant.replica;
    let name = cluster.name_of(extent.replicas[1].server);
    damage::flip_bit(&cluster.chunk_file(&name, extent.chunk).unwrap(), 1_234_567);
    let planned = chunk(&["repair", &id]).ok();
    assert!(
        planned.stderr.contains("--apply") && planned.stderr.contains(&name),
        "{planned}"
    );
    assert_eq!(cluster.fresh_status().damaged, 0, "that was only the plan");
    let repaired = chunk(&["repair", &id, "--apply", "-o", "json"]).ok();
    assert_eq!(repaired.json()["present"], 3, "{repaired}");
    cluster.await_exact(&[extent.chunk].into(), 3);
    let rows = cluster.chunk_row(extent.chunk).replicas;
    assert!(
        rows.iter().all(|(_, number, _)| *number != bad),
        "the bad replica is there: {rows:?}"
    );
    assert_eq!(cluster.settled().damaged, 0);
    chunk(&["show", "0-1-999999"]).fails(3, &["0-1-999999"]);
    let client = cluster
        .gabion()
        .args(["admin", "chunk", "repair", &id, "--apply"])
        .run();
    assert_eq!(client.code(), 6, "a client's key does not do: {client}");
    cluster.assert_clean();
    assert!(cluster.gabion().args(["cat", "/a/f"]).run().ok().stdout == bytes);
    cluster.assert_all_run();
}
