//! Compares the chunk files of a large disk with their records, after the start and behind foreground work.
//!
//! The masters drop surplus replicas once a server's digests have proved that it holds its own. Digests are computed from the
//! records, so a server withholds them until it knows that the files are there too. The same holds for small chunks, if the start
//! has found that the log may lack some. All of them are read then.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::join_all;
use gabion_protocol::ChunkId;

use super::reread::{check_blob, damage_in};
use crate::storage::disks::disk::Disk;
use crate::storage::error::DiskError;
use crate::storage::index::Index;
use crate::storage::index::record::{Place, State};
use crate::storage::start::recover::file_damage;
use crate::storage::store::Store;

/// Records in one step. Their files take a spinning disk a fraction of a second.
const STEP_RECORDS: usize = 64;
/// Longest wait before each step while the disk has foreground work.
const PATIENCE: Duration = Duration::from_millis(20);
/// Wait before a step is repeated, because the disk does not answer or the masters have not taken the earlier reports.
const RETRY_DELAY: Duration = Duration::from_millis(500);

impl Store {
    /// Returns whether this server may report its digests. The replicas of a disk that has failed or hangs are not part of them.
    pub(crate) fn may_report_digests(&self) -> bool {
        let is_unchecked = |disk: &Arc<Disk>| disk.has_unchecked_files.load(Ordering::Acquire) && disk.serves();
        !self.disks().iter().any(is_unchecked)
    }

    /// Compares the files of `disk` if the start has left them out. Replicas whose data is gone or has another length are quarantined.
    pub(in crate::storage) async fn check_files(&self, disk: &Arc<Disk>) {
        let mut after = None;
        while disk.has_unchecked_files.load(Ordering::Acquire) && !disk.has_failed() {
            disk.foreground.wait_until_idle(PATIENCE).await;
            match self.check_step(disk, after).await {
                Ok(Some(last)) => after = Some(last),
                // The masters must have the reports before they get the digests.
                Ok(None) if !self.damage().is_empty() => tokio::time::sleep(RETRY_DELAY).await,
                Ok(None) => {
                    disk.has_unchecked_files.store(false, Ordering::Release);
                    tracing::info!(dir = %disk.dir.display(), "finished checking the chunk files");
                    return;
                }
                Err(error) => {
                    tracing::debug!(dir = %disk.dir.display(), %error, "cannot check the chunk files; retrying");
                    tokio::time::sleep(RETRY_DELAY).await;
                }
            }
        }
    }

    /// Checks the next records after `after`, and returns the last of them; `None` if there are no more.
    async fn check_step(&self, disk: &Arc<Disk>, after: Option<ChunkId>) -> Result<Option<ChunkId>, DiskError> {
        let dir = disk.dir.clone();
        let step = move |index: &Index| {
            let mut records = Vec::new();
            index.records_after(after, |chunk, record| {
                records.push((chunk, record));
                records.len() < STEP_RECORDS
            })?;
            let mut damaged = Vec::new();
            for (chunk, record) in records.iter().filter(|(_, record)| record.state == State::Sealed) {
                let damage = match record.place {
                    Place::File => file_damage(&dir, *chunk, record),
                    Place::Blob if index.lost_blobs == 0 => None,
                    Place::Blob if index.has_lost_blob(*chunk)? => {
                        Some("its log segment is missing or too short".to_owned())
                    }
                    Place::Blob => damage_in(check_blob(index, *chunk, record)?),
                };
                // A drop deletes the record before the file. So the file should be there if the record still is.
                if let Some(what) = damage
                    && index.record(*chunk)?.as_ref() == Some(record)
                {
                    damaged.push((*chunk, record.replica, what));
                }
            }
            Ok((records.last().map(|(chunk, _)| *chunk), damaged))
        };
        let (last, damaged) = disk.read_index(&disk.scrubs, step).await?;
        let quarantine = |(chunk, replica, what): (_, _, String)| async move {
            while !self.takes_reports() {
                tokio::time::sleep(RETRY_DELAY).await;
            }
            self.set_aside(chunk, replica, &what).await;
        };
        // Concurrently, so that they share a commit.
        join_all(damaged.into_iter().map(quarantine)).await;
        Ok(last)
    }
}

