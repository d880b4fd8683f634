//! Adds and evicts entries, and keeps count of their space.
//!
//! There is no index. A process changes the cache while it holds the lock of the file `usage`, which contains the space in use and the
//! time at which that was last counted. Readers take no lock.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use gabion_protocol::checksum::crc;
use rustix::fs::{FlockOperation, flock};

use super::admission::{Urgency, may_displace};
use super::directory::{BUCKETS, Directory, Listed, entry_path};
use super::entry::{self, CachedBlocks, Key};
use crate::DiskCacheConfig;
use crate::base::random;

/// A crash or a user who deletes files makes the count wrong, so it is repeated this often.
const RECOUNT_SECONDS: u64 = 3600;
/// The fewest entries that are compared to find those that were used longest ago.
const SAMPLE_MIN: usize = 32;
/// The oldest one in this many entries of a sample are evicted.
const EVICT_ONE_IN: usize = 4;

#[derive(Debug)]
pub(super) struct Store {
    config: DiskCacheConfig,
    /// The entries to evict next, with the oldest at the end.
    victims: Vec<Listed>,
    has_failed: bool,
}

/// The locked cache.
struct Locked {
    directory: Directory,
    usage: File,
    used_bytes: u64,
    /// When the entries were last counted, in seconds since 1970.
    counted: u64,
}

impl Store {
    pub(super) fn new(config: DiskCacheConfig) -> Self {
        Self {
            config,
            victims: Vec::new(),
            has_failed: false,
        }
    }

    /// Adds blocks that a program has read. Only the first of consecutive failures is logged.
    pub(super) fn offer(&mut self, key: &Key, blocks: &CachedBlocks, now: SystemTime) {
        let failure = self.add(key, blocks, Urgency::Read, now).err();
        if let Some(error) = failure.as_ref().filter(|_| !self.has_failed) {
            tracing::warn!(directory = %self.config.directory.display(), %error, "cannot fill the disk cache");
        }
        self.has_failed = failure.is_some();
    }

    pub(super) fn add(
        &mut self,
        key: &Key,
        blocks: &CachedBlocks,
        urgency: Urgency,
        now: SystemTime,
    ) -> io::Result<()> {
        let (mut cache, path) = (self.lock(now)?, entry_path(key));
        // The first blocks of a chunk decide for all of it.
        let (urgency, needed) = match cache.directory.find(path.clone())? {
            Some(_) => (Urgency::Requested, blocks.bytes.len() as u64),
            None => (urgency, key.chunk_length.min(self.config.bytes_max / 4)),
        };
        let room = self.config.bytes_max.saturating_sub(needed);
        // On a disk that is too full, the cache shrinks with each addition.
        let mut to_free = if cache.directory.is_disk_full(needed)? {
            2 * needed
        } else {
            0
        };
        while cache.used_bytes > room || to_free > 0 {
            let Some(victim) = self.next_victim(&cache.directory)? else {
                cache.recount(now)?;
                break;
            };
            let unused = now.duration_since(victim.used).unwrap_or_default();
            // The configured size may have been lowered.
            let is_too_large = cache.used_bytes > self.config.bytes_max + self.config.bytes_max / 20;
            if !is_too_large && !may_displace(&key.name, urgency, unused, since_1970(now)) {
                self.victims.push(victim);
                return Ok(());
            }
            cache.remove(&victim)?;
            to_free = to_free.saturating_sub(victim.bytes);
        }
        if to_free > 0 && cache.directory.is_disk_full(needed)? {
            let why = "less than a tenth of its disk is free";
            return Err(io::Error::new(io::ErrorKind::StorageFull, why));
        }
        let space = |directory: &Directory| Ok::<_, io::Error>(directory.find(path.clone())?.map_or(0, |it| it.bytes));
        let before = space(&cache.directory)?;
        let written = entry::write(&cache.directory.create_entry(key)?, key, blocks);
        cache.used_bytes = (cache.used_bytes + space(&cache.directory)?).saturating_sub(before);
        written
    }

    pub(super) fn remove(&mut self, key: &Key, now: SystemTime) -> io::Result<()> {
        let mut cache = self.lock(now)?;
        let found = cache.directory.find(entry_path(key))?;
        found.map_or(Ok(()), |found| cache.remove(&found))
    }

