//! One disk: a directory with its lock, identity, index and threads.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use gabion_protocol::buffer::Pool;
use gabion_protocol::limits::CHUNK_BYTES_DEFAULT;
use gabion_protocol::{ChunkId, DiskId, StorageClass};
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::class::{self, Promises};
use super::device::Device;
use super::drain::{is_draining, store_draining};
use super::durable::{remove_leftover, sync_dir};
use super::identity::{DiskIdentity, FILE_NAME};
use super::index_rebuild::IndexRebuild;
use super::lock::DirLock;
use super::presence::Presence;
use super::reserve_file::ReserveFile;
use super::space::{Gauge, Space};
use super::speed::state::Speed;
use super::threads::ThreadPool;
use crate::counters::DiskCounters;
use crate::foreground::Foreground;
use crate::storage::checks::disk_inventory::DiskInventory;
use crate::storage::chunks::data_dirs::{DATA, Unlinker, chunk_path, make_data_dirs};
use crate::storage::chunks::file::ChunkFile;
use crate::storage::chunks::lock::ChunkLock;
use crate::storage::chunks::open_files::OpenFiles;
use crate::storage::error::DiskError;
use crate::storage::index::Index;
use crate::storage::index::change::Change;
use crate::storage::index::database;
use crate::storage::index::record::Record;
use crate::storage::options::StoreOptions;
use crate::storage::scheduler::{Scheduler, Work};
use crate::storage::start::layout;
use crate::storage::start::parallel::ProgressCounter;
use crate::storage::start::recover::{Recovered, open_index};

/// Threads that write and sync: enough to keep a disk's queue filled while one of them waits for a sync.
const WRITE_THREADS: usize = 4;
/// The most threads that read from a hard disk. A cold read holds one for as long as the disk takes. With more, reads would wait in the
/// drive's own queue, where keys do not take turns.
const HARD_DISK_READ_THREADS: usize = 4;
/// The same for any other disk, which needs many concurrent reads to reach its speed.
const READ_THREADS: usize = 64;

/// Most bytes kept free if the configuration sets no reserve: enough for the index to compact and for orders to be recorded.
const RESERVE_MAX: u64 = 1 << 30;

/// Most bytes of [`Disk::headroom`]: the full write-back queues of four mounts.
const HEADROOM_MAX: u64 = 128 << 20;

/// Why a disk takes no new chunks after a write to it has failed.
pub(super) const WRITING_FAILED: &str =
    "a write to it failed, so it accepts no new chunks until the chunkserver is restarted";

/// A directory that is locked and whose identity is read, but whose index is not open yet.
#[derive(Debug)]
pub(crate) struct Claimed {
    pub(crate) dir: PathBuf,
    pub(crate) identity: Option<DiskIdentity>,
    /// Whether a file system of its own is mounted on the directory.
    pub(crate) mount_point: bool,
    lock: DirLock,
}

impl Claimed {
    /// Locks `dir`, which is created if it is missing, and reads its identity.
    ///
    /// # Errors
    /// [`DiskError::Locked`] if another process uses it; [`DiskError::Identity`] if its identity is damaged, or is missing
    /// although the directory holds chunks; [`DiskError::MissingMount`] if it is empty and its disk is not mounted.
    pub(crate) fn claim(dir: &Path) -> Result<Self, DiskError> {
        layout::require_mounted(dir)?;
        gabion_protocol::durable::create_dir(dir, 0o777).map_err(|e| DiskError::io("create", dir, e))?;
        let lock = DirLock::acquire(dir)?;
        let identity = DiskIdentity::load(dir)?;
        let holds = |name: &str| dir.join(name).exists();
        if identity.is_none() && (holds(database::DIR_NAME) || holds(DATA)) {
            return Err(DiskError::Identity {
                path: dir.join(FILE_NAME),
                why: "the file is missing, but the directory already contains chunkserver data".to_owned(),
            });
        }
        Ok(Self {
            dir: dir.to_owned(),
            identity,
            mount_point: layout::is_mount_point(dir)?,
            lock,
        })
    }

