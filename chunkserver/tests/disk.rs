//! The disk layer as the rest of the server sees it, and after crashes and damage.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::io::{Read as _, Seek as _, SeekFrom, Write as _};
use std::path::{Path, PathBuf};

use crate::common::*;
use gabion_chunkserver::storage::{Data, DiskError, NewChunk, Packet, Store};
use gabion_protocol::checksum::{block_crcs, crc};
use gabion_protocol::messages::data::ReplicaCheck;
use gabion_protocol::{Epoch, Generation, MasterId, ReplicaNumber, ServerId};

const LENGTHS: [usize; 10] = [
    1,
    511,
    4096,
    65_535,
    65_536,
    65_537,
    (1 << 20) - 1,
    1 << 20,
    (1 << 20) + 1,
    (3 << 20) + 70_001,
];

#[tokio::test]
async fn what_is_sealed_is_read_back_and_has_a_file_if_it_is_large() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path());
    for (n, len) in LENGTHS.into_iter().enumerate() {
        let (new, bytes) = (new_chunk(n as u64), content(n as u64, len));
        write(&store, &new, &bytes).await.unwrap();
        assert_eq!(read(&store, &new).await.unwrap(), bytes);
        assert_eq!(
            std::fs::read(data_file(dir.path(), n as u64)).ok(),
            (len >= 1 << 20).then(|| bytes.to_vec()),
            "exactly the file's bytes"
        );
        let verdict = store.verify(new.chunk, new.replica).await.unwrap();
        let good = ReplicaCheck::Good {
            length: len as u64,
            crc: crc(&bytes),
        };
        assert_eq!(verdict, good);
    }
    assert_eq!(store.load().chunks, LENGTHS.len() as u64);
}

#[gabion_simulated_kernel::test]
async fn small_chunks_live_in_the_index_and_a_repeated_put_is_fine() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path());
    for (n, len) in [0, 1, 65_536, 65_537, 131_072].into_iter().enumerate() {
        let (new, bytes) = (new_chunk(n as u64), content(n as u64, len));
        let first = put_small(&store, &new, &bytes).await.unwrap();
        assert_eq!(first, (len as u64, crc(&bytes)));
        assert_eq!(
            put_small(&store, &new, &bytes).await.unwrap(),
            first,
            "a lost answer is asked for again"
        );
        if len > 0 {
            assert_eq!(read(&store, &new).await.unwrap(), bytes);
            let other = content(99, len);
            assert!(matches!(
                put_small(&store, &new, &other).await,
                Err(DiskError::Fenced { .. })
            ));
        }
        assert!(matches!(
            store.verify(new.chunk, new.replica).await.unwrap(),
            ReplicaCheck::Good { .. }
        ));
        assert!(!data_file(dir.path(), n as u64).exists());
    }
    let (new, bytes) = (new_chunk(77), content(1, 131_073));
    assert!(
        matches!(put_small(&store, &new, &bytes).await, Err(DiskError::Mismatch { .. })),
        "too large"
    );
    assert!(matches!(read(&store, &new).await, Err(DiskError::Missing { .. })));
}

#[gabion_simulated_kernel::test]
async fn writes_are_fenced_by_generation_replica_and_seal() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path());
    let new = new_chunk(1);
    let open_chunk = begin_file(&store, &new).await;
    assert!(matches!(
        store.open_write(new.clone()).await,
        Err(DiskError::InUse { .. })
    ));
    assert!(matches!(read(&store, &new).await, Err(DiskError::Unsealed { .. })));
    drop(open_chunk);
    let mut later = new.clone();
    later.generation = Generation(2);
    write(&store, &later, &content(1, 200_000)).await.unwrap();
    for refused in [&new, &later] {
        assert!(matches!(
            store.open_write(refused.clone()).await,
            Err(DiskError::Fenced { .. })
        ));
    }
    let mut other = later.clone();
    other.replica = ReplicaNumber(1);
    assert!(matches!(
        store.open_write(other.clone()).await,
        Err(DiskError::Fenced { .. })
    ));
    assert!(
        matches!(read(&store, &other).await, Err(DiskError::Missing { .. })),
        "another replica is not this one"
    );
    assert_eq!(read(&store, &later).await.unwrap(), content(1, 200_000));
}

