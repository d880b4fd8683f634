//! Messages to chunkservers: from clients, and from the chunkserver before in a write chain.
//!
//! A write is a stream: [`Request::OpenWrite`] opens it, then [`ToServer`] frames flow down the chain and
//! [`FromServer`] frames flow up on the same stream id until `Sealed`, `Failed` or an abort. Everything else is one
//! request and one answer.

use serde::{Deserialize, Serialize};

use super::Retired;
use crate::error::WireError;
use crate::hint::Hint;
use crate::ids::{ChunkId, Generation, Ino, ReplicaNumber, ServerId, UploadGeneration};
use crate::messages::master::{RecordPosition, SignedAppend};
use crate::token::Token;

/// One chunkserver of a write chain.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hop {
    /// The chunkserver.
    pub server: ServerId,
    /// The address where it listens, `host:port`.
    pub address: String,
    /// The right to write the chunk on this chunkserver.
    pub token: Token,
}

/// The chunk that a write stream or small write is for, and the chain it takes. The chain's first hop is the receiver,
/// which passes on the rest.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct WriteSpec {
    /// The chunk to write.
    pub chunk: ChunkId,
    /// The generation to write; later ones fence it.
    pub generation: Generation,
    /// The chunkservers to write to, the receiver first.
    pub chain: Vec<Hop>,
    /// The file that the chunk is written for, stored beside the chunk for disaster recovery.
    pub owner: Ino,
    /// Offset in that file at which the chunk begins.
    pub file_offset: u64,
    /// The most bytes that the chunk may take.
    pub bytes_max: u64,
    /// What is stored beside the chunk for salvage.
    #[serde(skip)]
    pub hint: Hint,
}

/// A small chunk that travels with others of the same chain.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SmallChunk {
    /// The chunk and its chain.
    pub spec: WriteSpec,
    /// Length of the chunk, bytes.
    pub length: u32,
    /// CRC-32 of each block of the chunk.
    pub crcs: Vec<u32>,
}

