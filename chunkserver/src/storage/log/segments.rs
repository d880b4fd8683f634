//! The segment files of a log, and how many bytes of each are live.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::IoSliceMut;
use std::os::unix::fs::{FileExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use rustix::fs::{FallocateFlags, OFlags};
use rustix::io::{Errno, ReadWriteFlags};

use super::entry::{BLOCK_BYTES, BlobLocation, Position};
use super::read_ahead::RecentReads;
use crate::storage::chunks::open_files::OpenFiles;
use crate::storage::chunks::page_cache::{drop_cache, request_pages};
use crate::storage::disks::durable::{new_file, sync_dir, sync_parent};
use crate::storage::disks::space::{Space, first_hole};
use crate::storage::error::DiskError;

/// The log's directory in its disk's directory.
pub(crate) const DIR_NAME: &str = "log";

/// Size of a segment on a disk that is large enough: it keeps the number of files small, and moves little when one is freed.
const SEGMENT_BYTES: u64 = 64 << 20;
/// A segment takes at most this fraction of the disk.
const PART_OF_DISK: u64 = 64;
/// The smallest segment: a nearly full disk should still accept deletions.
const SEGMENT_BYTES_MIN: u64 = 64 << 10;
/// Most segment files kept open for readers: those of the newest segments, which are read most.
const OPEN_MAX: usize = 256;
/// A segment may occupy this much more than its length, for the file system's own records.
const OVERHEAD_BYTES: u64 = 64 << 10;

/// The segments of a log.
#[derive(Debug)]
pub(crate) struct Log {
    dir: PathBuf,
    segment_bytes: u64,
    files: Mutex<Files>,
    /// The same files and those that readers still have, which may be deleted.
    handles: OpenFiles,
    /// Held while a segment is created or removed. The next one is created in advance, or else when it is needed.
    making: Mutex<()>,
    recent_reads: Mutex<RecentReads>,
    /// Describes each damaged or missing entry that a replay has met.
    pub(super) damage: Mutex<Vec<String>>,
}

#[derive(Debug, Default)]
struct Files {
    segments: BTreeMap<u32, SegmentUsage>,
    open: BTreeMap<u32, Arc<File>>,
    /// The segment that is written to.
    last: u32,
    /// The full segments that may be recycled once they are no longer needed.
    recyclable: BTreeSet<u32>,
    /// The segments after the last one that were recycled, so all their blocks have been written.
    recycled: BTreeSet<u32>,
    /// The first hole of each segment that had one at the start.
    holes: BTreeMap<u32, u64>,
}

/// Size and live bytes of one segment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct SegmentUsage {
    pub(crate) segment: u32,
    pub(crate) size: u64,
    /// Bytes that the chunks in it keep in use.
    pub(crate) live: u64,
}

impl SegmentUsage {
    fn empty(segment: u32, size: u64) -> Self {
        let live = 0;
        Self { segment, size, live }
    }

    /// Returns how many bytes are freed if the live ones are moved elsewhere. It is 0 if that is hardly more than the padding of
    /// blocks, which would come back at the new place.
    pub(crate) fn garbage(&self) -> u64 {
        let garbage = self.size.saturating_sub(self.live);
        if garbage < self.size / 16 { 0 } else { garbage }
    }
}

/// Returns the size of new segments on the disk in `disk_dir`.
fn segment_bytes(disk_dir: &Path) -> Result<u64, DiskError> {
    let part = Space::of(disk_dir)?.total / PART_OF_DISK;
    Ok(part
        .next_multiple_of(SEGMENT_BYTES_MIN)
        .clamp(SEGMENT_BYTES_MIN, SEGMENT_BYTES))
}

impl Files {
    /// Adds a file to the open ones, and closes that of the oldest segment if there are too many.
    fn keep_open(&mut self, number: u32, file: &Arc<File>) {
        self.open.insert(number, Arc::clone(file));
        if self.open.len() > OPEN_MAX {
            self.open.pop_first();
        }
    }
}

