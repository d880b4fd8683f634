//! A count of all chunks, together with what it was made from. The next count then reads only the chunks that have changed since,
//! and those on the chunkservers that were lost or have returned.

use std::collections::BTreeSet;

use gabion_protocol::ids::ChunkId;
use gabion_raft::store::state_db::View;
use gabion_state::key::{ChunkKey, ChunkRole};
use gabion_state::rows::RowsError;
use gabion_state::{key, read};

use super::chunk_scan::{for_each_chunk, visit_chunk};
use super::standing::Standing;
use super::tally::{Sign, Tally};

/// A pass over all rows reads about this many chunks in the time that it takes to count a single one again.
const LOOKUP_COST: u64 = 8;
/// This many chunks are always counted again one by one.
const FEW_CHUNKS: u64 = 10_000;
/// More than this many never are, because their ids would take too much memory.
const CHUNKS_MAX: u64 = 2_000_000;
/// Builds for tests compare each update with a full count, if there are at most this many chunks.
const CHECKED_CHUNKS_MAX: u64 = 2_000;

#[derive(Debug)]
pub(super) struct Census {
    pub(super) rows: View,
    /// The log index that `rows` show.
    pub(super) index: u64,
    standing: Standing,
    pub(super) tally: Tally,
    /// The number of chunks that were read for this count, or `None` if all were.
    pub(super) recounted: Option<usize>,
}

impl Census {
    /// Counts all chunks in `rows`.
    pub(super) fn take(rows: View, standing: Standing) -> Result<Self, RowsError> {
        Ok(Self {
            tally: count_all(&rows, &standing)?,
            index: rows.applied_index()?,
            rows,
            standing,
            recounted: None,
        })
    }

    /// Returns the same counts as [`Self::take`]. `changed` must include every chunk whose row differs between this census and
    /// `rows`.
    pub(super) fn update(self, rows: View, standing: Standing, changed: Vec<ChunkId>) -> Result<Self, RowsError> {
        let Some(affected) = self.affected(&rows, &standing, changed)? else {
            drop(self);
            return Self::take(rows, standing);
        };
        let mut tally = self.tally;
        for (sign, rows, by) in [
            (Sign::Minus, &self.rows, &self.standing),
            (Sign::Plus, &rows, &standing),
        ] {
            for id in &affected {
                visit_chunk(rows, &by.damaged, *id, &mut |id, chunk, stripe| {
                    tally.count(sign, by, id, chunk, stripe);
                })?;
            }
        }
        if tally.chunks <= CHECKED_CHUNKS_MAX {
            debug_assert_eq!(tally, count_all(&rows, &standing)?);
        }
        Ok(Self {
            tally,
            index: rows.applied_index()?,
            rows,
            standing,
            recounted: Some(affected.len()),
        })
    }

    /// Returns the chunks that may count differently now, or `None` if it is better to count all.
    fn affected(
        &self,
        rows: &View,
        standing: &Standing,
        changed: Vec<ChunkId>,
    ) -> Result<Option<BTreeSet<ChunkId>>, RowsError> {
        if standing.has_several_racks != self.standing.has_several_racks || self.tally.runs_out_of_misplaced() {
            return Ok(None);
        }
        let limit = (self.tally.chunks / LOOKUP_COST).clamp(FEW_CHUNKS, CHUNKS_MAX) as usize;
        let mut affected = BTreeSet::from_iter(changed);
        let damage = standing.damaged.symmetric_difference(&self.standing.damaged);
        affected.extend(damage.map(|(chunk, _)| *chunk));
        for server in standing.changed_servers(&self.standing) {
            let held = read::held(rows, server, None, limit + 1)?;
            affected.extend(held.into_iter().map(|(chunk, _)| chunk));
            if affected.len() > limit {
                break;
            }
        }
        if affected.len() > limit {
            return Ok(None);
        }
        let mut striped = Vec::new();
        for id in &affected {
            let row = match key::get(rows, &ChunkKey(*id))? {
                Some(row) => Some(row),
                None => key::get(&self.rows, &ChunkKey(*id))?,
            };
            if let Some(ChunkRole::Shard { of, .. }) = row.map(|row| row.role) {
                striped.push(of);
            }
        }
        affected.extend(striped);
        Ok(Some(affected))
    }
}

fn count_all(rows: &View, by: &Standing) -> Result<Tally, RowsError> {
    let mut tally = Tally::default();
    for_each_chunk(rows, &by.damaged, &mut |id, chunk, stripe| {
        tally.count(Sign::Plus, by, id, chunk, stripe);
    })?;
    Ok(tally)
}