/// A request to a chunkserver, answered with `Result<`[`Response`]`, WireError>`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(remote = "Self")]
pub enum Request {
    /// Opens a write stream along the chain; answered with [`Response::Opened`] when every hop is ready.
    OpenWrite(WriteSpec),
    /// Writes and seals a whole small chunk (the frame's payload) along the chain; answered with
    /// [`Response::Sealed`] when every hop has it on disk.
    PutSmall {
        /// The chunk and its chain.
        spec: WriteSpec,
        /// CRC-32 of each block of the payload.
        crcs: Vec<u32>,
    },
    /// Reads the whole blocks of a sealed chunk that cover a range; answered with [`Response::Blocks`] and a payload.
    Read {
        /// The right to read the chunk.
        token: Token,
        /// Offset in the chunk of the first byte wanted.
        offset: u64,
        /// Number of bytes wanted, at most [`crate::limits::READ_BYTES_MAX`] including the rounding to blocks.
        length: u32,
    },
    /// Reads a replica again from its disk (past the page cache where that is possible) and checks it; answered with
    /// [`Response::Verified`].
    Verify {
        /// The right to read the chunk.
        token: Token,
    },
    /// Asks whether the server is alive; answered with [`Response::Alive`]. A writer probes a hop that makes no
    /// progress. The server ignores any payload, so a sender can use one to measure the path.
    Probe,
    #[doc(hidden)]
    Retired5(Retired),
    /// As [`Self::PutSmall`], for a record that is appended to a file. Records that arrive at one time for the same
    /// file and the same servers share the chunk of one of them, and go to the masters in one batch; answered with
    /// [`Response::Appended`]. After an error the append is in doubt: the masters know its outcome by the request id in
    /// `order`.
    PutShared {
        /// The chunk that was granted to this writer, and its chain.
        spec: WriteSpec,
        /// CRC-32 of each block of the payload.
        crcs: Vec<u32>,
        /// The chunk pool that the chunk was granted with. Other writers whose records share the chunk need it.
        stock: Ino,
        /// The generation of that chunk pool's owner.
        stock_generation: UploadGeneration,
        /// The command that appends the record, signed by its writer, which the chunkserver passes on to the masters.
        order: SignedAppend,
    },
    /// As [`Self::PutSmall`], for at most [`crate::limits::PUT_CHUNKS_MAX`] chunks of the same chain, whose bytes follow each
    /// other in the payload; answered with [`Response::SealedEach`].
    PutEach(Vec<SmallChunk>),
    /// Lists the records of the server's replicas in the order of their chunks; answered with [`Response::Replicas`]. For
    /// operators only.
    ListReplicas {
        /// The chunk after which the page begins; from the first if `None`.
        after: Option<ChunkId>,
        /// Replicas that were written for a higher inode are left out.
        owner_max: Ino,
        /// About how many records the page may have.
        limit: u32,
    },
    /// Part of the encoding of [`WriteSpec::hint`], and not a request of its own.
    #[doc(hidden)]
    Hints(Vec<Hint>),
    /// Asks what the server's index records of a sealed chunk; answered with [`Response::Replica`]. A chunkserver that
    /// replicates the chunk stores the same beside its replica.
    DescribeReplica {
        /// The right to read the chunk.
        token: Token,
    },
    /// As [`Self::Read`], from a chunkserver that decodes on behalf of a waiting client. It is not throttled as repair is.
    ReadForClient {
        /// The right to read the shard.
        token: Token,
        /// Offset in the shard of the first byte wanted.
        offset: u64,
        /// Number of bytes wanted.
        length: u32,
    },
    /// Asks the server to probe another one, which the writer cannot reach itself; answered with [`Response::Alive`] if that one
    /// answers.
    ProbePeer {
        /// A token to write to the receiver. Only writers may make a chunkserver connect to others.
        token: Token,
        /// The chunkserver to probe.
        server: ServerId,
    },
    /// As [`Self::OpenWrite`], but the stream waits in a queue if memory is short, and its writer receives each [`Notice`]. If its
    /// turn does not come in time, the request is [deferred](crate::ErrorCause::Deferred).
    QueueWrite {
        /// The chunk and its chain. The stream can wait only as far down the chain as the servers' numbers ascend.
        spec: WriteSpec,
        /// How long the stream may wait on all servers together, in milliseconds.
        wait_ms: u32,
        /// Whether the writer expects to send only one packet.
        is_short: bool,
        /// A number for the writer's key, with which the later servers of the chain share their memory and disks between keys. The
        /// first server sets it, and ignores what the writer has sent.
        account: Option<u32>,
    },
    /// As [`Self::Read`], from a reader that has another replica to ask. If the disk is known to be slow, the request is
    /// [deferred](crate::ErrorCause::Deferred).
    ReadUnlessSlow {
        /// The right to read the chunk.
        token: Token,
        /// Offset in the chunk of the first byte wanted.
        offset: u64,
        /// Number of bytes wanted.
        length: u32,
    },
}

/// The answer to a [`Request`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Response {
    /// The stream is open on every hop.
    Opened {
        /// The most bytes that the writer may have in flight before their ack: the memory reserved for the stream.
        window_bytes: u32,
    },
    /// The chunk is on disk on every hop of the chain.
    Sealed {
        /// Length of the chunk, bytes.
        length: u64,
        /// CRC-32 of the chunk.
        crc: u32,
    },
    /// Blocks of a chunk; their bytes are the payload.
    Blocks {
        /// Offset in the chunk of the payload's first byte, a multiple of the block size.
        offset: u64,
        /// CRC-32 that is stored for each block of the payload.
        crcs: Vec<u32>,
        /// Length of the whole chunk, bytes.
        chunk_length: u64,
        /// CRC-32 of the whole chunk as this server's index has it.
        chunk_crc: u32,
    },
    /// The result of [`Request::Verify`].
    Verified(ReplicaCheck),
    /// The server is alive.
    Alive,
    #[doc(hidden)]
    Retired5(Retired),
    /// The record is on disk on every hop of the chain, and the masters have appended it to its file.
    Appended {
        /// The chunk that holds the record, perhaps one that was granted to another writer.
        chunk: ChunkId,
        /// Where in the file the record is.
        place: RecordPosition,
    },
    /// For each chunk of a [`Request::PutEach`] its length and CRC-32, or why it was not stored.
    SealedEach(Vec<Result<(u64, u32), WireError>>),
    /// A page of the server's replicas.
    Replicas(ReplicaPage),
    /// What the server's index records of a sealed replica.
    Replica(ReplicaRecord),
}

