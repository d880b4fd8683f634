//! Several disks of one server: those that are not mounted, those that come back, and those that get full.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::common::cluster::{HANG_TIMEOUT, until};
use crate::common::*;
use gabion_chunkserver::storage::{self, DiskError, NewChunk, Store, StoreOptions};
use gabion_protocol::messages::data::ReplicaCheck;
use gabion_protocol::{Generation, ReplicaNumber};
use gabion_simulated_kernel::disk::{self, Faults};
use tokio::time::timeout;

pub(crate) fn on(dirs: &[&Path]) -> StoreOptions {
    StoreOptions {
        dirs: dirs.iter().map(|dir| dir.to_path_buf()).collect(),
        ..options(Path::new(""))
    }
}

pub(crate) async fn close(store: Store) {
    store.close().await;
}

/// Two disks that have been one server's, stopped.
async fn two_disks() -> (tempfile::TempDir, PathBuf, PathBuf) {
    let base = tempfile::tempdir().unwrap();
    let (a, b) = (base.path().join("a"), base.path().join("b"));
    close(Store::open(&on(&[&a, &b])).unwrap().0).await;
    (base, a, b)
}

pub(crate) fn disks(store: &Store) -> (u16, u16) {
    (store.load().disks_ok, store.load().disks_failed)
}

#[gabion_simulated_kernel::test]
async fn two_disks_are_one_store() {
    let dirs = [tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap()];
    let mut both = options(dirs[0].path());
    both.dirs.push(dirs[1].path().to_owned());
    let (store, _) = Store::open(&both).unwrap();
    write(&store, &new_chunk(1), &content(1, FILE_LEN)).await.unwrap();
    let text = |at: usize| std::fs::read_to_string(dirs[at].path().join("disk.id")).unwrap();
    let shared = |text: String| {
        let own = |line: &&str| line.starts_with("disk ") || line.starts_with("crc32");
        text.lines()
            .filter(|line| !own(line))
            .map(str::to_owned)
            .collect::<Vec<_>>()
    };
    assert_ne!(text(0), text(1), "each disk has its own id");
    assert_eq!(shared(text(0)), shared(text(1)));
    store.close().await;
    drop(store);
    // The other disk alone: the chunk is unavailable, not absent.
    let holder = dirs.iter().position(|d| data_file(d.path(), 1).exists()).unwrap();
    std::fs::remove_file(dirs[holder].path().join("disk.id")).unwrap();
    let (store, _) = Store::open(&both).unwrap();
    assert_eq!((store.load().disks_ok, store.load().disks_failed), (1, 1));
    assert!(matches!(
        read(&store, &new_chunk(1)).await,
        Err(DiskError::Failed { .. })
    ));
    // New chunks go to the disk that is left.
    write(&store, &new_chunk(2), &content(2, FILE_LEN)).await.unwrap();
    put_small(&store, &new_chunk(3), &content(3, 3000)).await.unwrap();
    assert!(data_file(dirs[1 - holder].path(), 2).exists());
}

// ---- disks that are not mounted

/// Unmounts `dir`, as far as a server can see it.
fn take_away(dir: &Path) -> PathBuf {
    let away = dir.with_extension("away");
    std::fs::rename(dir, &away).unwrap();
    std::fs::create_dir(dir).unwrap();
    away
}

fn put_back(away: &Path, dir: &Path) {
    std::fs::remove_dir_all(dir).unwrap();
    std::fs::rename(away, dir).unwrap();
}

