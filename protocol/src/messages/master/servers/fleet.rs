//! Chunkservers: their registration, their heartbeats, the orders they get, and how they are reached.

use serde::{Deserialize, Serialize};

use crate::hint::Hint;
use crate::ids::{ChunkId, Epoch, Generation, Incarnation, Ino, ReplicaNumber, ServerId};
use crate::keys::Ticket;
use crate::token::Token;

/// What a chunkserver sends to the leader when it starts.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Registration {
    /// The number stored in its directory; `None` if the directory is new and empty.
    pub server: Option<ServerId>,
    /// The incarnation of its directory.
    pub incarnation: Incarnation,
    /// Number of times that it was started.
    pub boot: u64,
    /// The address where clients and other servers reach it, `host:port`.
    pub address: String,
    /// Its rack: servers of one rack are expected to fail together.
    pub rack: String,
}

/// A chunkserver's periodic sign of life, with the results of its orders.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Heartbeat {
    /// The number of the chunkserver.
    pub server: ServerId,
    /// The incarnation of its directory.
    pub incarnation: Incarnation,
    /// The highest epoch whose orders it has accepted.
    pub epoch: Epoch,
    /// Its space and load.
    pub load: Load,
    /// Results of orders since the last answered heartbeat.
    pub done: Vec<OrderResult>,
    /// Replicas that the server itself found damaged.
    pub damaged: Vec<Damage>,
}

/// Space and load of a chunkserver.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Load {
    /// Size of its disks, bytes.
    pub bytes_total: u64,
    /// Bytes free for chunks, the reserve not counted. In the masters' answers, it is what [`Self::usable_for`] leaves.
    pub bytes_free: u64,
    /// Number of chunks that it holds.
    pub chunks: u64,
    /// Number of open streams.
    pub streams: u32,
    /// Number of disks that failed.
    pub disks_failed: u16,
    /// Number of disks in service.
    pub disks_ok: u16,
}

/// A replica found damaged.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Damage {
    /// The chunk.
    pub chunk: ChunkId,
    /// The number of the replica.
    pub replica: ReplicaNumber,
    /// A description of the damage, for people.
    pub what: String,
}

/// A master's order to a chunkserver.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Order {
    /// Remove this replica: the masters have logged its removal.
    Drop {
        /// The chunk.
        chunk: ChunkId,
        /// The number of the replica; another replica of the same chunk stays.
        replica: ReplicaNumber,
    },
    /// Make this replica: the masters have logged its row. Repeated with each heartbeat until a result is reported. It may name a damaged replica, whose bad blocks are then rewritten.
    Replicate(ReplicateOrder),
    /// Read this replica again, because a reader reported it, and report whether it is damaged.
    Verify {
        /// The chunk.
        chunk: ChunkId,
        /// The number of the replica.
        replica: ReplicaNumber,
    },
    /// Make this replica of a large chunk that will replace small ones: the masters have logged its row. Repeated with
    /// each heartbeat until a result is reported.
    Compact(CompactOrder),
    /// As [`Self::Compact`], with the hint to store beside the chunk.
    CompactWithHint(CompactOrder, Hint),
    /// Refuse peers whose keys were issued from a retired root key. Once there is one, every master repeats this with each
    /// heartbeat, even if it does not lead.
    RetireRoots {
        /// The number of the oldest root key that is not retired.
        oldest: u32,
    },
    /// Build this shard: the masters have logged its row. Repeated with each heartbeat until a result is reported.
    Encode(crate::messages::master::EncodeOrder),
    /// Read all shards of a new stripe, and prove by decoding that they can replace the chunk. Repeated with each heartbeat until
    /// [`OrderResult::StripeChecked`] is reported.
    CheckStripe(crate::messages::master::StripeInfo),
    /// Move replicas between this server's own disks if they are unevenly full. It is repeated with each heartbeat for as long as
    /// it applies.
    BalanceDisks {
        /// How far a disk's utilisation may be from the server's mean, in millionths of the disk's space.
        threshold_ppm: u32,
    },
    /// Accept only tokens and tickets that are signed for this timeline; see [`crate::keys::Key::for_timeline`]. Every master of a
    /// restored cluster repeats this with each heartbeat.
    TokenTimeline(crate::ids::Timeline),
}

