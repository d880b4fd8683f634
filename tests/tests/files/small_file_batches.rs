//! Small files that travel in batches keep the promises of a single one, whatever happens to a batch that is under way.

#![allow(clippy::unwrap_used, reason = "the helpers of tests are tests too")]

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};

use futures_util::future::join_all;
use futures_util::{StreamExt as _, stream};
use gabion_client::{CreateOptions, ErrorCode};
use gabion_tests::cluster::{Cluster, fs_path};
use gabion_tests::disk::SmallDisk;
use gabion_tests::load::{connect, put};
use gabion_tests::skip::skip;
use gabion_tests::{DEADLINE, Detect, KIB, MIB, content, until};
use rustix::process::Signal;

use crate::common::Gate;

/// Writers of one client: enough to fill batches of chunks and of commands at the same time.
const WRITERS: u64 = 128;

fn bytes_of(number: u64) -> Vec<u8> {
    content::bytes(number, 1 + number % 2000)
}

/// Tells the writers to stop, also if the test panics.
struct Stop<'a>(&'a AtomicBool);

impl Drop for Stop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Relaxed);
    }
}

/// Writes files while `faults` runs, which gets a function that waits for more of them. No file may replace another, so one whose
/// command ran twice would fail. Every tenth must fail, and alone, because its directory is missing.
fn write_during(cluster: &mut Cluster, faults: impl FnOnce(&mut Cluster, &dyn Fn())) {
    let (access, next, is_stopped) = (cluster.access(), AtomicU64::new(0), AtomicBool::new(false));
    let write_all = async {
        let client = connect(&access).await;
        client.create_dir(&fs_path("/files")).await.unwrap();
        join_all((0..WRITERS).map(async |_| {
            while !is_stopped.load(Relaxed) {
                let number = next.fetch_add(1, Relaxed);
                let (directory, expected) = match number % 10 {
                    9 => ("missing", Err(ErrorCode::NotFound)),
                    _ => ("files", Ok(())),
                };
                let bytes = bytes_of(number);
                let options = CreateOptions::default().length_hint(bytes.len() as u64);
                let written = put(&client, &format!("/{directory}/{number}"), &bytes, options).await;
                assert_eq!(written.clone().map_err(|error| error.code()), expected, "{written:?}");
            }
        }))
        .await;
    };
    std::thread::scope(|scope| {
        let _stop = Stop(&is_stopped);
        scope.spawn(|| tokio::runtime::Runtime::new().unwrap().block_on(write_all));
        let go_on = || {
            let enough = next.load(Relaxed) + 3 * WRITERS;
            until("files are written", DEADLINE, || {
                (next.load(Relaxed) > enough).then_some(())
            });
        };
        go_on();
        faults(cluster, &go_on);
    });
    let begun = next.into_inner();
    assert_eq!(count_whole_files(cluster), begun - begun / 10);
    cluster.assert_undamaged();
}

/// Returns the number of files, each of which must have its own bytes.
fn count_whole_files(cluster: &Cluster) -> u64 {
    cluster.runtime().block_on(async {
        let client = connect(&cluster.access()).await;
        let files = client.list_all(&fs_path("/files")).await.unwrap();
        let names = stream::iter(&files).map(|file| file.name.clone());
        let check = async |name: String| {
            let bytes = client.read(&fs_path(&format!("/files/{name}"))).await.unwrap();
            assert!(bytes == bytes_of(name.parse().unwrap()), "file {name}");
        };
        names.for_each_concurrent(32, check).await;
        files.len() as u64
    })
}

#[test]
fn the_leader_and_chunkservers_are_killed() {
    write_during(&mut Cluster::plan().start(), |cluster, go_on| {
        for name in [cluster.wait_leader(), "c2".to_owned()] {
            cluster.kill(&name);
            go_on();
            cluster.start(&name);
        }
        cluster.kill_all();
        cluster.start_all();
        go_on();
        cluster.wait_ready();
    });
}

#[test]
fn a_disk_hangs_under_a_batch() {
    let disk = match SmallDisk::new(1024 * MIB) {
        Ok(disk) => disk,
        Err(why) => return skip("a_disk_hangs_under_a_batch", &why),
    };
    let plan = Cluster::plan().masters(1).short_timeouts(Detect::Stalls);
    let mut cluster = plan.dir("c2", &disk.path().join("data")).start();
    write_during(&mut cluster, |cluster, go_on| {
        until("the disk is in use", DEADLINE, || {
            cluster
                .stat("/files/0")
                .filter(|_| cluster.locate("/files/0").extents[0].replicas.len() == 3)
        });
        let hanging = disk.hang();
        go_on();
        drop(hanging);
        go_on();
    });
}

#[test]
fn a_killed_client_leaves_whole_files_or_none() {
    const FILES: u64 = 2000;
    let (cluster, gate) = Gate::start(Cluster::plan().masters(1), Cluster::masters);
    let local = cluster.scratch("files");
    std::fs::create_dir(&local).unwrap();
    for number in 0..FILES {
        std::fs::write(local.join(number.to_string()), bytes_of(number)).unwrap();
    }
    let upload = || cluster.gabion().args(["upload", "-r", "--force"]).arg(&local).arg("/");
    let mut running = gate.hold_midway(upload(), 8 * KIB, |_| {
        cluster.stat("/files").is_some_and(|files| files.children > 200)
    });
    running.signal(Signal::KILL);
    drop(running.wait());
    gate.open();
    assert!(count_whole_files(&cluster) < FILES);
    cluster.assert_stored(upload().run());
    assert_eq!(count_whole_files(&cluster), FILES);
    cluster.assert_undamaged();
}