    /// Opens the disk with its index and threads, after `identity` is stored on it, and returns it with what recovery found.
    /// `pulse` counts the progress, so that a slow start is told from a disk that hangs.
    pub(crate) fn open(
        self,
        mut identity: DiskIdentity,
        options: &StoreOptions,
        pulse: &ProgressCounter,
    ) -> Result<(Disk, Recovered), DiskError> {
        let dir = self.dir;
        remove_leftover(&dir.join(FILE_NAME))?;
        let space = Gauge::start(&dir, options.patience)?;
        let reserve = options
            .reserve
            .unwrap_or_else(|| RESERVE_MAX.min(space.last().total / 20));
        let kept = ReserveFile::new(&dir, reserve);
        if identity.indexed {
            identity.store_again(&dir)?;
        } else {
            identity.store(&dir)?;
            make_data_dirs(&dir)?;
        }
        pulse.tick();
        let device = Device::probe(&dir, options.classes.get(&dir).copied());
        let scheduler = Arc::new(Scheduler::new(device.is_hard_disk, options.patience));
        let (index, holdings, recovered) = open_index(&dir, !identity.indexed, &kept, &scheduler, pulse)?;
        if !identity.indexed {
            sync_dir(&dir)?;
            identity.indexed = true;
            identity.store(&dir)?;
        }
        let draining = is_draining(&dir)?;
        let threads = |name, count| {
            let started = ThreadPool::start(name, count, options.patience);
            started.map_err(|e| DiskError::io("start threads for", &dir, e))
        };
        let read_threads = match device.is_hard_disk {
            true => HARD_DISK_READ_THREADS,
            false => READ_THREADS,
        };
        let foreground = Arc::new(Foreground::default());
        let known_class = options.classes.get(&dir).copied().or_else(|| class::detect(&dir));
        let class = known_class.map_or_else(|| "unknown".to_owned(), |class| class.to_string());
        tracing::info!(dir = %dir.display(), class, scheduled = device.is_hard_disk, "determined the storage class of a disk");
        let disk = Disk {
            known_class,
            promises: Promises::default(),
            scheduler,
            writes: threads("disk-write", WRITE_THREADS)?.before_background(&foreground),
            reads: threads("disk-read", read_threads)?.before_background(&foreground),
            scrubs: threads("disk-scrub", 1)?,
            space,
            foreground,
            chunks: AtomicU64::new(recovered.chunks),
            holdings,
            has_unchecked_files: recovered.has_unchecked_files.into(),
            may_lack_records: Notify::new(),
            counters: DiskCounters::default(),
            speed: Speed::default(),
            unlinker: Unlinker::new(),
            identity: Mutex::new(identity),
            failed: Mutex::new(None),
            hangs: AtomicBool::new(false),
            timeout: options.patience,
            failing: AtomicBool::new(false),
            draining: AtomicBool::new(draining),
            room: Mutex::new(()),
            index: Mutex::new(Some(Arc::new(index))),
            open_files: OpenFiles::default(),
            pool: options.pool.clone(),
            reserve,
            kept,
            direct_io: options.direct_io,
            device: layout::device(&dir),
            presence: Mutex::new(Presence::open(&dir)?),
            rebuild: IndexRebuild::default(),
            kernel_reads_ahead: device.kernel_reads_ahead,
            dir,
            lock: self.lock,
        };
        Ok((disk, recovered))
    }
}

