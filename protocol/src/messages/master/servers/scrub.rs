//! Scrub: how far chunkservers have read their replicas again to find damage.

use serde::{Deserialize, Serialize};

use crate::ids::{Incarnation, ServerId, StateTime};

/// What a chunkserver reports to the leader about its scrub.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScrubReport {
    /// The reporting chunkserver.
    pub server: ServerId,
    /// The incarnation of its directory.
    pub incarnation: Incarnation,
    /// The last request of an operator for which all its disks have begun a pass, which they have recorded durably; 0
    /// if none.
    pub last_request_done: u64,
    /// The progress of the scrub.
    pub progress: ScrubProgress,
}

/// The progress of a chunkserver's scrub, over all its disks.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct ScrubProgress {
    /// State time at which this pass began on the first disk; `None` if no disk has begun its first pass.
    pub started: Option<StateTime>,
    /// Whether an operator requested this pass: it then reads as fast as the settings allow, not spread over the whole
    /// period.
    pub asked: bool,
    /// Whether replicas are left to read in this pass.
    pub running: bool,
    /// Bytes read in this pass.
    pub bytes_done: u64,
    /// Bytes to read in this pass, as far as they are known.
    pub bytes_total: u64,
    /// Number of replicas read in this pass.
    pub chunks_done: u64,
    /// Number of damaged replicas found in this pass.
    pub damaged: u64,
    /// Number of times that the scrub waited for foreground work, since the server's start.
    pub yields: u64,
    /// The last pass that read every replica; `None` if a disk has never completed one.
    pub last: Option<ScrubPass>,
}

/// A completed pass of a chunkserver, over all its disks.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScrubPass {
    /// State time at which the first disk began.
    pub started: StateTime,
    /// State time at which the last replica was read, on the disk that completed its pass the longest ago.
    pub ended: StateTime,
    /// Bytes read.
    pub bytes: u64,
    /// Number of replicas read.
    pub chunks: u64,
    /// Number of damaged replicas found.
    pub damaged: u64,
}

/// A chunkserver's scrub as operators see it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServerScrub {
    /// The number of the chunkserver.
    pub server: ServerId,
    /// The name of the chunkserver.
    pub name: String,
    /// Whether it has not begun a pass yet that an operator requested.
    pub waiting: bool,
    /// Milliseconds since its last report; `None` if this leader has had none.
    pub age_ms: Option<u64>,
    /// The progress as of that report.
    pub progress: ScrubProgress,
}
