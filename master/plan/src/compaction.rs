//! Compaction: which runs of a file's extents are replaced by one large chunk.
//!
//! Rules:
//! * a run consists of neighbours without a gap, of at least [`RunLimits::least`] and at most [`RunLimits::most`]
//!   extents, and fits into one chunk;
//! * none of them is longer than all others together. So the extent that holds a byte is at least twice as long after
//!   each compaction, and a byte is written again at most as often as a chunk can be halved: a million appends cost
//!   some ten times their bytes, however they come;
//! * an extent that cannot be compacted at the moment (its chunk lacks replicas, or a compaction of it is in progress)
//!   ends a run.
//!
//! A file that changes all the time is compacted in long runs only, and where very many extents follow each other; one
//! that has not changed for [`QUIET_MS`], in short ones too. Each run leaves one extent of eight at least, so that the
//! compactions of a file that does not change come to an end.
//!
//! [`decide`] says what becomes of a compaction in progress. [`sweep`] scans the files, and [`census`] finds their chunks that
//! have mostly been overwritten.
//!
//! Pure: extents are arguments, and runs are returned.

mod census;
mod round;
pub mod sweep;
mod walk;

use std::ops::Range;

use gabion_protocol::ids::{ChunkId, ReplicaNumber, ServerId};
use gabion_protocol::messages::master::Seal;

use gabion_state::key::{Chunk, Compaction};

/// Milliseconds of state time without a change after which a file counts as quiet.
pub const QUIET_MS: u64 = 3_000;
/// Fewest extents of a run in a file that is being changed: the next extents may be compacted together with it.
pub const BUSY_RUN_MIN: usize = 64;

/// An extent of a file as this planner sees it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RunExtent {
    /// Its position in the file, in bytes.
    pub offset: u64,
    /// Its length in bytes.
    pub length: u64,
    /// Whether it can be compacted at the moment.
    pub is_free: bool,
}

/// Limits for a run of extents.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RunLimits {
    /// Fewest extents.
    pub least: usize,
    /// Most extents.
    pub most: usize,
    /// Most bytes.
    pub bytes_max: u64,
}

/// Returns the runs to compact, as index ranges of `parts`, in file order and without overlap. `parts` are neighbouring
/// extents of a file, in order.
#[must_use]
pub fn runs(parts: &[RunExtent], terms: &RunLimits) -> Vec<Range<usize>> {
    let mut runs = Vec::new();
    let mut begin = 0;
    while begin < parts.len() {
        match longest(parts, begin, terms) {
            Some(end) => {
                runs.push(begin..end);
                begin = end;
            }
            None => begin += 1,
        }
    }
    runs
}

/// Returns the end of the longest run that begins at the index `begin`; `None` if there is none.
fn longest(parts: &[RunExtent], begin: usize, terms: &RunLimits) -> Option<usize> {
    let (mut sum, mut longest, mut next) = (0u64, 0u64, parts.get(begin)?.offset);
    let mut end = None;
    for (at, part) in parts.iter().enumerate().skip(begin).take(terms.most) {
        sum = sum.saturating_add(part.length);
        longest = longest.max(part.length);
        if !part.is_free || part.offset != next || sum > terms.bytes_max {
            break;
        }
        next = part.offset.saturating_add(part.length);
        let count = at + 1 - begin;
        if count >= terms.least && longest <= sum / 2 {
            end = Some(at + 1);
        }
    }
    end
}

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
