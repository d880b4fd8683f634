//! Every replica of a chunk is damaged, each in other blocks: the chunk stays readable, and repair makes it whole.

#![allow(clippy::unwrap_used, reason = "the helpers of tests are tests too")]

use std::os::unix::fs::FileExt as _;

use gabion_protocol::limits::BLOCK_BYTES;
use gabion_tests::cluster::Cluster;
use gabion_tests::files::assert_right;
use gabion_tests::{DEADLINE, MIB, content, damage, until};

const BLOCK: u64 = BLOCK_BYTES as u64;
const HOLDERS: [&str; 3] = ["c1", "c2", "c3"];

type File = (String, Vec<u8>);

fn upload(cluster: &Cluster, path: &str, length: u64) -> File {
    let bytes = content::bytes(length, length);
    cluster.assert_stored(cluster.gabion().args(["upload", "-", path]).run_with(&bytes));
    (path.to_owned(), bytes)
}

/// Damages a file of one large chunk so that most of its blocks are intact in only one replica, which is another one for each block.
/// The first replica also loses its end.
fn damage_large(cluster: &Cluster, (path, bytes): &File) {
    let (chunk, blocks) = (
        cluster.locate(path).extents[0].chunk,
        (bytes.len() as u64).div_ceil(BLOCK),
    );
    for (turn, server) in (0..).zip(HOLDERS) {
        let file = cluster.chunk_file(server, chunk).unwrap();
        for block in (0..blocks - 2).filter(|block| block % 3 != turn) {
            damage::flip_bit(&file, block * BLOCK + 7);
        }
        if turn == 0 {
            let file = std::fs::File::options().write(true).open(file).unwrap();
            file.set_len((blocks - 2) * BLOCK + 1).unwrap();
        }
    }
}

/// Damages the first of the two blocks of a small chunk on two servers, and the second block on the third.
fn damage_small(cluster: &Cluster, (_, bytes): &File) {
    for (server, offset) in HOLDERS.into_iter().zip([100, 200, BLOCK_BYTES + 100]) {
        damage::flip_logged_bit(&cluster.node(server).dir, bytes, offset as u64);
    }
}

/// Has every replica re-read until none is damaged.
fn await_intact(cluster: &Cluster) {
    until("every replica is intact", DEADLINE, || {
        (cluster.verify().arg("replicas").run().code() == 0).then_some(())
    });
    cluster.await_no_finding("REPLICAS_DAMAGED");
}

#[test]
fn quarantined_replicas_serve_their_intact_blocks_to_readers_and_to_repair() {
    let cluster = Cluster::plan().masters(1).chunkservers(5).start();
    let drain = |option| {
        for server in HOLDERS {
            let command = ["admin", "server", "drain", server, option, "--apply"];
            cluster.operator().args(command).run().ok();
        }
    };
    cluster.begin_maintenance(&["c4", "c5"]);
    let files = [
        upload(&cluster, "/large", MIB + 5 * BLOCK + 77),
        upload(&cluster, "/small", 100_000),
    ];
    // Nothing is repaired in place on a draining server, so repair waits for the servers that could take a new replica.
    drain("--force");
    damage_large(&cluster, &files[0]);
    damage_small(&cluster, &files[1]);
    assert_right(&cluster, &files);
    assert_eq!(cluster.verify().arg("replicas").run().code(), 7);
    until("all six replicas are quarantined", DEADLINE, || {
        (cluster.await_finding("REPLICAS_DAMAGED", 7)["count"] == 6).then_some(())
    });
    assert_right(&cluster, &files);
    cluster.end_maintenance(&["c4", "c5"]);
    drain("--cancel");
    await_intact(&cluster);
    assert_right(&cluster, &files);
}

#[test]
fn without_a_spare_server_the_replicas_are_repaired_in_place() {
    let mut cluster = Cluster::plan().masters(1).start();
    let files = [
        upload(&cluster, "/large", MIB + 5 * BLOCK + 77),
        upload(&cluster, "/small", 100_000),
    ];
    damage_large(&cluster, &files[0]);
    damage_small(&cluster, &files[1]);
    await_intact(&cluster);
    HOLDERS.iter().for_each(|server| cluster.kill(server));
    for server in HOLDERS {
        cluster
            .verify()
            .arg("offline")
            .arg(&cluster.node(server).dir)
            .run()
            .ok();
    }
    cluster.start_all();
    cluster.wait_ready();
    assert_right(&cluster, &files);
}