#[gabion_simulated_kernel::test]
async fn an_open_chunk_is_written_again_from_scratch() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path());
    let new = new_chunk(1);
    let first = store.open_write(new.clone()).await.unwrap();
    first.write(0, vec![content(1, 1 << 20)]).await.unwrap();
    drop(first);
    let bytes = content(2, 100_000);
    write(&store, &new, &bytes).await.unwrap();
    assert_eq!(read(&store, &new).await.unwrap(), bytes);
    assert_eq!(store.load().chunks, 1);
}

#[gabion_simulated_kernel::test]
async fn a_stream_of_short_packets_stays_in_memory_until_it_needs_a_file() {
    const BLOCK: usize = 64 << 10;
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path());
    for blocks in [15, 20] {
        let (new, bytes) = (new_chunk(blocks), content(blocks, blocks as usize * BLOCK));
        let (mut stream, mut writes) = (store.open_write(new.clone()).await.unwrap(), Vec::new());
        for part in bytes.chunks(BLOCK).map(|part| bytes.slice_ref(part)) {
            let offset = stream.length();
            stream.append(&Packet::computed(offset, part.clone())).unwrap();
            writes.push(stream.write(offset, vec![part]));
        }
        futures_util::future::try_join_all(writes).await.unwrap();
        assert_eq!(data_file(dir.path(), blocks).exists(), blocks == 20);
        stream.seal(bytes.len() as u64, crc(&bytes)).await.unwrap();
        assert!(read(&store, &new).await.unwrap() == bytes);
    }
    let third = store.read(chunk(15), new_chunk(15).replica, 2 * BLOCK as u64, 1).await;
    assert!(matches!(third.unwrap().data, Data::Bytes(bytes) if bytes == content(15, 3 * BLOCK)[2 * BLOCK..]));
}

#[gabion_simulated_kernel::test]
async fn a_seal_that_does_not_fit_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path());
    let new = new_chunk(1);
    let chunk = begin_file(&store, &new).await;
    assert!(matches!(chunk.seal(1, 0).await, Err(DiskError::Mismatch { .. })));
    assert!(matches!(read(&store, &new).await, Err(DiskError::Unsealed { .. })));
}

#[gabion_simulated_kernel::test]
async fn a_dropped_replica_is_not_written_again() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path());
    let (large, small, late) = (new_chunk(1), new_chunk(2), new_chunk(3));
    write(&store, &large, &content(1, FILE_LEN)).await.unwrap();
    put_small(&store, &small, &content(2, 3000)).await.unwrap();
    // The last one was never here: its writer comes after the order.
    let orders = [&large, &small, &late].map(|new| (new.chunk, new.replica));
    assert_eq!(store.drop_replicas(&orders).await.len(), 3);
    for new in [large, small, late] {
        assert!(matches!(
            store.open_write(new.clone()).await,
            Err(DiskError::Fenced { .. })
        ));
        let put = put_small(&store, &new, &content(2, 3000)).await;
        assert!(matches!(put, Err(DiskError::Fenced { .. })));
    }
    let another = NewChunk {
        replica: ReplicaNumber(77),
        ..new_chunk(3)
    };
    write(&store, &another, &content(3, FILE_LEN)).await.unwrap();
    assert_eq!(store.load().chunks, 1);
}

#[gabion_simulated_kernel::test]
async fn a_drop_stops_the_writer_of_its_own_replica_only() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path());
    let new = new_chunk(1);
    let writing = store.open_write(new.clone()).await.unwrap();
    let stopped = async || {
        let short = std::time::Duration::from_millis(50);
        tokio::time::timeout(short, writing.cancelled()).await.is_ok()
    };
    assert!(store.drop_replicas(&[(new.chunk, ReplicaNumber(9))]).await.is_empty());
    assert!(!stopped().await, "another replica's order");
    assert!(store.drop_replicas(&[(new.chunk, new.replica)]).await.is_empty());
    assert!(stopped().await);
}

