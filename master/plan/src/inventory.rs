//! Inventory: what differs between a page of the replicas that a server lists and the masters' rows.
//!
//! A page is listed at one time and the rows are read at a later one, so one comparison proves nothing: a replica that
//! was dropped, or made, in between differs without being wrong. So it is done twice, and the second page is listed
//! *after* the first rows were read. Then
//!
//! * a replica that no row named at the first reading, and that is listed again, is unknown for good: rows are there
//!   from before a replica is made until it is gone, and numbers are never given twice;
//! * a replica that had a live row at the first reading and is not listed after it, and that has this row still, is
//!   missing.
//!
//! Pure: the pages and the rows are arguments.

use std::collections::BTreeSet;

use gabion_protocol::ids::{ChunkId, ReplicaId, ServerId};
use gabion_protocol::inventory::{Bucket, block_end, next_id};
use gabion_protocol::messages::master::{BucketPage, BucketRequest};

use gabion_state::inventory::{ReplicaLookup, expected, standing};
use gabion_state::key::{self, Key as _, ReplicaKey, ReplicaState};
use gabion_state::read;
use gabion_state::rows::{Rows, RowsError};

/// The differences between a page and the rows.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Differences {
    /// Replicas that the server should have and does not list.
    pub missing: BTreeSet<ReplicaId>,
    /// Replicas that it lists and that no row names.
    pub unknown: BTreeSet<ReplicaId>,
    /// Replicas that it lists and that were never given out, as far as the rows know.
    pub forgotten: BTreeSet<ReplicaId>,
    /// Replicas that it lists although it has called them damaged.
    pub doubted: BTreeSet<ReplicaId>,
}

impl Differences {
    /// Returns whether there are no differences.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.missing.is_empty() && self.unknown.is_empty() && self.forgotten.is_empty() && self.doubted.is_empty()
    }

    /// Returns the differences that `later`, a later comparison, has found as well.
    #[must_use]
    pub fn confirmed_by(&self, later: &Self) -> Self {
        let both = |a: &BTreeSet<ReplicaId>, b: &BTreeSet<ReplicaId>| a & b;
        Self {
            missing: both(&self.missing, &later.missing),
            unknown: both(&self.unknown, &later.unknown),
            forgotten: both(&self.forgotten, &later.forgotten),
            doubted: both(&self.doubted, &later.doubted),
        }
    }
}

/// Returns whether `page` answers the request `asked`, and is sorted as pages are. Other pages are ignored.
#[must_use]
pub fn is_sound(page: &BucketPage, asked: &BucketRequest) -> bool {
    let bucket = Bucket::new(asked.bucket);
    let belongs = |replica: &ReplicaId| Some(Bucket::of(replica.0)) == bucket && Some(replica.0) > asked.after;
    // A chunk may have several replicas on a server, one on each of several disks.
    let sorted = page.replicas.windows(2).all(|pair| pair[0] < pair[1]);
    page.ask == *asked && sorted && page.replicas.iter().all(belongs) && (!page.more || !page.replicas.is_empty())
}

/// Compares the replicas that `server` lists in `page` with the rows.
///
/// # Errors
/// [`RowsError`] if the rows cannot be read.
pub fn compare(rows: &dyn Rows, server: ServerId, page: &BucketPage) -> Result<Differences, RowsError> {
    let mut found = Differences::default();
    for (chunk, number) in page.replicas.iter().copied() {
        match standing(rows, server, chunk, number)? {
            // A replica that is being made may be there before its row says so, and one that is dropped may still be
            // there.
            ReplicaLookup::Known(ReplicaState::Copying | ReplicaState::Dropping) | ReplicaLookup::SetAside => {}
            ReplicaLookup::Known(ReplicaState::Live) => {
                if read::is_damaged(rows, server, (chunk, number))? {
                    found.doubted.insert((chunk, number));
                }
            }
            ReplicaLookup::Unknown => drop(found.unknown.insert((chunk, number))),
            ReplicaLookup::Forgotten => drop(found.forgotten.insert((chunk, number))),
        }
    }
    let listed: BTreeSet<ReplicaId> = page.replicas.iter().copied().collect();
    // If more pages follow, the replicas after the last one listed here are not missing.
    let until = page.replicas.last().filter(|_| page.more).map(|(chunk, _)| *chunk);
    found.missing = &held(rows, server, &page.ask, until)? - &listed;
    Ok(found)
}

/// Returns the replicas that `server` should list for the request `ask`, up to the chunk `until`.
fn held(
    rows: &dyn Rows,
    server: ServerId,
    ask: &BucketRequest,
    until: Option<ChunkId>,
) -> Result<BTreeSet<ReplicaId>, RowsError> {
    let mut found = BTreeSet::new();
    let Some(bucket) = Bucket::new(ask.bucket) else {
        return Ok(found);
    };
    let end = key::prefix_end(&ReplicaKey::prefix(server));
    let at = |chunk: ChunkId| ReplicaKey { server, chunk }.encode();
    let mut from = match ask.after {
        None => bucket.next(ChunkId::from_bytes([0; ChunkId::BYTES])),
        Some(after) => next_id(after).and_then(|next| bucket.next(next)),
    };
    while let Some(look) = from {
        // The next row there is, wherever it is: ranges of ids without a row are skipped in one step.
        let next = key::scan::<ReplicaKey>(rows, &at(look), &end, 1)?;
        let Some(chunk) = next.first().map(|(key, _)| key.chunk) else {
            break;
        };
        let last = until.unwrap_or(chunk);
        if chunk > last {
            break;
        }
        if Bucket::of(chunk) != bucket {
            from = bucket.next(chunk);
            continue;
        }
        let block_end = block_end(chunk);
        let after_block = next_id(block_end);
        let to = after_block.map_or_else(|| end.clone(), at);
        for (row, _) in key::scan::<ReplicaKey>(rows, &at(chunk), &to, usize::MAX)? {
            if until.is_some_and(|until| row.chunk > until) {
                break;
            }
            if let Some(number) = expected(rows, server, row.chunk)? {
                found.insert((row.chunk, number));
            }
        }
        from = after_block.and_then(|next| bucket.next(next));
    }
    Ok(found)
}

#[cfg(test)]
mod tests;
