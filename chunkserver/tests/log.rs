//! The disk's log, where small chunks' bytes are: what a kill leaves, and room that comes back.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::time::Duration;

use crate::common::cluster::{HANG_TIMEOUT, until};
use crate::common::*;
use gabion_chunkserver::storage::{DiskError, Packet, Store, StoreOptions};
use gabion_protocol::checksum::block_crcs;

const LEN: usize = 100_000;

/// Stores a small chunk as soon as there is room.
async fn put_with_patience(store: &Store, n: u64) {
    let deadline = tokio::time::Instant::now() + HANG_TIMEOUT;
    while let Err(error) = put_small(store, new_chunk(n), &content(n, LEN)).await {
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
            read(store, new_chunk(*n)).await.unwrap() == content(*n, LEN),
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
        assert!(read(&after, new_chunk(20)).await.is_err(), "it was dropped");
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
