use gabion_protocol::inventory::{BLOCK_IDS, Digests};

use super::*;
use crate::storage::testing::{abandon, chunk, new, open, packet, write};

async fn put(store: &Store, counter: u64) {
    store
        .put_small(new(counter, counter), packet(counter, 100))
        .await
        .unwrap();
}

/// Everything that is listed, page by page.
async fn listed(store: &Store, limit: usize) -> BTreeSet<(ChunkId, ReplicaNumber)> {
    let mut all = BTreeSet::new();
    for bucket in [0, 1, 2, 1023].map(|number| Bucket::new(number).unwrap()) {
        let mut after = None;
        loop {
            let (replicas, more) = store.list_bucket(bucket, after, limit).await.unwrap();
            assert!(replicas.len() <= limit && (!more || !replicas.is_empty()));
            assert!(
                replicas
                    .iter()
                    .all(|replica| Bucket::of(replica.0) == bucket && Some(replica.0) > after)
            );
            after = replicas.last().map(|replica| replica.0);
            all.extend(replicas);
            if !more {
                break;
            }
        }
    }
    all
}

/// What is listed is what the digests are of, and nothing else is there.
async fn assert_holds(store: &Store, counters: &[u64]) {
    let expected: BTreeSet<_> = counters.iter().map(|n| (chunk(*n), ReplicaNumber(*n))).collect();
    for limit in [1, 2, 100] {
        assert_eq!(listed(store, limit).await, expected, "{limit} at a time");
    }
    let mut digests = Digests::default();
    expected
        .iter()
        .for_each(|(chunk, replica)| digests.add(*chunk, *replica));
    for bucket in Bucket::all() {
        assert_eq!(store.digest(bucket), digests.of(bucket), "{bucket:?}");
    }
    assert_eq!(store.stock().replicas, counters.len() as u64);
}

#[tokio::test]
async fn digests_follow_every_change_and_survive_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(&[dir.path()]);
    let far = BLOCK_IDS * 1024 * 3;
    for counter in [1, 2, 3, BLOCK_IDS, BLOCK_IDS + 1, far + 5, far - 1] {
        put(&store, counter).await;
    }
    // The answer to the first try may have been lost: it is one replica all the same.
    put(&store, 2).await;
    assert_holds(&store, &[1, 2, 3, BLOCK_IDS, BLOCK_IDS + 1, far + 5, far - 1]).await;
    // Open ones do not count, a sealed large one does.
    abandon(&store, new(far + 7, 7)).await;
    write(&store, new(4, 4), &packet(4, 1_200_000)).await;
    store.set_aside(chunk(3), ReplicaNumber(3), "test").await;
    store.set_aside(chunk(3), ReplicaNumber(3), "once more").await;
    // Only the replica that is named goes.
    let drops = [
        (chunk(1), ReplicaNumber(1)),
        (chunk(2), ReplicaNumber(9)),
        (chunk(3), ReplicaNumber(3)),
    ];
    store.drop_replicas(&drops).await;
    let held = [2, 4, BLOCK_IDS, BLOCK_IDS + 1, far + 5, far - 1];
    assert_holds(&store, &held).await;
    assert_eq!(
        store.stock().highest,
        Some(chunk(far + 5)),
        "of sealed ones while it runs"
    );
    store.close().await;
    drop(store);
    let store = open(&[dir.path()]);
    assert_holds(&store, &held).await;
    let stock = store.stock();
    assert_eq!(stock.highest, Some(chunk(far + 7)));
    assert_eq!(stock.highest_number, ReplicaNumber(far + 5));
    assert!(stock.complete);
}

#[tokio::test]
async fn a_disk_that_is_out_of_service_counts_no_replicas_and_the_server_says_so() {
    let dirs = [tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap()];
    let paths: Vec<_> = dirs.iter().map(tempfile::TempDir::path).collect();
    let store = open(&paths);
    for counter in 1..9 {
        put(&store, counter).await;
    }
    assert_holds(&store, &[1, 2, 3, 4, 5, 6, 7, 8]).await;
    let first = Arc::clone(&store.disks()[0]);
    let on_first: Vec<_> = list(&first.index().unwrap(), Bucket::new(0).unwrap(), None, 100)
        .unwrap()
        .0;
    first.record_error(&DiskError::Index {
        dir: first.dir.clone(),
        why: "test".to_owned(),
    });
    let left: Vec<u64> = (1..9)
        .filter(|n| !on_first.contains(&(chunk(*n), ReplicaNumber(*n))))
        .collect();
    assert_holds(&store, &left).await;
    assert!(!store.stock().complete, "what is not listed may be on the other disk");
    assert_eq!(store.stock().serving, [false, true]);
    store.close().await;
    drop((first, store));
    // Started without it, the server knows that it had another.
    let store = open(&paths[1..]);
    assert_holds(&store, &left).await;
    assert!(!store.stock().complete);
}
