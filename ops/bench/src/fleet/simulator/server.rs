//! The state of one simulated chunkserver, and the model of its disks.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use gabion_protocol::messages::master::{DiskInfo, DiskState, Load, OrderResult};
use gabion_protocol::net::Dialer;
use gabion_protocol::{Epoch, Incarnation, ReplicaId, ServerId};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use tokio::time::Instant;

use super::replicas::Replicas;
use crate::fleet::options::Profile;

/// Number of disks of each server.
const DISKS: u16 = 12;
/// Bytes a second that an idle disk copies.
const DISK_RATE: f64 = 100e6;
/// Bytes a second that a server copies while it serves clients.
const THROTTLED_RATE: f64 = (4 << 20) as f64;
/// The size of a server that is being loaded. It is so large that rebalancing sees no reason to move anything.
const UNLIMITED: u64 = 1 << 53;

/// What is saved of a server besides its replicas.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(in crate::fleet) struct Description {
    /// Its number, once it has registered.
    pub(super) id: Option<ServerId>,
    pub(super) incarnation: Incarnation,
    pub(super) bytes_total: u64,
}

impl Description {
    /// Returns a new server with unlimited space.
    pub(in crate::fleet) fn empty() -> Self {
        Self::with_space(UNLIMITED)
    }

    pub(in crate::fleet) fn with_space(bytes_total: u64) -> Self {
        Self {
            id: None,
            incarnation: Incarnation::random(),
            bytes_total,
        }
    }
}

impl Profile {
    /// Returns the bytes a second of one copy, and of all copies from or to one server.
    pub(in crate::fleet) fn rates(self) -> (f64, f64) {
        match self {
            Self::Idle => (DISK_RATE, DISK_RATE * f64::from(DISKS)),
            Self::Busy => (THROTTLED_RATE, THROTTLED_RATE),
        }
    }
}

/// A replica that is being made.
#[derive(Debug, Clone, Copy)]
pub(super) struct Transfer {
    pub(super) ends: Instant,
    pub(super) length: u64,
    pub(super) crc: u32,
}

/// A simulated chunkserver.
#[derive(Debug)]
pub(super) struct Server {
    pub(super) dialer: Dialer,
    pub(super) address: String,
    pub(super) rack: String,
    pub(super) is_dead: watch::Sender<bool>,
    pub(super) state: Mutex<State>,
}

#[derive(Debug)]
pub(super) struct State {
    pub(super) description: Description,
    pub(super) replicas: Replicas,
    /// The highest epoch whose orders it has accepted.
    pub(super) epoch: Epoch,
    pub(super) transfers: BTreeMap<ReplicaId, Transfer>,
    /// Results that no leader has confirmed yet.
    pub(super) done: Vec<OrderResult>,
    /// The replicas that it has made for chunks that had too few. A leader may give up such a copy and drop it at any later time,
    /// and a server cannot know whether the masters ever counted it.
    pub(super) repairs: BTreeSet<ReplicaId>,
    /// Until when its disks are busy with the copies that have begun.
    busy_until: Instant,
    /// Bytes of the replicas that it has stored since its start.
    pub(super) written_bytes: u64,
    /// Whether a leader has had all its digests.
    pub(super) has_reported: bool,
    /// It reports one wrong digest until the leader of a later term than this one asks for that bucket.
    pub(super) misreports_after: Option<u64>,
}

impl State {
    pub(super) fn new(description: Description) -> Self {
        Self {
            description,
            replicas: Replicas::new(),
            epoch: Epoch::default(),
            transfers: BTreeMap::new(),
            done: Vec::new(),
            repairs: BTreeSet::new(),
            busy_until: Instant::now(),
            written_bytes: 0,
            has_reported: false,
            misreports_after: None,
        }
    }

    /// Queues `bytes` for the disks, and returns when they will have been read or written. All copies share the server's rate.
    pub(super) fn occupy(&mut self, bytes: u64, profile: Profile) -> Instant {
        let ((of_one, of_all), now) = (profile.rates(), Instant::now());
        let takes = |rate: f64| Duration::from_secs_f64(bytes as f64 / rate);
        self.busy_until = self.busy_until.max(now) + takes(of_all);
        self.busy_until.max(now + takes(of_one))
    }

    /// Returns whether a replica is being made, or was made and no leader has confirmed that yet.
    pub(super) fn is_making(&self, wanted: ReplicaId) -> bool {
        let is_made = |result: &OrderResult| matches!(*result, OrderResult::Replicated { chunk, replica, .. } if (chunk, replica) == wanted);
        self.transfers.contains_key(&wanted) || self.done.iter().any(is_made)
    }

    pub(super) fn load(&self, chunk_bytes: u64) -> Load {
        let bytes_total = self.description.bytes_total;
        Load {
            bytes_total,
            bytes_free: bytes_total.saturating_sub(self.replicas.count * chunk_bytes),
            chunks: self.replicas.count,
            streams: 0,
            disks_failed: 0,
            disks_ok: DISKS,
        }
    }

    pub(super) fn disks(&self, chunk_bytes: u64) -> Vec<DiskInfo> {
        let (load, share) = (self.load(chunk_bytes), |all: u64| all / u64::from(DISKS));
        let disk = |number: u16| {
            let mut id = self.description.incarnation.0;
            id[0] = number as u8;
            DiskInfo {
                disk: Some(id),
                directory: format!("/srv/gabion/disk{number}"),
                state: DiskState::Serving,
                why: String::new(),
                bytes_total: share(load.bytes_total),
                bytes_free: share(load.bytes_free),
                copies: Some(share(load.chunks)),
            }
        };
        (1..=DISKS).map(disk).collect()
    }
}