impl Log {
    /// Creates the log of a disk that has none, with its first segment, and returns its first position. A directory that an
    /// interrupted start left is removed.
    ///
    /// # Errors
    /// [`DiskError`] if files cannot be created or removed.
    pub(crate) fn begin(&self) -> Result<Position, DiskError> {
        let _one_at_a_time = self.making.lock();
        if self.dir.exists() {
            // Left by an interrupted start: nothing was committed to it.
            std::fs::remove_dir_all(&self.dir).map_err(|e| DiskError::io("remove", &self.dir, e))?;
        }
        *self.files.lock() = Files::default();
        std::fs::create_dir(&self.dir).map_err(|e| DiskError::io("create", &self.dir, e))?;
        let mut number = [0; 8];
        getrandom::fill(&mut number).map_err(|e| DiskError::Index {
            dir: self.dir.clone(),
            why: format!("cannot generate a random number for the new log: {e}"),
        })?;
        let first = Position::first(u64::from_be_bytes(number));
        self.make_locked(first.segment)?;
        sync_parent(&self.dir)?;
        Ok(first)
    }

    /// Lists the segments of the disk in `disk_dir`, which may have none. It changes nothing.
    ///
    /// # Errors
    /// [`DiskError`] if the directory cannot be read.
    pub(crate) fn open(disk_dir: &Path) -> Result<Self, DiskError> {
        let log = Self::new(disk_dir, segment_bytes(disk_dir)?);
        let listed = |e| DiskError::io("list", &log.dir, e);
        let (mut segments, mut holes) = (BTreeMap::new(), BTreeMap::new());
        let entries = match std::fs::read_dir(&log.dir) {
            Err(e) if e.kind() == std::io::ErrorKind::NotFound => return Ok(log),
            entries => entries.map_err(listed)?,
        };
        for entry in entries {
            let entry = entry.map_err(listed)?;
            let meta = entry.metadata().map_err(listed)?;
            let name = entry.file_name();
            match name.to_str().and_then(|name| u32::from_str_radix(name, 16).ok()) {
                Some(number) if log.path(number).file_name() == Some(&name) => {
                    segments.insert(number, SegmentUsage::empty(number, meta.len()));
                    holes.extend(first_hole(&entry.path(), &meta).map(|hole| (number, hole)));
                }
                _ => tracing::warn!(name = %entry.path().display(), "ignoring unexpected file in the log directory"),
            }
        }
        *log.files.lock() = Files {
            // Until a `Tail` is opened, no segment counts as created in advance.
            last: segments.last_key_value().map_or(0, |(number, _)| *number),
            segments,
            holes,
            ..Files::default()
        };
        Ok(log)
    }

    /// Returns a log without segments.
    pub(super) fn new(disk_dir: &Path, segment_bytes: u64) -> Self {
        Self {
            dir: disk_dir.join(DIR_NAME),
            segment_bytes,
            files: Mutex::default(),
            handles: OpenFiles::default(),
            making: Mutex::default(),
            recent_reads: Mutex::default(),
            damage: Mutex::default(),
        }
    }

    /// Frees the space that the file system has reserved beyond the ends of the segments, and calls `progress` after each segment.
    /// Nothing may write to the log meanwhile.
    pub(crate) fn release_excess_space(&self, progress: impl Fn()) {
        for path in self.from(0).into_iter().map(|number| self.path(number)) {
            let released = std::fs::metadata(&path).and_then(|meta| {
                if meta.blocks() * 512 > meta.len() + OVERHEAD_BYTES {
                    File::options().write(true).open(&path)?.set_len(meta.len())?;
                }
                Ok(())
            });
            if let Err(error) = released {
                tracing::warn!(path = %path.display(), %error, "cannot free the unused space of a log segment");
            }
            progress();
        }
    }

    /// Returns the path of the segment `number`.
    pub(crate) fn path(&self, number: u32) -> PathBuf {
        self.dir.join(format!("{number:08x}"))
    }

    /// Returns the size of a new segment in bytes.
    pub(crate) fn segment_bytes(&self) -> u64 {
        self.segment_bytes
    }