#[test]
fn replicas_are_repaired_in_place_while_the_spare_server_is_in_maintenance() {
    let cluster = Cluster::plan().masters(1).chunkservers(4).start();
    cluster.begin_maintenance(&["c4"]);
    let files = [upload(&cluster, "/large", MIB + 5 * BLOCK + 77)];
    damage_large(&cluster, &files[0]);
    await_intact(&cluster);
    assert_right(&cluster, &files);
    // A single damaged replica does not wait either. The report of one may arrive after the others have been repaired.
    let chunk = cluster.locate("/large").extents[0].chunk;
    damage::flip_bit(&cluster.chunk_file("c1", chunk).unwrap(), 7);
    await_intact(&cluster);
    assert_right(&cluster, &files);
}

/// The first block of each chunk is intact only on c1, and the leader learns of the damage on c1 first. There are more chunks than it
/// has re-read at one time.
#[test]
fn no_damaged_replica_is_dropped_while_it_has_the_last_copy_of_a_block() {
    const CHUNKS: u64 = 300;
    // Each block has a marker twice in a row, so that a search in steps of this length finds it.
    const STEP: usize = 2048;
    let (first, second) = ([b'1'; STEP], [b'2'; STEP]);
    let cluster = Cluster::plan().masters(1).start();
    let (tree, mut files) = (tempfile::tempdir().unwrap(), Vec::new());
    for number in 0..CHUNKS {
        let filler = content::bytes(number, BLOCK);
        let bytes = [&first[..], &first[..], &filler[..], &second[..], &second[..]].concat();
        std::fs::write(tree.path().join(number.to_string()), &bytes).unwrap();
        files.push((format!("/tree/{number}"), bytes));
    }
    cluster.assert_stored(
        cluster
            .gabion()
            .args(["upload", "-r"])
            .arg(tree.path())
            .arg("/tree")
            .run(),
    );
    for (server, marker) in HOLDERS.into_iter().zip([second, first, first]) {
        let mut damaged = 0;
        for (log, _) in damage::log_files(&cluster.node(server).dir) {
            let (bytes, file) = (
                std::fs::read(&log).unwrap(),
                std::fs::File::options().write(true).open(log).unwrap(),
            );
            let pieces = (0..).step_by(STEP).zip(bytes.chunks(STEP));
            for (at, _) in pieces.filter(|(_, piece)| **piece == marker) {
                file.write_all_at(b"?", at).unwrap();
                damaged += 1;
            }
            file.sync_all().unwrap();
        }
        assert!(damaged >= CHUNKS, "{server} has only {damaged} of the chunks");
    }
    cluster
        .operator()
        .args(["admin", "scrub", "start", "--server", "c1"])
        .run()
        .ok();
    // Nothing else reads the replicas meanwhile, so only repair can find the damage on c2 and c3.
    until("the damage is reported", DEADLINE, || {
        // Health shows the damage only until it is repaired, which a poll could miss.
        let log = cluster.node("m1").process().log();
        log.contains("found a damaged replica").then_some(())
    });
    cluster.fresh_status();
    cluster.await_no_finding("REPLICAS_DAMAGED");
    await_intact(&cluster);
    assert_right(&cluster, &files);
}

#[test]
fn a_block_that_is_bad_in_every_replica_is_never_served() {
    let cluster = Cluster::plan().masters(1).start();
    let (path, bytes) = upload(&cluster, "/f", 2 * MIB);
    let chunk = cluster.locate(&path).extents[0].chunk;
    for (byte, server) in (0..).zip(HOLDERS) {
        damage::flip_bit(&cluster.chunk_file(server, chunk).unwrap(), MIB + byte);
    }
    assert_eq!(cluster.verify().arg("replicas").run().code(), 7);
    until("a server has tried to repair its replica", DEADLINE, || {
        cluster
            .node("m1")
            .process()
            .log()
            .contains("failed to repair a damaged replica")
            .then_some(())
    });
    let read = cluster.gabion().args(["cat", &path]).run();
    assert!(
        read.code() == 7 && read.stdout == bytes[..MIB as usize],
        "{}",
        read.stderr
    );
    assert!(HOLDERS.iter().all(|server| cluster.chunk_file(server, chunk).is_some()));
}
