//! What a chunkserver tells its HTTP port.

use std::sync::atomic::Ordering::Relaxed;

use futures_util::future::BoxFuture;
use gabion_protocol::StorageClass;
use gabion_protocol::messages::master::DiskState;
use gabion_protocol::net::ConnectionLimiter;
use gabion_protocol::process::wall_ms;
use gabion_status::metrics::{Scrape, measure_connections};
use gabion_status::{Source, Subject};
use tokio_util::sync::CancellationToken;

use crate::pipeline::Pipeline;

/// The values of the label `state`.
const DISK_STATES: [(&str, DiskState); 5] = [
    ("serving", DiskState::Serving),
    ("full", DiskState::Full),
    ("draining", DiskState::Draining),
    ("failing", DiskState::Failing),
    ("out_of_service", DiskState::OutOfService),
];

/// A chunkserver as its HTTP port sees it.
#[derive(Debug)]
pub(crate) struct ChunkserverSource {
    pub(crate) pipeline: Pipeline,
    pub(crate) connections: ConnectionLimiter,
    pub(crate) stop: CancellationToken,
}

impl Source for ChunkserverSource {
    /// A server stays ready while the masters are away, because it serves the clients that have tokens.
    fn readiness(&self) -> Result<(), String> {
        let lack = if self.stop.is_cancelled() {
            "it is stopping"
        } else if !self.pipeline.store.disks().iter().any(|disk| disk.serves()) {
            "it has no disk in service"
        } else if let Some(obstacle) = self.pipeline.masters.obstacle() {
            return Err(obstacle);
        } else if self.pipeline.masters.standing().is_err() {
            "it has not registered with the leader yet"
        } else {
            return Ok(());
        };
        Err(lack.to_owned())
    }

    fn repaired(&self) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(self.pipeline.masters.check_repaired())
    }

    fn subject(&self) -> Subject<'_> {
        Subject::Disks(self.pipeline.store.disk_infos())
    }

    fn measure(&self, scrape: &mut Scrape) {
        let counters = &self.pipeline.counters;
        for (operation, durations) in counters.operations() {
            let (name, help) = (
                "gabion_chunkserver_request_duration_seconds",
                "Time taken to handle a request or a batch of requests",
            );
            scrape.histogram(name, help, &[("operation", operation)], durations);
        }
        counters.failures.measure(scrape);
        let read = scrape.counter(
            "gabion_chunkserver_read_bytes",
            "Bytes read for clients and for replication",
        );
        read.with(&[("purpose", "client")], counters.client_bytes.load(Relaxed));
        read.with(&[("purpose", "replication")], counters.replication_bytes.load(Relaxed));
        scrape
            .gauge("gabion_chunkserver_write_streams", "Number of chunks being written")
            .is(counters.streams.load(Relaxed));
        scrape
            .gauge(
                "gabion_chunkserver_write_memory_free_bytes",
                "Unused part of the write_memory budget, in bytes",
            )
            .is(self.pipeline.memory.free());
        scrape
            .gauge(
                "gabion_chunkserver_queued_writes",
                "Number of chunks that are waiting for write memory",
            )
            .is(self.pipeline.memory.queue_length());
        scrape
            .gauge(
                "gabion_heartbeat_timestamp_seconds",
                "Unix time at which the leader last answered a heartbeat",
            )
            .is(counters.heartbeat_seconds.load(Relaxed));
        measure_connections(scrape, &self.connections);
        self.measure_scrub(scrape);
        self.measure_disks(scrape);
    }
}

impl ChunkserverSource {
    fn measure_scrub(&self, scrape: &mut Scrape) {
        let (_, pass) = self.pipeline.masters.scrub().report().unwrap_or_default();
        // A pass is dated in state time, which has no fixed relation to the wall clock.
        let now = self.pipeline.masters.standing().ok();
        let age_ms = now
            .zip(pass.last)
            .map(|((_, now), last)| now.0.saturating_sub(last.ended.0));
        let ended = age_ms.map_or(0, |age_ms| (wall_ms() as u64).saturating_sub(age_ms) / 1000);
        for (name, help, value) in [
            (
                "gabion_scrub_pass_timestamp_seconds",
                "Unix time at which the last complete scrub pass ended",
                ended,
            ),
            (
                "gabion_scrub_pass_bytes",
                "Total bytes to read in the current scrub pass",
                pass.bytes_total,
            ),
            (
                "gabion_scrub_done_bytes",
                "Bytes read so far in the current scrub pass",
                pass.bytes_done,
            ),
            (
                "gabion_scrub_damaged_replicas",
                "Number of damaged replicas found in the current scrub pass",
                pass.damaged,
            ),
        ] {
            scrape.gauge(name, help).is(value);
        }
    }

    fn measure_disks(&self, scrape: &mut Scrape) {
        for info in self.pipeline.store.disk_infos() {
            let disk = ("disk", info.directory.as_str());
            for (name, help, value) in [
                (
                    "gabion_disk_size_bytes",
                    "Size of the disk's file system",
                    info.bytes_total,
                ),
                (
                    "gabion_disk_free_bytes",
                    "Free space available for new replicas",
                    info.bytes_free,
                ),
                (
                    "gabion_disk_replicas",
                    "Number of replicas on the disk",
                    info.copies.unwrap_or(0),
                ),
            ] {
                scrape.gauge(name, help).with(&[disk], value);
            }
            let states = scrape.gauge(
                "gabion_disk_state",
                "1 for the disk's current state, 0 for the other states",
            );
            for (label, state) in DISK_STATES {
                states.with(&[disk, ("state", label)], info.state == state);
            }
        }
        for disk in self.pipeline.store.disks() {
            let directory = disk.dir.to_string_lossy();
            let labels = [("disk", &*directory)];
            scrape
                .gauge("gabion_disk_ssd", "1 if the disk's storage class is ssd, otherwise 0")
                .with(&labels, disk.class() == StorageClass::Ssd);
            scrape
                .counter("gabion_disk_written_bytes", "Bytes of replica data written to the disk")
                .with(&labels, disk.counters.written_bytes.load(Relaxed));
            scrape
                .counter(
                    "gabion_disk_errors",
                    "Number of write, sync and index errors on the disk",
                )
                .with(&labels, disk.counters.errors.load(Relaxed));
            let help = "Time taken to durably commit a change to the disk's index";
            scrape.histogram(
                "gabion_disk_sync_duration_seconds",
                help,
                &labels,
                &disk.counters.commits,
            );
        }
    }
}
