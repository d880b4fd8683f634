//! Free space on a master's disk: monitored, and kept in reserve so that the cluster can recover from full disks.
//!
//! A master whose disk is full cannot continue, and three such masters are an outage that no deletion ends, because a
//! deletion is a log entry. So each master keeps a file of allocated blocks, `reserve`, in its directory, and reports
//! that it is *low* while there is still enough space for what RocksDB writes on its own. The leader then accepts only
//! commands that free space or use none permanently (see [`gabion_state::client_command::Rules::needs_space`]). When the
//! file system is really full the reserve is released, so that deletions, the removal of old log entries and a restart
//! succeed; it is created again when there is space for it.
//!
//! | module | what it holds |
//! |---|---|
//! | [`judge`] | pure: watermarks, what to do with the reserve, what a leader accepts while disks are low |
//! | [`gabion_protocol::reserve`] | the reserve file |
//! | `quota` | a disk with free space that a quota does not let this master use |
//!
//! Invariants: one low master of three changes nothing for clients; deletions, ticks, leases and the removal of log
//! entries are never refused for lack of space; a master that was low accepts writes again without a restart.

pub mod judge;
mod quota;

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use gabion_protocol::process::{is_disk_full_message, monotonic};
use gabion_protocol::reserve::Reserve;
use parking_lot::Mutex;
use rustix::fs::{StatVfs, statvfs};
use serde::{Deserialize, Serialize};

use crate::store::StoreError;
use judge::{SpaceMonitor, SpaceSample, Step, Watermarks};

/// Wait between two attempts to write to a disk that was full. RocksDB checks for free space every 5 s.
const AGAIN: Duration = Duration::from_millis(200);
/// Wait between two attempts to create the reserve if a quota is too small for it: each attempt briefly takes what is
/// left.
const RESERVE_AGAIN: Duration = Duration::from_secs(60);
/// Longest time for which such a write is retried: RocksDB needs up to two of its checks.
const AGAIN_MAX: Duration = Duration::from_secs(15);

/// How much free space a disk has. The order is the wire format: append only.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Level {
    /// Enough for all commands.
    Enough,
    /// Less than RocksDB may write on its own; the reserve exists.
    Low,
    /// The reserve was released, or could not be created yet.
    Spent,
}

/// The free space on a master's disk, as the master reports it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiskSpace {
    /// Whether the space suffices.
    pub level: Level,
    /// Free bytes, without the reserve.
    pub free: u64,
    /// Bytes that must be free for writes to be accepted again.
    pub needed: u64,
    /// The master's directory.
    pub dir: String,
}

/// The settings on which the watermarks depend.
#[derive(Debug, Clone, Copy)]
pub struct SpaceOptions {
    /// Size of the reserve in bytes; `None` to derive it from the size of the disk.
    pub reserve: Option<u64>,
    /// Size of one of RocksDB's write buffers in bytes.
    pub write_buffer: u64,
    /// Size of all of RocksDB's write buffers in bytes.
    pub write_buffers: u64,
}

/// Monitors the free space on a master's disk, and owns the reserve.
#[derive(Debug)]
pub struct Space {
    dir: PathBuf,
    reserve: Reserve,
    marks: Watermarks,
    /// Held while the disk is queried, which takes as long as the disk needs. Threads that serve requests must not take
    /// it.
    looks: Mutex<Looks>,
    /// The result of the last check. Held for moments only.
    room: Mutex<DiskSpace>,
}

#[derive(Debug)]
struct Looks {
    judge: SpaceMonitor,
    /// When a quota was last too small for the reserve.
    refused: Option<Instant>,
}