#[tokio::test]
async fn a_disk_that_is_not_mounted_is_unavailable_and_its_directory_no_new_disk() {
    let (_base, a, b) = two_disks().await;
    let store = Store::open(&on(&[&b])).unwrap().0;
    write(&store, &new_chunk(1), &content(1, FILE_LEN)).await.unwrap();
    close(store).await;
    let away = take_away(&b);
    for _ in 0..2 {
        let store = Store::open(&on(&[&a, &b])).unwrap().0;
        assert_eq!(disks(&store), (1, 1));
        let error = read(&store, &new_chunk(1)).await.unwrap_err();
        assert!(
            matches!(error, DiskError::Failed { .. }),
            "unavailable, not absent: {error}"
        );
        assert!(error.to_string().contains("not a mount point"), "{error}");
        let order = [(chunk(1), new_chunk(1).replica)];
        assert!(
            store.drop_replicas(&order).await.is_empty(),
            "nobody knows whether it is there"
        );
        write(&store, &new_chunk(2), &content(2, FILE_LEN)).await.unwrap();
        let order = [(chunk(2), new_chunk(2).replica)];
        assert_eq!(store.drop_replicas(&order).await, order);
        assert!(!b.join("disk.id").exists() && !b.join("data").exists());
        close(store).await;
    }
    put_back(&away, &b);
    let store = Store::open(&on(&[&a, &b])).unwrap().0;
    assert_eq!(disks(&store), (2, 0));
    assert_eq!(read(&store, &new_chunk(1)).await.unwrap(), content(1, FILE_LEN));
}

#[gabion_simulated_kernel::test]
async fn a_disk_that_is_gone_for_good_is_replaced_by_word() {
    let (base, a, b) = two_disks().await;
    let lost = take_away(&b);
    let dirs = [a.clone(), b.clone()];
    let refused = |dirs: &[PathBuf], dir: &Path| match storage::adopt(dirs, CLUSTER, dir) {
        Err(DiskError::Adopt { .. }) => {}
        other => panic!("{other:?}"),
    };
    refused(&dirs, &base.path().join("c"));
    refused(&dirs, &a);
    refused(std::slice::from_ref(&b), &b);
    let running = Store::open(&on(&[&a, &b])).unwrap().0;
    assert!(matches!(
        storage::adopt(&dirs, CLUSTER, &b),
        Err(DiskError::Locked { .. })
    ));
    close(running).await;
    storage::adopt(&dirs, CLUSTER, &b).unwrap();
    refused(&dirs, &b);
    let store = Store::open(&on(&[&a, &b])).unwrap().0;
    assert_eq!(disks(&store), (2, 0));
    assert_eq!(store.identity().disks.len(), 2, "the lost disk is let go of");
    close(store).await;
    // So the next new disk needs no word.
    let c = base.path().join("c");
    let store = Store::open(&on(&[&a, &b, &c])).unwrap().0;
    assert_eq!(disks(&store), (3, 0));
    close(store).await;
    // The lost disk was not lost: it is one of the server's again.
    let store = Store::open(&on(&[&a, &b, &c, &lost])).unwrap().0;
    assert_eq!(disks(&store), (4, 0));
    assert_eq!(store.identity().disks.len(), 4);
}

#[tokio::test]
async fn an_empty_disk_that_is_mounted_is_a_new_disk() {
    let (_base, a, b) = two_disks().await;
    let Some(mount) = SmallDisk::mount(64) else {
        skip("an_empty_disk_that_is_mounted_is_a_new_disk", "needs root and tmpfs");
        return;
    };
    take_away(&b);
    let store = Store::open(&on(&[&a, &b, &mount.0])).unwrap().0;
    assert_eq!(
        disks(&store),
        (2, 1),
        "the mounted one serves, the other directory is still a gap"
    );
    close(store).await;
    let store = Store::open(&on(&[&a, &mount.0])).unwrap().0;
    assert_eq!(disks(&store), (2, 0));
    close(store).await;
}

// ---- disks that come back

/// A chunk that was begun on a disk and left.
async fn begin(dir: &Path, new: &NewChunk) {
    let store = Store::open(&on(&[dir])).unwrap().0;
    drop(begin_file(&store, new).await);
    close(store).await;
}

async fn sealed_on(dir: &Path, new: &NewChunk, bytes: &bytes::Bytes) {
    let store = Store::open(&on(&[dir])).unwrap().0;
    write(&store, new, bytes).await.unwrap();
    close(store).await;
}