    pub(super) fn clear(&mut self, now: SystemTime) -> io::Result<()> {
        let mut cache = self.lock(now)?;
        for bucket in 0..BUCKETS {
            cache
                .directory
                .list(bucket)?
                .iter()
                .try_for_each(|entry| cache.remove(entry))?;
        }
        cache.recount(now)
    }

    /// Counts the space in use, and returns it.
    pub(super) fn recount(&mut self, now: SystemTime) -> io::Result<u64> {
        let mut cache = self.lock(now)?;
        cache.recount(now)?;
        Ok(cache.used_bytes)
    }

    /// Returns an entry that has not been used for long, or `None` if the cache is empty.
    fn next_victim(&mut self, directory: &Directory) -> io::Result<Option<Listed>> {
        while let Some(victim) = self.victims.pop() {
            // Another process may have used, extended or removed it since.
            if directory.find(victim.path.clone())?.as_ref() == Some(&victim) {
                return Ok(Some(victim));
            }
        }
        let (first, mut sample) = (random() as u32 % BUCKETS, Vec::new());
        for bucket in first..first + BUCKETS {
            sample.extend(directory.list(bucket)?);
            if sample.len() >= SAMPLE_MIN {
                break;
            }
        }
        sample.sort_unstable();
        sample.truncate(sample.len().div_ceil(EVICT_ONE_IN));
        sample.reverse();
        self.victims = sample;
        Ok(self.victims.pop())
    }

    /// Waits until the cache can be changed.
    pub(super) fn probe(&self) -> io::Result<()> {
        Locked::new(&self.config).map(drop)
    }

    fn lock(&self, now: SystemTime) -> io::Result<Locked> {
        let mut cache = Locked::new(&self.config)?;
        if since_1970(now).as_secs().abs_diff(cache.counted) >= RECOUNT_SECONDS {
            if cache.counted != 0 {
                // Otherwise, programs that end before the count does would begin it again and again.
                cache.counted = since_1970(now).as_secs();
                cache.save();
            }
            cache.recount(now)?;
        }
        Ok(cache)
    }
}

impl Locked {
    fn new(config: &DiskCacheConfig) -> io::Result<Self> {
        let directory = Directory::create(&config.directory)?;
        let usage = directory.create_file("usage")?;
        rustix::io::retry_on_intr(|| flock(&usage, FlockOperation::LockExclusive))?;
        let (used_bytes, counted) = read_usage(&usage).unwrap_or_default();
        Ok(Self {
            directory,
            usage,
            used_bytes,
            counted,
        })
    }

    fn save(&self) {
        let numbers = [self.used_bytes.to_le_bytes(), self.counted.to_le_bytes()].concat();
        // The next count corrects a failure.
        let _ = self
            .usage
            .write_all_at(&[&numbers[..], &crc(&numbers).to_le_bytes()].concat(), 0);
    }

    fn recount(&mut self, now: SystemTime) -> io::Result<()> {
        let in_bucket = |bucket| {
            Ok(self
                .directory
                .list(bucket)?
                .iter()
                .map(|entry| entry.bytes)
                .sum::<u64>())
        };
        self.used_bytes = (0..BUCKETS).map(in_bucket).sum::<io::Result<u64>>()?;
        self.counted = since_1970(now).as_secs();
        Ok(())
    }

    fn remove(&mut self, entry: &Listed) -> io::Result<()> {
        self.directory.remove(&entry.path)?;
        self.used_bytes = self.used_bytes.saturating_sub(entry.bytes);
        Ok(())
    }
}

impl Drop for Locked {
    fn drop(&mut self) {
        self.save();
        // Closing the file would not be enough if a forked child has inherited it.
        let _ = flock(&self.usage, FlockOperation::Unlock);
    }
}

fn read_usage(file: &File) -> Option<(u64, u64)> {
    let mut bytes = [0; 20];
    file.read_exact_at(&mut bytes, 0).ok()?;
    let (numbers, checksum) = bytes.split_at(16);
    let number = |index: usize| u64::from_le_bytes(numbers.as_chunks().0[index]);
    (checksum == crc(numbers).to_le_bytes()).then(|| (number(0), number(1)))
}

fn since_1970(time: SystemTime) -> Duration {
    time.duration_since(UNIX_EPOCH).unwrap_or_default()
}