#[cfg(test)]
mod tests {
    use gabion_protocol::ReplicaNumber;
    use gabion_protocol::hint::Hint;
    use gabion_protocol::inventory::{BUCKETS, Bucket};
    use gabion_protocol::messages::data::ReplicaCheck;

    use super::*;
    use crate::storage::chunks::data_dirs::chunk_path;
    use crate::storage::index::change::put;
    use crate::storage::index::database::DIR_NAME;
    use crate::storage::index::record::{KeyKind, chunk_key};
    use crate::storage::start::recover::FILES_AT_START_MAX;
    use crate::storage::testing::{HANG_TIMEOUT, chunk, new, open, packet, write};

    const LENGTH: u64 = 1 << 20;

    /// Opens a store with `files` large chunks again, after the second has lost its file and the last has lost a byte. Records
    /// with a `hint` make the index keep summaries.
    async fn restarted(dir: &std::path::Path, files: u64, hint: &[u8]) -> Store {
        let store = open(&[dir]);
        write(&store, new(1, 1), &packet(1, LENGTH as usize)).await;
        let found = store.find(chunk(1), ReplicaNumber(1)).await.unwrap().unwrap();
        let mut record = (*found.record).clone();
        record.hint = Hint(hint.to_vec());
        let records = (2..=files).map(|counter| put(chunk(counter), Arc::new(record.clone())));
        found.disk.commit(records.collect()).await.unwrap();
        for counter in 3..files {
            std::fs::hard_link(chunk_path(dir, chunk(1)), chunk_path(dir, chunk(counter))).unwrap();
        }
        let short = std::fs::File::create(chunk_path(dir, chunk(files))).unwrap();
        short.set_len(LENGTH - 1).unwrap();
        store.close().await;
        drop((found, store));
        open(&[dir])
    }

    fn damaged(store: &Store) -> Vec<u64> {
        store.damage().iter().map(|damage| damage.chunk.counter).collect()
    }

    #[tokio::test]
    async fn a_small_disk_is_checked_before_it_serves() {
        let (dir, files) = (tempfile::tempdir().unwrap(), FILES_AT_START_MAX as u64);
        let store = restarted(dir.path(), files, &[1]).await;
        assert_eq!((damaged(&store), store.may_report_digests()), (vec![2, files], true));
    }

    #[tokio::test]
    async fn a_large_disk_serves_first_and_proves_nothing_until_it_is_checked() {
        let (dir, files) = (tempfile::tempdir().unwrap(), FILES_AT_START_MAX as u64 + 1);
        let (store, plain_dir) = (restarted(dir.path(), files, &[1]).await, tempfile::tempdir().unwrap());
        let plain = restarted(plain_dir.path(), files, &[]).await;
        let totals = |store: &Store| {
            let (disk, buckets) = (&store.disks()[0], (0..BUCKETS).filter_map(Bucket::new));
            let digests = Vec::from_iter(buckets.map(|bucket| store.digest(bucket)));
            (
                digests,
                store.stock().highest,
                store.stock().highest_number,
                disk.holdings.bytes(),
            )
        };
        assert_eq!(totals(&store), totals(&plain), "summaries say the same as records");
        assert_eq!(store.load().chunks, files);
        assert_eq!((damaged(&store), store.may_report_digests()), (vec![], false));
        let masters = async {
            while damaged(&store).len() < 2 {
                tokio::time::sleep(PATIENCE).await;
            }
            assert_eq!((damaged(&store), store.may_report_digests()), (vec![2, files], false));
            store.damage_taken(&store.damage());
        };
        let checked = tokio::time::timeout(HANG_TIMEOUT, async {
            tokio::join!(store.check_files(&store.disks()[0]), masters)
        });
        checked.await.unwrap();
        assert_eq!((damaged(&store), store.may_report_digests()), (vec![], true));
    }

