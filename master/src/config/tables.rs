//! The tables of a master's configuration, and what holds where they say nothing.

use gabion_protocol::config::{Size, Span};
use gabion_protocol::health::Thresholds;
use gabion_protocol::limits;
use gabion_protocol::locks::LockScope;
use gabion_protocol::tls::TlsMode;
use serde::{Deserialize, Serialize};

use gabion_raft::Timings;

/// What a new cluster begins with.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct ClusterSettings {
    /// Replicas of each chunk when an upload does not say.
    pub replicas: u8,
    /// Bytes of a chunk when an upload does not say.
    pub chunk_size: Size,
    /// How long what is removed can be restored; `0s` for not at all.
    pub trash: Span,
    /// The feature level that it rises to by itself; by default the highest that this program knows.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub level: Option<u32>,
    /// Which connections are encrypted.
    pub tls: TlsMode,
    /// Where the file locks of mounts apply.
    pub locks: LockScope,
}

impl Default for ClusterSettings {
    fn default() -> Self {
        Self {
            replicas: limits::REPLICAS_DEFAULT,
            chunk_size: Size(limits::CHUNK_BYTES_DEFAULT),
            trash: Span::from_millis(limits::TRASH_MS),
            level: None,
            tls: TlsMode::Prefer,
            locks: LockScope::Cluster,
        }
    }
}

/// Periods.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Timing {
    /// After so long without a heartbeat a chunkserver gets no new writes.
    pub suspect: Span,
    /// After so long without a heartbeat a chunkserver's replicas count no more.
    pub lost: Span,
    /// How long a token to write is valid, and at most one to read. Of the cluster: taken when it is bootstrapped.
    pub token: Span,
    /// How long an upload lives without a word of its writer. Of the cluster.
    pub upload_lease: Span,
    /// How long a session lives without a command. Of the cluster.
    pub session: Span,
    /// How often state time moves.
    pub tick: Span,
    /// How long an upload waits for enough chunkservers before it fails.
    pub placement_wait: Span,
    /// How long requests under way may take once the master is asked to stop.
    pub stop: Span,
}

impl Default for Timing {
    fn default() -> Self {
        Self {
            suspect: Span::from_millis(2_000),
            lost: Span::from_millis(15_000),
            token: Span::from_millis(limits::TOKEN_MS),
            upload_lease: Span::from_millis(limits::UPLOAD_LEASE_MS),
            session: Span::from_millis(limits::SESSION_MS),
            tick: Span::from_millis(1_000),
            placement_wait: Span::from_millis(10_000),
            stop: Span::from_millis(5_000),
        }
    }
}

/// The log.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct RaftSettings {
    /// Entries between snapshots.
    pub snapshot_every: u64,
    /// Entries kept behind a snapshot, for masters that were away.
    pub keep_log: u64,
    /// More of them are kept while the whole log takes no more than this; by default 256 MiB, or an eighth of the disk if
    /// that is less, and nothing if `keep_log` says another number than by default.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub keep_log_size: Option<Size>,
    /// Between two heartbeats of the leader; all of Raft's times follow. Masters may differ in it.
    pub heartbeat: Span,
    /// Whether a leader to which a majority answered a moment ago answers reads without asking again.
    pub lease_reads: bool,
}

/// What `keep_log` is when nothing is said.
const KEEP_LOG: u64 = 20_000;

impl RaftSettings {
    /// Bytes that the log may take before old entries go that `keep_log` does not keep; `None` for what suits the disk.
    #[must_use]
    pub fn keep_bytes(&self) -> Option<u64> {
        match self.keep_log_size {
            Some(size) => Some(size.0),
            None if self.keep_log == KEEP_LOG => None,
            // Who chose a number wants no more.
            None => Some(0),
        }
    }
}

impl Default for RaftSettings {
    fn default() -> Self {
        Self {
            snapshot_every: 100_000,
            keep_log: KEEP_LOG,
            keep_log_size: None,
            heartbeat: Span(Timings::SHORTEST),
            lease_reads: true,
        }
    }
}

