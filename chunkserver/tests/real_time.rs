//! Tests that need both the real kernel and real timeouts. `ops/test` runs them last, without competition.

use std::time::Duration;

use gabion_chunkserver::storage::{Store, StoreOptions};
use tokio::time::timeout;

use crate::common::cluster::{HANG_TIMEOUT, until};
use crate::common::*;
use crate::disks::{close, disks, on};

/// A disk that takes no write and gives no error is out of service until it answers. Nobody waits for it for ever, the
/// other disk serves on, and what was begun ends well.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_disk_that_hangs_stops_nothing_else() {
    let (Some(a), Some(b)) = (LoopDisk::make(), LoopDisk::make()) else {
        skip(
            "a_disk_that_hangs_stops_nothing_else",
            "needs root, loop devices and mkfs.ext4",
        );
        return;
    };
    let both = on(&[&a.mount, &b.mount]);
    let store = Store::open(&both).unwrap().0;
    let mut on_disks = [Vec::new(), Vec::new()];
    for n in 0.. {
        write(&store, &new_chunk(n), &content(n, FILE_LEN)).await.unwrap();
        on_disks[usize::from(data_file(&b.mount, n).exists())].push(n);
        if on_disks.iter().all(|chunks| chunks.len() > 1) {
            break;
        }
    }
    let [hanging, healthy] = on_disks;
    let order = |n: u64| (chunk(n), new_chunk(n).replica);
    close(store).await;
    let impatient = StoreOptions {
        patience: Duration::from_secs(5),
        ..both.clone()
    };
    let store = Store::open(&impatient).unwrap().0;
    let watched = store.clone();
    let watching = tokio::spawn(async move { watched.watch().await });

    let frozen = a.freeze();
    let epoch = gabion_protocol::Epoch {
        term: 4,
        leader: gabion_protocol::MasterId(1),
    };
    let obeyed = timeout(HANG_TIMEOUT, store.set_epoch(epoch)).await;
    obeyed.expect("a leader is followed").unwrap();
    let orders = [order(hanging[0]), order(healthy[0])];
    let dropped = timeout(HANG_TIMEOUT, store.drop_replicas(&orders)).await;
    assert_eq!(dropped.expect("nobody waits for ever"), [order(healthy[0])]);
    until("the disk is out of service", || disks(&store) == (1, 1)).await;
    assert_eq!(
        read(&store, &new_chunk(healthy[1])).await.unwrap(),
        content(healthy[1], FILE_LEN)
    );
    write(&store, &new_chunk(1000), &content(1000, FILE_LEN)).await.unwrap();

    drop(frozen);
    until("the disk serves again", || disks(&store) == (2, 0)).await;
    let again = store.drop_replicas(&orders[..1]).await;
    assert!(again.is_empty() || again == orders[..1], "{again:?}");
    until("the drop has ended", || !data_file(&a.mount, hanging[0]).exists()).await;
    assert_eq!(
        read(&store, &new_chunk(hanging[1])).await.unwrap(),
        content(hanging[1], FILE_LEN)
    );
    watching.abort();
    close(store.clone()).await;
    let counted = store.load().chunks;
    drop(store);
    let _ = watching.await;
    let store = Store::open(&both).unwrap().0;
    assert_eq!(store.load().chunks, counted, "what was counted is there");
    assert_eq!(store.epoch().await.unwrap(), epoch);
    close(store).await;
}
