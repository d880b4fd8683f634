//! Loads the files of large chunks into the page cache.
//!
//! Bytes of large chunks are not read here: the connection sends them from the page cache with `sendfile`. That call
//! waits for the disk when the cache is cold, and it is made on the async runtime; so cold ranges are brought into the
//! cache on a disk thread first. Whether a range is warm is asked with `RWF_NOWAIT`, one byte per block, which costs less
//! than a switch to another thread and back.
//!
//! Such a call waits for no data, but it may start the kernel's read-ahead, and that waits if the device's queue is full. The queue
//! of a disk that hangs would soon be full, and the runtime would then stop serving the other disks. So while a read of a disk is
//! stalled, every range goes through that disk's own threads first.
//!
//! The kernel reads ahead of a sequential reader. It takes memory in large pieces then, which costs far less CPU time than pages
//! that are requested explicitly ([`load_in_order`]), both to load and to send. But it does so only if a file is read strictly
//! in order, whereas a download has several requests in flight. So the long reads of a file are loaded one at a time, and a read
//! that has overtaken others loads their ranges too.
//!
//! A hard disk that serves several readers in that way would do little but seek. There, and wherever the kernel reads too little
//! ahead, its read-ahead is turned off, and [ours](crate::storage::scheduler::read_ahead) takes over.

use std::fs::File;
use std::ops::Range;
use std::path::Path;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use gabion_protocol::ChunkId;
use tokio_util::sync::CancellationToken;

use super::data_dirs::chunk_path;
use super::handle_cache::Entry;
use super::lookup::Found;
use super::page_cache::{cached, is_warm, load_in_order, load_into_page_cache};
use crate::storage::error::{DiskError, is_lack};
use crate::storage::scheduler::read_ahead::LONG_BYTES;
use crate::storage::scheduler::{Slot, Work};
use crate::storage::store::Store;

/// How far a read may have overtaken others of its stream. A random read may load this much that nobody wants.
const OVERTAKEN_BYTES_MAX: u64 = 4 << 20;
/// How long a read waits for the earlier reads of its file, and then for the ranges that it has overtaken. Its own range may be in
/// memory while the disk is slow or hangs.
const TURN_WAIT_MAX: Duration = Duration::from_millis(50);
/// A probe starts to load the pages that it misses. On a hard disk, it covers all of a read up to this length, because loading the
/// rest separately would cost another rotation.
const PROBED_WHOLE_BYTES_MAX: u64 = 128 << 10;

impl Store {
    /// Returns when the range `wanted` of a chunk's file is in the page cache.
    pub(super) async fn make_ready(
        &self,
        chunk: ChunkId,
        entry: &Entry,
        file: &Arc<File>,
        wanted: Range<u64>,
    ) -> Result<(), DiskError> {
        if entry.found.disk.kernel_reads_ahead {
            return self
                .warm_up_in_order(chunk, entry, file, wanted.start, wanted.end)
                .await;
        }
        let mut is_cached = false;
        let probe = || {
            let (disk, bytes) = (&entry.found.disk, wanted.end - wanted.start);
            is_cached = if disk.scheduler.is_hard_disk() && bytes <= PROBED_WHOLE_BYTES_MAX {
                unless_stalled(entry, || cached(file, wanted.start, bytes as usize, &disk.pool)).is_some()
            } else {
                is_ready(entry, file, wanted.start, wanted.end)
            };
            is_cached
        };
        let start = |window| self.start_window(chunk, &entry.found, file, window);
        let loads = entry
            .read_ahead
            .lock()
            .begin_read(&wanted, entry.found.record.length, probe, start);
        if is_cached {
            return Ok(());
        }
        for load in loads {
            load.cancelled().await;
        }
        entry.read_ahead.lock().end_read(&wanted);
        // This serves a short random read, and one whose window has failed or was evicted.
        self.warm_up(chunk, entry, file, wanted.start, wanted).await
    }

    /// Loads a `window` of read-ahead in the background, and returns a token that is cancelled afterwards.
    fn start_window(&self, chunk: ChunkId, found: &Found, file: &Arc<File>, window: Range<u64>) -> CancellationToken {
        let (store, found, file) = (self.clone(), found.clone(), Arc::clone(file));
        let ended = CancellationToken::new();
        let guard = ended.clone().drop_guard();
        drop(self.run_detached(async move {
            // The readers continue only after everything else has been released.
            let _guard = guard;
            let (store, found, file) = (store, found, file);
            found.disk.index()?;
            // Even a short window takes a whole turn, because the drive would interleave two of them.
            let slot = found
                .disk
                .scheduler
                .whole_turn(chunk, window.end - window.start)
                .await?;
            store
                .read_from_disk(chunk, &found, &file, slot, window.start, window)
                .await
        }));
        ended
    }