/// A page of the replicas that a chunkserver holds.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaPage {
    /// The records, in the order of their chunks.
    pub records: Vec<ReplicaRecord>,
    /// The chunk after which the next page begins; `None` on the last page. A page may be empty and yet not the last.
    pub next: Option<ChunkId>,
    /// Whether every disk of the server is in service.
    pub has_all_disks: bool,
}

/// What a chunkserver's index records of a replica.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaRecord {
    /// The chunk.
    pub chunk: ChunkId,
    /// The number of the replica.
    pub replica: ReplicaNumber,
    /// Whether the replica can be read.
    pub state: Stored,
    /// The generation under which it was written.
    pub generation: Generation,
    /// The file that the chunk was written for.
    pub owner: Ino,
    /// The offset that its writer gave. Without a hint, nothing says whether it counts from the start of the file.
    pub file_offset: u64,
    /// Length of the chunk, bytes.
    pub length: u64,
    /// CRC-32 of the chunk.
    pub crc: u32,
    /// What its writer stored beside it.
    pub hint: Hint,
}

/// The state of a replica on its disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Stored {
    /// It is complete.
    Sealed,
    /// Its writer has not finished it, so it was never acknowledged.
    Unsealed,
    /// It was found damaged.
    Damaged,
}

/// The result of reading a replica again and checking it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReplicaCheck {
    /// Every block matches its CRC. Length and CRC are those of the whole chunk.
    Good {
        /// Length of the chunk, bytes.
        length: u64,
        /// CRC-32 of the bytes as read.
        crc: u32,
    },
    /// This server has no such replica.
    Missing,
    /// The replica is still open: it was never sealed on this server.
    Unsealed {
        /// Bytes from the beginning on that match their CRCs.
        length: u64,
    },
    /// Some bytes do not match their CRC, or the file is shorter than the index says.
    Damaged {
        /// Offset in the chunk of the first damaged block.
        offset: u64,
        /// A description of the damage, for people.
        what: String,
    },
    /// The disk could not read the replica.
    Unreadable {
        /// The error of the disk, for people.
        what: String,
    },
}

/// Frames that flow down an open write stream, from the client or the hop before.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ToServer {
    /// Bytes of the chunk, in the frame's payload. Packets come in order and without gaps; all but the last of a chunk
    /// are whole blocks.
    Packet {
        /// Offset in the chunk of the payload's first byte.
        offset: u64,
        /// CRC-32 of each block of the payload.
        crcs: Vec<u32>,
    },
    /// Ends the chunk: every hop syncs it, records it in its index, and answers up the chain with
    /// [`FromServer::Sealed`].
    Seal {
        /// Length of the chunk, bytes.
        length: u64,
        /// CRC-32 of the chunk, which every hop compares with its own.
        crc: u32,
    },
    /// Aborts the stream: every hop drops its state of it. The bytes that were stored stay until the masters order the
    /// replicas dropped.
    Abort,
}

/// Frames that flow up an open write stream, to the hop before or the client.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum FromServer {
    /// Progress of each hop from the sender on: bytes verified and handed to the disk.
    Ack {
        /// Bytes stored on each hop, the sender's first.
        stored: Vec<u64>,
    },
    /// The chunk is synced and recorded on the sender and on every later hop.
    Sealed {
        /// Length of the chunk, bytes.
        length: u64,
        /// CRC-32 of the chunk.
        crc: u32,
    },
    /// A hop failed, which ends the stream.
    Failed {
        /// Index of the failed hop in the sender's chain; 0 is the sender itself.
        hop: u8,
        /// Why the hop failed.
        error: WireError,
    },
    /// News from any hop. It is sent only on streams that [`Request::QueueWrite`] has opened.
    Notice(Notice),
}

/// What a chunkserver tells the writer of a stream besides its progress.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Notice {
    /// The stream waits for a disk that is completing other work, so the disk does not hang.
    DiskBusy,
    /// The chunk is on a disk that new chunks now avoid, so another chain may be faster.
    DiskSlow,
    /// Other writers wait for the stream's memory. A writer that has no data to send should seal its chunk.
    MemoryWanted,
}