/// An order to make a replica of a sealed chunk from others.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicateOrder {
    /// The chunk.
    pub chunk: ChunkId,
    /// Its generation.
    pub generation: Generation,
    /// The number of the new replica.
    pub replica: ReplicaNumber,
    /// Length of the chunk, bytes, as the masters know it.
    pub length: u64,
    /// CRC-32 of the chunk, as the masters know it.
    pub crc: u32,
    /// The replicas to read from, in the order to try them; at most [`crate::limits::REPLICATION_SOURCES_MAX`].
    pub sources: Vec<ReplicaSource>,
}

/// A replica to read from.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaSource {
    /// How to reach its chunkserver.
    pub access: ServerAccess,
    /// The right to read it.
    pub token: Token,
}

/// An order to make a replica of a new chunk from parts of other chunks, one after the other. Its result is reported
/// like that of a [`ReplicateOrder`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CompactOrder {
    /// The new chunk.
    pub chunk: ChunkId,
    /// Its generation.
    pub generation: Generation,
    /// The number of the new replica.
    pub replica: ReplicaNumber,
    /// The file that the chunk is for, stored beside the chunk for disaster recovery.
    pub owner: Ino,
    /// Offset in that file at which the chunk begins.
    pub file_offset: u64,
    /// The parts that the chunk consists of, in order; at most [`crate::limits::COMPACTION_INPUTS_MAX`].
    pub pieces: Vec<CompactionInput>,
    /// How to reach the chunkservers of all parts.
    pub accesses: Vec<ServerAccess>,
    /// What is stored beside the chunk for salvage. It is not encoded here, but travels in [`Order::CompactWithHint`].
    #[serde(skip)]
    pub hint: Hint,
}

/// A part of a sealed chunk that compaction reads.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CompactionInput {
    /// The chunk that holds the part.
    pub chunk: ChunkId,
    /// Length of that whole chunk, bytes, as the masters know it.
    pub chunk_length: u64,
    /// CRC-32 of that whole chunk, as the masters know it.
    pub chunk_crc: u32,
    /// Offset in the chunk at which the part begins.
    pub offset: u64,
    /// Length of the part, bytes.
    pub length: u64,
    /// CRC-32 of the part, if it is known.
    pub crc: Option<u32>,
    /// The rights to read replicas of the chunk, in the order to try them; at most
    /// [`crate::limits::MERGE_SOURCES_MAX`].
    pub sources: Vec<Token>,
}

/// The result of an order.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum OrderResult {
    /// The replica was removed, or was never there.
    Dropped {
        /// The chunk.
        chunk: ChunkId,
        /// The number of the replica.
        replica: ReplicaNumber,
    },
    /// The replica was made: it is on disk and synced, with this length and CRC.
    Replicated {
        /// The chunk.
        chunk: ChunkId,
        /// The number of the replica.
        replica: ReplicaNumber,
        /// Length of the replica, bytes.
        length: u64,
        /// CRC-32 of the replica.
        crc: u32,
    },
    /// The replica could not be made.
    ReplicationFailed {
        /// The chunk.
        chunk: ChunkId,
        /// The number of the replica.
        replica: ReplicaNumber,
        /// The reason, for people.
        why: String,
    },
    /// A replica that was read from another server matches its own checksums, but not the chunk that the masters know.
    SourceDiffers {
        /// The chunk.
        chunk: ChunkId,
        /// The chunkserver that holds this replica.
        server: ServerId,
        /// The number of this replica.
        replica: ReplicaNumber,
        /// A description of the difference, for people.
        what: String,
    },
    /// The replica was read again from its disk and is intact. A damaged one is in [`Heartbeat::damaged`] instead.
    Intact {
        /// The chunk.
        chunk: ChunkId,
        /// The number of the replica.
        replica: ReplicaNumber,
    },
    /// The check of a new stripe has ended.
    StripeChecked {
        /// The id of the stripe's first shard, which identifies this attempt to encode the chunk.
        first_shard: ChunkId,
        /// Why the check failed, for people; `None` if it passed.
        failure: Option<String>,
    },
}

/// How to reach a chunkserver: its address, a ticket, and the connection key that goes with the ticket, wrapped so that
/// only the peer that asked for it can read it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServerAccess {
    /// The number of the chunkserver.
    pub server: ServerId,
    /// Its name, for people.
    pub name: String,
    /// The address where it listens, `host:port`.
    pub address: String,
    /// The ticket to present to the chunkserver.
    pub ticket: Ticket,
    /// The connection key, wrapped ([`crate::keys::unwrap_connection_key`]).
    pub wrapped_key: [u8; 32],
}
