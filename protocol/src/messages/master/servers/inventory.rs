//! Inventory: which replicas a chunkserver holds, reported by digests, and replica by replica where these differ from
//! the masters' rows.

use serde::{Deserialize, Serialize};

use crate::ids::{ChunkId, Incarnation, ReplicaNumber, ServerId};

/// What a chunkserver reports to the leader about its replicas. Only sealed replicas on disks in service count: those
/// that it could serve to a reader at that time.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct InventoryReport {
    /// The reporting chunkserver.
    pub server: ServerId,
    /// The incarnation of its directory.
    pub incarnation: Incarnation,
    /// Number of replicas that count.
    pub replicas: u64,
    /// The highest chunk id of which it has a record, sealed or not.
    pub highest: Option<ChunkId>,
    /// The highest replica number of which it has a record; 0 if it has none.
    pub highest_number: ReplicaNumber,
    /// Number of orders refused since its start because they came from a leader that another one had overruled.
    pub refused: u64,
    /// Whether every disk that it ever had, and was not told to let go of, is in service. If not, replicas that are not
    /// reported may still be on a disk that is out of service.
    pub complete: bool,
    /// The number of the bucket of the first digest.
    pub first: u16,
    /// Digests of consecutive buckets: 64-bit sums, big-endian. The first report to a leader has all of them, the
    /// others have [`crate::limits::INVENTORY_DIGESTS`] at most.
    pub digests: Vec<[u8; 8]>,
    /// The replicas that the leader's last answer asked for.
    pub listed: Option<BucketPage>,
}

/// A part of a bucket that a leader wants listed replica by replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct BucketRequest {
    /// The number of the bucket.
    pub bucket: u16,
    /// The chunk after which the list begins; from the first if `None`.
    pub after: Option<ChunkId>,
    /// A random number of the leader, which the page repeats: a page that was listed before this request says nothing
    /// about it.
    pub number: u64,
}

/// The replicas in a part of a bucket.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BucketPage {
    /// The request that this answers.
    pub ask: BucketRequest,
    /// Milliseconds since the bucket last changed.
    pub quiet_ms: u64,
    /// The replicas that count, in the order of chunk ids; at most [`crate::limits::INVENTORY_PAGE`].
    pub replicas: Vec<(ChunkId, ReplicaNumber)>,
    /// Whether the bucket has more replicas after the last of them.
    pub more: bool,
}

/// A chunkserver's inventory as operators see it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServerInventory {
    /// The number of the chunkserver.
    pub server: ServerId,
    /// The name of the chunkserver.
    pub name: String,
    /// Milliseconds since its last report; `None` if this leader has had none.
    pub age_ms: Option<u64>,
    /// Number of replicas that it can serve.
    pub copies: u64,
    /// Whether all its disks are in service.
    pub complete: bool,
    /// Number of orders that it refused since its start because they came from an overruled leader.
    pub refused: u64,
    /// Number of buckets whose digests this leader has received.
    pub heard: u16,
    /// Number of buckets whose digests differ from the masters' rows. A few always do while files are written.
    pub differing: u16,
    /// Number of buckets compared replica by replica since this leader leads.
    pub compared: u64,
    /// Number of replicas found missing since this leader leads.
    pub missing: u64,
    /// Number of unknown replicas: no row names them, and they are set aside to be removed.
    pub unknown: u64,
    /// Whether there are so many unknown replicas that none is removed until an operator accepts it.
    pub stopped: bool,
    /// Number of replicas of chunks that the masters never knew or have lost; they are kept for ever.
    pub forgotten: u64,
}
