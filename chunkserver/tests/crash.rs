//! What was acknowledged is there after the process is killed, and after the power is cut.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::io::{BufRead as _, BufReader, Write as _};
use std::path::Path;
use std::process::{Child, Command, Stdio};

use crate::common::churn::{Churn, log_ends_in_recycled_segment};
use crate::common::*;
use gabion_chunkserver::storage::Store;

/// Not a test of its own: the process that the others kill. It acknowledges on its standard output.
#[test]
#[ignore = "the child that the other tests kill"]
fn child_writes_and_acks() {
    let Some(dir) = std::env::var_os("GABION_TEST_CHILD_DIR") else {
        return;
    };
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_time()
        .build()
        .unwrap();
    runtime.block_on(async {
        let mut options = options(Path::new(&dir));
        options.direct_io = std::env::var_os("GABION_TEST_CHILD_BUFFERED").is_none();
        let (store, _) = Store::open(&options).unwrap();
        let first: u64 = std::env::var("GABION_TEST_CHILD_FIRST").unwrap().parse().unwrap();
        let mut writers = tokio::task::JoinSet::new();
        for lane in 0..4 {
            let store = store.clone();
            writers.spawn(async move {
                for n in (first + lane..).step_by(4) {
                    let new = new_chunk(n);
                    if n.is_multiple_of(2) {
                        put_small(&store, &new, &content(n, 20_000)).await.unwrap();
                    } else {
                        write(&store, &new, &content(n, 1_200_000)).await.unwrap();
                    }
                    // One write call per line: a line is there whole or not at all.
                    std::io::stdout().write_all(format!("acked {n}\n").as_bytes()).unwrap();
                }
            });
        }
        writers.join_next().await;
    });
}

fn spawn(dir: &Path, first: u64, direct_io: bool) -> (Child, impl Iterator<Item = u64> + use<>) {
    let mut command = Command::new(std::env::current_exe().unwrap());
    if !direct_io {
        command.env("GABION_TEST_CHILD_BUFFERED", "1");
    }
    let mut child = command
        .args(["--exact", "crash::child_writes_and_acks", "--ignored", "--nocapture"])
        .env("GABION_TEST_CHILD_DIR", dir)
        .env("GABION_TEST_CHILD_FIRST", first.to_string())
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()
        .unwrap();
    let lines = BufReader::new(child.stdout.take().unwrap()).lines();
    let acked = lines
        .map_while(Result::ok)
        .filter_map(|line| line.split("acked ").nth(1)?.trim().parse().ok());
    (child, acked)
}

/// Everything acked is there, byte for byte, and nothing is half.
async fn check(dir: &Path, acked: &[u64]) {
    let (store, recovered) = Store::open(&options(dir)).unwrap();
    assert_eq!(recovered[0].damaged, [], "a crash leaves open or sealed, never a half");
    for n in acked {
        let len = if n.is_multiple_of(2) { 20_000 } else { 1_200_000 };
        assert_eq!(
            read(&store, &new_chunk(*n)).await.unwrap(),
            content(*n, len),
            "chunk {n}"
        );
    }
    store.close().await;
}

#[tokio::test]
async fn kill_9_loses_nothing_acked() {
    let dir = tempfile::tempdir().unwrap();
    let mut acked = Vec::new();
    for round in 0..3_u64 {
        let (mut child, acks) = spawn(dir.path(), round * 10_000, true);
        let mut seen = 0;
        for number in acks {
            acked.push(number);
            seen += 1;
            if seen == 20 + round * 7 {
                child.kill().unwrap();
            }
        }
        child.wait().unwrap();
        assert!(seen >= 20, "the child wrote {seen} chunks");
        check(dir.path(), &acked).await;
    }
}

#[tokio::test]
async fn a_power_cut_loses_nothing_acked() {
    let python = succeeds(Command::new("python3").arg("--version"));
    let Some(mut disk) = LoopDisk::make().filter(|_| python) else {
        skip(
            "a_power_cut_loses_nothing_acked",
            "needs root, loop devices, mkfs.ext4 and python3",
        );
        return;
    };
    let mut acked = Vec::new();
    for round in 0..3_u64 {
        let (mut child, acks) = spawn(&disk.mount, round * 10_000, round != 1);
        for number in acks {
            acked.push(number);
            if acked.len() as u64 == 25 * (round + 1) {
                // What the kernel has not written is gone from here on, as in a power cut. Acks that come after this
                // would be lies; the child is killed, so that none are sent.
                disk.cut_power();
                child.kill().unwrap();
                break;
            }
        }
        child.wait().unwrap();
        assert_eq!(acked.len() as u64, 25 * (round + 1));
        disk.remount().await;
        check(&disk.mount, &acked).await;
    }
}

#[tokio::test]
async fn a_recycled_log_survives_power_cuts_on_ext4_and_xfs() {
    let python = succeeds(Command::new("python3").arg("--version"));
    for mkfs in [LoopDisk::EXT4, LoopDisk::XFS] {
        let Some(mut disk) = LoopDisk::make_with(mkfs).filter(|_| python) else {
            skip(
                "a_recycled_log_survives_power_cuts_on_ext4_and_xfs",
                "needs root, loop devices, mkfs.ext4, mkfs.xfs and python3",
            );
            continue;
        };
        let (churn, mut cuts_in_recycled_segments) = (Churn::default(), 0);
        // The first cut hits a new segment, and the others come after enough chunks for recycling.
        for chunks in [40, 1000, 1050, 1100] {
            let (store, goal) = (churn.recover(&disk.mount).await, churn.begun() + chunks);
            let cut = async {
                while churn.begun() < goal {
                    let before = churn.begun();
                    cluster::until("more chunks are written", || churn.begun() > before).await;
                }
                // The writers keep running meanwhile.
                tokio::task::spawn_blocking(move || {
                    disk.cut_power();
                    disk
                })
                .await
            };
            disk = tokio::join!(churn.run(&store), cut).1.unwrap();
            store.close().await;
            drop(store);
            disk.remount().await;
            cuts_in_recycled_segments += u32::from(log_ends_in_recycled_segment(&disk.mount));
            if cuts_in_recycled_segments > 0 && !is_long() {
                break;
            }
        }
        churn.recover(&disk.mount).await.close().await;
        assert!(
            cuts_in_recycled_segments > 0,
            "inconclusive: no cut hit a recycled segment"
        );
    }
}
