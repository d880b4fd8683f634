//! Changes with preconditions, of many ranges, and of files that have no name: nothing is lost, and no byte is wrong.

#![allow(clippy::unwrap_used, reason = "the helpers of tests are tests too")]

use gabion_client::{
    AttributeChange, AttributeFilter, ChangeOptions, Client, CreateOptions, ErrorCode, Ino, Precondition, RangeWrite,
};
use gabion_tests::cluster::{Cluster, fs_path};
use gabion_tests::load::connect;
use gabion_tests::{MIB, content};

/// Reads a file in order, which compares the CRCs of its chunks and of the whole.
async fn read(client: &Client, file: Ino) -> Vec<u8> {
    let (reader, _) = client
        .at(file)
        .open(&fs_path("/"), AttributeFilter::None)
        .await
        .unwrap();
    reader.read_at(0, reader.entry().length).await.unwrap().into()
}

/// Adds 1 to the number in `/counter`.
async fn count(client: &Client) {
    let path = fs_path("/counter");
    loop {
        let (reader, found) = client.at(Ino::ROOT).open(&path, AttributeFilter::None).await.unwrap();
        let next = vec![reader.read_at(0, 1).await.unwrap()[0] + 1];
        match client.put_if(&path, next, Precondition::Version(found.version())).await {
            Ok(_) => return,
            Err(error) => assert_eq!(error.code(), ErrorCode::PreconditionFailed, "{}", error.report()),
        }
    }
}

#[test]
fn writers_that_compare_versions_lose_no_update_when_the_leader_dies() {
    let mut cluster = Cluster::plan().start();
    let upload = cluster.gabion().args(["upload", "--if-absent", "-", "/counter"]);
    cluster.assert_stored(upload.run_with(&[0]));
    let (counted, counts) = std::sync::mpsc::channel();
    for _ in 0..4 {
        let (client, counted) = (cluster.runtime().block_on(connect(&cluster.access())), counted.clone());
        cluster.runtime().spawn(async move {
            for _ in 0..25 {
                count(&client).await;
                counted.send(()).unwrap();
            }
        });
    }
    drop(counted);
    assert_eq!(counts.iter().take(20).count(), 20);
    cluster.kill(&cluster.wait_leader());
    assert_eq!(counts.iter().count(), 80);
    assert_eq!(
        cluster.gabion().args(["cat", "/counter"]).run().ok().text().as_bytes(),
        [100]
    );

    let described = cluster
        .gabion()
        .args(["stat", "-o", "jsonl", "/counter"])
        .run()
        .ok()
        .json();
    let same = format!("--if-version={}", described["version"].as_str().unwrap());
    let local = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&local, "local").unwrap();
    let upload = |option: &str| {
        cluster
            .gabion()
            .args(["upload", option])
            .arg(local.path())
            .arg("/counter")
            .run()
    };
    upload("--if-absent").fails(4, &["PRECONDITION_FAILED"]);
    upload(&same).ok();
    upload(&same).fails(4, &["PRECONDITION_FAILED", "gabion stat"]);
    assert_eq!(cluster.gabion().args(["cat", "/counter"]).run().ok().text(), "local");
}

#[test]
fn ranges_beyond_every_limit_of_one_step_reach_a_file_that_is_kept_open() {
    let cluster = Cluster::borrowed();
    cluster.runtime().block_on(async {
        let client = connect(&cluster.access()).await;
        let (root, path, plain) = (client.at(Ino::ROOT), fs_path("/f"), ChangeOptions::default);
        let made = root
            .create_empty(&path, CreateOptions::default().chunk_bytes(2 * MIB), plain())
            .await
            .unwrap();
        let file = client.file(&made).unwrap();
        root.delete(
            &path,
            ChangeOptions {
                keep_open: true,
                ..plain()
            },
        )
        .await
        .unwrap();
        let _kept = file.keep_open();
        let mut model = Vec::new();
        // Number of ranges, their length and distance, and the file's length. More ranges than one command takes; more
        // extents under a range, and behind the new end, than it replaces; parts across packets and chunks.
        for (round, (count, bytes, distance, length)) in [
            (2600, 3, 5, None),
            (1, 6000, 0, None),
            (1, 2, 0, Some(10)),
            (7, 700_001, 700_001, None),
            (40, 9000, 100_000, Some(6 * MIB)),
        ]
        .into_iter()
        .enumerate()
        {
            let mut ranges = Vec::new();
            for offset in (0..count).map(|n: u64| n * distance) {
                let (from, to) = (offset as usize, (offset + bytes) as usize);
                let new = content::bytes(offset + round as u64, bytes);
                model.resize(model.len().max(to), 0);
                model[from..to].copy_from_slice(&new);
                ranges.push(RangeWrite::Data {
                    offset,
                    bytes: new.into(),
                });
            }
            model.resize(length.map_or(model.len(), |length| length as usize), 0);
            file.write_ranges(ranges, length, plain()).await.unwrap();
            assert!(read(&client, made.entry.ino).await == model, "round {round}");
        }
        let late = vec![RangeWrite::Data {
            offset: 0,
            bytes: content::bytes(9, MIB).into(),
        }];
        let failed = async { Err(gabion_client::Error::new(ErrorCode::LimitExceeded, "the write before")) };
        file.mutate_ranges(late, Some(MIB), plain(), None, failed)
            .await
            .unwrap_err();
        assert!(read(&client, made.entry.ino).await == model);
    });
}

#[test]
fn a_mode_of_644_counts_as_chosen() {
    let cluster = Cluster::borrowed();
    cluster.runtime().block_on(async {
        let (names, path) = (connect(&cluster.access()).await.at(Ino::ROOT), fs_path("/f"));
        let replace = || CreateOptions::default().replace(true);
        for (options, expected) in [
            (replace().mode(0o666), 0o666),
            (replace(), 0o666),
            (replace().mode(0o644), 0o644),
        ] {
            let made = names.create_empty(&path, options, ChangeOptions::default()).await;
            assert_eq!(made.unwrap().entry.mode, expected);
        }
    });
}

#[test]
fn a_split_write_clears_setuid_even_if_its_last_step_fails() {
    let cluster = Cluster::borrowed();
    cluster.gabion().args(["mkdir", "/d"]).run().ok();
    cluster
        .operator()
        .args(["quota", "set", "/d", "--bytes", "1MiB"])
        .run()
        .ok();
    cluster.runtime().block_on(async {
        let (client, path) = (connect(&cluster.access()).await, fs_path("/d/f"));
        let (setuid, mut options) = (CreateOptions::default().mode(0o4755), ChangeOptions::default());
        let made = client
            .at(Ino::ROOT)
            .create_empty(&path, setuid, options.clone())
            .await
            .unwrap();
        assert_eq!(made.entry.mode, 0o4755);
        // The first step takes all ranges but the last, which exceeds the quota.
        let count = gabion_protocol::limits::WRITE_RANGES_MAX as u64;
        let offsets = (0..count).map(|number| 2 * number + 1).chain([2 * MIB]);
        let ranges = offsets.map(|offset| RangeWrite::Data {
            offset,
            bytes: vec![1].into(),
        });
        options.attributes.changes.push(AttributeChange::DropPrivileges);
        let written = client
            .file(&made)
            .unwrap()
            .write_ranges(ranges.collect(), None, options)
            .await;
        assert_eq!(written.unwrap_err().code(), ErrorCode::QuotaExceeded);
        let found = client.stat(&path).await.unwrap();
        assert_eq!((found.length, found.mode), (2 * count, 0o755));
    });
}