    /// As [`Self::warm_up`], but so that the kernel sees the reads of a stream in the order of their offsets.
    async fn warm_up_in_order(
        &self,
        chunk: ChunkId,
        entry: &Entry,
        file: &Arc<File>,
        from: u64,
        to: u64,
    ) -> Result<(), DiskError> {
        if to - from < LONG_BYTES {
            return self.warm_up(chunk, entry, file, from, from..to).await;
        }
        let Ok(mut streamed_to) = tokio::time::timeout(TURN_WAIT_MAX, entry.streamed_to.lock()).await else {
            return self.warm_up(chunk, entry, file, from, from..to).await;
        };
        let (start, end) = next_load(*streamed_to, from..to);
        let mut loading = pin!(self.warm_up(chunk, entry, file, start, from..to));
        match tokio::time::timeout(TURN_WAIT_MAX, &mut loading).await {
            Ok(loaded) => loaded?,
            Err(_) if start < from && is_ready(entry, file, from, to) => {}
            Err(_) => loading.await?,
        }
        *streamed_to = Some(end);
        Ok(())
    }

    /// Loads the range `wanted` without waiting for a turn, unless everything from `start` on is cached.
    async fn warm_up(
        &self,
        chunk: ChunkId,
        entry: &Entry,
        file: &Arc<File>,
        start: u64,
        wanted: Range<u64>,
    ) -> Result<(), DiskError> {
        if is_ready(entry, file, start, wanted.end) {
            return Ok(());
        }
        // If the disk is out of service, this fails at once instead of waiting for it.
        entry.found.disk.index()?;
        let slot = entry.found.disk.scheduler.small();
        self.read_from_disk(chunk, &entry.found, file, slot, start, wanted)
            .await
    }

    /// Loads a range, and quarantines the replica if it is unreadable. It also tries to load the data from `start` up to that range.
    async fn read_from_disk(
        &self,
        chunk: ChunkId,
        found: &Found,
        file: &Arc<File>,
        slot: Slot,
        start: u64,
        Range { start: from, end: to }: Range<u64>,
    ) -> Result<(), DiskError> {
        let (file, disk) = (Arc::clone(file), Arc::clone(&found.disk));
        let loaded = found.disk.reads.transfer(to - start, move || {
            let _working = (slot, disk.scheduler.measure(Work::Transfer(to - start)));
            let null = Path::new("/dev/null");
            let nowhere = File::options().write(true).open(null);
            let nowhere = nowhere.map_err(|e| DiskError::io("open", null, e))?;
            let load = match disk.kernel_reads_ahead {
                true => load_into_page_cache,
                false => load_in_order,
            };
            // An error in this part concerns the read that asks for it.
            let _ = load(&file, &nowhere, start, from);
            let loaded = load(&file, &nowhere, from, to);
            loaded.map_err(|(at, error)| cannot_read(chunk, &chunk_path(&disk.dir, chunk), at, error))
        });
        self.set_aside_on_damage(chunk, found, loaded.await).await
    }
}

/// Returns where to begin loading for the long read `wanted` if the stream has reached `streamed_to`, and how far the stream has
/// got after that.
fn next_load(streamed_to: Option<u64>, wanted: Range<u64>) -> (u64, u64) {
    match streamed_to.filter(|reached| reached.abs_diff(wanted.start) <= OVERTAKEN_BYTES_MAX) {
        Some(reached) => (wanted.start.min(reached), wanted.end.max(reached)),
        // This is the beginning of a stream, or a random read.
        None => (wanted.start, wanted.end),
    }
}

/// Runs `probe`, which looks into the page cache from the async runtime, unless a read of the replica's disk is stalled.
pub(super) fn unless_stalled<T>(entry: &Entry, probe: impl FnOnce() -> Option<T>) -> Option<T> {
    if entry.found.disk.reads.is_stalled() {
        None
    } else {
        probe()
    }
}

/// Returns whether a range of a replica's `file` can be sent without a disk thread.
fn is_ready(entry: &Entry, file: &File, from: u64, to: u64) -> bool {
    !entry.found.disk.reads.is_stalled() && is_warm(file, from, to)
}

/// Returns the error for a read that failed at `at`: the replica is to be set aside, unless this process lacked resources.
fn cannot_read(chunk: ChunkId, path: &Path, at: u64, error: std::io::Error) -> DiskError {
    if is_lack(&error) {
        return DiskError::io("read", path, error);
    }
    let what = format!("cannot read the chunk file at offset {at}: {error}");
    DiskError::SetAside { chunk, what }
}

#[cfg(test)]
mod tests {
    use std::num::NonZeroU64;

    use futures_util::FutureExt as _;
    use gabion_protocol::{ReplicaNumber, StorageClass};
    use rustix::fs::Advice;

    use super::*;
    use crate::storage::testing::{
        HANG_TIMEOUT, chunk, hang_reads, new, open, open_with_timeout, options, packet, until, write,
    };