#[gabion_simulated_kernel::test]
async fn drops_name_their_replica_and_leave_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path());
    let (large, small) = (new_chunk(1), new_chunk(2));
    write(&store, &large, &content(1, FILE_LEN)).await.unwrap();
    put_small(&store, &small, &content(2, 3000)).await.unwrap();
    let wrong_replica = (large.chunk, ReplicaNumber(9));
    let never_here = (chunk(99), ReplicaNumber(3));
    assert_eq!(
        store.drop_replicas(&[wrong_replica, never_here]).await,
        [wrong_replica, never_here]
    );
    assert!(
        read(&store, &large).await.is_ok(),
        "another replica's order drops nothing"
    );
    let orders = [(large.chunk, large.replica), (small.chunk, small.replica)];
    assert_eq!(store.drop_replicas(&orders).await, orders);
    assert!(!data_file(dir.path(), 1).exists());
    for new in [large, small] {
        assert!(matches!(read(&store, &new).await, Err(DiskError::Missing { .. })));
    }
    assert_eq!(store.load().chunks, 0);
    let writing = begin_file(&store, &new_chunk(3)).await;
    let order = [(chunk(3), new_chunk(3).replica)];
    assert!(
        store.drop_replicas(&order).await.is_empty(),
        "a replica being written is not pulled away"
    );
    writing.cancelled().await;
    drop(writing);
    assert_eq!(store.drop_replicas(&order).await, order);
    assert!(!data_file(dir.path(), 3).exists());
}

#[tokio::test]
async fn a_directory_serves_one_process_one_cluster_and_remembers() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path());
    let error = Store::open(&options(dir.path())).unwrap_err();
    let DiskError::Locked { holder, .. } = &error else {
        panic!("{error}")
    };
    assert_eq!(*holder, format!("process {}", std::process::id()));
    store.set_server(ServerId(3)).await.unwrap();
    let epoch = Epoch {
        term: 4,
        leader: MasterId(1),
    };
    store.set_epoch(epoch).await.unwrap();
    let before = store.identity();
    store.close().await;
    drop(store);
    let mut elsewhere = options(dir.path());
    elsewhere.cluster = gabion_protocol::ClusterId([8; 16]);
    assert!(matches!(Store::open(&elsewhere), Err(DiskError::WrongCluster { .. })));
    let store = open(dir.path());
    let after = store.identity();
    assert_eq!((after.boot, after.server), (before.boot + 1, Some(ServerId(3))));
    assert_eq!(after.incarnation, before.incarnation);
    assert_eq!(store.epoch().await.unwrap(), epoch);
}

#[gabion_simulated_kernel::test]
async fn a_lost_identity_is_not_an_empty_disk() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path());
    write(&store, &new_chunk(1), &content(1, FILE_LEN)).await.unwrap();
    store.close().await;
    drop(store);
    std::fs::remove_file(dir.path().join("disk.id")).unwrap();
    let error = Store::open(&options(dir.path())).unwrap_err();
    assert!(matches!(error, DiskError::Identity { .. }), "{error}");
    assert!(data_file(dir.path(), 1).exists());
}

#[gabion_simulated_kernel::test]
async fn a_lost_directory_costs_only_the_chunks_that_were_in_it() {
    let lengths = [(1, FILE_LEN), (2, FILE_LEN), (3, 3000)];
    for (lost, readable) in [
        ("index", [true, true, true]),
        ("log", [true, true, false]),
        ("data", [false, false, true]),
        ("data/02", [true, false, true]),
    ] {
        let dir = tempfile::tempdir().unwrap();
        let store = open(dir.path());
        for (n, length) in lengths {
            write(&store, &new_chunk(n), &content(n, length)).await.unwrap();
        }
        store.close().await;
        drop(store);
        std::fs::remove_dir_all(dir.path().join(lost)).unwrap();
        for new in [4, 5] {
            let store = open(dir.path());
            put_small(&store, &new_chunk(new), &content(new, 3000)).await.unwrap();
            for ((n, length), is_readable) in lengths.into_iter().zip(readable).chain([((4, 3000), true)]) {
                let found = read(&store, &new_chunk(n)).await.ok();
                assert!(
                    found == is_readable.then(|| content(n, length).to_vec()),
                    "chunk {n} without {lost}"
                );
            }
            store.close().await;
        }
    }
}

#[gabion_simulated_kernel::test]
async fn files_without_records_are_kept_until_they_are_ordered_dropped() {
    let dir = tempfile::tempdir().unwrap();
    drop(open(dir.path()));
    std::fs::File::create(data_file(dir.path(), 5))
        .unwrap()
        .write_all(b"left over")
        .unwrap();
    std::fs::File::create(dir.path().join("data/05/notes.txt")).unwrap();
    let (store, recovered) = Store::open(&options(dir.path())).unwrap();
    assert_eq!((recovered[0].orphans, recovered[0].strangers), (1, 1));
    let order = [(chunk(5), ReplicaNumber(1))];
    assert_eq!(store.drop_replicas(&order).await, order);
    assert!(!data_file(dir.path(), 5).exists());
}

// ---- damage

