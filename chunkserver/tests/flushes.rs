//! Counts the flushes and read requests that a real device receives. Each one costs a hard disk 8 to 20 ms.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::ops::RangeInclusive;
use std::time::Instant;

use gabion_chunkserver::storage::Store;
use gabion_protocol::StorageClass;

use crate::common::*;

/// Checks that `work` causes the `expected` number of flushes.
async fn assert_flushes(disk: &LoopDisk, what: &str, expected: RangeInclusive<u64>, work: impl Future<Output = ()>) {
    let (before, began) = (disk.flushes(), Instant::now());
    work.await;
    // The file system also commits its journal every five seconds.
    let (flushes, periodic) = (disk.flushes() - before, 2 * (1 + began.elapsed().as_secs() / 5));
    assert!(
        (*expected.start()..=expected.end() + periodic).contains(&flushes),
        "{what}: {flushes} flushes instead of {expected:?}"
    );
}

#[tokio::test]
async fn each_kind_of_write_keeps_its_number_of_flushes() {
    for mkfs in [LoopDisk::EXT4, LoopDisk::XFS] {
        let Some(disk) = LoopDisk::make_with(mkfs) else {
            skip(
                "each_kind_of_write_keeps_its_number_of_flushes",
                "needs root, loop devices, mkfs.ext4 and mkfs.xfs",
            );
            continue;
        };
        let store = open(&disk.mount);
        let small = async {
            for number in 0..100 {
                put_small(&store, &new_chunk(number), &content(number, 4096))
                    .await
                    .unwrap();
            }
        };
        let streams = async |numbers: std::ops::Range<u64>, length| {
            for number in numbers {
                write(&store, &new_chunk(number), &content(number, length))
                    .await
                    .unwrap();
            }
        };
        let drops = async |numbers: std::ops::Range<u64>| {
            let orders = Vec::from_iter(numbers.map(|number| (chunk(number), new_chunk(number).replica)));
            assert_eq!(store.drop_replicas(&orders).await, orders);
        };
        // The log grows meanwhile, which takes a few more.
        assert_flushes(&disk, "100 chunks of 4 KiB", 100..=115, small).await;
        assert_flushes(&disk, "80 chunks of 256 KiB", 80..=100, streams(100..180, 256 << 10)).await;
        assert_flushes(&disk, "40 chunks with a file", 120..=170, streams(200..240, FILE_LEN)).await;
        assert_flushes(&disk, "dropping 64 small chunks", 1..=2, drops(0..64)).await;
        assert_flushes(&disk, "dropping 40 chunks with a file", 2..=4, drops(200..240)).await;
        store.close().await;
    }
}

#[tokio::test]
async fn a_hard_disk_reads_neighbouring_small_chunks_together() {
    let Some(mut disk) = LoopDisk::make() else {
        return skip(
            "a_hard_disk_reads_neighbouring_small_chunks_together",
            "needs root, loop devices and mkfs.ext4",
        );
    };
    let store = open(&disk.mount);
    for number in 0..400 {
        put_small(&store, &new_chunk(number), &content(number, 1000))
            .await
            .unwrap();
    }
    store.close().await;
    drop(store);
    for (class, expected) in [(StorageClass::Ssd, 80..200), (StorageClass::Hdd, 1..40)] {
        disk.remount().await;
        let mut options = options(&disk.mount);
        options.classes.insert(disk.mount.clone(), class);
        let store = Store::open(&options).unwrap().0;
        let before = disk.reads();
        // This reads every fourth chunk, and swaps each pair of them.
        for number in (0..100).map(|step| 4 * (step ^ 1)) {
            assert_eq!(read(&store, &new_chunk(number)).await.unwrap(), content(number, 1000));
        }
        let reads = disk.reads() - before;
        assert!(expected.contains(&reads), "{class:?}: {reads} read requests");
        store.close().await;
    }
}
