//! Changes of a file after its upload: bytes put into it, its length, its replicas, and who may write.

use serde::{Deserialize, Serialize};

use crate::ids::{Ino, UploadGeneration};
use crate::messages::master::Seal;

/// A change of an existing file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileChange {
    /// The inode of the file, which a rename does not change.
    pub file: Ino,
    /// The number of the write lease that the writer holds, if any.
    pub lease: Option<u64>,
    /// The change.
    pub what: Change,
}

/// The kinds of changes. The order is the format: append only.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Change {
    /// Puts sealed chunks of an upload or chunk pool into the file: all of them, in one step. The upload goes on
    /// without them. Answer: `Response::Spliced`.
    Splice {
        /// The inode of the upload or chunk pool that the chunks were granted to; it has as many replicas as the file.
        upload: Ino,
        /// The generation of its owner.
        generation: UploadGeneration,
        /// The chunks, at most [`crate::limits::BATCH_ROWS_MAX`], without gaps; the first one's offset is 0.
        seals: Vec<Seal>,
        /// Where in the file the first one begins.
        at: SpliceAt,
    },
    /// Makes the file shorter or longer; new bytes are zeros. Of a file with many extents one request removes only some
    /// at the end: the client repeats it until the answer has the length that was asked for. Answer:
    /// `Response::Truncated`.
    Truncate {
        /// The new length, bytes.
        length: u64,
    },
    /// Sets how many replicas the file shall have: for all that is written later, and for a bounded number of its
    /// chunks from an offset on. Answer: `Response::ReplicasSet`.
    SetReplicas {
        /// Number of replicas of each chunk.
        replicas: u8,
        /// Offset in the file of the first chunk to change.
        from: u64,
    },
    /// Takes a write lease, the right to be the file's only writer, or renews the lease that [`FileChange::lease`]
    /// names. Answer: `Response::WriteLease`.
    TakeLease {
        /// Duration of the lease, milliseconds of state time, at most [`crate::limits::WRITE_LEASE_MS_MAX`].
        ms: u64,
        /// A description of the holder, for people; at most [`crate::limits::NAME_BYTES_MAX`] bytes.
        holder: String,
    },
    /// Gives the lease that [`FileChange::lease`] names back. Answer: `Response::Done`, also if it has ended already.
    EndLease,
    /// Appends a record that lies in one small chunk with records of other writers. The first of their commands seals
    /// the chunk. Answer: `Response::Spliced`.
    AppendShared {
        /// The chunk that holds the record.
        chunk: SharedChunk,
        /// Offset in the chunk at which the record begins.
        from: u64,
        /// Length of the record, bytes.
        length: u64,
        /// CRC-32 of the record, as its writer computed it.
        crc: u32,
    },
}

/// A small chunk with records that several writers append to one file. It was granted to one of them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SharedChunk {
    /// The inode of the chunk pool that the chunk was granted with.
    pub stock: Ino,
    /// The generation of that chunk pool's owner.
    pub generation: UploadGeneration,
    /// The seal of the whole chunk; its offset is 0.
    pub seal: Seal,
}

/// Where in a file spliced bytes go.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum SpliceAt {
    /// Behind the last byte that the file has when the command is applied.
    End,
    /// At this offset, in place of the bytes there. An offset beyond the file's end leaves zeros in between.
    Offset(u64),
}