    #[tokio::test]
    async fn a_disk_that_starts_from_summaries_rebuilds_its_index_when_it_finds_a_damaged_record() {
        let dir = tempfile::tempdir().unwrap();
        let store = open(&[dir.path()]);
        write(&store, new(1, 1), &packet(1, 10)).await;
        let found = store.find(chunk(1), ReplicaNumber(1)).await.unwrap().unwrap();
        let mut record = (*found.record).clone();
        // The disk has many records, but no files to compare.
        (record.hint, record.state) = (Hint(vec![1]), State::SetAside);
        let records = (2..=2000).map(|counter| put(chunk(counter), Arc::new(record.clone())));
        found.disk.commit(records.collect()).await.unwrap();
        store.close().await;
        drop((found, store));
        let db = rocksdb::DB::open_default(dir.path().join(DIR_NAME)).unwrap();
        db.put(chunk_key(KeyKind::Record, chunk(500)), "damaged").unwrap();
        db.flush().unwrap();
        drop(db);
        let store = open(&[dir.path()]);
        let disk = &store.disks()[0];
        assert!(disk.serves(), "the start has not read the records");
        assert!(!store.may_report_digests());
        tokio::time::timeout(HANG_TIMEOUT, store.check_files(disk))
            .await
            .unwrap();
        assert!(disk.has_failed());

        let rebuilt = async {
            while !(disk.serves() && store.may_report_digests()) {
                tokio::time::sleep(PATIENCE).await;
            }
        };
        tokio::select! {
            () = store.watch() => {}
            rebuilt = tokio::time::timeout(HANG_TIMEOUT, rebuilt) => rebuilt.unwrap(),
        }
        // The other records have no data, so the rebuild has left them out.
        assert_eq!((store.load().chunks, store.stock().replicas), (1, 1));
        assert_eq!(store.stock().rebuilt_indexes, 1);
        store.read(chunk(1), ReplicaNumber(1), 0, 1).await.unwrap();
        store.put_small(new(2, 2), packet(2, 10)).await.unwrap();
        disk.check_presence();
        assert!(disk.serves());
    }

    #[tokio::test]
    async fn a_disk_does_not_vouch_for_chunks_with_holes() {
        let dir = tempfile::tempdir().unwrap();
        let store = open(&[dir.path()]);
        for counter in 1..=3 {
            write(&store, new(counter, 1), &packet(counter, 300_000)).await;
        }
        write(&store, new(4, 1), &packet(4, LENGTH as usize)).await;
        store.close().await;
        drop(store);
        for path in [dir.path().join("log/00000001"), chunk_path(dir.path(), chunk(4))] {
            let file = std::fs::File::options().write(true).open(path).unwrap();
            let punch = rustix::fs::FallocateFlags::PUNCH_HOLE | rustix::fs::FallocateFlags::KEEP_SIZE;
            rustix::fs::fallocate(file, punch, 384 << 10, 128 << 10).unwrap();
        }
        let store = open(&[dir.path()]);
        assert!(!store.may_report_digests());
        let masters = async {
            while store.stock().replicas > 2 {
                tokio::time::sleep(PATIENCE).await;
            }
            assert_eq!(damaged(&store), [2, 4]);
            store.damage_taken(&store.damage());
        };
        let checked = async { tokio::join!(store.check_files(&store.disks()[0]), masters) };
        tokio::time::timeout(HANG_TIMEOUT, checked).await.unwrap();
        assert!(store.may_report_digests());
    }

