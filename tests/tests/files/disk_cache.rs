//! Cached data needs no chunkserver, but the cache hides no change, no withdrawn grant and no lost chunk.

#![allow(clippy::unwrap_used, reason = "the helpers of tests are tests too")]

use std::path::{Path, PathBuf};

use gabion_tests::cluster::Cluster;
use gabion_tests::command::Tool;
use gabion_tests::disk::SmallDisk;
use gabion_tests::mount::{self, Mount};
use gabion_tests::skip::skip;
use gabion_tests::{MIB, content};
use tempfile::TempDir;

struct Setup {
    cluster: Cluster,
    cache: TempDir,
}

impl Setup {
    fn new() -> Self {
        let plan = Cluster::plan().masters(1).chunkservers(1);
        let cluster = plan.master_tables("[cluster]\nreplicas = 1").start();
        cluster.gabion().args(["mkdir", "/d"]).run().ok();
        // The cache would stay empty on a disk that is nearly full.
        let cache = TempDir::new_in("/dev/shm").unwrap();
        Self { cluster, cache }
    }

    fn gabion(&self, arguments: &str) -> Tool {
        let tool = self.cluster.gabion().env("GABION_DISK_CACHE", self.cache.path());
        tool.env("GABION_DISK_CACHE_SIZE", "64MiB")
            .args(arguments.split_whitespace())
    }

    /// Uploads a new file, and returns its local copy.
    fn upload(&self, path: &str, seed: u64, length: u64) -> PathBuf {
        let local = self.cluster.scratch(&format!("source{seed}"));
        content::file(&local, seed, length);
        self.gabion("upload --force").arg(&local).arg(path).run().ok();
        local
    }

    #[track_caller]
    fn assert_content(&self, path: &str, expected: &Path) {
        let copy = self.cluster.scratch("copy");
        self.gabion("download --force").arg(path).arg(&copy).run().ok();
        assert!(content::same(&copy, expected));
    }

    /// Returns the file of the one chunk that is cached.
    fn only_entry(&self) -> PathBuf {
        let inside = |path: PathBuf| {
            std::fs::read_dir(path)
                .into_iter()
                .flatten()
                .map(|it| it.unwrap().path())
        };
        let mut entries = inside(self.cache.path().to_owned()).flat_map(inside).flat_map(inside);
        entries.next().unwrap()
    }

    fn cached_bytes(&self, path: &str) -> u64 {
        let status = self.gabion("cache status -o json").arg(path).run().ok().json();
        status["cached_bytes"].as_u64().unwrap()
    }
}

#[test]
fn warm_files_need_no_chunkserver_but_checks_do() {
    let mut setup = Setup::new();
    let (large, small) = (
        setup.upload("/d/large", 1, 5 * MIB + 3),
        setup.upload("/d/small", 2, 100),
    );
    setup.gabion("snapshot create /d@one").run().ok();
    assert_eq!(setup.cached_bytes("/d"), 0);
    setup.gabion("cache warm /d").run().ok();
    assert_eq!(setup.cached_bytes("/d"), 5 * MIB + 103);

    setup.cluster.kill("c1");
    setup.assert_content("/d/large", &large);
    setup.assert_content("/d/.snapshot/one/small", &small);
    assert_ne!(setup.gabion("checksum --deep --wait 1s /d/small").run().code(), 0);
    setup.gabion("cache clear").run().ok();
    assert_eq!(setup.cached_bytes("/d"), 0);
    assert_ne!(setup.gabion("cat --wait 1s /d/small").run().code(), 0);
}

#[test]
fn changes_and_withdrawn_grants_apply_to_cached_files() {
    let setup = Setup::new();
    setup.upload("/d/f", 1, 1000);
    setup.gabion("cache warm /d/f").run().ok();
    let new = setup.upload("/d/f", 2, 1000);
    setup.assert_content("/d/f", &new);
    assert_eq!(setup.cached_bytes("/d/f"), 1000);

    let key = setup.cluster.issue("client", "ann", "ann.key");
    let change = |verb: &str| {
        setup
            .cluster
            .operator()
            .args(["admin", "key", verb, "ann", "/d", "--apply"])
    };
    change("grant").arg("--read").run().ok();
    setup.gabion("cache warm /d/f --key-file").arg(&key).run().ok();
    change("withdraw").run().ok();
    assert_eq!(setup.gabion("cat /d/f --key-file").arg(&key).run().code(), 6);
}

