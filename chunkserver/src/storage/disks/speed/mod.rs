//! Measures how fast each disk works. The leader compares the disks of all servers, and answers which ones to avoid.

mod meter;
pub(super) mod state;

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use gabion_protocol::config::Span;
use gabion_protocol::limits::{CHUNK_BYTES_DEFAULT, DISKS_MAX};
use gabion_protocol::messages::master::DiskSpeed;
use gabion_protocol::process::monotonic;
use gabion_protocol::{ChunkId, ReplicaNumber, StorageClass};

use super::disk::Disk;
use crate::storage::store::Store;

/// The time between two readings. Each one also shows how long this process waits for a processor.
const TICK: Duration = Duration::from_millis(500);

/// Lets a write stream observe the disk that it waits for.
#[derive(Debug)]
pub(crate) struct DiskObserver(pub(in crate::storage) Arc<Disk>);

impl DiskObserver {
    pub(crate) fn is_avoided(&self) -> bool {
        self.0.speed.is_avoided()
    }

    /// Returns a total that grows whenever the disk completes a request.
    pub(crate) fn work_done(&self) -> Duration {
        self.0.scheduler.usage().expected
    }
}

impl Store {
    /// Measures the disks. It never returns.
    pub(in crate::storage) async fn measure_speeds(&self) {
        loop {
            let due = monotonic() + TICK;
            tokio::time::sleep(TICK).await;
            let now = monotonic();
            for disk in self.disks() {
                let usage = disk.scheduler.usage();
                disk.speed.meter.lock().read(usage, now.saturating_sub(due), now);
            }
        }
    }

    /// Returns the speeds of the disks that are in service.
    pub(crate) fn disk_speeds(&self) -> Vec<DiskSpeed> {
        let speed = |disk: &Arc<Disk>| {
            let (samples, sampled_at) = disk.speed.meter.lock().samples();
            DiskSpeed {
                disk: disk.id().0,
                // A hard disk behind a write cache is not scheduled, but it must not be compared with SSDs.
                is_hard_disk: disk.known_class == Some(StorageClass::Hdd),
                is_writable: disk.has_room(),
                samples,
                age_ms: Span(monotonic().saturating_sub(sampled_at)).millis(),
            }
        };
        self.serving().take(DISKS_MAX).map(speed).collect()
    }

    /// Avoids exactly the disks with these `ids`.
    pub(crate) fn avoid_disks(&self, ids: &[[u8; 16]]) {
        for disk in self.disks() {
            let (is_avoided, dir) = (ids.contains(&disk.id().0), disk.dir.display());
            match (disk.speed.is_avoided.swap(is_avoided, Ordering::Relaxed), is_avoided) {
                (false, true) => tracing::warn!(%dir, "avoiding a disk that is much slower than others of its kind"),
                (true, false) => tracing::info!(%dir, "using a slow disk again to see whether it has recovered"),
                _ => {}
            }
        }
    }

    /// Returns whether new chunks pass `disk` over. A slow disk is still better than a full one.
    pub(in crate::storage) fn passes_over(&self, disk: &Disk) -> bool {
        disk.speed.is_avoided()
            && self
                .serving()
                .any(|other| !other.speed.is_avoided() && other.has_room())
    }

    /// Returns whether any disk is avoided.
    pub(crate) fn avoids_a_disk(&self) -> bool {
        self.disks().iter().any(|disk| disk.speed.is_avoided())
    }

    /// Returns whether a replica is on a disk that is avoided.
    pub(crate) async fn is_on_avoided_disk(&self, chunk: ChunkId, replica: ReplicaNumber) -> bool {
        matches!(self.find(chunk, replica).await, Ok(Some(found)) if found.disk.speed.is_avoided())
    }
}

impl Disk {
    /// Returns whether a new chunk of the usual size fits.
    fn has_room(&self) -> bool {
        let space = self.space.last();
        self.writable(space.free) && self.usable(space) >= CHUNK_BYTES_DEFAULT
    }
}
