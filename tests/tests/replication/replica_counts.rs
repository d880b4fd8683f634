//! How many copies a file has: from one to as many as there may be, raised and lowered while the file is used, whoever
//! leads, and each copy where the masters say.

use gabion_protocol::ChunkId;
use gabion_protocol::messages::master::ReplicaState;
use gabion_tests::cluster::{Cluster, in_state};
use gabion_tests::{DEADLINE, MIB, content, damage, until};

use crate::common::SHORT_TOKENS;

/// Surplus replicas are removed after this time.
const SURPLUS: &str = "[repair]\nurgent = \"500ms\"\n";
/// Servers, and most copies a file can want.
const SERVERS: u8 = 10;

/// Files of one small chunk and of several, and what they hold.
fn upload(cluster: &Cluster, replicas: u8) -> Vec<(String, Vec<u8>)> {
    let files = [("small", 5_000), ("large", 3 * MIB + 7)];
    let files = files.map(|(name, len)| (format!("/d/{name}"), content::bytes(len, len)));
    for (path, bytes) in &files {
        let tool = cluster.gabion().args(["upload", "--parents", "--chunk-size", "1MiB"]);
        let tool = tool.args(["--replicas", &replicas.to_string(), "-", path]);
        tool.run_with(bytes).ok();
    }
    files.into()
}

fn live(cluster: &Cluster, chunk: ChunkId) -> usize {
    in_state(&cluster.chunk_row(chunk), ReplicaState::Live).len()
}

/// Waits until each chunk has exactly so many copies in the masters' eyes, and the servers hold no more and no fewer.
fn await_replicas(cluster: &Cluster, files: &[(String, Vec<u8>)], wanted: u8) {
    let chunks = cluster.chunks_of(files.iter().map(|(path, _)| path));
    assert!(chunks.len() > files.len(), "one of them has several chunks");
    until(&format!("{wanted} replicas of each chunk"), DEADLINE, || {
        let all = chunks.iter().all(|chunk| live(cluster, *chunk) == usize::from(wanted));
        all.then_some(())
    });
    until("the servers hold what is wanted", DEADLINE, || {
        (cluster.chunks_held() == chunks.len() as u64 * u64::from(wanted)).then_some(())
    });
    for (path, bytes) in files {
        assert_eq!(cluster.stat(path).map(|entry| entry.replicas), Some(wanted), "{path}");
        let got = cluster.gabion().args(["cat", path]).run().ok();
        assert!(got.stdout == *bytes, "{path} with {wanted} replicas");
    }
}

/// A tree has ten copies of all, then two, then five while the leader dies, then one, and each time exactly those, on as
/// many servers. Nothing is lost on the way.
#[test]
fn copies_are_made_and_dropped_as_files_want_them() {
    let mut cluster = Cluster::plan()
        .chunkservers(u64::from(SERVERS))
        .master_tables(SHORT_TOKENS)
        .master_tables(SURPLUS)
        .start();
    let files = upload(&cluster, SERVERS);
    await_replicas(&cluster, &files, SERVERS);
    cluster.assert_clean();

    cluster.gabion().args(["setrep", "2", "-R", "/d"]).run().ok();
    await_replicas(&cluster, &files, 2);

    cluster.gabion().args(["setrep", "5", "-R", "/d"]).run().ok();
    let leader = cluster.wait_leader();
    cluster.kill(&leader);
    await_replicas(&cluster, &files, 5);
    cluster.start(&leader);
    cluster.wait_ready();

    cluster.gabion().args(["setrep", "1", "-R", "/d"]).run().ok();
    await_replicas(&cluster, &files, 1);
    cluster.assert_clean();
}

/// No scrub has seen the damage. Each server has the only intact replica of one file, so any fixed choice would lose a file.
#[test]
fn the_only_intact_replica_is_never_the_surplus_one() {
    let cluster = Cluster::plan().masters(1).master_tables(SURPLUS).start();
    let servers = ["c1", "c2", "c3"];
    let files = Vec::from_iter((0..3).map(|seed| (format!("/d/{seed}"), content::bytes(seed, 2 * MIB + seed))));
    for ((path, bytes), intact) in files.iter().zip(servers) {
        let tool = cluster.gabion().args(["upload", "--parents", "-", path]);
        tool.run_with(bytes).ok();
        let chunk = cluster.locate(path).extents[0].chunk;
        for server in servers.into_iter().filter(|server| *server != intact) {
            let found = damage::files(&cluster.node(server).dir, |file| file.ends_with(chunk.to_string()));
            damage::flip_bit(&found[0].0, 1000);
        }
    }
    cluster.gabion().args(["setrep", "1", "-R", "/d"]).run().ok();
    for (path, bytes) in &files {
        let chunk = cluster.locate(path).extents[0].chunk;
        until("one replica is left", DEADLINE, || {
            (live(&cluster, chunk) == 1).then_some(())
        });
        assert!(
            cluster.gabion().args(["cat", path]).run().ok().stdout == *bytes,
            "{path}"
        );
    }
}

/// Three chunkservers leave no place for a new copy, so the drain can finish only because fewer replicas are wanted.
#[test]
fn a_drain_without_a_new_copy_keeps_the_only_intact_replica() {
    let cluster = Cluster::plan().masters(1).master_tables(SURPLUS).start();
    let bytes = content::bytes(1, 2 * MIB);
    cluster.gabion().args(["upload", "-", "/f"]).run_with(&bytes).ok();
    let chunk = cluster.locate("/f").extents[0].chunk;
    for server in ["c2", "c3"] {
        let found = damage::files(&cluster.node(server).dir, |file| file.ends_with(chunk.to_string()));
        damage::flip_bit(&found[0].0, 1000);
    }
    let drain = ["admin", "server", "drain", "c1", "--force", "--apply"];
    cluster.operator().args(drain).run().ok();
    cluster.gabion().args(["setrep", "2", "/f"]).run().ok();
    until("c1 has given its replica up", DEADLINE, || {
        let left = damage::files(&cluster.node("c1").dir, |file| file.ends_with(chunk.to_string()));
        left.is_empty().then_some(())
    });
    assert!(cluster.gabion().args(["cat", "/f"]).run().ok().stdout == bytes);
}

#[test]
fn setrep_waits_for_the_new_replicas() {
    let cluster = Cluster::borrowed();
    let files = upload(&cluster, 1);
    cluster.gabion().args(["setrep", "2", "-R", "-w", "/d"]).run().ok();
    for chunk in cluster.chunks_of(files.iter().map(|(path, _)| path)) {
        assert_eq!(live(&cluster, chunk), 2, "-w came back before");
    }
    // A copy shares the chunks of its original, and waits for those.
    cluster.gabion().args(["cp", "/d/large", "/copy"]).run().ok();
    let set = cluster.gabion().args(["setrep", "3", "-w", "/copy"]);
    set.run().ok();
    for chunk in cluster.chunks_of([&"/copy".to_owned()]) {
        assert_eq!(live(&cluster, chunk), 3, "-w came back before");
    }
    let more = cluster.gabion().args(["setrep", "11", "/d/small"]).run();
    assert_eq!(more.code(), 2, "{more}");
    cluster.assert_clean();
}