/// Making lost replicas anew. Each byte of a replica is read on one server and written on another.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct RepairSettings {
    /// How long after the other servers became suspect the last replica of a chunk waits for them. Also how long a server
    /// must have been back before a replica elsewhere is dropped because of its own.
    pub urgent: Span,
    /// How long a large cluster waits for servers that have failed together: enough for a switch or a rack to restart.
    pub hold_back: Span,
    /// Bytes of copies under way that are read from one server: two chunks of the default size keep its disk busy, and
    /// leave room for readers. Unless this or `target` is set, both grow with the disks of the server.
    pub source: Size,
    /// Bytes of copies under way that are written to one server.
    pub target: Size,
    /// Bytes of copies under way in the whole cluster. The default applies only to a small cluster.
    pub cluster: Size,
}

impl Default for RepairSettings {
    fn default() -> Self {
        Self {
            urgent: Span::from_millis(5_000),
            hold_back: Span::from_millis(300_000),
            source: Size(128 << 20),
            target: Size(128 << 20),
            cluster: Size(8 << 30),
        }
    }
}

/// Moving replicas from full chunkservers to emptier ones.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct BalanceSettings {
    /// How far from the mean the used share of a server's space may be, in percent of that space: below it placement
    /// alone evens things out, as it prefers servers with more room.
    pub threshold: u8,
    /// Bytes of moves under way from one server, and to one: one chunk of the default size, half of what repair may
    /// take, because nobody waits for a move.
    pub budget: Size,
}

impl Default for BalanceSettings {
    fn default() -> Self {
        Self {
            threshold: 5,
            budget: Size(64 << 20),
        }
    }
}

/// Comparing what chunkservers hold with what the masters know.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct InventorySettings {
    /// How long a replica that no row names is kept before it is removed: time to see the alarm, and to stop the masters if it
    /// is they who are wrong.
    pub keep_unknown: Span,
    /// How long a part of a server's replicas must have stood still, on both sides, before it is compared copy by copy.
    pub quiet: Span,
}

impl Default for InventorySettings {
    fn default() -> Self {
        Self {
            keep_unknown: Span::from_millis(limits::UNKNOWN_MS),
            quiet: Span::from_millis(5_000),
        }
    }
}

/// When the health checks find something.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct HealthSettings {
    /// The chunkservers' space is low if less than this share of it is free, in percent.
    pub free_percent: u8,
    /// A chunkserver's scrub is late if no pass has ended for so long. Masters do not know its `scrub_period`.
    pub scrub_age: Span,
    /// The longest time for which any fault is only a note.
    pub grace_max: Span,
    /// The last backup is old after this time; 0 turns the check off.
    pub backup_age: Span,
    /// Whether the masters check that the addresses which servers advertise to clients can be reached.
    pub probe_addresses: bool,
}

impl HealthSettings {
    /// Returns the settings as the checks take them.
    #[must_use]
    pub fn thresholds(&self) -> Thresholds {
        Thresholds {
            free_percent: self.free_percent,
            scrub_age: self.scrub_age.0,
            grace_max: self.grace_max.0,
        }
    }
}

impl Default for HealthSettings {
    fn default() -> Self {
        let defaults = Thresholds::default();
        Self {
            free_percent: defaults.free_percent,
            scrub_age: Span(defaults.scrub_age),
            grace_max: Span(defaults.grace_max),
            probe_addresses: true,
            // One nightly backup may fail without a warning.
            backup_age: Span::from_millis(50 * 60 * 60 * 1000),
        }
    }
}

/// Memory of RocksDB.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct MemorySettings {
    /// Cached blocks.
    pub cache: Size,
    /// One write buffer.
    pub write_buffer: Size,
    /// All write buffers.
    pub write_buffers: Size,
}

impl Default for MemorySettings {
    fn default() -> Self {
        Self {
            cache: Size(32 << 20),
            write_buffer: Size(16 << 20),
            write_buffers: Size(64 << 20),
        }
    }
}