    #[tokio::test]
    async fn a_cached_range_is_read_while_the_range_before_it_waits_for_the_disk() {
        const HALF: u64 = LONG_BYTES;
        let dir = tempfile::tempdir().unwrap();
        let store = open_with_timeout(&[dir.path()], Duration::from_secs(3600));
        write(&store, new(1, 1), &packet(1, 2 * HALF as usize)).await;
        let entry = store.entry(chunk(1), ReplicaNumber(1)).await.unwrap();
        let file = entry.file.as_ref().unwrap();
        *entry.streamed_to.lock().await = Some(0);
        // Without read-ahead, only the second half gets into the cache.
        rustix::fs::fadvise(file, 0, None, Advice::Random).unwrap();
        std::os::unix::fs::FileExt::read_exact_at(&**file, &mut vec![0; HALF as usize], HALF).unwrap();
        rustix::fs::fadvise(file, 0, NonZeroU64::new(HALF), Advice::DontNeed).unwrap();
        if !is_warm(file, HALF, 2 * HALF) {
            // The test runner would hide the output of `eprintln!`.
            let notice = b"\nskipped: reading a cached range: this file system does not report what is cached\n";
            return std::io::Write::write_all(&mut std::io::stderr(), notice).unwrap();
        }
        let _hang = hang_reads(&store.disks()[0]).await;
        let read = store.read(chunk(1), ReplicaNumber(1), HALF, HALF as u32);
        let blocks = tokio::time::timeout(HANG_TIMEOUT, read).await;
        assert_eq!(blocks.expect("the read waits for the disk").unwrap().offset, HALF);
    }

    #[tokio::test]
    async fn the_runtime_leaves_the_files_of_a_stalled_disk_alone() {
        let dir = tempfile::tempdir().unwrap();
        let store = open(&[dir.path()]);
        // The last block is short enough to be copied.
        write(&store, new(1, 1), &packet(1, 2 * LONG_BYTES as usize + 100)).await;
        let ranges = [(0, LONG_BYTES as u32), (0, 1), (2 * LONG_BYTES, 100)];
        let read = |(offset, length)| Box::pin(store.read(chunk(1), ReplicaNumber(1), offset, length));
        for range in ranges {
            read(range).await.unwrap();
        }
        let hang = hang_reads(&store.disks()[0]).await;
        until("the disk is stalled", || store.disks()[0].reads.is_stalled());
        let mut reads = ranges.map(read);
        for (read, range) in reads.iter_mut().zip(ranges) {
            assert!(read.now_or_never().is_none(), "{range:?} was read from the page cache");
        }
        drop(hang);
        for read in reads {
            read.await.unwrap();
        }
    }

    #[gabion_simulated_kernel::test]
    async fn on_a_hard_disk_only_streams_wait_for_the_turn_of_another() {
        const MIB: u32 = 1 << 20;
        let dir = tempfile::tempdir().unwrap();
        gabion_simulated_kernel::disk::mount(dir.path(), 512 << 20);
        let mut options = options(&[dir.path()]);
        options.classes.insert(dir.path().to_owned(), StorageClass::Hdd);
        let store = Store::open(&options).unwrap().0;
        let upload = async |counter| write(&store, new(counter, 1), &packet(counter, 2 * MIB as usize)).await;
        for counter in [1, 2] {
            upload(counter).await;
            let entry = store.entry(chunk(counter), ReplicaNumber(1)).await.unwrap();
            rustix::fs::fadvise(entry.file.unwrap(), 0, None, Advice::DontNeed).unwrap();
        }

        let other = store.disks()[0].scheduler.turn(chunk(9), 1).await.unwrap();
        store.read(chunk(1), ReplicaNumber(1), MIB.into(), 4096).await.unwrap();
        store.put_small(new(3, 1), packet(3, 4096)).await.unwrap();
        let (mut reading, mut writing) = (
            Box::pin(store.read(chunk(2), ReplicaNumber(1), 0, MIB)),
            Box::pin(upload(4)),
        );
        let either = futures_util::future::select(&mut reading, &mut writing);
        assert!(tokio::time::timeout(Duration::from_secs(5), either).await.is_err());
        drop(other);
        tokio::join!(reading, writing).0.unwrap();
    }

    #[tokio::test]
    async fn concurrent_first_reads_share_their_read_ahead() {
        let dir = tempfile::tempdir().unwrap();
        let store = open(&[dir.path()]);
        write(&store, new(1, 1), &packet(1, 2 * LONG_BYTES as usize)).await;
        let hang = hang_reads(&store.disks()[0]).await;
        let entry = || store.entry(chunk(1), ReplicaNumber(1));
        let (first, second, ()) = tokio::join!(biased; entry(), entry(), async { drop(hang) });
        assert!(Arc::ptr_eq(&first.unwrap().read_ahead, &second.unwrap().read_ahead));
    }

    #[test]
    fn reads_that_overtake_each_other_are_loaded_in_order() {
        let (mut streamed_to, mut starts) = (None, Vec::new());
        for mib in [7, 0, 3, 1, 2, 5, 4, 6, 40, 41, 0] {
            let (start, end) = next_load(streamed_to, mib << 20..(mib + 1) << 20);
            starts.push(start >> 20);
            streamed_to = Some(end);
        }
        assert_eq!(starts, [7, 0, 1, 1, 2, 4, 4, 6, 40, 41, 0]);
    }
}