fn flip(path: &Path, at: u64) {
    let mut file = std::fs::File::options().read(true).write(true).open(path).unwrap();
    let mut byte = [0];
    file.seek(SeekFrom::Start(at)).unwrap();
    file.read_exact(&mut byte).unwrap();
    file.seek(SeekFrom::Start(at)).unwrap();
    file.write_all(&[byte[0] ^ 0x10]).unwrap();
    file.sync_all().unwrap();
}

#[gabion_simulated_kernel::test]
async fn a_flipped_bit_in_a_data_file_is_found_and_the_replica_set_aside() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path());
    let new = new_chunk(1);
    write(&store, &new, &content(1, FILE_LEN)).await.unwrap();
    flip(&data_file(dir.path(), 1), 700_000);
    assert!(read(&store, &new).await.is_err(), "the reader sees it");
    let verdict = store.verify(new.chunk, new.replica).await.unwrap();
    assert!(
        matches!(verdict, ReplicaCheck::Damaged { offset: 655_360, .. }),
        "{verdict:?}"
    );
    assert_eq!(store.damage()[0].replica, new.replica);
    assert!(matches!(read(&store, &new).await, Err(DiskError::SetAside { .. })));
    drop(store);
    let store = open(dir.path());
    assert!(
        matches!(read(&store, &new).await, Err(DiskError::SetAside { .. })),
        "also after a restart"
    );
    assert!(data_file(dir.path(), 1).exists(), "kept until it is ordered dropped");
    flip(&data_file(dir.path(), 1), 700_000);
    let verdict = store.verify(new.chunk, new.replica).await.unwrap();
    assert!(
        matches!(verdict, ReplicaCheck::Unreadable { .. }),
        "nobody can read it: {verdict:?}"
    );
}

#[gabion_simulated_kernel::test]
async fn a_cut_or_lost_file_is_damage_not_absence() {
    for cut in [Some(70_000), None] {
        let dir = tempfile::tempdir().unwrap();
        let store = open(dir.path());
        let new = new_chunk(1);
        write(&store, &new, &content(1, FILE_LEN)).await.unwrap();
        store.close().await;
        drop(store);
        let path = data_file(dir.path(), 1);
        match cut {
            Some(len) => std::fs::File::options()
                .write(true)
                .open(&path)
                .unwrap()
                .set_len(len)
                .unwrap(),
            None => std::fs::remove_file(&path).unwrap(),
        }
        let (store, recovered) = Store::open(&options(dir.path())).unwrap();
        assert_eq!(recovered[0].damaged.len(), 1);
        assert_eq!(store.damage().len(), 1);
        assert!(matches!(read(&store, &new).await, Err(DiskError::Damaged { .. })));
        assert!(matches!(
            store.verify(new.chunk, new.replica).await.unwrap(),
            ReplicaCheck::Damaged { .. }
        ));
    }
}

fn files_below(dir: &Path, wanted: impl Fn(&str) -> bool) -> Vec<PathBuf> {
    let files = std::fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    files
        .filter(|path| wanted(path.file_name().unwrap().to_str().unwrap()))
        .collect()
}

/// Fills a store with small and large chunks; returns their numbers.
async fn filled(dir: &Path) -> (Store, Vec<(u64, usize)>) {
    let store = open(dir);
    let mut held = Vec::new();
    for n in 0..12 {
        let len = if n % 3 == 0 { FILE_LEN } else { 9_000 };
        if n % 3 == 0 {
            write(&store, &new_chunk(n), &content(n, len)).await.unwrap();
        } else {
            put_small(&store, &new_chunk(n), &content(n, len)).await.unwrap();
        }
        held.push((n, len));
    }
    (store, held)
}

/// Opens a damaged disk, checks that it serves no wrong byte, and returns the number of chunks that cannot be read.
async fn count_lost(dir: &Path, held: &[(u64, usize)], what: &str) -> usize {
    let (store, _) = Store::open(&options(dir)).unwrap_or_else(|error| panic!("{what}: {error}"));
    let mut lost = 0;
    for (n, len) in held {
        match read(&store, &new_chunk(*n)).await {
            Ok(bytes) => assert_eq!(bytes, content(*n, *len), "{what}: chunk {n}"),
            Err(_) => lost += 1,
        }
    }
    lost
}