    /// Creates the segment `number` durably, unless it exists, with its blocks allocated: of full size, or smaller if space is
    /// short.
    pub(crate) fn make_segment(&self, number: u32) -> Result<(), DiskError> {
        let _one_at_a_time = self.making.lock();
        self.make_locked(number)
    }

    fn make_locked(&self, number: u32) -> Result<(), DiskError> {
        if self.exists(number) {
            return Ok(());
        }
        let path = self.path(number);
        let file = new_file().open(&path).map_err(|e| DiskError::io("create", &path, e))?;
        let mut size = self.segment_bytes;
        let made = loop {
            match rustix::io::retry_on_intr(|| rustix::fs::fallocate(&file, FallocateFlags::empty(), 0, size)) {
                Err(Errno::NOSPC | Errno::DQUOT) if size > SEGMENT_BYTES_MIN => {
                    // What it had allocated so far would be in the way of the next attempt.
                    let _ = file.set_len(0);
                    size = (size / 4).max(SEGMENT_BYTES_MIN);
                }
                // Here the writes will allocate the blocks.
                Err(Errno::OPNOTSUPP | Errno::NOSYS) => break file.set_len(size),
                other => break other.map_err(Into::into),
            }
        };
        if let Err(error) = made.and_then(|()| file.sync_all()) {
            // Even an empty file may take space that the disk does not have.
            let _ = std::fs::remove_file(&path);
            return Err(DiskError::io("create", &path, error));
        }
        sync_dir(&self.dir)?;
        let segment = SegmentUsage::empty(number, size);
        self.files.lock().segments.insert(number, segment);
        Ok(())
    }

    /// Opens the segment `number` for the [`super::Tail`] and returns its file and the offset from which on it takes no further
    /// entry. A missing segment is created.
    pub(super) fn to_write(&self, number: u32) -> Result<(Arc<File>, u64), DiskError> {
        // From here on it is the last one, and `remove_spares` must not remove it.
        let _one_at_a_time = self.making.lock();
        self.make_locked(number)?;
        let path = self.path(number);
        let file = File::options().read(true).write(true).open(&path);
        let file = self.add_handle(file.map_err(|e| DiskError::io("open", &path, e))?);
        let files = &mut *self.files.lock();
        files.keep_open(number, &file);
        files.last = number;
        let size = files.segments.get(&number).map_or(0, |segment| segment.size);
        // Its last entry may have ended beyond that size: the segment must not grow with each start.
        Ok((file, size.min(self.segment_bytes)))
    }

    /// Prepares the open file of a segment for readers.
    fn add_handle(&self, file: File) -> Arc<File> {
        // This only optimises. Updating the access time would cost a commit of the file system's journal.
        let _ = rustix::fs::fcntl_setfl(&file, OFlags::NOATIME);
        self.handles.add(file)
    }

    /// Records that an entry has extended the segment `number` to `end`.
    pub(super) fn grown(&self, number: u32, end: u64) {
        if let Some(segment) = self.files.lock().segments.get_mut(&number) {
            segment.size = segment.size.max(end);
        }
    }

    /// Records that the last entry of the segment `number` ends at `end`.
    pub(super) fn filled(&self, number: u32, end: u64, is_recyclable: bool) {
        if is_recyclable && end >= self.segment_bytes {
            self.files.lock().recyclable.insert(number);
        }
    }

    /// Returns whether the segment `number`, which the tail has just reached, is a recycled one.
    pub(super) fn take_recycled(&self, number: u32) -> bool {
        self.files.lock().recycled.remove(&number)
    }

    /// Returns whether the segment `number` still exists. A reader must check this after it has read, because the file may have
    /// been recycled and overwritten meanwhile.
    pub(super) fn exists(&self, number: u32) -> bool {
        self.files.lock().segments.contains_key(&number)
    }

    /// Returns whether the segment of `spot` exists and is long enough for it.
    pub(crate) fn contains(&self, spot: BlobLocation) -> bool {
        let end = u64::from(spot.offset) + u64::from(spot.length);
        let files = self.files.lock();
        files
            .segments
            .get(&spot.segment)
            .is_some_and(|segment| end <= segment.size)
    }

