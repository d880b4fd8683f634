//! Files that change: writers that die, overwrites, lengths, readers that follow. Many writers at one end: `records`.

#![allow(clippy::unwrap_used, reason = "the helpers of tests are tests too")]

use std::io::{Read as _, Write as _};

use futures_util::future::try_join_all;
use gabion_client::{Client, CreateOptions, ErrorCode};
use gabion_tests::cluster::{Cluster, fs_path};
use gabion_tests::command::Running;
use gabion_tests::load::{connect, connect_within, get, put};
use gabion_tests::{DEADLINE, KIB, MIB, content, seconds, until};
use rustix::process::Signal;

use crate::common::Gate;

const LOG: &str = "/log";

/// Makes the file, in chunks so small that a writer is in the middle of it for long.
fn with_small_chunks(cluster: &Cluster) -> Client {
    let options = CreateOptions {
        chunk_bytes: Some(1 << 20),
        ..CreateOptions::default()
    };
    cluster.runtime().block_on(async {
        let client = connect(&cluster.access()).await;
        client.create_empty(&fs_path(LOG), options).await.unwrap();
        client
    })
}

/// Starts a cluster and an append of `bytes` to an empty file, and holds the append up when a part of them is there.
fn held_append(bytes: &[u8]) -> (Cluster, Gate, Client, Running) {
    let (cluster, gate) = Gate::start(Cluster::plan().masters(1), Cluster::masters);
    let local = cluster.scratch("source");
    std::fs::write(&local, bytes).unwrap();
    let client = with_small_chunks(&cluster);
    let append = cluster.gabion().arg("append").arg(&local).arg(LOG);
    let writer = gate.hold_midway(append, KIB, |_| cluster.stat(LOG).unwrap().length >= 4 * MIB);
    (cluster, gate, client, writer)
}

/// A client that is killed while it appends leaves a prefix of what it had, in whole chunks, and holds nobody up.
#[test]
fn a_killed_writer_leaves_a_prefix() {
    let bytes = content::bytes(7, 48 * MIB);
    let (cluster, gate, client, mut writer) = held_append(&bytes);
    writer.signal(Signal::KILL);
    writer.wait();
    gate.open();
    cluster.gabion().args(["append", "-", LOG]).run_with(b"the end").ok();
    let whole = cluster.runtime().block_on(get(&client, LOG)).unwrap();
    let (kept, end) = whole.split_at(whole.len() - 7);
    assert_eq!(end, b"the end");
    assert!(
        kept.len() < bytes.len() && kept.len().is_multiple_of(1 << 20),
        "{} bytes were kept",
        kept.len()
    );
    assert!(bytes.starts_with(kept), "what is there is no prefix");
    cluster.assert_clean();
}

/// An append that is stopped with chunks in flight says how much is there. Appending the rest gives the whole, and nothing of it
/// twice. If the masters take more than a second to answer, it says that there may be more.
#[test]
fn a_stopped_append_says_where_to_go_on() {
    let bytes = content::bytes(7, 48 * MIB);
    let (cluster, gate, client, mut writer) = held_append(&bytes);
    writer.signal(Signal::INT);
    gate.open();
    let ended = writer.wait().fails(130, &["appended to /log"]);
    let (before, _) = ended.stderr.split_once(" bytes of").unwrap();
    let told: usize = before.rsplit(' ').next().unwrap().parse().unwrap();
    let read = || cluster.runtime().block_on(get(&client, LOG)).unwrap();
    let there = read();
    assert!(bytes.starts_with(&there), "what is there is no prefix");
    if ended.stderr.contains("possibly more") {
        assert!(told <= there.len(), "{} bytes are there: {ended}", there.len());
        return;
    }
    assert_eq!(told, there.len(), "{ended}");
    assert!(ended.stderr.contains(&format!("tail -c +{} ", told + 1)), "{ended}");
    cluster
        .gabion()
        .args(["append", "-", LOG])
        .run_with(&bytes[told..])
        .ok();
    assert!(read() == bytes, "the file is not the source, once: {ended}");
}

