//! The cluster replaces lost and damaged replicas, and the operator's commands show that. The simulation covers failures during a repair.

#![allow(clippy::unwrap_used, reason = "the helpers of tests are tests too")]

use gabion_protocol::ChunkId;
use gabion_protocol::messages::master::{ChunkProblem, ReplicaState};
use gabion_tests::cluster::{Cluster, in_state};
use gabion_tests::files::Files;
use gabion_tests::{DEADLINE, Detect, MIB, content, damage, scaled, until};

use crate::common::with_all_chunkservers_lost;

#[test]
fn missing_chunks_are_listed_with_all_their_files() {
    let mut cluster = Cluster::plan().masters(1).chunkservers(1).start();
    let upload = cluster.gabion().args(["upload", "--replicas", "1", "-", "/f"]);
    upload.run_with(b"lost").ok();
    for line in ["cp /f /copy", "snapshot create /@s", "rm /f"] {
        cluster.gabion().args(line.split(' ')).run().ok();
    }
    with_all_chunkservers_lost(&mut cluster, |cluster| {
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
    });
}

/// One of four servers dies with all it holds: every chunk has three replicas again, each read and compared, and when the
/// server comes back what is too much goes, and never more.
#[test]
fn a_lost_server_is_replaced_and_its_return_leaves_nothing_over() {
    let mut cluster = Cluster::plan()
        .masters(1)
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

/// A bit flips on one replica. Who reads the replica finds it, its server sets it aside, and a good replica takes its place: on
/// another server if there is one, else in the same place.
#[test]
fn a_damaged_copy_is_replaced_by_a_good_one() {
    for servers in [3, 4] {
        let cluster = Cluster::plan().masters(1).chunkservers(servers).start();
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

/// An operator looks at a chunk, one replica of which has a flipped bit that nobody has met yet, and has it repaired: the plan
/// changes nothing; with `--apply` the replicas are read again, the bad one is found and replaced, and the answer says so.
#[test]
fn an_operator_has_a_chunk_repaired() {
    let mut cluster = Cluster::plan().masters(1).chunkservers(4).start();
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