    /// Returns whether the segment of `spot` had a hole before its end at the start.
    pub(crate) fn may_lack(&self, spot: BlobLocation) -> bool {
        let end = u64::from(spot.offset) + u64::from(spot.length);
        self.files
            .lock()
            .holes
            .get(&spot.segment)
            .is_some_and(|hole| *hole < end)
    }

    /// Returns the file of the segment `number`; `None` if there is no such segment.
    pub(super) fn file(&self, number: u32) -> Result<Option<Arc<File>>, DiskError> {
        {
            let files = self.files.lock();
            if let Some(file) = files.open.get(&number) {
                return Ok(Some(Arc::clone(file)));
            }
            if !files.segments.contains_key(&number) {
                return Ok(None);
            }
        }
        let path = self.path(number);
        // Without the lock, because callers that must not wait for a disk take it too.
        let opened = File::open(&path).map(|file| self.add_handle(file));
        let files = &mut *self.files.lock();
        if !files.segments.contains_key(&number) {
            return Ok(None);
        }
        let file = opened.map_err(|e| DiskError::io("open", &path, e))?;
        files.keep_open(number, &file);
        Ok(Some(file))
    }

    /// Returns the path of an open segment whose file somebody else has deleted. It can still be read, but only until a restart.
    pub(crate) fn deleted_segment(&self) -> Option<PathBuf> {
        let open = self.files.lock().open.clone();
        let is_deleted = |file: &File| file.metadata().is_ok_and(|meta| meta.nlink() == 0);
        // The log itself forgets a segment before it deletes the file.
        let deleted = open
            .iter()
            .find(|(number, file)| is_deleted(file) && self.exists(**number));
        deleted.map(|(number, _)| self.path(*number))
    }

    /// Returns the numbers of the segments from `number` on.
    pub(super) fn from(&self, number: u32) -> Vec<u32> {
        let files = self.files.lock();
        files.segments.range(number..).map(|(number, _)| *number).collect()
    }

    /// Reads the bytes at `spot`; returns `None` if the segment was removed, as after its chunks were moved.
    ///
    /// # Errors
    /// [`DiskError`] if the file cannot be read.
    pub(crate) fn read(&self, spot: BlobLocation) -> Result<Option<Bytes>, DiskError> {
        let Some(file) = self.file(spot.segment)? else {
            return Ok(None);
        };
        let mut bytes = vec![0; spot.length as usize];
        let read = file.read_exact_at(&mut bytes, u64::from(spot.offset));
        if !self.exists(spot.segment) {
            return Ok(None);
        }
        read.map_err(|e| DiskError::io("read", &self.path(spot.segment), e))?;
        Ok(Some(Bytes::from(bytes)))
    }

    /// As [`Self::read`], but only if all bytes are in the page cache. It waits for no data, but may start the kernel's read-ahead.
    pub(crate) fn read_cached(&self, spot: BlobLocation) -> Option<Bytes> {
        let file = Arc::clone(self.files.try_lock()?.open.get(&spot.segment)?);
        let mut bytes = vec![0; spot.length as usize];
        let into = &mut [IoSliceMut::new(&mut bytes)];
        let read = rustix::io::preadv2(&file, into, u64::from(spot.offset), ReadWriteFlags::NOWAIT);
        (read == Ok(bytes.len()) && self.exists(spot.segment)).then(|| Bytes::from(bytes))
    }

    /// Records that a client reads the chunk at `location`.
    pub(crate) fn record_read(&self, location: BlobLocation) {
        self.recent_reads.lock().record(location);
    }

    /// Starts loading the data after `location` if [clients are likely to read it](super::read_ahead).
    pub(crate) fn read_ahead(&self, location: BlobLocation) {
        let window = self.recent_reads.lock().window_after(location);
        if let Some(window) = window
            && let Ok(Some(file)) = self.file(location.segment)
        {
            request_pages(&file, window);
        }
    }

    /// Asks the kernel to drop the log from its page cache, so that it is read from the disk again.
    pub(crate) fn forget_cached(&self) {
        for number in self.from(0) {
            if let Ok(file) = File::open(self.path(number)) {
                drop_cache(&file);
            }
        }
    }