/// A disk that was opened: in service, or failed since.
#[derive(Debug)]
pub(crate) struct Disk {
    pub(crate) dir: PathBuf,
    pub(crate) scheduler: Arc<Scheduler>,
    pub(crate) writes: ThreadPool,
    pub(crate) reads: ThreadPool,
    /// Threads of their own for the scrub, so that foreground jobs never queue behind its reads.
    pub(crate) scrubs: ThreadPool,
    /// Its class, if that is configured or the kernel reports it.
    pub(in crate::storage) known_class: Option<StorageClass>,
    pub(in crate::storage) promises: Promises,
    /// The device number of its file system, by which disks that share one are recognised.
    pub(in crate::storage) device: Option<u64>,
    /// The free space of its file system.
    pub(in crate::storage) space: Gauge,
    /// Work in progress for which the scrub waits.
    pub(crate) foreground: Arc<Foreground>,
    pub(crate) chunks: AtomicU64,
    pub(crate) counters: DiskCounters,
    pub(in crate::storage) speed: Speed,
    pub(in crate::storage) unlinker: Unlinker,
    /// Digests and number of its sealed replicas.
    pub(crate) holdings: DiskInventory,
    /// Whether its files have not all been compared with their records since the start.
    pub(in crate::storage) has_unchecked_files: AtomicBool,
    /// Notified when it may have files whose records are lost.
    pub(crate) may_lack_records: Notify,
    /// The files of chunks that are being written or read.
    pub(in crate::storage) open_files: OpenFiles,
    pub(crate) pool: Pool,
    /// Bytes kept free in all, the reserve file included.
    reserve: u64,
    /// The file that holds a part of them, so that no other program can take it.
    pub(super) kept: Arc<ReserveFile>,
    pub(crate) direct_io: bool,
    pub(crate) kernel_reads_ahead: bool,
    identity: Mutex<DiskIdentity>,
    pub(super) presence: Mutex<Presence>,
    pub(crate) rebuild: IndexRebuild,
    pub(super) failed: Mutex<Option<String>>,
    /// The disk does not answer: it is out of service until it does.
    hangs: AtomicBool,
    timeout: Duration,
    /// A write or sync of some file failed: the next one may fail too, or be lost without an error.
    failing: AtomicBool,
    /// An operator is draining the disk.
    draining: AtomicBool,
    /// Held while free space is checked and allocated, so that no two files take the same bytes.
    room: Mutex<()>,
    /// Taken by `close`, when nothing uses the index.
    pub(super) index: Mutex<Option<Arc<Index>>>,
    lock: DirLock,
}

impl Disk {
    /// Returns the index if the disk is in service.
    ///
    /// # Errors
    /// [`DiskError::Failed`] if it is out of service; [`DiskError::Stopping`] if it was closed.
    pub(crate) fn index(&self) -> Result<Arc<Index>, DiskError> {
        if let Some(why) = &*self.failed.lock() {
            return Err(self.refusal(why));
        }
        if self.hangs.load(Ordering::Relaxed) {
            return Err(self.refusal("it is not responding"));
        }
        self.index.lock().clone().ok_or(DiskError::Stopping)
    }

    pub(super) fn refusal(&self, why: &str) -> DiskError {
        DiskError::Failed {
            dir: self.dir.clone(),
            why: why.to_owned(),
        }
    }

