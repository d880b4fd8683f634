//! An overwrite in the middle of a file makes its checksum unknown. No command takes an unknown checksum for an equal one.

#![allow(clippy::unwrap_used, reason = "the helpers of tests are tests too")]

use gabion_tests::cluster::{Cluster, fs_path};
use gabion_tests::load::connect;
use gabion_tests::{DEADLINE, until};

/// Twelve bytes whose CRC is 0, the value that also stands for an unknown checksum.
const CRC_ZERO: &[u8] = b"other by\x9b\x08\x0b+";
const TIME_MS: i64 = 1_700_000_000_000;

/// Writes `bytes` at `offset` and restores the file's time, as `rsync --inplace --times` does.
fn overwrite(cluster: &Cluster, path: &str, offset: u64, bytes: &'static str) {
    cluster.runtime().block_on(async {
        let (client, path) = (connect(&cluster.access()).await, fs_path(path));
        let file = client.open_file(&path).await.unwrap();
        file.write_at(offset, bytes).await.unwrap();
        let entry = client.set_attributes(&path, None, Some(TIME_MS)).await.unwrap();
        assert_eq!(entry.known_crc(), None);
    });
}

/// Creates `path` with the content `....GOOD....` and an unknown checksum.
fn create(cluster: &Cluster, path: &str) {
    let upload = cluster.gabion().args(["upload", "--parents", "-", path]);
    cluster.assert_stored(upload.run_with(b"............"));
    overwrite(cluster, path, 4, "GOOD");
}

fn gabion(cluster: &Cluster, line: &str) -> String {
    cluster.gabion().args(line.split(' ')).run().ok().text()
}

#[test]
fn snapshots_see_a_change_that_keeps_length_and_time() {
    let cluster = Cluster::borrowed();
    let gabion = |line| gabion(&cluster, line);
    create(&cluster, "/d/changed");
    create(&cluster, "/d/untouched");
    gabion("snapshot create /d@one");
    assert_eq!(gabion("snapshot diff /d@one"), "");
    // In the second round, the file is the copy that the first restoration has made.
    for later in ["/d@two", "/d@three"] {
        overwrite(&cluster, "/d/changed", 4, "BAD!");
        cluster.gabion().args(["snapshot", "create", later]).run().ok();
        let between = cluster.gabion().args(["snapshot", "diff", "/d@one", later]);
        assert_eq!(between.run().ok().text(), "M /changed\n");
        assert_eq!(gabion("snapshot diff /d@one"), "M /changed\n");
        assert_eq!(gabion("snapshot restore -n /d@one"), "copy /changed\n");
        gabion("snapshot restore /d@one");
        assert_eq!(gabion("cat /d/changed"), "....GOOD....");
        assert_eq!(gabion("snapshot diff /d@one"), "");
        assert_eq!(gabion("snapshot restore -n /d@one"), "");
    }
}

/// Both contents end in their own CRC, so all files of this kind and length have the same CRC.
#[test]
fn restores_undo_a_change_that_keeps_the_checksum() {
    let cluster = Cluster::borrowed();
    let gabion = |line: &str| gabion(&cluster, line);
    let image = |body: &[u8]| [body, &gabion_protocol::checksum::crc(body).to_le_bytes()].concat();
    let store = |path: &str, body| {
        let upload = cluster.gabion().args(["upload", "--parents", "--force", "-", path]);
        cluster.assert_stored(upload.run_with(&image(body)));
        gabion(&format!("touch -d 2020-01-01T00:00Z {path}"));
    };
    let read = |path| cluster.gabion().args(["cat", path]).run().ok().stdout;
    gabion("mkdir /versioned");
    gabion("versions enable /versioned");
    store("/d/image", b"old");
    store("/versioned/image", b"old");
    gabion("snapshot create /d@one");
    let then = jiff::Timestamp::now();
    store("/d/image", b"new");
    store("/versioned/image", b"new");

    assert_eq!(gabion("snapshot diff /d@one"), "M /image\n");
    gabion("snapshot restore /d@one");
    assert_eq!(read("/d/image"), image(b"old"));
    assert_eq!(gabion("snapshot diff /d@one"), "");

    // The time is typed as a clock in Tokyo shows it.
    let in_tokyo = |line: &str| cluster.gabion().env("TZ", "JST-9").args(line.split(' ')).run();
    let local = jiff::tz::offset(9).to_datetime(then);
    in_tokyo(&format!("versions restore /versioned --at {local}")).ok();
    assert_eq!(read("/versioned/image"), image(b"old"));
    in_tokyo(&format!("versions restore /versioned --at {local}Z")).fails(2, &["in the future"]);
    let listed = in_tokyo("list /d").ok().text();
    assert!(listed.contains("2020-01-01 09:00:00+09:00"), "{listed}");
    for line in ["stat /d/image", "snapshot list"] {
        assert!(in_tokyo(line).ok().text().contains("+09:00"), "{line}");
        let json = in_tokyo(&format!("{line} -o json")).ok().text();
        assert!(json.contains("Z\"") && !json.contains("+09:00"), "{json}");
    }
}

/// Compaction moves a file's bytes into another chunk, and does not change the file.
#[test]
fn compaction_is_no_change() {
    let cluster = Cluster::borrowed();
    create(&cluster, "/d/file");
    for offset in 1..11 {
        overwrite(&cluster, "/d/file", offset, "x");
    }
    gabion(&cluster, "snapshot create /d@one");
    until("the file is compacted", DEADLINE, || {
        (cluster.locate("/d/file").extents.len() < 10).then_some(())
    });
    assert_eq!(gabion(&cluster, "snapshot diff /d@one"), "");
    until("the status counts a compaction", DEADLINE, || {
        let status = cluster.operator().args(["admin", "status", "-o", "json"]).run().ok();
        status.json()["merges_done"].as_u64().filter(|done| *done > 0)
    });
}

#[test]
fn transfers_compare_the_bytes() {
    let cluster = Cluster::borrowed();
    create(&cluster, "/d/file");
    let here = cluster.scratch("here");
    std::fs::create_dir(&here).unwrap();
    let local = here.join("file");
    let run = |line: &str| cluster.gabion().directory(&here).args(line.split(' ')).run();
    let (upload, download) = ("upload --resume file /d/file", "download --resume /d/file file");

    // Equal files are recognised, so a resumed transfer has nothing left to do.
    std::fs::write(&local, "....GOOD....").unwrap();
    for line in ["check . /d", upload, download] {
        run(line).ok();
    }
    assert!(!run("sync -n . gabion:/d").ok().text().contains("copy"));

    assert_eq!(gabion_protocol::checksum::crc(CRC_ZERO), 0);
    std::fs::write(&local, CRC_ZERO).unwrap();
    run("check . /d").fails(8, &["1 difference"]);
    run(upload).fails(4, &["--force"]);
    run(download).fails(4, &["--force"]);
    for line in ["sync gabion:/d .", "download --resume --force /d/file file"] {
        run(line).ok();
        assert_eq!(std::fs::read(&local).unwrap(), b"....GOOD....", "{line}");
        std::fs::write(&local, CRC_ZERO).unwrap();
    }
    for line in ["sync . gabion:/d", "upload --resume --force file /d/file"] {
        run(line).ok();
        assert_eq!(run("cat /d/file").ok().stdout, CRC_ZERO, "{line}");
        overwrite(&cluster, "/d/file", 4, "BAD!");
    }
}