/// The log of a killed server has entries that its index lacks.
#[gabion_simulated_kernel::test]
async fn a_flipped_bit_in_the_log_costs_at_most_one_chunk() {
    let stopped = tempfile::tempdir().unwrap();
    let (store, held) = filled(stopped.path()).await;
    let killed = killed_now(stopped.path());
    store.close().await;
    drop(store);
    for original in [killed.path(), stopped.path()] {
        let length = used(&log_file(original));
        let mut lost = Vec::new();
        // The first two are in the header and in the rows of the first entry.
        for at in [20, 70].into_iter().chain((1..6).map(|part| length * part / 6)) {
            let copy = killed_now(original);
            flip(&log_file(copy.path()), at);
            lost.push(count_lost(copy.path(), &held, &format!("byte {at}")).await);
        }
        assert!(
            lost.starts_with(&[0, 0]) && lost.iter().all(|lost| *lost <= 1),
            "{lost:?}"
        );
        assert!(lost.iter().sum::<usize>() >= 3, "{lost:?}");
    }
}

/// The log still has all rows, so the rebuild loses none, and brings back no dropped replica.
#[gabion_simulated_kernel::test]
async fn a_flipped_bit_in_any_file_of_the_index_costs_no_chunk() {
    let stopped = tempfile::tempdir().unwrap();
    let (store, held) = filled(stopped.path()).await;
    let dropped = [0, 1].map(|n| (chunk(n), new_chunk(n).replica));
    assert_eq!(store.drop_replicas(&dropped).await, dropped);
    store.close().await;
    drop(store);
    let is_read = |name: &str| name.ends_with(".sst") || name.starts_with("MANIFEST") || name == "CURRENT";
    for path in files_below(&stopped.path().join("index"), is_read) {
        let (name, length) = (
            path.strip_prefix(stopped.path()).unwrap(),
            path.metadata().unwrap().len(),
        );
        let offsets = (0..length).step_by((length as usize / if is_long() { 100 } else { 5 }).max(1));
        for at in offsets.chain([length - 2]).map(Some).chain([None]) {
            let copy = killed_now(stopped.path());
            match at {
                Some(at) => flip(&copy.path().join(name), at),
                None => std::fs::remove_file(copy.path().join(name)).unwrap(),
            }
            let what = format!("{} at {at:?}", name.display());
            assert_eq!(count_lost(copy.path(), &held[2..], &what).await, 0, "{what}");
            assert_eq!(open(copy.path()).load().chunks, 10, "{what}");
        }
    }
}

/// The first segment of the log.
fn log_file(dir: &Path) -> PathBuf {
    dir.join("log/00000001")
}

/// Bytes up to the last that is not zero: a segment has its blocks before they are written.
fn used(path: &Path) -> u64 {
    let bytes = std::fs::read(path).unwrap();
    let pages = bytes.chunks(4096).rposition(|page| page != [0; 4096]).unwrap() + 1;
    bytes[..pages * 4096].iter().rposition(|byte| *byte != 0).unwrap() as u64
}

#[gabion_simulated_kernel::test]
async fn a_log_cut_short_loses_only_what_was_being_written() {
    let dir = tempfile::tempdir().unwrap();
    let (_store, held) = filled(dir.path()).await;
    let killed = killed_now(dir.path());
    // A power cut keeps any of the blocks that were under way.
    let last = used(&log_file(killed.path()));
    let log = std::fs::File::options()
        .write(true)
        .open(log_file(killed.path()))
        .unwrap();
    std::os::unix::fs::FileExt::write_all_at(&log, &[0; 4096], last / 4096 * 4096).unwrap();
    let store = open(killed.path());
    let (last, before) = held.split_last().unwrap();
    for (n, len) in before {
        assert_eq!(read(&store, &new_chunk(*n)).await.unwrap(), content(*n, *len));
    }
    assert!(matches!(
        read(&store, &new_chunk(last.0)).await,
        Err(DiskError::Missing { .. })
    ));
    // Its place is taken by what comes next, which is found after the next kill.
    put_small(&store, &new_chunk(99), &content(99, 9_000)).await.unwrap();
    let again = killed_now(killed.path());
    let store = open(again.path());
    assert_eq!(read(&store, &new_chunk(99)).await.unwrap(), content(99, 9_000));
}