#[gabion_simulated_kernel::test]
async fn of_two_records_the_sealed_one_counts() {
    let (_base, a, b) = two_disks().await;
    let (new, bytes) = (new_chunk(1), content(1, FILE_LEN));
    let newer = NewChunk {
        generation: Generation(2),
        ..new_chunk(1)
    };
    begin(&a, &newer).await;
    sealed_on(&b, &new, &bytes).await;
    for order in [[&*a, &*b], [&*b, &*a]] {
        let store = Store::open(&on(&order)).unwrap().0;
        assert_eq!(read(&store, &new).await.unwrap(), bytes);
        let verdict = store.verify(new.chunk, new.replica).await.unwrap();
        assert!(matches!(verdict, ReplicaCheck::Good { .. }), "{verdict:?}");
        assert!(matches!(
            store.open_write(newer.clone()).await,
            Err(DiskError::Fenced { .. })
        ));
        close(store).await;
    }
    let store = Store::open(&on(&[&a, &b])).unwrap().0;
    let order = [(new.chunk, new.replica)];
    assert_eq!(store.drop_replicas(&order).await, order);
    assert!(
        !data_file(&a, 1).exists() && !data_file(&b, 1).exists(),
        "both are gone"
    );
    assert_eq!(store.load().chunks, 0);
}

#[gabion_simulated_kernel::test]
async fn of_two_open_records_the_higher_generation_fences() {
    let (_base, a, b) = two_disks().await;
    let (old, young) = (
        new_chunk(1),
        NewChunk {
            generation: Generation(2),
            ..new_chunk(1)
        },
    );
    begin(&a, &old).await;
    begin(&b, &young).await;
    for order in [[&*a, &*b], [&*b, &*a]] {
        let store = Store::open(&on(&order)).unwrap().0;
        let error = store.open_write(old.clone()).await.unwrap_err();
        assert!(matches!(error, DiskError::Fenced { .. }), "{error}");
        close(store).await;
    }
}

#[gabion_simulated_kernel::test]
async fn replicas_of_two_numbers_are_two_replicas() {
    let (_base, a, b) = two_disks().await;
    let (old, young) = (
        new_chunk(1),
        NewChunk {
            replica: ReplicaNumber(7000),
            ..new_chunk(1)
        },
    );
    let bytes = content(1, FILE_LEN);
    sealed_on(&a, &old, &bytes).await;
    sealed_on(&b, &young, &bytes).await;
    let store = Store::open(&on(&[&a, &b])).unwrap().0;
    for new in [&old, &young, &old] {
        assert_eq!(read(&store, new).await.unwrap(), bytes);
    }
    let order = [(old.chunk, old.replica)];
    assert_eq!(store.drop_replicas(&order).await, order);
    assert!(!data_file(&a, 1).exists(), "a confirmed drop has happened");
    assert!(matches!(read(&store, &old).await, Err(DiskError::Missing { .. })));
    assert_eq!(read(&store, &young).await.unwrap(), bytes);
}

// ---- drops cut short

/// A drop that ends between its two steps is no damage after a restart, and the repeated order finishes it.
#[gabion_simulated_kernel::test]
async fn a_drop_cut_short_is_finished_and_no_damage() {
    let dir = tempfile::tempdir().unwrap();
    let (new, file) = (new_chunk(1), data_file(dir.path(), 1));
    let order = [(new.chunk, new.replica)];
    let store = open(dir.path());
    write(&store, &new, &content(1, FILE_LEN)).await.unwrap();
    // Something that cannot be unlinked lies in the file's place: that step fails.
    std::fs::remove_file(&file).unwrap();
    std::fs::create_dir(&file).unwrap();
    assert!(
        store.drop_replicas(&order).await.is_empty(),
        "not done, so not confirmed"
    );
    assert!(matches!(read(&store, &new).await, Err(DiskError::Missing { .. })));
    close(store).await;
    // The removal had already moved it.
    let file = dir.path().join("data").join(new.chunk.to_string());
    std::fs::remove_dir(&file).unwrap();
    std::fs::write(&file, content(1, FILE_LEN)).unwrap();
    let (store, recovered) = Store::open(&options(dir.path())).unwrap();
    assert_eq!(recovered[0].damaged, []);
    assert_eq!(store.damage(), []);
    assert_eq!(store.drop_replicas(&order).await, order);
    assert!(!file.exists());
    close(store).await;
    let report = gabion_chunkserver::offline::verify(dir.path()).unwrap();
    assert_eq!(report.findings, []);
}