/// An append that is stopped with nothing in flight always knows how much is there.
#[test]
fn an_idle_append_that_is_stopped_has_no_doubt() {
    let cluster = Cluster::borrowed();
    let _client = with_small_chunks(&cluster);
    let mut writer = cluster.gabion().args(["append", "-", LOG]).start_piped();
    let mut stdin = writer.stdin.take().unwrap();
    stdin.write_all(b"12345").unwrap();
    until("the bytes are there", DEADLINE, || {
        cluster.stat(LOG).filter(|file| file.length == 5)
    });
    writer.signal(Signal::INT);
    writer
        .wait()
        .fails(130, &["; 5 bytes of standard input", "tail -c +6 "]);
}

/// A file is what a sequence of changes makes of it, byte for byte, however it is read; and its tools say what they do
/// not know.
#[test]
fn a_file_is_what_was_made_of_it() {
    let cluster = Cluster::borrowed();
    let client = cluster.runtime().block_on(connect(&cluster.access()));
    let mut expected = content::bytes(1, 300 << 10);
    let path = fs_path("/f");
    cluster.runtime().block_on(async {
        put(&client, "/f", &expected, CreateOptions::default()).await.unwrap();
        let file = client.open_file(&path).await.unwrap();
        for (seed, offset, len) in [
            (2, 100 << 10, 50 << 10),
            (3, (100 << 10) + 7, 200 << 10),
            (4, 1 << 20, 5),
            (5, 0, 1),
            (6, (1 << 20) + 5, 3 << 20),
        ] {
            let new = content::bytes(seed, len as u64);
            file.write_at(offset as u64, new.clone()).await.unwrap();
            expected.resize(expected.len().max(offset + len), 0);
            expected[offset..offset + len].copy_from_slice(&new);
            assert!(
                get(&client, "/f").await.unwrap() == expected,
                "after {len} bytes at {offset}"
            );
        }
        for length in [2 << 20, 3 << 20, (200 << 10) + 3] {
            file.truncate(length as u64).await.unwrap();
            expected.resize(length, 0);
            assert!(get(&client, "/f").await.unwrap() == expected, "at {length} bytes");
        }
        let offset = file.append(&b"end"[..]).await.unwrap();
        assert_eq!(offset, expected.len() as u64);
        expected.extend(b"end");
    });
    let there = cluster.scratch("there");
    std::fs::write(&there, &expected).unwrap();
    let there = there.to_str().unwrap();
    let back = cluster.scratch("back");
    cluster
        .gabion()
        .args(["download", "/f", back.to_str().unwrap()])
        .run()
        .ok();
    assert!(std::fs::read(&back).unwrap() == expected, "downloaded");
    assert!(
        cluster.gabion().args(["cat", "/f"]).run().ok().stdout == expected,
        "written out"
    );
    let crc = format!("{:08x}", gabion_protocol::checksum::crc(&expected));
    let told = cluster.gabion().args(["checksum", "/f"]).run().ok().text();
    assert!(told.starts_with("unknown"), "{told}");
    let told = cluster.gabion().args(["checksum", "--deep", "/f"]).run().ok().text();
    assert!(told.starts_with(&crc), "{told}");
    cluster.verify().args(["tree", there, "/f"]).run().ok();
    cluster.verify().args(["tree", "--quick", there, "/f"]).run().ok();
    // Appending to a file whose checksum is known keeps it known.
    cluster.assert_stored(cluster.gabion().args(["upload", there, "/g"]).run());
    cluster.gabion().args(["append", there, there, "/g"]).run().ok();
    cluster.gabion().args(["truncate", "2MiB", "/g"]).run().ok();
    let mut thrice = expected.repeat(3);
    thrice.resize(2 << 20, 0);
    let crc = format!("{:08x}", gabion_protocol::checksum::crc(&thrice));
    let told = cluster.gabion().args(["checksum", "--deep", "/g"]).run().ok().text();
    assert!(told.starts_with(&crc), "{told}");
    assert_eq!(cluster.stat("/g").unwrap().crc, u32::from_str_radix(&crc, 16).unwrap());
    cluster.gabion().args(["setrep", "2", "/g"]).run().ok();
    assert_eq!(cluster.stat("/g").unwrap().replicas, 2);
    cluster.assert_clean();
}

