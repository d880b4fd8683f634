//! A move never costs a replica, whenever it is interrupted and whatever happens beside it.

use std::path::PathBuf;
use std::time::Duration;

use gabion_protocol::ReplicaNumber;
use gabion_protocol::inventory::Bucket;
use gabion_protocol::messages::data::ReplicaCheck;

use super::*;
use crate::storage::chunks::data_dirs::chunk_path;
use crate::storage::testing::{self, chunk, new, open, packet};

const REPLICA: ReplicaNumber = ReplicaNumber(1);
/// Odd chunks are small, and even ones have a file.
const CHUNKS: u64 = 6;

fn length(counter: u64) -> usize {
    if counter % 2 == 1 { 70_000 } else { 1_100_001 }
}

fn throttle() -> Throttle {
    Throttle::new(&Arc::default(), Duration::ZERO)
}

/// Returns the directories of a server whose first disk holds all chunks, and whose second disk is new.
async fn filled(base: &Path) -> [PathBuf; 2] {
    let dirs = ["old", "new"].map(|name| base.join(name));
    let store = open(&[&dirs[0]]);
    for counter in 1..=CHUNKS {
        let (new, packet) = (new(counter, 1), packet(counter, length(counter)));
        match counter % 2 {
            1 => store.put_small(new, packet).await.map(drop).unwrap(),
            _ => testing::write(&store, new, &packet).await,
        }
    }
    store.close().await;
    dirs
}

/// Asserts that each chunk is intact and on exactly one disk, and returns how many each disk has.
async fn assert_whole(store: &Store) -> [u64; 2] {
    for counter in 1..=CHUNKS {
        let check = store.verify(chunk(counter), REPLICA).await.unwrap();
        assert!(matches!(check, ReplicaCheck::Good { .. }), "{counter}: {check:?}");
        let files = store
            .disks()
            .iter()
            .filter(|disk| chunk_path(&disk.dir, chunk(counter)).exists());
        assert_eq!(files.count(), usize::from(counter % 2 == 0), "files of {counter}");
    }
    assert_eq!((store.stock().replicas, store.damage()), (CHUNKS, Vec::new()));
    assert!(store.disks().iter().all(|disk| !disk.dir.join(INCOMING).exists()));
    [0, 1].map(|at| store.disks()[at].chunk_count())
}

#[tokio::test]
async fn an_interrupted_move_is_completed_or_undone() {
    #[derive(Debug, PartialEq)]
    enum Crash {
        BeforeTheRecords,
        WithBothRecords,
        BeforeTheOldFilesAreRemoved,
        WithALostNewFile,
    }
    let cases = [
        (Crash::BeforeTheRecords, [6, 0]),
        (Crash::WithBothRecords, [0, 6]),
        (Crash::BeforeTheOldFilesAreRemoved, [0, 6]),
        (Crash::WithALostNewFile, [1, 5]),
    ];
    for (crash, expected) in cases {
        let base = tempfile::tempdir().unwrap();
        let dirs = filled(base.path()).await;
        let store = open(&[&dirs[0], &dirs[1]]);
        let (from, to) = (&store.disks()[0], &store.disks()[1]);
        let (chosen, _) = choose(&from.index().unwrap(), None, u64::MAX).unwrap();
        let deletions = Vec::from_iter(chosen.iter().map(|(chunk, record)| Change::Delete {
            chunk: *chunk,
            place: record.place,
        }));
        store.copy_batch((from, to), chosen, &throttle()).await.unwrap();
        match crash {
            Crash::BeforeTheRecords => to.commit(deletions).await.unwrap(),
            Crash::WithBothRecords => {}
            Crash::BeforeTheOldFilesAreRemoved => from.commit(deletions).await.unwrap(),
            Crash::WithALostNewFile => std::fs::remove_file(chunk_path(&to.dir, chunk(2))).unwrap(),
        }
        store.close().await;
        drop(store);

        // The list must outlast a start without the old disk.
        let store = open(&[&dirs[1]]);
        assert!(store.finish_moves().await.is_err());
        store.close().await;
        drop(store);
        let store = open(&[&dirs[0], &dirs[1]]);
        store.damage_taken(&store.damage());
        store.finish_moves().await.unwrap();
        assert_eq!(assert_whole(&store).await, expected, "{crash:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn readers_and_listings_never_miss_a_moving_replica() {
    let base = tempfile::tempdir().unwrap();
    let dirs = filled(base.path()).await;
    let store = open(&[&dirs[0], &dirs[1]]);
    let bucket = Bucket::of(chunk(1));
    let (digest, listed) = (
        store.digest(bucket),
        store.list_bucket(bucket, None, 100).await.unwrap(),
    );
    let moving = async {
        for round in 0..21 {
            let disks = (&store.disks()[round % 2], &store.disks()[1 - round % 2]);
            assert!(
                store
                    .move_batch(disks, None, u64::MAX, &throttle())
                    .await
                    .unwrap()
                    .bytes
                    > 0
            );
        }
    };
    let reading = async {
        for counter in (1..=CHUNKS).cycle() {
            store.0.warm.forget(chunk(counter));
            store.read(chunk(counter), REPLICA, 0, 1 << 20).await.unwrap();
            assert_eq!(store.list_bucket(bucket, None, 100).await.unwrap(), listed);
        }
    };
    tokio::select! {
        () = Box::pin(moving) => {}
        () = Box::pin(reading) => {}
    }
    assert_eq!((assert_whole(&store).await, store.digest(bucket)), ([0, 6], digest));
}

#[tokio::test]
async fn a_damaged_replica_stays_and_is_reported() {
    let base = tempfile::tempdir().unwrap();
    let dirs = filled(base.path()).await;
    std::fs::write(chunk_path(&dirs[0], chunk(2)), vec![4; length(2)]).unwrap();
    let store = open(&[&dirs[0], &dirs[1]]);
    let disks = (&store.disks()[0], &store.disks()[1]);
    store.move_batch(disks, None, u64::MAX, &throttle()).await.unwrap();
    assert_eq!([disks.0.chunk_count(), disks.1.chunk_count()], [1, 5]);
    assert_eq!(store.damage()[0].chunk, chunk(2));
    assert!(!chunk_path(&dirs[1], chunk(2)).exists());
}