/// The other order, a record without its file, is damage: nothing but a drop may say that it is none.
#[gabion_simulated_kernel::test]
async fn a_sealed_record_without_its_file_is_damage() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path());
    write(&store, &new_chunk(1), &content(1, FILE_LEN)).await.unwrap();
    close(store).await;
    std::fs::remove_file(data_file(dir.path(), 1)).unwrap();
    let (store, recovered) = Store::open(&options(dir.path())).unwrap();
    assert_eq!((recovered[0].damaged.len(), store.damage().len()), (1, 1));
    let order = [(chunk(1), new_chunk(1).replica)];
    assert_eq!(store.drop_replicas(&order).await, order, "it can be dropped");
    assert_eq!(store.damage(), []);
}

// ---- disks that hang

/// A disk that hangs at the start is left out, and the others serve.
#[gabion_simulated_kernel::test]
async fn a_start_does_not_wait_for_a_disk_that_hangs() {
    let [a, b] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    for dir in [&a, &b] {
        disk::mount(dir.path(), 512 << 20);
    }
    let both = on(&[a.path(), b.path()]);
    let store = Store::open(&both).unwrap().0;
    assert_eq!(disks(&store), (2, 0));
    let mut on_disks = [Vec::new(), Vec::new()];
    for n in 0.. {
        write(&store, &new_chunk(n), &content(n, FILE_LEN)).await.unwrap();
        on_disks[usize::from(data_file(b.path(), n).exists())].push(n);
        if on_disks.iter().all(|chunks| !chunks.is_empty()) {
            break;
        }
    }
    let [hanging, healthy] = on_disks;
    close(store).await;

    disk::set_faults(
        a.path(),
        Faults {
            hangs_until: Duration::MAX,
            ..Faults::default()
        },
    );
    let to_open = both.clone();
    // A start checks the progress after every three timeouts, and may need two checks.
    let limit = 7 * both.patience;
    let opening = tokio::task::spawn_blocking(move || Store::open(&to_open).unwrap().0);
    let store = timeout(limit, opening).await.expect("it starts").unwrap();
    assert_eq!(disks(&store), (1, 1));
    let bytes = read(&store, &new_chunk(healthy[0])).await.unwrap();
    assert_eq!(bytes, content(healthy[0], FILE_LEN));
    let missed = read(&store, &new_chunk(hanging[0])).await.unwrap_err();
    assert!(
        matches!(missed, DiskError::Failed { .. }),
        "unavailable, not absent: {missed}"
    );
    write(&store, &new_chunk(1000), &content(1000, FILE_LEN)).await.unwrap();
    close(store).await;

    disk::set_faults(a.path(), Faults::default());
    // As soon as the thread that hung has let go of the directory.
    let mut opened = None;
    until("the next start has both", || {
        opened = Store::open(&both).ok().map(|(store, _)| store);
        opened.as_ref().is_some_and(|store| disks(store) == (2, 0))
    })
    .await;
    let store = opened.unwrap();
    let bytes = read(&store, &new_chunk(hanging[0])).await.unwrap();
    assert_eq!(bytes, content(hanging[0], FILE_LEN));
    close(store).await;
}

// ---- a full index

