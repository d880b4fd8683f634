//! Finds the disks that are much slower than others of their kind, and decides when they are avoided.
//!
//! Chunkservers report service times that leave out queueing and are relative to the work done, so load does not change them. A disk
//! is slow if all its samples exceed both a multiple of its peers' median and a fixed floor.
//!
//! An avoided disk gets no work that could show its recovery. It is therefore used again from time to time, until its next sample.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use gabion_protocol::ids::ServerId;
use gabion_protocol::messages::master::DiskSpeed;

/// A slow disk takes more than this many times as long as its peers. Healthy models and zones differ by a factor of two or three.
const FACTOR: u32 = 4;
/// Up to this service time, a hard disk is never slow. Its peers may look much faster if their caches absorb their work.
const HARD_DISK_FLOOR: u32 = 300;
/// An SSD is never slow while it beats a hard disk, because healthy SSDs differ tenfold.
const SSD_FLOOR: u32 = 100;
/// Only disks with a sample of at most this age are compared, because storage that they share may have slowed down since.
const COMPARABLE: Duration = Duration::from_secs(30);
/// A server's disks are forgotten if it has not reported for this long.
const REPORT_LIFETIME: Duration = Duration::from_secs(30);
/// A slow disk is avoided for as long as it has been slow, within these bounds, and is then tried again.
const PAUSE_MIN: Duration = Duration::from_secs(2 * 60);
const PAUSE_MAX: Duration = Duration::from_secs(15 * 60);
/// A disk no longer counts as slow if its last sample is this old.
const EVIDENCE_LIFETIME: Duration = Duration::from_secs(60 * 60);

/// What is known about a slow disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SlowDisk {
    /// How many times as long as its peers it took when it was found.
    pub factor: u32,
    /// Whether it is avoided at the moment.
    pub is_avoided: bool,
    since: Duration,
    /// Samples below this service time show a recovery.
    recovered_below: u32,
}

/// The reported speeds of all disks, and the verdicts on them.
#[derive(Debug, Default)]
pub struct DiskSpeeds {
    reports: BTreeMap<ServerId, (Duration, Vec<DiskSpeed>)>,
    slow: BTreeMap<(ServerId, [u8; 16]), SlowDisk>,
}

impl DiskSpeeds {
    /// Replaces the report of `server`.
    pub fn record(&mut self, server: ServerId, disks: Vec<DiskSpeed>, now: Duration) {
        self.reports.insert(server, (now, disks));
    }

    /// Updates the verdicts.
    pub fn judge(&mut self, now: Duration) {
        self.reports.retain(|_, (at, _)| now < *at + REPORT_LIFETIME);
        let usual = [false, true].map(|is_hard_disk| self.usual(is_hard_disk, now));
        let verdicts = self.disks(now).filter_map(|(server, speed, age)| {
            let key = (server, speed.disk);
            let slow = match self.slow.get(&key) {
                Some(known) => *known,
                None if age > COMPARABLE => return None,
                None => SlowDisk::detect(speed, usual[usize::from(speed.is_hard_disk)]?, now)?,
            };
            Some((key, slow.review(&speed.samples, age, now)?))
        });
        self.slow = verdicts.collect();
    }

    /// Returns the slow disks with their servers and ids.
    pub fn slow(&self) -> impl Iterator<Item = (ServerId, [u8; 16], SlowDisk)> {
        self.slow.iter().map(|((server, disk), slow)| (*server, *disk, *slow))
    }

    /// Returns whether a disk is avoided.
    #[must_use]
    pub fn is_avoided(&self, server: ServerId, disk: [u8; 16]) -> bool {
        self.slow.get(&(server, disk)).is_some_and(|slow| slow.is_avoided)
    }

    /// Returns the servers that could put a new chunk only on an avoided disk.
    #[must_use]
    pub fn avoided_servers(&self) -> BTreeSet<ServerId> {
        let has_no_other_disk = |server: &ServerId| {
            let mut disks = self.reports.get(server).into_iter().flat_map(|(_, disks)| disks);
            disks.all(|speed| !speed.is_writable || self.is_avoided(*server, speed.disk))
        };
        let avoided = self.slow().filter(|(.., slow)| slow.is_avoided);
        avoided.map(|(server, ..)| server).filter(has_no_other_disk).collect()
    }

    /// Returns each disk with the age of its last sample.
    fn disks(&self, now: Duration) -> impl Iterator<Item = (ServerId, &DiskSpeed, Duration)> {
        self.reports.iter().flat_map(move |(server, (at, disks))| {
            let age = move |speed: &DiskSpeed| now.saturating_sub(*at) + Duration::from_millis(speed.age_ms);
            disks.iter().map(move |speed| (*server, speed, age(speed)))
        })
    }

    /// Returns the median service time of one kind of disk. Each disk counts with its worst sample. If all disks slow down
    /// together, the median therefore rises before any of them has only slow samples.
    fn usual(&self, is_hard_disk: bool, now: Duration) -> Option<u32> {
        let peers = self
            .disks(now)
            .filter(|(_, speed, age)| speed.is_hard_disk == is_hard_disk && *age <= COMPARABLE);
        let mut times = Vec::from_iter(peers.filter_map(|(_, speed, _)| speed.samples.iter().copied().max()));
        let middle = times.len().checked_sub(1)? / 2;
        Some(*times.select_nth_unstable(middle).1)
    }
}

impl SlowDisk {
    /// Returns the verdict on a disk that is slow beside peers with the `usual` service time.
    fn detect(speed: &DiskSpeed, usual: u32, now: Duration) -> Option<Self> {
        let floor = if speed.is_hard_disk { HARD_DISK_FLOOR } else { SSD_FLOOR };
        let limit = usual.saturating_mul(FACTOR).max(floor);
        let best = speed.samples.iter().copied().min()?;
        (speed.samples.len() >= DiskSpeed::SAMPLES && best > limit).then(|| Self {
            factor: best / usual.max(1),
            is_avoided: true,
            since: now,
            // The gap keeps a disk near the limit from changing sides all the time.
            recovered_below: limit / 4 * 3,
        })
    }

    /// Returns the verdict after these `samples`, or `None` if the disk is no longer slow.
    fn review(self, samples: &[u32], age: Duration, now: Duration) -> Option<Self> {
        let is_slow = |sample: &u32| *sample >= self.recovered_below;
        let pause = now.saturating_sub(self.since + age).clamp(PAUSE_MIN, PAUSE_MAX);
        // Work that was placed before the verdict is still finishing, and the disk's cache can make it look fast.
        let is_new = now < self.since + PAUSE_MIN;
        let is_avoided = (is_new || samples.last().is_some_and(is_slow)) && age < pause;
        (samples.iter().any(is_slow) && age < EVIDENCE_LIFETIME).then_some(Self { is_avoided, ..self })
    }
}