/// Returns whether `error`, or one of its causes, says that a disk is full.
#[must_use]
pub fn is_full(error: &(dyn std::error::Error + 'static)) -> bool {
    has_cause(error, |cause, text| {
        // RocksDB says it only in words; so does any error that was converted to a text.
        let is_full =
            |error: &std::io::Error| matches!(error.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded);
        cause.is_some_and(is_full) || is_disk_full_message(text)
    })
}

/// Returns whether `is_cause` accepts `error` or one of its causes, each given as the system's error, if it is one, and
/// as text.
fn has_cause(
    error: &(dyn std::error::Error + 'static),
    is_cause: impl Fn(Option<&std::io::Error>, &str) -> bool,
) -> bool {
    std::iter::successors(Some(error), |error| error.source())
        .any(|error| is_cause(error.downcast_ref(), &error.to_string()))
}

impl Space {
    /// Checks the disk of the locked directory `dir` before anything is written to it: releases the reserve at once if
    /// the disk is full, and creates it if there is space.
    ///
    /// # Errors
    /// [`StoreError`] if the file system does not answer.
    pub(crate) fn open(dir: &Path, options: SpaceOptions) -> Result<Arc<Self>, StoreError> {
        let stat = stat(dir)?;
        let marks = Watermarks::of(stat.f_blocks.saturating_mul(stat.f_frsize), options);
        let space = Self {
            dir: dir.to_owned(),
            reserve: Reserve::new(dir, marks.reserve),
            marks,
            looks: Mutex::new(Looks {
                judge: SpaceMonitor::new(marks),
                refused: None,
            }),
            room: Mutex::new(DiskSpace {
                level: Level::Enough,
                free: 0,
                needed: 0,
                dir: dir.display().to_string(),
            }),
        };
        space.check_space(true)?;
        Ok(Arc::new(space))
    }

    /// Returns the result of the last check. Never waits for the disk.
    #[must_use]
    pub fn room(&self) -> DiskSpace {
        self.room.lock().clone()
    }

    /// Returns how many bytes of old log entries suit the size of the disk.
    pub(crate) fn old_log_bytes(&self) -> u64 {
        self.marks.old_log
    }

    /// Measures the free space, and releases the reserve or creates it again if that is due. Waits for the disk.
    pub(crate) fn check_disk(&self) {
        if let Err(error) = self.check_space(false) {
            tracing::error!(%error, "cannot check the free space on this master's disk");
        }
    }

    /// Reacts to a write that failed for lack of space: releases the reserve if it exists. Returns whether a retry may
    /// succeed.
    fn relieve(&self) -> bool {
        let held = self.reserve.is_held();
        if let Err(error) = self.check_space(true) {
            tracing::error!(%error, "cannot check the free space on this master's disk");
        }
        if held && self.reserve.is_held() {
            // The check found free space, and yet there was none for the write.
            self.reserve.release();
        }
        held || self.room.lock().free >= self.marks.full
    }

    /// Measures the free space, does what [`SpaceMonitor`] decides about the reserve, and stores the result. With
    /// `urgent`, a full disk gets the reserve at once.
    fn check_space(&self, urgent: bool) -> Result<(), StoreError> {
        // Prevents two threads from creating the reserve at the same time, too.
        let mut looks = self.looks.lock();
        let seen = SpaceSample {
            free: free(&self.dir)?,
            held: self.reserve.is_held(),
            now: monotonic(),
            urgent,
        };
        match looks.judge.next_step(seen) {
            Step::Keep => {}
            Step::Release => self.reserve.release(),
            Step::Make => self.make_reserve(&mut looks),
        }
        let (free, held) = (free(&self.dir)?, self.reserve.is_held());
        let level = looks.judge.level(free, held);
        let needed = self.marks.needed(held);
        let before = {
            let mut room = self.room.lock();
            (room.free, room.needed) = (free, needed);
            std::mem::replace(&mut room.level, level)
        };
        match level {
            _ if level == before => {}
            Level::Enough => tracing::info!(free, "this master's disk has enough free space again"),
            Level::Low | Level::Spent => tracing::error!(
                free,
                needed,
                dir = %self.dir.display(),
                reserve = held,
                "this master's disk is nearly full; free up some space"
            ),
        }
        Ok(())
    }

    /// Creates the reserve, unless a quota is too small for it and for the space that must stay free.
    fn make_reserve(&self, looks: &mut Looks) {
        if looks.refused.is_some_and(|at| at.elapsed() < RESERVE_AGAIN) {
            return;
        }
        let lack = quota::lack(&self.dir, self.marks.needed(false));
        if lack == Some(rustix::io::Errno::DQUOT) {
            looks.refused = Some(Instant::now());
            tracing::warn!(dir = %self.dir.display(), "cannot create the file that reserves emergency disk space, \
                 because a disk quota would be exceeded");
        } else {
            looks.refused = None;
            self.reserve.make();
        }
    }

    /// Calls `write`, and again while the disk is full and the reserve or RocksDB's own recovery may help. Waits in
    /// between. If a quota is exhausted, this process restarts itself instead, see [`quota`].
    ///
    /// # Errors
    /// The error of the last attempt.
    pub(crate) fn retry_when_full<T, E: std::error::Error + 'static>(
        &self,
        mut write: impl FnMut() -> Result<T, E>,
    ) -> Result<T, E> {
        let began = Instant::now();
        loop {
            let error = match write() {
                Ok(done) => return Ok(done),
                Err(error) => error,
            };
            if quota::is_exhausted(&error) {
                self.reserve.release();
                let bytes = self.marks.full;
                let failed = quota::begin_anew(&self.dir, bytes);
                tracing::error!(error = %failed, "cannot restart the master process");
                return Err(error);
            }
            if !is_full(&error) || began.elapsed() > AGAIN_MAX || !self.relieve() {
                return Err(error);
            }
            tracing::warn!(%error, "a write failed because the disk was full; retrying");
            std::thread::sleep(AGAIN);
        }
    }
}

fn stat(dir: &Path) -> Result<StatVfs, StoreError> {
    rustix::io::retry_on_intr(|| statvfs(dir))
        .map_err(|error| StoreError::file("check the free space of", dir)(error.into()))
}

/// Returns the free bytes on the file system that this process may use, apart from quotas.
fn free(dir: &Path) -> Result<u64, StoreError> {
    let stat = stat(dir)?;
    Ok(stat.f_bavail.saturating_mul(stat.f_frsize))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_disk_is_known_by_its_cause() {
        let full = || std::io::Error::from(ErrorKind::StorageFull);
        assert!(is_full(&full()));
        assert!(is_full(&StoreError::file("write", "/x")(full())));
        let os = std::io::Error::from_raw_os_error(rustix::io::Errno::NOSPC.raw_os_error());
        assert!(is_disk_full_message(&os.to_string()), "{os}");
        assert!(!is_full(&std::io::Error::other("bad")));
    }

    #[test]
    fn a_write_that_finds_no_room_gets_the_reserve() {
        let dir = tempfile::tempdir().unwrap();
        let options = SpaceOptions {
            reserve: Some(1 << 20),
            write_buffer: 1,
            write_buffers: 1,
        };
        let space = Space::open(dir.path(), options).unwrap();
        assert_eq!(space.room().level, Level::Enough);
        let path = dir.path().join("reserve");
        let blocks = || std::os::unix::fs::MetadataExt::blocks(&std::fs::metadata(&path).unwrap()) * 512;
        assert!(blocks() >= 1 << 20, "it must not be sparse");
        // A write that fails for lack of space releases the reserve, once, and is tried again.
        let mut attempts = 0;
        let done = space.retry_when_full(|| {
            attempts += 1;
            if path.exists() {
                return Err(std::io::Error::from(ErrorKind::StorageFull));
            }
            Ok(())
        });
        assert!(done.is_ok() && attempts == 2, "{done:?} after {attempts}");
        // There is space on this disk, so the next check creates the reserve again.
        space.check_disk();
        assert!(blocks() >= 1 << 20);
        // After an exhausted quota RocksDB would refuse the write for ever.
        let mut attempts = 0;
        let exhausted = space.retry_when_full(|| {
            attempts += 1;
            Err::<(), _>(std::io::Error::from(ErrorKind::QuotaExceeded))
        });
        assert!(exhausted.is_err() && attempts == 1 && !path.exists(), "{exhausted:?}");
        space.check_disk();
        let other = space.retry_when_full(|| Err::<(), _>(std::io::Error::other("bad")));
        assert!(other.is_err() && path.exists(), "other errors are no reason");
        // A reserve of another size is created again, and the size 0 removes it.
        let smaller = SpaceOptions {
            reserve: Some(64 << 10),
            ..options
        };
        drop(Space::open(dir.path(), smaller).unwrap());
        assert_eq!(std::fs::metadata(&path).unwrap().len(), 64 << 10);
        let none = SpaceOptions {
            reserve: Some(0),
            ..options
        };
        assert_eq!(Space::open(dir.path(), none).unwrap().room().level, Level::Enough);
        assert!(!path.exists());
    }
}