    /// The disk has segments of 1 MiB, so four chunks fill one, and the third segment is the last.
    #[gabion_simulated_kernel::test]
    async fn a_disk_does_not_vouch_for_chunks_that_its_log_has_lost() {
        let cases: [(u32, Option<u64>, &[u64]); 4] = [
            (1, None, &[1, 2, 3, 4]),
            (2, Some(700_000), &[7, 8]),
            (3, None, &[9, 10]),
            (3, Some(400_000), &[10]),
        ];
        for (segment, length, lost) in cases {
            let dir = tempfile::tempdir().unwrap();
            gabion_simulated_kernel::disk::mount(dir.path(), 64 << 20);
            let store = open(&[dir.path()]);
            for counter in 1..=10 {
                write(&store, new(counter, 1), &packet(counter, 300_000)).await;
            }
            store.close().await;
            drop(store);
            let path = dir.path().join(format!("log/{segment:08x}"));
            match length {
                Some(length) => std::fs::File::options()
                    .write(true)
                    .open(path)
                    .unwrap()
                    .set_len(length)
                    .unwrap(),
                None => std::fs::remove_file(path).unwrap(),
            }
            let store = open(&[dir.path()]);
            assert!(!store.may_report_digests());
            // New chunks must not take the place of the lost ones.
            for counter in 11..=13 {
                write(&store, new(counter, 1), &packet(counter, 300_000)).await;
            }
            let masters = async {
                while store.stock().replicas > 13 - lost.len() as u64 {
                    tokio::time::sleep(PATIENCE).await;
                }
                assert_eq!(damaged(&store), lost);
                store.damage_taken(&store.damage());
            };
            let checked = async { tokio::join!(store.check_files(&store.disks()[0]), masters) };
            tokio::time::timeout(HANG_TIMEOUT, checked).await.unwrap();
            assert!(store.may_report_digests());
            for counter in 1..=13 {
                let check = store.verify(chunk(counter), ReplicaNumber(1)).await.unwrap();
                let is_good = matches!(check, ReplicaCheck::Good { .. });
                assert_eq!(is_good, !lost.contains(&counter), "chunk {counter}: {check:?}");
            }
            store.close().await;
        }
    }

    #[tokio::test]
    async fn a_damaged_summary_costs_no_replica() {
        let (dir, files) = (tempfile::tempdir().unwrap(), FILES_AT_START_MAX as u64 + 1);
        let store = restarted(dir.path(), files, &[1]).await;
        store.close().await;
        drop(store);
        let db = rocksdb::DB::open_default(dir.path().join(DIR_NAME)).unwrap();
        let key = chunk_key(KeyKind::Summary, chunk(500));
        assert!(db.get(key).unwrap().is_some());
        db.put(key, "damaged").unwrap();
        db.flush().unwrap();
        drop(db);
        assert_eq!(open(&[dir.path()]).load().chunks, files);
    }

    /// Prints how long a store with a million replicas of 64 MiB on twelve disks takes from its start to its first read. Only
    /// the first replica has a file, which makes no difference because the start looks at none.
    #[tokio::test]
    #[ignore = "a measurement; run it by name with --ignored"]
    async fn a_million_replicas_at_the_start() {
        let (dirs, replicas) = ([(); 12].map(|()| tempfile::tempdir().unwrap()), 1_000_000);
        let dirs = dirs.each_ref().map(tempfile::TempDir::path);
        let store = open(&dirs);
        write(&store, new(1, 1), &packet(1, LENGTH as usize)).await;
        let found = store.find(chunk(1), ReplicaNumber(1)).await.unwrap().unwrap();
        // The record of a chunk of 64 MiB has the CRCs of 1,024 blocks.
        let mut record = (*found.record).clone();
        (record.length, record.hint) = (64 * LENGTH, Hint(vec![1; 32]));
        record.crcs = (0..1024_u32).map(|block| block.wrapping_mul(0x9e37_79b9)).collect();
        let record = Arc::new(record);
        for (counters, disk) in Vec::from_iter(2..=replicas)
            .chunks(200)
            .zip(store.disks().iter().cycle())
        {
            let records = counters.iter().map(|counter| put(chunk(*counter), Arc::clone(&record)));
            disk.commit(records.collect()).await.unwrap();
        }
        store.close().await;
        drop((found, store));
        let began = std::time::Instant::now();
        let store = open(&dirs);
        store.read(chunk(1), ReplicaNumber(1), 0, 1).await.unwrap();
        println!("{replicas} replicas: the first read after {:?}", began.elapsed());
        assert_eq!(store.load().chunks, replicas);
    }
}