#[test]
fn a_wrong_chunk_with_matching_checksums_is_dropped_and_blames_no_server() {
    let setup = Setup::new();
    let source = setup.upload("/d/f", 1, 1000);
    setup.gabion("cache warm /d/f").run().ok();
    let entry = setup.only_entry();
    let (stored, wrong) = (std::fs::read(&entry).unwrap(), content::bytes(2, 1000));
    let crc = gabion_protocol::checksum::crc;
    let checksum = u32::from_le_bytes(stored[..4].try_into().unwrap()) ^ crc(&stored[4..]) ^ crc(&wrong);
    std::fs::write(&entry, [&checksum.to_le_bytes(), &wrong[..]].concat()).unwrap();

    setup.assert_content("/d/f", &source);
    assert!(!entry.exists());
    setup.cluster.assert_undamaged();
}

#[test]
fn a_cache_that_hangs_fails_no_read_and_lets_the_command_end() {
    let setup = Setup::new();
    let source = setup.upload("/d/f", 1, 1000);
    setup.gabion("cache warm /d/f").run().ok();
    // Opening a named pipe for reading blocks until it has a writer.
    let entry = setup.only_entry();
    std::fs::remove_file(&entry).unwrap();
    let made = std::process::Command::new("mkfifo").arg(&entry).status();
    assert!(made.unwrap().success());
    setup.assert_content("/d/f", &source);
}

#[test]
fn an_unusable_directory_fails_only_the_commands_for_the_cache() {
    let setup = Setup::new();
    let source = setup.upload("/d/f", 1, 1000);
    let broken = |arguments| setup.gabion(arguments).env("GABION_DISK_CACHE", source.join("below"));
    broken("download /d/f").arg(setup.cluster.scratch("copy")).run().ok();
    assert!(content::same(&source, &setup.cluster.scratch("copy")));
    let unconfigured = setup.cluster.gabion().args(["cache", "warm", "/d"]);
    unconfigured.run().fails(2, &["GABION_DISK_CACHE"]);
    broken("cache warm /d").run().fails(4, &["disk cache", "below"]);
    setup.gabion("cache warm /d").run().ok();
    setup.gabion("truncate 65MiB /d/f").run().ok();
    setup.gabion("cache warm /d").run().fails(2, &["65", "64"]);
}

#[test]
fn a_mount_fills_the_cache_for_the_next_one() {
    if !mount::is_possible(&[]) {
        return;
    }
    let mut setup = Setup::new();
    let compare = format!("cmp d/f {}", setup.upload("/d/f", 1, 9 * MIB + 1).display());
    let first = Mount::start_with(&setup.cluster, setup.gabion(""), &[]);
    first.run(&compare);
    gabion_tests::until("the file is cached", gabion_tests::DEADLINE, || {
        (setup.cached_bytes("/d/f") == 9 * MIB + 1).then_some(())
    });
    drop(first);
    setup.cluster.kill("c1");
    Mount::start_with(&setup.cluster, setup.gabion(""), &[]).run(&compare);
}

#[test]
fn a_full_disk_under_the_cache_fails_no_read() {
    let disk = match SmallDisk::new(64 * MIB) {
        Ok(disk) => disk,
        Err(why) => return skip("a_full_disk_under_the_cache_fails_no_read", &why),
    };
    let setup = Setup::new();
    let (cached, other) = (
        setup.upload("/d/cached", 1, 3 * MIB),
        setup.upload("/d/other", 2, 3 * MIB),
    );
    let gabion = |arguments: &str| setup.gabion(arguments).env("GABION_DISK_CACHE", disk.path());
    let read = |name: &str, expected: &Path| {
        let read = gabion(&format!("cat /d/{name}")).run().ok();
        assert!(read.stdout == std::fs::read(expected).unwrap());
    };
    gabion("cache warm /d/cached").run().ok();
    disk.fill();
    read("other", &other);
    read("cached", &cached);
    assert_ne!(gabion("cache warm /d/other").run().code(), 0);
}
