//! Files that share their chunks: a copy takes no space, and what changes later in one does not show in the other.

#![allow(clippy::unwrap_used, reason = "the helpers of tests are tests too")]

use std::pin::pin;

use futures_util::FutureExt as _;
use gabion_client::{CopyOptions, CreateOptions};
use gabion_protocol::FsPath;
use gabion_protocol::limits::{BATCH_ROWS_MAX, COPY_EXTENTS_MAX};
use gabion_tests::cluster::{Cluster, fs_path};
use gabion_tests::load::{connect, get, put};
use gabion_tests::{DEADLINE, MIB, content, until};

use crate::common::SHORT_TOKENS;

fn upload(cluster: &Cluster, path: &str, seed: u64, len: u64) -> Vec<u8> {
    let bytes = content::bytes(seed, len);
    let tool = cluster
        .gabion()
        .args(["upload", "--force", "--parents", "--chunk-size", "1MiB", "-", path]);
    tool.run_with(&bytes).ok();
    bytes
}

#[track_caller]
fn assert_content(cluster: &Cluster, path: &str, bytes: &[u8]) {
    let got = cluster.gabion().args(["cat", path]).run().ok().stdout;
    assert!(got == bytes, "{path} has other bytes than were stored");
}

#[test]
fn a_copy_shares_space_until_one_of_the_two_goes() {
    let mut cluster = Cluster::plan().master_tables(SHORT_TOKENS).start();
    let gabion = |arguments: &[&str]| cluster.gabion().args(arguments).run();
    let large = upload(&cluster, "/d/large", 1, 3 * MIB + 17);
    let small = upload(&cluster, "/d/small", 2, 1000);
    let files = cluster.chunk_files();

    let copied = gabion(&["cp", "/d/large", "/d/small", "/"]).ok();
    assert!(
        copied.stdout.is_empty() && copied.stderr.contains("copied 2 files"),
        "{copied}"
    );
    gabion(&["concat", "/d/small", "/d/large", "/large", "/all"]).ok();
    let all = [&small[..], &large, &large].concat();
    assert_content(&cluster, "/all", &all);
    assert_eq!(cluster.chunk_files(), files, "no byte was moved");
    let sums = gabion(&["checksum", "/d/large", "/large"]).ok();
    let sums: Vec<String> = sums.text().lines().map(|line| line[..8].to_owned()).collect();
    assert_eq!(sums[0], sums[1], "a copy has the original's checksum");

    gabion(&["cp", "/none", "/x"]).fails(3, &["/none"]);
    gabion(&["cp", "/d", "/x"]).fails(4, &["/d", "directory"]);
    gabion(&["cp", "/d/small", "/large"]).fails(4, &["/large", "--force"]);
    gabion(&["cp", "-T", "/large", "/large"]).fails(4, &["/large"]);

    // The original is replaced and the copy stays; the original goes and its copies keep their chunks.
    let other = upload(&cluster, "/d/large", 3, MIB);
    assert_content(&cluster, "/large", &large);
    gabion(&["rm", "--now", "-r", "/d"]).ok();
    gabion(&["trash", "empty", "--force"]).ok();
    let leader = cluster.wait_leader();
    cluster.kill(&leader);
    cluster.wait_leader_other_than(&leader);
    cluster.start(&leader);
    // Four chunks of the large file and one of the small one, three copies each.
    until("the replacing file's chunk goes", DEADLINE, || {
        (cluster.chunks_held() == 15).then_some(())
    });
    assert_content(&cluster, "/large", &large);
    assert_content(&cluster, "/small", &small);
    assert_content(&cluster, "/all", &all);
    assert!(other.len() as u64 == MIB);
    for gone in ["/all", "/large", "/small"] {
        cluster.gabion().args(["rm", "--now", gone]).run().ok();
    }
    until("the last copies free the chunks", DEADLINE, || {
        (cluster.chunks_held() == 0).then_some(())
    });
    cluster.assert_clean();
}

/// Files in very many pieces, and very many files, are put together and copied like few, also while they are written: what
/// appears is of one moment of all originals.
#[test]
fn files_in_thousands_of_pieces_are_copied_while_they_are_written() {
    const RECORD: &[u8] = b"0123456789abcdef";
    const FIRST: &[u8] = b"to the 1st file\n";
    const SECOND: &[u8] = b"to the 2nd file\n";
    let cluster = Cluster::borrowed();
    let runtime = cluster.runtime();
    let client = runtime.block_on(connect(&cluster.access()));
    let made = |sources: &[FsPath], to: &str| {
        let copied = runtime.block_on(client.copy(sources, &fs_path(to), CopyOptions::default()));
        copied.unwrap_or_else(|error| panic!("{}", error.report()))
    };
    runtime
        .block_on(put(&client, "/one", RECORD, CreateOptions::default()))
        .unwrap();
    let many = BATCH_ROWS_MAX + 100;
    assert_eq!(made(&vec![fs_path("/one"); many], "/many").children, many as u64);
    let first = made(&vec![fs_path("/many"); 5], "/first");
    assert!(first.children > COPY_EXTENTS_MAX as u64);
    assert_eq!(made(&[fs_path("/first")], "/second").crc, first.crc);

    // A record goes to the first file before it goes to the second: at no moment has the second more.
    // The copy advances only when it is polled, so records are written between all of its steps.
    let (both, written) = runtime.block_on(async {
        let (sources, target) = (["/first", "/second"].map(fs_path), fs_path("/both"));
        let writer = connect(&cluster.access()).await;
        let first = writer.open_file(&sources[0]).await.unwrap();
        let second = writer.open_file(&sources[1]).await.unwrap();
        let mut copy = pin!(client.copy(&sources, &target, CopyOptions::default()));
        let mut written = 0_u64;
        loop {
            let (file, record) = if written.is_multiple_of(2) {
                (&first, FIRST)
            } else {
                (&second, SECOND)
            };
            file.append(record).await.unwrap();
            written += 1;
            if let Some(copied) = copy.as_mut().now_or_never() {
                break (copied.unwrap_or_else(|error| panic!("{}", error.report())), written);
            }
        }
    });
    assert!(
        both.children > 2 * COPY_EXTENTS_MAX as u64,
        "it is too large for one step"
    );
    let whole = runtime.block_on(get(&client, "/both")).unwrap();
    let count = |of: &[u8]| whole.chunks(of.len()).filter(|record| *record == of).count() as u64;
    let (in_first, in_second) = (count(FIRST), count(SECOND));
    assert_eq!(count(RECORD), 2 * first.children);
    assert_eq!(
        (in_first + in_second + count(RECORD)) * RECORD.len() as u64,
        both.length
    );
    assert!(
        (1..=written).contains(&(in_first + in_second)) && (in_second..=in_second + 1).contains(&in_first),
        "{in_first} records of the first file and {in_second} of the second are of no moment; {written} were written"
    );
    assert_eq!(both.crc, crc32fast::hash(&whole));
    cluster.assert_clean();
}