/// What `tail -f` prints is what comes to the file, in order, also when that begins anew or makes way for another.
#[test]
fn a_reader_follows() {
    let cluster = Cluster::borrowed();
    cluster.assert_stored(cluster.gabion().args(["upload", "-", LOG]).run_with(b"old\none\n"));
    let mut tail = cluster.gabion().args(["tail", "-n", "1", "-f", LOG]).start_piped();
    let mut out = tail.stdout.take().unwrap();
    let mut expect = |text: &str| {
        let mut bytes = vec![0; text.len()];
        out.read_exact(&mut bytes).unwrap();
        assert_eq!(String::from_utf8_lossy(&bytes), text);
    };
    expect("one\n");
    cluster.gabion().args(["append", "-", LOG]).run_with(b"two\n").ok();
    expect("two\n");
    cluster.gabion().args(["truncate", "4", LOG]).run().ok();
    expect("old\n");
    cluster.assert_stored(cluster.gabion().args(["upload", "-f", "-", LOG]).run_with(b"another\n"));
    expect("another\n");
    tail.signal(Signal::INT);
    let ended = tail.wait();
    assert_eq!(ended.code(), 130);
    for said in ["was truncated", "was replaced"] {
        assert!(ended.stderr.contains(said), "{ended}");
    }
}

/// One client appends to more files at once than it may have commands in flight. Its timeout is an hour, so an append that
/// waits for the timeout hangs.
#[test]
fn many_files_are_appended_to_at_once() {
    let cluster = Cluster::borrowed();
    let client = cluster
        .runtime()
        .block_on(connect_within(&cluster.access(), seconds(3600)));
    let paths: Vec<_> = (0..200).map(|number| format!("/{number}")).collect();
    cluster.runtime().block_on(async {
        let made = paths.iter().map(|path| async {
            let path = fs_path(path);
            client.create_empty(&path, CreateOptions::default()).await?;
            client.open_file(&path).await
        });
        let files = try_join_all(made).await.unwrap();
        for round in 0..3 {
            let appended = try_join_all(files.iter().map(|file| file.append(&b"record"[..])));
            let offsets = tokio::time::timeout(DEADLINE, appended)
                .await
                .expect("no append hangs")
                .unwrap();
            assert!(offsets.iter().all(|offset| *offset == round * 6), "{offsets:?}");
        }
        for path in &paths {
            assert_eq!(get(&client, path).await.unwrap(), b"recordrecordrecord");
        }
    });
}

/// A writer that is alone keeps others out, and lets them in when it is done.
#[test]
fn a_lone_writer_keeps_others_out_until_it_is_done() {
    let cluster = Cluster::borrowed();
    let client = cluster.runtime().block_on(connect(&cluster.access()));
    cluster.runtime().block_on(async {
        let path = fs_path(LOG);
        client.create_empty(&path, CreateOptions::default()).await.unwrap();
        let other = client.open_file(&path).await.unwrap();
        let alone = client.open_exclusive(&path).await.unwrap();
        alone.append(&b"1"[..]).await.unwrap();
        let refused = other.append(&b"2"[..]).await.unwrap_err();
        assert_eq!(refused.code(), ErrorCode::Conflict);
        assert!(
            refused.report().contains("exclusive write lease"),
            "{}",
            refused.report()
        );
        assert_eq!(
            client.open_exclusive(&path).await.unwrap_err().code(),
            ErrorCode::Conflict
        );
        alone.close().await.unwrap();
        other
            .append(&b"3"[..])
            .await
            .expect("a lease that is given back is over");
        assert_eq!(get(&client, LOG).await.unwrap(), b"13");
    });
}