    /// Runs `look` with the index on `threads`, one of the pools of this disk, and returns its result.
    ///
    /// # Errors
    /// As [`Self::index`] and [`ThreadPool::run`]. An error of the index takes the disk out of service.
    pub(crate) async fn read_index<T: Send + 'static>(
        &self,
        threads: &ThreadPool,
        look: impl FnOnce(&Index) -> Result<T, DiskError> + Send + 'static,
    ) -> Result<T, DiskError> {
        let index = self.index()?;
        let result = threads.run(move || look(&index)).await;
        result.inspect_err(|error| self.record_error(error))
    }

    /// Returns whether the disk is in service: its index has not failed, and it does not hang.
    pub(crate) fn serves(&self) -> bool {
        !self.hangs.load(Ordering::Relaxed) && !self.has_failed()
    }

    /// Returns whether it is out of service until a restart, or until its index is rebuilt.
    pub(crate) fn has_failed(&self) -> bool {
        self.failed.lock().is_some()
    }

    /// Checks whether work on the disk has exceeded the timeout, and takes the disk out of service or puts it back. Work that
    /// hangs may end well, after a reset or when shared storage is back; nothing is lost then, and the disk serves again.
    pub(in crate::storage) fn detect_hang(&self) {
        let threads = [&self.writes, &self.reads, &self.scrubs];
        let writing = || {
            self.index
                .lock()
                .as_ref()
                .is_some_and(|index| index.hangs(self.timeout))
        };
        let hangs = threads.iter().any(|threads| threads.is_hung()) || self.space.hangs() || writing();
        if self.hangs.swap(hangs, Ordering::Relaxed) != hangs {
            let dir = self.dir.display();
            if hangs {
                tracing::error!(%dir, patience = ?self.timeout, "disk out of service: it is not responding");
            } else {
                tracing::warn!(%dir, "disk is responding again and is back in service");
            }
        }
    }

    /// Maintains the free space: it closes files that are not in use any more, which may have been deleted; on a full
    /// disk it starts log garbage collection, because no write is accepted there that would start it; and it maintains
    /// the reserve file. It blocks: do not call it on a runtime thread.
    pub(in crate::storage) fn maintain_free_space(&self) -> Result<(), DiskError> {
        self.open_files.close_unused();
        let space = self.space.ask()?;
        let free = space.free;
        // The masters stop placing chunks at about this point, so no refused write would ask for room.
        if self.usable(space) < CHUNK_BYTES_DEFAULT {
            self.index()?.want_room();
        }
        self.kept.maintain(free >= self.reserve && self.writable(free));
        Ok(())
    }

    /// Returns whether the disk takes new chunks while `free` bytes are free.
    pub(crate) fn writable(&self, free: u64) -> bool {
        !self.is_failing() && !self.is_draining() && self.index().is_ok_and(|index| index.takes_writes(free))
    }

    /// Returns whether a write to it has failed since the start: it serves what it has and takes no new chunks.
    pub(crate) fn is_failing(&self) -> bool {
        self.failing.load(Ordering::Relaxed)
    }

    /// Returns whether an operator is draining the disk: it serves what it has and takes no new chunks, also after a restart.
    pub(crate) fn is_draining(&self) -> bool {
        self.draining.load(Ordering::Relaxed)
    }

    /// Starts draining the disk, or ends that, and stores the operator's decision durably. It blocks: do not call it on a runtime
    /// thread.
    pub(crate) fn set_draining(&self, drain: bool) -> Result<(), DiskError> {
        if self.is_draining() != drain {
            store_draining(&self.dir, drain)?;
            self.draining.store(drain, Ordering::Relaxed);
            tracing::info!(dir = %self.dir.display(), drain, "started or stopped draining a disk");
        }
        Ok(())
    }

    /// Records an error of an operation: an error of the index takes the disk out of service.
    pub(crate) fn record_error(&self, error: &DiskError) {
        if matches!(error, DiskError::IndexDamaged { .. }) && !self.has_failed() {
            self.rebuild.request();
        }
        if let DiskError::Index { why, .. } | DiskError::IndexDamaged { why, .. } = error {
            self.fail(why);
        }
    }

    /// Takes the disk out of service until a restart if its directories are gone. It blocks: do not call it on a runtime thread.
    pub(in crate::storage) fn check_presence(&self) {
        if let Some(why) = self.presence.lock().loss() {
            self.fail(&why);
        } else if !self.is_failing()
            && let Ok(Err(error)) = self.index().map(|index| index.check_segments())
        {
            self.record_write_error(&error);
        }
    }

    fn fail(&self, why: &str) {
        self.counters.errors.fetch_add(1, Ordering::Relaxed);
        let mut failed = self.failed.lock();
        if failed.is_none() {
            tracing::error!(dir = %self.dir.display(), why, "disk out of service");
            *failed = Some(why.to_owned());
        }
    }

    /// Records that a file could not be created, written or synced: after an I/O error the disk takes no new chunks until a
    /// restart. Full disks and exhausted resources of this process do not count.
    pub(crate) fn record_write_error(&self, error: &DiskError) {
        let is_io = matches!(error, DiskError::Io { .. });
        self.counters.errors.fetch_add(is_io.into(), Ordering::Relaxed);
        if is_io && !self.failing.swap(true, Ordering::Relaxed) {
            tracing::error!(
                dir = %self.dir.display(), %error,
                "disk write failed; the disk accepts no new chunks until the chunkserver is restarted"
            );
        }
    }

    /// Applies `changes` to the index and returns when they are durable.
    pub(crate) async fn commit(&self, changes: Vec<Change>) -> Result<(), DiskError> {
        if changes.iter().any(|change| change.blob_len() > 0) {
            self.scheduler.add_small_write();
        }
        let _working = (self.foreground.begin(), self.scheduler.small());
        let began = Instant::now();
        let result = self.index()?.commit(changes).await;
        self.counters.commits.record(began.elapsed());
        result.inspect_err(|error| self.record_error(error))
    }

    /// Returns the bytes that writes must leave free: the reserve without what the reserve file holds.
    pub(crate) fn left_free(&self) -> u64 {
        self.reserve.saturating_sub(self.kept.held())
    }

    /// Returns the bytes above the reserve that only small chunks may use. They are not reported as free, so the masters stop placing
    /// chunks before they are used up. A mount can then still store small writes that it has already acknowledged.
    pub(in crate::storage) fn headroom(&self) -> u64 {
        // A small disk with a large reserve would otherwise have little space left for files.
        HEADROOM_MAX.min(self.reserve / 2).min(self.space.last().total / 16)
    }

    /// Returns how much of `space` any new chunk can use.
    pub(crate) fn usable(&self, space: Space) -> u64 {
        match space.lacks_inodes {
            true => 0,
            false => space
                .free
                .saturating_sub(self.left_free())
                .saturating_sub(self.headroom()),
        }
    }

    /// Allocates space for `file` up to `end`, and more in advance as far as the reserve and the headroom stay whole.
    ///
    /// # Errors
    /// [`DiskError::NoSpace`] if the reserve would be touched; [`DiskError::Failed`] if the disk takes no new chunks;
    /// [`DiskError::Full`] if the file system refuses.
    pub(crate) fn allocate_space(&self, file: &ChunkFile, end: u64) -> Result<(), DiskError> {
        if file.growth(end) == 0 {
            return Ok(());
        }
        let _one_at_a_time = self.room.lock();
        let (space, headroom) = (self.space.ask()?, self.headroom());
        let spare = self.check_room(file.growth(end) + headroom, space)?;
        file.allocate(end, spare - headroom)
    }

    /// Checks that no write to the disk has failed.
    ///
    /// # Errors
    /// [`DiskError::Failed`] if one has.
    pub(crate) fn check_not_failing(&self) -> Result<(), DiskError> {
        if self.is_failing() {
            return Err(self.refusal(WRITING_FAILED));
        }
        Ok(())
    }

    /// Checks that `bytes` more can be written without touching the reserve.
    ///
    /// # Errors
    /// [`DiskError::NoSpace`] if not; [`DiskError::Failed`] if the disk takes no new chunks.
    pub(crate) async fn ask_room(&self, bytes: u64) -> Result<(), DiskError> {
        match self.check_room(bytes, self.space.last()) {
            // The space measured last may be outdated, as after chunks were dropped.
            Err(DiskError::NoSpace { .. }) => self.check_room(bytes, self.space.now().await?).map(drop),
            known => known.map(drop),
        }
    }

    /// Checks that `bytes` more leave the reserve whole with the free bytes of `space`, and returns how many bytes would. On a
    /// disk that is short of space it starts log garbage collection.
    fn check_room(&self, bytes: u64, space: Space) -> Result<u64, DiskError> {
        self.check_not_failing()?;
        if self.is_draining() {
            return Err(self.refusal("it is being drained and accepts no new chunks"));
        }
        let free = space.free;
        let spare = free.checked_sub(self.left_free()).filter(|spare| *spare >= bytes);
        if let Some(spare) = spare.filter(|_| self.writable(free)) {
            return Ok(spare);
        }
        if let Ok(index) = self.index() {
            index.want_room();
        }
        Err(DiskError::NoSpace {
            dir: self.dir.clone(),
            free,
            reserve: self.left_free(),
        })
    }

    /// Returns the identity of the disk for this run.
    pub(crate) fn identity(&self) -> DiskIdentity {
        self.identity.lock().clone()
    }

    /// Returns the id of the disk.
    pub(crate) fn id(&self) -> DiskId {
        self.identity.lock().disk
    }

    /// Applies `change` to `disk.id`. The identity is not locked during the write, so that others can read it while the disk is slow.
    pub(crate) async fn change_identity(
        self: Arc<Self>,
        change: impl FnOnce(&mut DiskIdentity) + Send + 'static,
    ) -> Result<(), DiskError> {
        let store = |disk: &Self| {
            let mut identity = disk.identity();
            change(&mut identity);
            identity.store_again(&disk.dir)?;
            *disk.identity.lock() = identity;
            Ok(())
        };
        self.write(None, store).await
    }

    /// Runs `job` on a thread for writes, and keeps the chunk of `claim` locked until the job has ended. After an I/O error the disk
    /// takes no new chunks.
    pub(crate) async fn write<T: Send + 'static>(
        self: &Arc<Self>,
        claim: Option<&Arc<ChunkLock>>,
        job: impl FnOnce(&Self) -> Result<T, DiskError> + Send + 'static,
    ) -> Result<T, DiskError> {
        let (disk, claim) = (Arc::clone(self), claim.cloned());
        let locked = self.writes.run(move || {
            let _claim = claim;
            job(&disk)
        });
        locked.await.inspect_err(|error| self.record_write_error(error))
    }

    /// Waits for the turn of the chunk of `claim`, and writes `parts` at `offset` of its `file`.
    pub(in crate::storage) async fn write_data(
        self: &Arc<Self>,
        claim: &Arc<ChunkLock>,
        file: Arc<ChunkFile>,
        offset: u64,
        parts: Vec<Bytes>,
    ) -> Result<(), DiskError> {
        let bytes = parts.iter().map(|part| part.len() as u64).sum();
        let slot = self.scheduler.turn(claim.chunk, bytes).await?;
        let job = move |disk: &Self| {
            let _working = (slot, disk.scheduler.measure(Work::Transfer(bytes)));
            disk.allocate_space(&file, offset + bytes)?;
            file.write(&disk.pool, offset, &parts)?;
            if disk.scheduler.add_bulk_write(bytes) {
                disk.lock
                    .flush_drive()
                    .map_err(|e| DiskError::io("sync", &disk.dir, e))?;
            }
            Ok(())
        };
        self.write(Some(claim), job).await
    }

    /// Cuts the `file` of the chunk of `claim` to `length` bytes, and makes it durable. The caller holds a turn for seals.
    pub(in crate::storage) async fn finish_file(
        self: &Arc<Self>,
        claim: &Arc<ChunkLock>,
        file: Arc<ChunkFile>,
        length: u64,
    ) -> Result<(), DiskError> {
        let job = move |disk: &Self| {
            let _measured = disk.scheduler.measure(Work::FileSync);
            let finished = file.finish(length);
            drop(file);
            disk.open_files.close_unused();
            finished
        };
        self.write(Some(claim), job).await
    }

    /// Creates the file of a large chunk. It blocks: do not call it on a runtime thread.
    pub(in crate::storage) fn create_file(&self, chunk: ChunkId, bytes_max: u64) -> Result<Arc<ChunkFile>, DiskError> {
        let file = ChunkFile::create(chunk_path(&self.dir, chunk), bytes_max, self.direct_io)?;
        Ok(self.open_files.add(file))
    }

    /// Subtracts a dropped chunk from the chunk count.
    pub(crate) fn count_dropped(&self) {
        let less = |count: u64| count.checked_sub(1);
        // The count stays at zero if a failed commit has left a record that was never counted.
        let _ = self.chunks.try_update(Ordering::Relaxed, Ordering::Relaxed, less);
    }

    /// Adds a chunk that was sealed to the inventory and the byte count.
    pub(crate) fn count_sealed(&self, chunk: ChunkId, record: &Record) {
        self.counters.written_bytes.fetch_add(record.length, Ordering::Relaxed);
        self.holdings.sealed(chunk, record);
    }

    /// Returns the number of chunks on this disk, small ones included.
    pub(crate) fn chunk_count(&self) -> u64 {
        self.chunks.load(Ordering::Relaxed)
    }

    /// Flushes and closes the index unless an operation still uses it.
    pub(crate) fn close(&self) {
        let index = self.index.lock().take();
        if let Some(mut index) = index.and_then(Arc::into_inner)
            && let Err(error) = index.close()
        {
            tracing::warn!(%error, "cannot flush the index; its log will be replayed at the next start");
        }
    }
}
