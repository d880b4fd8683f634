//! Files written in little pieces come to lie in few chunks, by the cluster itself, and nobody can tell but by how many
//! there are.

#![allow(clippy::unwrap_used, reason = "the helpers of tests are tests too")]

use gabion_client::{ChangeOptions, Client, CreateOptions, RangeWrite};
use gabion_protocol::messages::master::{Query, Response};
use gabion_tests::cluster::{Cluster, fs_path};
use gabion_tests::load::{connect, get};
use gabion_tests::{DEADLINE, content, scaled, until};

/// Merged chunks leave the disks when their tokens have expired. With shorter tokens, an appender on a busy machine spends its
/// time replacing pooled chunks that expired before it could use them.
const TOKENS: &str = "[timing]\ntoken = \"10s\"";
const LOG: &str = "/d/log";
/// What a file that rests may be left in: each merge leaves at most seven that are alike.
const FEW: u64 = 24;

/// Large chunks made by this leader, under way, and files that wait.
fn merges(cluster: &Cluster) -> (u64, u64, u64) {
    match cluster.query(&Query::Merges) {
        Ok(Response::Merges(merges)) => (merges.done, merges.under_way, merges.waiting),
        other => panic!("{other:?}"),
    }
}

/// Waits for a merge to begin. Pause one of its builders first, so that it cannot end.
fn await_merge_under_way(cluster: &Cluster) {
    until("a merge is under way", DEADLINE, || {
        let (_, under_way, _) = merges(cluster);
        (under_way > 0).then_some(())
    });
}

fn await_merged(cluster: &Cluster) {
    until("all is merged", DEADLINE, || {
        let (_, under_way, waiting) = merges(cluster);
        (under_way + waiting == 0).then_some(())
    });
}

fn extents(cluster: &Cluster, path: &str) -> u64 {
    cluster.stat(path).unwrap().children
}

/// Chunks of a file in few extents, of which several may be of one chunk.
fn chunks(cluster: &Cluster, path: &str) -> u64 {
    cluster.chunks_of([&path.to_owned()]).len() as u64
}

/// Appends little pieces to a file and to what is expected of it.
async fn append(client: &Client, path: &str, seeds: std::ops::Range<u64>, expected: &mut Vec<u8>) {
    let file = client.open_file(&fs_path(path)).await.unwrap();
    for seed in seeds {
        let piece = content::bytes(seed, 100 + seed * 37 % 4000);
        let offset = file.append(piece.clone()).await.unwrap();
        assert_eq!(offset, expected.len() as u64);
        expected.extend_from_slice(&piece);
    }
}

async fn overwrite(client: &Client, path: &str, seeds: std::ops::Range<u64>, expected: &mut [u8]) {
    let file = client.open_file(&fs_path(path)).await.unwrap();
    for seed in seeds {
        let piece = content::bytes(seed, 1 + seed * 53 % 3000);
        let offset = (seed * 7919 % (expected.len() - piece.len()) as u64) as usize;
        file.write_at(offset as u64, piece.clone()).await.unwrap();
        expected[offset..offset + piece.len()].copy_from_slice(&piece);
    }
}

fn create(cluster: &Cluster, client: &Client, path: &str) {
    let options = CreateOptions {
        parents: true,
        ..CreateOptions::default()
    };
    let path = fs_path(path);
    let made = client.create_empty(&path, options);
    cluster.runtime().block_on(made).unwrap();
}

/// Hundreds of appends and overwrites with a snapshot in between, while the leader is killed in the middle of a merge: few
/// chunks are left, the bytes are the same for those who read before and after, the snapshot shows what it showed, and the
/// small chunks leave the disks when nobody needs them.
#[test]
fn a_file_of_little_pieces_becomes_one_of_few() {
    let cluster = &mut Cluster::plan().master_tables(TOKENS).start();
    let client = cluster.runtime().block_on(connect(&cluster.access()));
    create(cluster, &client, LOG);
    let mut expected = Vec::new();
    cluster.runtime().block_on(append(&client, LOG, 0..250, &mut expected));
    cluster.gabion().args(["snapshot", "create", "/d@then"]).run().ok();
    let then = expected.clone();
    let shown = cluster.stat("/d/.snapshot/then/log").unwrap();
    cluster.runtime().block_on(async {
        overwrite(&client, LOG, 250..400, &mut expected).await;
        append(&client, LOG, 400..450, &mut expected).await;
    });
    cluster.pause("c3");
    let before = cluster.stat(LOG).unwrap();
    let reader = cluster.runtime().block_on(client.open(&fs_path(LOG))).unwrap();
    let whole = expected.len() as u64;
    let read = cluster.runtime().block_on(reader.read_at(0, whole)).unwrap();
    assert!(read == expected, "before it is merged");

    await_merge_under_way(cluster);
    let leader = cluster.wait_leader();
    cluster.kill(&leader);
    cluster.wait_leader_other_than(&leader);
    cluster.resume("c3");
    await_merged(cluster);
    let after = cluster.stat(LOG).unwrap();
    eprintln!("{} extents became {}", before.children, after.children);
    assert!(before.children > 100, "{} extents to begin with", before.children);
    assert!(
        after.children <= FEW,
        "{} extents are left of {}",
        after.children,
        before.children
    );
    let alike = gabion_client::Entry {
        children: before.children,
        ..after
    };
    assert_eq!(alike, before, "what is told of the file");

    let now = cluster.runtime().block_on(get(&client, LOG)).unwrap();
    assert!(now == expected, "after it was merged");
    let snapshot = || {
        cluster
            .gabion()
            .args(["cat", "/d/.snapshot/then/log"])
            .run()
            .ok()
            .stdout
    };
    assert!(snapshot() == then, "the snapshot");
    assert_eq!(cluster.stat("/d/.snapshot/then/log").unwrap(), shown);
    let told = cluster.gabion().args(["snapshot", "diff", "/d@then"]).run().ok().text();
    assert!(told.contains("log"), "{told}");

    cluster.start(&leader);
    cluster.wait_ready();
    cluster.gabion().args(["snapshot", "rm", "/d@then"]).run().ok();
    until("what is merged away leaves the disks", DEADLINE, || {
        (cluster.chunks_held() == 3 * chunks(cluster, LOG)).then_some(())
    });
    // Who has known where the bytes were asks where they are.
    let read = cluster.runtime().block_on(reader.read_at(0, whole)).unwrap();
    assert!(read == expected, "as somebody reads it who began before");
    cluster.assert_clean();
}