/// Fills the disk but for a little, then the index; gives the numbers of the small chunks it has sealed. Its log has
/// taken its space before, so it is the log's tables that find none.
pub(crate) async fn fill_up(mount: &SmallDisk, store: &Store, first: u64) -> Vec<u64> {
    mount.fill(1 << 20);
    let mut sealed = Vec::new();
    let begun = std::time::Instant::now();
    // The tables are written behind our back: until that has failed, not for so many tries.
    for n in (first..).take_while(|_| begun.elapsed() < HANG_TIMEOUT) {
        let epoch = gabion_protocol::Epoch {
            term: n,
            leader: gabion_protocol::MasterId(1),
        };
        match put_small(store, &new_chunk(n), &content(n, 100_000)).await {
            Ok(_) => sealed.push(n),
            // Refused before the index was asked. Orders are not, so they are the first to meet a full index.
            Err(DiskError::NoSpace { .. }) => {
                if let Err(DiskError::Full { .. }) = store.set_epoch(epoch).await {
                    return sealed;
                }
            }
            Err(DiskError::Full { .. }) => return sealed,
            Err(error) => panic!("{error}"),
        }
    }
    panic!("the index never gets full");
}

fn sizes(n: u64) -> usize {
    if n < 10_000 { 5000 } else { 100_000 }
}

