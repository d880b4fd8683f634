//! Compaction: which extents of a file are copied into one new chunk.
//!
//! [`sweep`] scans the files. [`budget`] chooses the runs of small extents to merge, and [`census`] finds the chunks that have
//! mostly been overwritten. Both copy only in proportion to what users have written, and [`sharing`] keeps them away from shared
//! data. [`decide`] says what becomes of a compaction in progress.
//!
//! A file that changes all the time is merged only if it has very many extents, and only in long runs. Short runs follow once it
//! has not changed for [`QUIET_MS`].

mod budget;
mod census;
mod round;
mod sharing;
pub mod sweep;
mod walk;

use gabion_protocol::ids::{ChunkId, ReplicaNumber, ServerId};
use gabion_protocol::messages::master::Seal;

use gabion_state::key::{Chunk, Compaction};

/// Milliseconds of state time without a change after which a file counts as quiet.
pub const QUIET_MS: u64 = 3_000;
/// Fewest extents of a run in a file that is being changed: the next extents may be compacted together with it.
pub const BUSY_RUN_MIN: usize = 64;

/// The result that a chunkserver reported for its replica of a large chunk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReplicaResult {
    /// The replica is on its disk.
    Made {
        /// Its length in bytes.
        length: u64,
        /// The CRC of its bytes.
        crc: u32,
    },
    /// The replica could not be made.
    Failed,
}

/// What has to be done about a compaction in progress.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CompactionDecision {
    /// Wait: its replicas are being made.
    Wait,
    /// Put the large chunk in the place of the small ones: all replicas are there and equal.
    Exchange(Seal),
    /// Abandon it, for this reason.
    GiveUp(&'static str),
    /// Abandon it, because the file has changed and it has nothing left to replace.
    FileChanged,
}

/// Decides about the compaction `row`, whose large chunk is `id`. `result_of` returns the result reported for a
/// replica, `is_lost` whether a server is lost.
#[must_use]
pub fn decide(
    (id, row): (ChunkId, &Compaction),
    chunk: &Chunk,
    result_of: impl Fn(ReplicaNumber) -> Option<ReplicaResult>,
    is_lost: impl Fn(ServerId) -> bool,
) -> CompactionDecision {
    let mut agreed = None;
    let mut is_waiting = false;
    for replica in &chunk.replicas {
        // Also if that replica was made: the other replicas of the inputs are worth more than one that may never come
        // back.
        if is_lost(replica.server) {
            return CompactionDecision::GiveUp("a chunkserver that holds a replica of the new chunk is lost");
        }
        match result_of(replica.number) {
            Some(ReplicaResult::Failed) => {
                return CompactionDecision::GiveUp("a replica of the new chunk could not be written");
            }
            Some(ReplicaResult::Made { length, crc }) => {
                if agreed.is_some_and(|other| other != (length, crc)) {
                    return CompactionDecision::GiveUp("the replicas of the new chunk differ");
                }
                agreed = Some((length, crc));
            }
            None => is_waiting = true,
        }
    }
    let Some((length, crc)) = agreed.filter(|_| !is_waiting) else {
        return CompactionDecision::Wait;
    };
    if length != row.length() || row.crc().is_some_and(|known| known != crc) {
        return CompactionDecision::GiveUp("the length or CRC of the new chunk does not match the source data");
    }
    CompactionDecision::Exchange(Seal {
        chunk: id,
        generation: chunk.generation,
        file_offset: row.offset,
        length,
        crc,
        members: chunk.replicas.iter().map(|replica| replica.server).collect(),
    })
}

#[cfg(test)]
mod tests;