/// A file that somebody appends to without a pause does not grow in pieces for ever, and loses none.
#[test]
fn an_appender_need_not_pause() {
    let cluster = &mut Cluster::plan().masters(scaled(1, 3)).master_tables(TOKENS).start();
    let client = cluster.runtime().block_on(connect(&cluster.access()));
    create(cluster, &client, LOG);
    let mut expected = Vec::new();
    // Merging begins when a busy file has this many extents. The deadline must not cover the time that it takes to write them.
    let mut seed = 2048;
    cluster.runtime().block_on(append(&client, LOG, 0..seed, &mut expected));
    until("its beginning is merged while it grows", DEADLINE, || {
        let seeds = seed..seed + 50;
        seed += 50;
        cluster.runtime().block_on(append(&client, LOG, seeds, &mut expected));
        (merges(cluster).0 > 1).then_some(())
    });
    let left = extents(cluster, LOG);
    assert!(left < seed, "{seed} appends left {left} extents");
    let now = cluster.runtime().block_on(get(&client, LOG)).unwrap();
    assert!(now == expected, "{seed} appends");
    cluster.fresh_status();
    let status = cluster
        .operator()
        .args(["admin", "status", "-o", "json"])
        .run()
        .ok()
        .json();
    assert!(status["merges_done"].as_u64().unwrap() > 1, "{status}");
    cluster.assert_clean();
}

/// Scattered writes share a chunk, as those of a mount do. Such a chunk lives on after most of them have been overwritten.
#[test]
fn a_sparse_file_that_is_overwritten_shrinks_to_its_data() {
    const HOT: u64 = 256 << 10;
    let cluster = &mut Cluster::plan().master_tables(TOKENS).start();
    let client = cluster.runtime().block_on(connect(&cluster.access()));
    create(cluster, &client, LOG);
    let file = cluster.runtime().block_on(client.open_file(&fs_path(LOG))).unwrap();
    let (mut expected, mut seed) = (Vec::new(), 0);
    // Compactions must succeed although the writes never pause.
    until("the file is compacted while it is written", DEADLINE, || {
        seed += 1;
        let writes = [
            (0, content::bytes(2 * seed, HOT)),
            (HOT + 8192 * seed, content::bytes(2 * seed + 1, 4096)),
        ];
        expected.resize((HOT + 8192 * seed + 4096) as usize, 0);
        let ranges = writes.map(|(offset, bytes)| {
            expected[offset as usize..][..bytes.len()].copy_from_slice(&bytes);
            let bytes = bytes.into();
            RangeWrite::Data { offset, bytes }
        });
        let writing = file.write_ranges(ranges.to_vec(), None, ChangeOptions::default());
        cluster.runtime().block_on(writing).unwrap();
        (merges(cluster).0 > 1).then_some(())
    });
    let leader = cluster.wait_leader();
    cluster.kill(&leader);
    cluster.wait_leader_other_than(&leader);
    await_merged(cluster);
    assert!(cluster.runtime().block_on(get(&client, LOG)).unwrap() == expected);
    let length = |chunk| cluster.chunk_row(chunk).length;
    let stored: u64 = cluster.chunks_of([&LOG.to_owned()]).into_iter().map(length).sum();
    assert!(stored * 5 <= (HOT + seed * 4096) * 6, "the chunks hold {stored} bytes");
    cluster.start(&leader);
    cluster.wait_ready();
    until("the old chunks leave the disks", DEADLINE, || {
        (cluster.chunks_held() == 3 * chunks(cluster, LOG)).then_some(())
    });
    cluster.assert_clean();
}
