//! The space of a disk's file system, also for callers that must not wait for the disk.
//!
//! Measuring it takes a moment, or for ever if the disk hangs, as network storage does whose server is out of reach. So a thread
//! of its own measures it, and callers that must not wait get the last result.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use super::threads::ThreadPool;
use crate::storage::error::DiskError;

/// How long a result counts as current: what is written in that time is far less than any reserve.
const GOOD_FOR: Duration = Duration::from_millis(100);

/// The space of a file system in bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Space {
    /// Size of the file system.
    pub total: u64,
    /// Bytes that this process can still use.
    pub free: u64,
    /// Whether the file system cannot create another file, however many bytes are free.
    pub lacks_inodes: bool,
}

impl Space {
    /// Returns the space of the file system that holds `dir`. It blocks until the disk answers.
    ///
    /// # Errors
    /// [`DiskError`] if the file system does not report it.
    pub fn of(dir: &Path) -> Result<Self, DiskError> {
        let stat = rustix::fs::statvfs(dir).map_err(|e| DiskError::io("determine the free space of", dir, e))?;
        Ok(Self {
            total: stat.f_blocks * stat.f_frsize,
            free: stat.f_bavail * stat.f_frsize,
            // A file system that allocates inodes on demand reports none at all.
            lacks_inodes: stat.f_files > 0 && stat.f_favail == 0,
        })
    }
}

type Ask = fn(&Path) -> Result<Space, DiskError>;

/// The space of one disk's file system, as measured last.
#[derive(Debug)]
pub(in crate::storage) struct Gauge {
    shared: Arc<GaugeState>,
    thread: ThreadPool,
}

/// The state that the gauge shares with its thread.
#[derive(Debug)]
struct GaugeState {
    dir: PathBuf,
    ask: Ask,
    /// The last result, and when it came.
    last: Mutex<(Space, Instant)>,
    /// Whether a measurement for the callers of `last` is in progress.
    asking: AtomicBool,
}

impl GaugeState {
    fn ask(&self) -> Result<Space, DiskError> {
        let answer = (self.ask)(&self.dir);
        // A disk that does not answer counts as full.
        let space = answer.as_ref().copied().unwrap_or_default();
        *self.last.lock() = (space, Instant::now());
        answer
    }
}

impl Gauge {
    /// Measures the space of the disk in `dir` once, and starts the thread for later measurements. The disk counts as hanging
    /// when one takes longer than `patience`.
    pub(in crate::storage) fn start(dir: &Path, patience: Duration) -> Result<Self, DiskError> {
        Self::asking(dir, patience, Space::of)
    }

    fn asking(dir: &Path, patience: Duration, ask: Ask) -> Result<Self, DiskError> {
        let thread = ThreadPool::start("disk-space", 1, patience);
        let state = GaugeState {
            dir: dir.to_owned(),
            ask,
            last: Mutex::new((ask(dir)?, Instant::now())),
            asking: AtomicBool::new(false),
        };
        Ok(Self {
            shared: Arc::new(state),
            thread: thread.map_err(|e| DiskError::io("start a thread for", dir, e))?,
        })
    }

    /// Returns the last result at once. If it is not current, a new measurement begins in the background.
    pub(in crate::storage) fn last(&self) -> Space {
        let (space, at) = *self.shared.last.lock();
        if at.elapsed() > GOOD_FOR && !self.shared.asking.swap(true, Ordering::Relaxed) {
            let state = Arc::clone(&self.shared);
            self.thread.begin(move || {
                // The next caller gets the result.
                let _ = state.ask();
                state.asking.store(false, Ordering::Relaxed);
            });
        }
        space
    }

    /// Measures the space on the gauge's thread and returns it.
    pub(in crate::storage) async fn now(&self) -> Result<Space, DiskError> {
        let state = Arc::clone(&self.shared);
        self.thread.run(move || state.ask()).await
    }

    /// Measures the space and returns it. It blocks until the disk answers: do not call it on a runtime thread.
    pub(in crate::storage) fn ask(&self) -> Result<Space, DiskError> {
        self.shared.ask()
    }

    /// Returns whether a measurement has taken longer than the timeout.
    pub(in crate::storage) fn hangs(&self) -> bool {
        self.thread.is_hung()
    }
}

/// Returns the offset of the first hole in the file at `path`, if it occupies less space than its length.
///
/// `fsck` leaves a hole where it has discarded blocks. Some file systems also store zeros as holes, so only a checksum proves a loss.
pub(in crate::storage) fn first_hole(path: &Path, meta: &std::fs::Metadata) -> Option<u64> {
    if std::os::unix::fs::MetadataExt::blocks(meta) * 512 >= meta.len() {
        return None;
    }
    let hole = rustix::fs::seek(std::fs::File::open(path).ok()?, rustix::fs::SeekFrom::Hole(0));
    hole.ok().filter(|offset| *offset < meta.len())
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::AtomicU64;

    use super::*;
    use crate::storage::testing::{HANG_TIMEOUT, until};

    /// The free space of the test's disk. A measurement hangs while the test holds this lock.
    static FREE: Mutex<u64> = Mutex::new(7);
    static MEASUREMENTS: AtomicU64 = AtomicU64::new(0);

    fn free(_: &Path) -> Result<Space, DiskError> {
        MEASUREMENTS.fetch_add(1, Ordering::Relaxed);
        let free = *FREE.lock();
        Ok(Space {
            total: 9,
            free,
            lacks_inodes: false,
        })
    }

    #[test]
    fn a_measurement_that_hangs_is_noticed_and_blocks_no_caller() {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build();
        let runtime = runtime.unwrap();
        let gauge = Gauge::asking(Path::new("/"), Duration::from_millis(500), free).unwrap();
        // The lock is taken before the first call of `last`, which may start a measurement.
        let mut held = FREE.lock();
        *held = 3;
        // A thread that is only waiting for a core counts as hanging too, so wait until it has reached the disk.
        until("the measurement hangs", || {
            assert_eq!(gauge.last().free, 7, "the previous result is returned");
            MEASUREMENTS.load(Ordering::Relaxed) > 1 && gauge.hangs()
        });
        assert_eq!(MEASUREMENTS.load(Ordering::Relaxed), 2, "measurements do not pile up");
        assert!(matches!(runtime.block_on(gauge.now()), Err(DiskError::Timeout)));
        drop(held);
        until("the disk responds again", || gauge.last().free == 3 && !gauge.hangs());
        // The next measurement must succeed, so it gets a gauge with a long timeout.
        let gauge = Gauge::asking(Path::new("/"), HANG_TIMEOUT, free).unwrap();
        *FREE.lock() = 4;
        assert_eq!(runtime.block_on(gauge.now()).unwrap().free, 4, "`now` measures again");
    }
}