#[tokio::test]
async fn a_full_index_takes_writes_again_when_there_is_room() {
    let Some(mount) = SmallDisk::mount(64) else {
        skip(
            "a_full_index_takes_writes_again_when_there_is_room",
            "needs root and tmpfs",
        );
        return;
    };
    let store = open(&mount.0);
    let mut sealed = Vec::new();
    for n in 0..200 {
        put_small(&store, &new_chunk(n), &content(n, 5000)).await.unwrap();
        sealed.push(n);
    }
    for round in 1..3 {
        sealed.extend(fill_up(&mount, &store, round * 1_000_000).await);
        until("no room is offered", || store.load().bytes_free == 0).await;
        assert_eq!(disks(&store), (1, 0));
        for _ in 0..3 {
            let refused = put_small(&store, &new_chunk(5000), &content(1, 5000))
                .await
                .unwrap_err();
            assert!(matches!(refused, DiskError::NoSpace { .. }), "{refused}");
            assert_eq!(read(&store, &new_chunk(7)).await.unwrap(), content(7, 5000));
        }
        mount.relieve();
        until("room is offered again", || store.load().bytes_free > 0).await;
        let next = 500 + round;
        // Within seconds: RocksDB is opened again once in a while, not again and again.
        let asked = std::time::Instant::now();
        while let Err(error) = put_small(&store, &new_chunk(next), &content(next, 5000)).await {
            assert!(asked.elapsed() < HANG_TIMEOUT, "{error}");
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        sealed.push(next);
        for n in &sealed {
            assert_eq!(read(&store, &new_chunk(*n)).await.unwrap(), content(*n, sizes(*n)));
        }
    }
    drop(store);
    let store = open(&mount.0);
    for n in &sealed {
        assert_eq!(read(&store, &new_chunk(*n)).await.unwrap(), content(*n, sizes(*n)));
    }
    close(store).await;
}

/// Full to the last byte, a server starts all the same, reads, and carries out the orders that make room.
#[tokio::test]
async fn a_start_on_a_full_disk_reads_and_drops() {
    let Some(mount) = SmallDisk::mount(96) else {
        skip("a_start_on_a_full_disk_reads_and_drops", "needs root and tmpfs");
        return;
    };
    let store = open(&mount.0);
    write(&store, &new_chunk(1), &content(1, 8 << 20)).await.unwrap();
    for n in 2..200 {
        put_small(&store, &new_chunk(n), &content(n, 100_000)).await.unwrap();
    }
    // Not closed in good order: the index has a log to replay, and no room for what comes of it.
    drop(store);
    mount.fill(0);
    for _ in 0..2 {
        let store = open(&mount.0);
        assert_eq!((disks(&store), store.load().bytes_free), ((1, 0), 0));
        for n in [2, 199] {
            assert_eq!(read(&store, &new_chunk(n)).await.unwrap(), content(n, 100_000));
        }
        let refused = put_small(&store, &new_chunk(500), &content(1, 5000)).await.unwrap_err();
        assert!(matches!(refused, DiskError::NoSpace { .. }), "{refused}");
        close(store).await;
    }
    let store = open(&mount.0);
    let order = [(chunk(1), new_chunk(1).replica)];
    // Whether the index takes it at once depends on when it was last opened again.
    store.drop_replicas(&order).await;
    assert!(!data_file(&mount.0, 1).exists(), "the order has made room");
    mount.relieve();
    assert_eq!(store.drop_replicas(&order).await, order);
    put_small(&store, &new_chunk(500), &content(1, 5000)).await.unwrap();
    close(store).await;
}

/// Removing large chunks gives a full index its room back.
#[tokio::test]
async fn a_drop_relieves_a_full_index() {
    let Some(mount) = SmallDisk::mount(96) else {
        skip("a_drop_relieves_a_full_index", "needs root and tmpfs");
        return;
    };
    let store = open(&mount.0);
    let large = NewChunk {
        bytes_max: 40 << 20,
        ..new_chunk(1)
    };
    write(&store, &large, &content(1, 40 << 20)).await.unwrap();
    put_small(&store, &new_chunk(2), &content(2, 5000)).await.unwrap();
    fill_up(&mount, &store, 10_000).await;
    let order = [(large.chunk, large.replica)];
    assert_eq!(store.drop_replicas(&order).await, order);
    assert!(!data_file(&mount.0, 1).exists());
    put_small(&store, &new_chunk(3), &content(3, 5000)).await.unwrap();
    close(store).await;
}

/// Others have taken all room, to the last byte, and there are small chunks only, which have no files whose removal could
/// help. After a crash the index has a log to replay and no room for what comes of it. The chunks are dropped all the same,
/// and their room is used again.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn small_chunks_can_be_dropped_from_a_disk_that_others_filled() {
    let (disk_mib, chunks_min) = if is_long() { (640, 2000) } else { (384, 800) };
    let Some(mount) = SmallDisk::mount(disk_mib) else {
        skip(
            "small_chunks_can_be_dropped_from_a_disk_that_others_filled",
            "needs root and tmpfs",
        );
        return;
    };
    let options = StoreOptions {
        reserve: Some(200 << 20),
        ..on(&[&mount.0])
    };
    let watched = || {
        let store = Store::open(&options).unwrap().0;
        let watched = store.clone();
        (store, tokio::spawn(async move { watched.watch().await }))
    };
    let (store, watching) = watched();
    let reserve = mount.0.join("reserve");
    until("there is a reserve", || reserve.exists()).await;
    let mut order = Vec::new();
    for n in 0.. {
        match put_small(&store, &new_chunk(n), &content(n, 100_000)).await {
            Ok(_) => order.push((chunk(n), new_chunk(n).replica)),
            Err(DiskError::NoSpace { .. }) => break,
            Err(error) => panic!("{error}"),
        }
    }
    assert!(order.len() > chunks_min, "only {} chunks fit", order.len());
    watching.abort();
    let _ = watching.await;
    drop(store);
    mount.fill(0);

    let (store, watching) = watched();
    let mut progressed = std::time::Instant::now();
    // Orders come again with each heartbeat, as here.
    while !order.is_empty() {
        let left = order.len();
        assert!(progressed.elapsed() < 2 * HANG_TIMEOUT, "{left} are still there");
        let dropped = store.drop_replicas(&order[..left.min(500)]).await;
        order.retain(|replica| !dropped.contains(replica));
        if dropped.is_empty() {
            tokio::time::sleep(Duration::from_millis(100)).await;
        } else {
            progressed = std::time::Instant::now();
        }
    }
    until("their room is there again", || store.load().bytes_free > 0).await;
    put_small(&store, &new_chunk(9000), &content(1, 100_000)).await.unwrap();
    until("there is a reserve again", || reserve.exists()).await;
    assert_eq!(read(&store, &new_chunk(9000)).await.unwrap(), content(1, 100_000));
    watching.abort();
    let _ = watching.await;
    close(store).await;
}
