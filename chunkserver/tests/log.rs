//! The disk's log, where small chunks' bytes are: what a kill leaves, and room that comes back.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::os::unix::fs::MetadataExt as _;
use std::time::Duration;

use crate::common::cluster::{HANG_TIMEOUT, until};
use crate::common::*;
use gabion_chunkserver::storage::{DiskError, Packet, Store, StoreOptions};
use gabion_protocol::checksum::block_crcs;
use gabion_simulated_kernel::disk;

const LEN: usize = 100_000;

/// Stores a small chunk as soon as there is room.
async fn put_with_patience(store: &Store, n: u64) {
    let deadline = tokio::time::Instant::now() + HANG_TIMEOUT;
    while let Err(error) = put_small(store, &new_chunk(n), &content(n, LEN)).await {
        assert!(
            matches!(error, DiskError::NoSpace { .. } | DiskError::Full { .. }),
            "{error}"
        );
        assert!(tokio::time::Instant::now() < deadline, "chunk {n}: {error}");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

async fn drop_all(store: &Store, chunks: impl Iterator<Item = u64>) {
    let orders: Vec<_> = chunks.map(|n| (chunk(n), new_chunk(n).replica)).collect();
    assert_eq!(store.drop_replicas(&orders).await, orders);
}

async fn assert_there(store: &Store, chunks: &[u64]) {
    for n in chunks {
        assert!(
            read(store, &new_chunk(*n)).await.unwrap() == content(*n, LEN),
            "chunk {n}"
        );
    }
}

/// Many times what the disk holds passes through it, and what stays lies between what goes. A log that forgets what it moved,
/// that removes a segment too soon, or that never gives room back, would break it.
#[tokio::test]
async fn room_of_removed_small_chunks_is_used_again_and_the_rest_stays() {
    let Some(mount) = SmallDisk::mount(96) else {
        skip(
            "room_of_removed_small_chunks_is_used_again_and_the_rest_stays",
            "needs root and tmpfs",
        );
        return;
    };
    let options = StoreOptions {
        reserve: Some(8 << 20),
        ..options(&mount.0)
    };
    let (mut store, _) = Store::open(&options).unwrap();
    let mut kept = Vec::new();
    let rounds = if is_long() { 40 } else { 20 };
    for round in 0..rounds {
        let stored = round * 100..(round + 1) * 100;
        for n in stored.clone() {
            put_with_patience(&store, n).await;
        }
        let (stay, go): (Vec<_>, Vec<_>) = stored.partition(|n| n % 20 == 7);
        drop_all(&store, go.into_iter()).await;
        kept.extend(stay);
        if round % 10 == 9 {
            assert_there(&store, &kept).await;
            let killed = killed_now(&mount.0);
            let after = Store::open(&StoreOptions {
                dirs: vec![killed.path().to_owned()],
                ..options.clone()
            });
            let (after, recovered) = after.unwrap();
            assert_eq!(recovered[0].chunks, kept.len() as u64);
            assert_there(&after, &kept).await;
            drop(after);
            store.close().await;
            drop(store);
            store = Store::open(&options).unwrap().0;
            assert_there(&store, &kept).await;
        }
    }
    store.close().await;
    drop(store);
}

/// Nothing of a segment is wanted any more, but what it says of others is in no table of the index yet. A log that gives it back
/// at once would break it.
#[tokio::test]
async fn a_segment_stays_as_long_as_a_start_needs_it() {
    let Some(mount) = SmallDisk::mount(96) else {
        skip("a_segment_stays_as_long_as_a_start_needs_it", "needs root and tmpfs");
        return;
    };
    let options = options(&mount.0);
    let (store, _) = Store::open(&options).unwrap();
    // Segments of 1.5 MiB: these fill the first, and the next two.
    for n in 0..40 {
        put_with_patience(&store, n).await;
    }
    drop_all(&store, 1..36).await;
    for n in 40..50 {
        put_with_patience(&store, n).await;
        let killed = killed_now(&mount.0);
        let dirs = vec![killed.path().to_owned()];
        let (after, _) = Store::open(&StoreOptions {
            dirs,
            ..options.clone()
        })
        .unwrap();
        let there: Vec<_> = std::iter::once(0).chain(36..=n).collect();
        assert_there(&after, &there).await;
        assert!(read(&after, &new_chunk(20)).await.is_err(), "it was dropped");
    }
    store.close().await;
}

/// Others take the last byte: small chunks, which have no files whose removal makes room, can go all the same, and then there is
/// room for new ones. A log that needs room to give some back, or that spends its reserve on new chunks, would break it.
#[tokio::test]
async fn small_chunks_go_from_a_disk_that_others_filled() {
    let Some(mount) = SmallDisk::mount(96) else {
        skip("small_chunks_go_from_a_disk_that_others_filled", "needs root and tmpfs");
        return;
    };
    let options = StoreOptions {
        reserve: Some(8 << 20),
        ..options(&mount.0)
    };
    let (store, _) = Store::open(&options).unwrap();
    let reserve = mount.0.join("reserve");
    tokio::select! {
        () = store.watch() => {}
        () = until("there is a reserve", || reserve.exists()) => {}
    }
    for n in 0..400 {
        put_with_patience(&store, n).await;
    }
    mount.fill(0);
    // They are admitted by the space that was measured last, and are more than the log has blocks for.
    let bytes = content(1, LEN);
    let packet = |n| Packet::verify(chunk(n), 0, block_crcs(&bytes), bytes.clone()).unwrap();
    let late = (10_000..10_035).map(|n| (new_chunk(n), packet(n)));
    let results = store.put_each_small(late.collect()).await;
    let is_refused = |result: &Result<_, _>| matches!(result, Err(DiskError::NoSpace { .. } | DiskError::Full { .. }));
    assert!(results.iter().any(is_refused), "{results:?}");
    assert!(reserve.exists(), "new chunks got the reserve");
    drop_all(&store, (0..390).chain(10_000..10_035)).await;
    for n in 2000..2100 {
        put_with_patience(&store, n).await;
    }
    assert_there(&store, &(390..400).chain(2000..2100).collect::<Vec<_>>()).await;
    store.close().await;
    drop(store);
}

/// XFS reserves space behind a write that extends a file, and keeps it if the file was preallocated.
#[tokio::test]
async fn segments_on_xfs_occupy_no_more_than_their_length() {
    let Some(xfs) = LoopDisk::make_with(LoopDisk::XFS) else {
        skip(
            "segments_on_xfs_occupy_no_more_than_their_length",
            "needs root, a loop device and xfsprogs",
        );
        return;
    };
    let store = open(&xfs.mount);
    // The first segment has about 7 MiB.
    for n in 0..100 {
        put_with_patience(&store, n).await;
    }
    store.close().await;
    drop(store);
    let segment = std::fs::File::options()
        .write(true)
        .open(xfs.mount.join("log/00000001"))
        .unwrap();
    let excess = || {
        let meta = segment.metadata().unwrap();
        (meta.blocks() * 512).saturating_sub(meta.len())
    };
    assert!(excess() < 1 << 20, "{} bytes are wasted", excess());

    // This is how release 0.4.0 has left its segments.
    let length = segment.metadata().unwrap().len();
    rustix::fs::fallocate(&segment, rustix::fs::FallocateFlags::KEEP_SIZE, length, 2 * length).unwrap();
    assert!(excess() > length);
    let store = open(&xfs.mount);
    assert!(excess() < 1 << 20, "{} bytes are still wasted", excess());
    assert_there(&store, &Vec::from_iter(0..100)).await;
    store.close().await;
}

#[gabion_simulated_kernel::test]
async fn a_log_writes_few_zeros_while_it_is_little_used() {
    let dir = tempfile::tempdir().unwrap();
    disk::mount(dir.path(), 8 << 30);
    let store = open(dir.path());
    write(&store, &new_chunk(1), &content(1, 256 << 10)).await.unwrap();
    assert!(disk::written_bytes(dir.path()) < 512 << 10);
}

/// Chunks are replaced at random, so that hardly any segment dies as a whole.
#[gabion_simulated_kernel::test]
async fn cleaning_writes_no_more_than_the_users_and_bounds_dead_space() {
    const LIVE: u64 = 200;
    let dir = tempfile::tempdir().unwrap();
    disk::mount(dir.path(), 128 << 20);
    let (store, mut live, mut before) = (open(dir.path()), Vec::new(), 0);
    for n in 0..10 * LIVE {
        if n == 5 * LIVE {
            before = disk::written_bytes(dir.path());
        }
        put_small(&store, &new_chunk(n), &content(n, LEN)).await.unwrap();
        live.push(n);
        if n >= LIVE {
            let victim = block_crcs(&content(n, 8))[0] as usize % live.len();
            drop_all(&store, std::iter::once(live.swap_remove(victim))).await;
        }
    }
    let live_bytes = (LIVE * LEN as u64) as f64;
    let amplification = (disk::written_bytes(dir.path()) - before) as f64 / (5.0 * live_bytes);
    let segments = std::fs::read_dir(dir.path().join("log")).unwrap();
    let size: u64 = segments
        .flatten()
        .filter_map(|entry| Some(entry.metadata().ok()?.len()))
        .sum();
    println!("each byte was written {amplification:.2} times, and the log has {size} bytes");
    assert!(amplification < 2.0);
    // Some segments of 2 MiB wait for the index or for their reuse.
    assert!((size as f64) < 2.0 * live_bytes + f64::from(18 << 20));
    assert_there(&store, &live).await;
}

#[gabion_simulated_kernel::test]
async fn writers_share_the_syncs_of_a_slow_disk_and_a_lone_one_never_waits() {
    const SYNC: Duration = Duration::from_millis(20);
    const ROUNDS: u32 = 40;
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path());
    disk::set_sync_time(SYNC);
    let writer = async |writer: u64| {
        for round in 0..ROUNDS {
            let new = new_chunk(writer * 1000 + u64::from(round));
            put_small(&store, &new, &content(1, 4096)).await.unwrap();
            // Writers that return at different times would otherwise miss every second sync.
            tokio::time::sleep(Duration::from_millis(writer % 4)).await;
        }
    };
    for writers in [0..1, 1..9, 12..13] {
        let began = tokio::time::Instant::now();
        futures_util::future::join_all(writers.clone().map(&writer)).await;
        let each = began.elapsed() / ROUNDS;
        assert!(
            each < SYNC * 3 / 2,
            "a write takes {each:?} with the writers {writers:?}"
        );
    }
}