#[tokio::test]
async fn a_full_disk_refuses_writes_and_goes_on_reading_and_dropping() {
    let Some(mount) = SmallDisk::mount(48) else {
        skip("a_full_disk_refuses_writes", "needs root and tmpfs");
        return;
    };
    let mut small = options(&mount.0);
    small.reserve = Some(16 << 20);
    let (store, _) = Store::open(&small).unwrap();
    let mut sealed = Vec::new();
    let error = loop {
        let new = new_chunk(sealed.len() as u64);
        match write(&store, &new, &content(1, 4 << 20)).await {
            Ok(()) => sealed.push(new),
            Err(error) => break error,
        }
        assert!(sealed.len() < 20, "48 MiB never get full");
    };
    assert!(matches!(error, DiskError::NoSpace { .. }), "{error}");
    assert!(!sealed.is_empty());
    for new in &sealed {
        assert_eq!(read(&store, new).await.unwrap(), content(1, 4 << 20));
    }
    let small = put_small(&store, &new_chunk(500), &content(2, 100)).await;
    assert!(matches!(small, Err(DiskError::NoSpace { .. }) | Ok(_)));
    let orders: Vec<_> = sealed.iter().map(|new| (new.chunk, new.replica)).collect();
    assert_eq!(store.drop_replicas(&orders).await, orders);
    write(&store, &new_chunk(900), &content(3, 4 << 20)).await.unwrap();
    store.close().await;
    drop(store);
}

/// There is room but no inode: the chunk goes elsewhere, and the disk is neither failed nor emptied.
#[tokio::test]
async fn a_disk_without_inodes_is_full_and_has_not_failed() {
    let Some(mount) = SmallDisk::mount_with("size=64m,nr_inodes=1000") else {
        skip(
            "a_disk_without_inodes_is_full_and_has_not_failed",
            "needs root and tmpfs",
        );
        return;
    };
    let store = open(&mount.0);
    let strangers = mount.0.join("strangers");
    std::fs::create_dir(&strangers).unwrap();
    let mut made = 0;
    while std::fs::File::create(strangers.join(made.to_string())).is_ok() {
        made += 1;
    }
    let error = write(&store, &new_chunk(1), &content(1, 1 << 20)).await.unwrap_err();
    assert!(matches!(error, DiskError::Full { .. }), "{error}");
    assert_eq!(store.load().disks_failed, 0);
    std::fs::remove_dir_all(&strangers).unwrap();
    write(&store, &new_chunk(1), &content(1, 1 << 20)).await.unwrap();
    store.close().await;
    drop(store);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn preallocation_of_many_files_leaves_the_reserve_whole() {
    let Some(mount) = SmallDisk::mount(64) else {
        skip("preallocation_of_many_files", "needs root and tmpfs");
        return;
    };
    let free = |path: &Path| {
        let stat = rustix::fs::statvfs(path).unwrap();
        stat.f_bavail * stat.f_frsize
    };
    let mut small = options(&mount.0);
    small.reserve = Some(16 << 20);
    let (store, _) = Store::open(&small).unwrap();
    let bytes = content(1, 1 << 20);
    let crcs = block_crcs(&bytes);
    let mut open = Vec::new();
    for counter in 0..6 {
        let new = NewChunk {
            bytes_max: 40 << 20,
            ..new_chunk(counter)
        };
        open.push((new.clone(), store.open_write(new).await.unwrap()));
    }
    let mut refused = 0;
    for at in (0..8).map(|packet| packet << 20) {
        let writes = open.iter_mut().map(|(new, chunk)| {
            let packet = Packet::verify(new.chunk, at, crcs.clone(), bytes.clone()).unwrap();
            chunk.append(&packet).unwrap();
            chunk.write(at, vec![bytes.clone()])
        });
        for result in futures_util::future::join_all(writes).await {
            match result {
                Ok(()) => {}
                Err(DiskError::NoSpace { .. }) => refused += 1,
                Err(error) => panic!("{error}"),
            }
        }
        // A little for the index, which writes without asking.
        assert!(free(&mount.0) > 15 << 20, "{} bytes are left", free(&mount.0));
    }
    assert!(refused > 0, "all of it fits");
    drop(open);
    store.close().await;
    drop(store);
}

#[gabion_simulated_kernel::test]
async fn a_packet_with_a_wrong_checksum_is_no_packet() {
    let bytes = content(1, 100_000);
    let mut crcs = block_crcs(&bytes);
    assert!(Packet::verify(chunk(1), 0, crcs.clone(), bytes.clone()).is_ok());
    crcs[1] ^= 1;
    assert!(matches!(
        Packet::verify(chunk(1), 0, crcs, bytes),
        Err(DiskError::Mismatch { .. })
    ));
}