    /// Counts the bytes at `spot` as live.
    pub(crate) fn add_live(&self, spot: BlobLocation) {
        if let Some(segment) = self.files.lock().segments.get_mut(&spot.segment) {
            segment.live += spot.weight();
        }
    }

    /// Counts the bytes at `spot` as garbage.
    pub(crate) fn remove_live(&self, spot: BlobLocation) {
        if let Some(segment) = self.files.lock().segments.get_mut(&spot.segment) {
            segment.live = segment.live.saturating_sub(spot.weight());
        }
    }

    /// Returns the bytes of garbage in the segments that are full, and of the spare segments that a full disk gives up.
    pub(crate) fn garbage(&self) -> u64 {
        let last = self.files.lock().last;
        let spares = self.from(last + 2).len() as u64 * self.segment_bytes;
        spares + self.held(last).iter().map(SegmentUsage::garbage).sum::<u64>()
    }

    /// Returns the usage of the segments before `number`.
    pub(crate) fn held(&self, number: u32) -> Vec<SegmentUsage> {
        let files = self.files.lock();
        files.segments.range(..number).map(|(_, usage)| *usage).collect()
    }

    /// Retires the segment `number`, which must not be needed. It becomes a spare segment if it can be recycled and there are
    /// fewer than `spares_max`. Otherwise it is removed.
    ///
    /// # Errors
    /// [`DiskError`] if the file cannot be renamed or removed.
    pub(crate) fn retire(&self, number: u32, spares_max: u32) -> Result<(), DiskError> {
        let _one_at_a_time = self.making.lock();
        let spare = {
            let files = self.files.lock();
            let vacant = (files.last + 1..=files.last + spares_max).find(|next| !files.segments.contains_key(next));
            vacant.filter(|_| files.recyclable.contains(&number))
        };
        match spare {
            Some(spare) => self.recycle_locked(number, spare),
            None => self.remove_locked(number),
        }
    }

    fn recycle_locked(&self, number: u32, spare: u32) -> Result<(), DiskError> {
        self.forget(number);
        let path = self.path(number);
        let renamed = File::options().write(true).open(&path).and_then(|file| {
            // The writer vouches only for the blocks up to here.
            file.set_len(self.segment_bytes)?;
            file.sync_data()?;
            // Cached pages would only displace useful ones, because they are overwritten as a whole.
            drop_cache(&file);
            std::fs::rename(&path, self.path(spare))
        });
        if let Err(error) = renamed {
            tracing::warn!(path = %path.display(), %error, "cannot recycle a log segment; removing it");
            return self.remove_locked(number);
        }
        // A start would not find the new entries if a power cut brought the old name back.
        sync_dir(&self.dir)?;
        let mut files = self.files.lock();
        files
            .segments
            .insert(spare, SegmentUsage::empty(spare, self.segment_bytes));
        files.recycled.insert(spare);
        Ok(())
    }

    fn remove_locked(&self, number: u32) -> Result<(), DiskError> {
        self.forget(number);
        let path = self.path(number);
        std::fs::remove_file(&path).map_err(|e| DiskError::io("remove", &path, e))
    }

    /// Hides the segment `number` from readers.
    fn forget(&self, number: u32) {
        {
            let files = &mut *self.files.lock();
            files.open.remove(&number);
            files.segments.remove(&number);
            files.recyclable.remove(&number);
            files.recycled.remove(&number);
        }
        self.handles.close_unused();
    }

    /// Removes the segments that the tail has not reached yet, except for the first `kept` ones.
    ///
    /// # Errors
    /// [`DiskError`] if a file cannot be removed.
    pub(crate) fn remove_spares(&self, kept: u32) -> Result<(), DiskError> {
        let _one_at_a_time = self.making.lock();
        let last = self.files.lock().last;
        let spares = self.from(last + 1 + kept);
        spares.into_iter().try_for_each(|number| self.remove_locked(number))
    }
}

const _: () = assert!(SEGMENT_BYTES_MIN.is_multiple_of(BLOCK_BYTES as u64));
