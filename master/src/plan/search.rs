//! Finds the chunks that may need repair, in bounded steps.
//!
//! Chunks with too few rows, with damage, with replicas in progress or with too many replicas have index rows. Those
//! whose replicas lie on a server that does not answer, or is drained, have none, because losing a server changes no
//! row: that server's replicas are scanned in the order of chunk ids, some rows in each round, and the chunks in most
//! need are kept in a window. What no row says, replicas on failing disks and chunks for which operators ask, comes in
//! as [`Hints`].
//!
//! Invariants: in memory there are at most [`WINDOW_MAX`] chunks and a cursor for each server; a round reads a bounded
//! number of rows; while all chunks are healthy a round reads the first row of four empty indexes and nothing else. A
//! finished scan rests for many times as long as it took, and is then repeated: a chunk may have been sealed behind its
//! cursor.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use gabion_protocol::ids::{ChunkId, ServerId};

use super::cluster_view::{ChunkView, ClusterView, Leaving, ServerAvailability};
use crate::state::key::{self, DamageKey, DegradedKey, Key, SurplusKey};
use crate::state::rows::{Rows, RowsError};
use crate::state::{balance, read, repair};

/// Most chunks that are kept from scans.
pub const WINDOW_MAX: usize = 1024;
/// Most replicas in progress that one round reads: far more than budgets allow.
pub const REPLICATIONS_MAX: usize = 1 << 14;
/// Rows of each index that one round reads.
const INDEX_PAGE: usize = 256;
/// Rows that one round scans: some tens of milliseconds.
const WALK_ROWS: usize = 4096;
/// Rows of a server that are read at once.
const WALK_PAGE: usize = 512;
/// Least rest after a scan.
const REST_MIN: Duration = Duration::from_secs(60);
/// Least rest after a scan of a server that is drained: writes that were in progress end there, and the operator waits
/// for them.
const REST_LEAVING: Duration = Duration::from_secs(5);
/// A scan is followed by a rest of this many times as long as it took.
const REST_TIMES: u32 = 10;

/// Chunks to look at that no index row names, because the reason is known in memory only.
#[derive(Debug, Clone, Default)]
pub struct Hints {
    /// Replicas on disks that fail or are drained.
    pub leaving: Leaving,
    /// Chunks for which an operator asked.
    pub asked: BTreeSet<ChunkId>,
}

/// The position of the search.
#[derive(Debug, Default)]
pub struct Search {
    walks: BTreeMap<ServerId, Walk>,
    /// Chunks that scans found to need replicas, those with the fewest first.
    window: BTreeSet<(usize, ChunkId)>,
    degraded: Option<DegradedKey>,
    damaged: Option<DamageKey>,
    surplus: Option<SurplusKey>,
}

/// The scan of one server's replicas.
#[derive(Debug)]
struct Walk {
    standing: ServerAvailability,
    began: Duration,
    after: Option<ChunkId>,
    /// When it ended; `None` while it goes on.
    ended: Option<Duration>,
    /// Whether other servers came or went since it began: what could not be repaired may be possible after that.
    again: bool,
    /// Whether chunks had to be left out of the window.
    overflowed: bool,
}

impl Walk {
    fn new(standing: ServerAvailability, now: Duration) -> Self {
        Self {
            standing,
            began: now,
            after: None,
            ended: None,
            again: false,
            overflowed: false,
        }
    }
}

impl Search {
    /// Reads the next rows, and returns the chunks to look at, each with its rows. Some of them need nothing.
    ///
    /// # Errors
    /// [`RowsError`] if the rows cannot be read.
    pub fn round(
        &mut self,
        rows: &dyn Rows,
        fleet: &ClusterView,
        hints: &Hints,
        now: Duration,
    ) -> Result<Vec<ChunkView>, RowsError> {
        let mut ids: BTreeSet<ChunkId> = hints.asked.clone();
        ids.extend(hints.leaving.keys());
        ids.extend(
            repair::replications(rows, REPLICATIONS_MAX)?
                .into_iter()
                .map(|key| key.chunk),
        );
        ids.extend(read::degraded(rows, INDEX_PAGE)?.into_iter().map(|key| key.chunk));
        let page = next_page(rows, &mut self.degraded)?;
        ids.extend(page.into_iter().map(|key| key.chunk));
        let page = next_page(rows, &mut self.damaged)?;
        ids.extend(page.into_iter().map(|key| key.chunk));
        let page = next_page(rows, &mut self.surplus)?;
        ids.extend(page.into_iter().map(|SurplusKey(id)| id));
        self.walk(rows, fleet, now)?;
        let window = std::mem::take(&mut self.window);
        ids.extend(window.into_iter().map(|(_, id)| id));
        let mut chunks = Vec::with_capacity(ids.len());
        for id in ids {
            if let Some(view) = chunk_view(rows, id)? {
                let view = view.marked(&hints.leaving);
                keep(&mut self.window, fleet, &view);
                chunks.push(view);
            }
        }
        Ok(chunks)
    }

    /// Returns whether scans have rows left to read, so that the next round should come soon.
    #[must_use]
    pub fn is_walking(&self) -> bool {
        self.walks.values().any(|walk| walk.ended.is_none())
    }

    /// Continues the scans of the servers whose replicas do not count, or soon may not.
    fn walk(&mut self, rows: &dyn Rows, fleet: &ClusterView, now: Duration) -> Result<(), RowsError> {
        self.update_scans(fleet, now);
        let mut left = WALK_ROWS;
        for (&server, walk) in &mut self.walks {
            while left > 0 && walk.ended.is_none() {
                let page = read::held(rows, server, walk.after, WALK_PAGE)?;
                left = left.saturating_sub(page.len().max(1));
                for (id, _) in page.iter().filter(|(_, held)| held.live) {
                    if let Some(view) = chunk_view(rows, *id)? {
                        walk.overflowed |= !keep(&mut self.window, fleet, &view);
                    }
                }
                walk.after = page.last().map(|(id, _)| *id);
                walk.ended = (page.len() < WALK_PAGE).then_some(now);
            }
        }
        Ok(())
    }

    /// Begins and ends scans as servers come and go.
    fn update_scans(&mut self, fleet: &ClusterView, now: Duration) {
        let now_unwell = fleet.standings().filter(|(_, is)| is.needs_replacing());
        let mut changed = false;
        self.walks.retain(|server, _| {
            let stays = fleet.candidate(*server).is_some() && fleet.standing(*server).needs_replacing();
            changed |= !stays;
            stays
        });
        for (server, standing) in now_unwell {
            if self.walks.get(&server).is_none_or(|walk| walk.standing != standing) {
                self.walks.insert(server, Walk::new(standing, now));
                changed = true;
            }
        }
        let has_room = self.window.len() < WINDOW_MAX / 2;
        for walk in self.walks.values_mut() {
            walk.again |= changed && walk.began < now;
            let Some(ended) = walk.ended else { continue };
            let least = if walk.standing == ServerAvailability::Leaving {
                REST_LEAVING
            } else {
                REST_MIN
            };
            let rest = least.max(ended.saturating_sub(walk.began) * REST_TIMES);
            let is_due = now.saturating_sub(ended) >= rest;
            if is_due || walk.again || walk.overflowed && has_room {
                *walk = Walk::new(walk.standing, now);
            }
        }
    }
}

/// Keeps a chunk in the window if replicas of it are missing and can be made. Returns `false` if a chunk had to be
/// left out: another one, or this one.
fn keep(window: &mut BTreeSet<(usize, ChunkId)>, fleet: &ClusterView, view: &ChunkView) -> bool {
    let seen = fleet.assess(view, &BTreeSet::new());
    if seen.missing == 0 || fleet.sources(view).is_empty() {
        return true;
    }
    window.insert((seen.present.len(), view.id));
    if window.len() <= WINDOW_MAX {
        return true;
    }
    window.pop_last();
    false
}

/// Returns the chunk `id` with what is known of its replicas; `None` if there is no such chunk.
///
/// # Errors
/// [`RowsError`] if the rows cannot be read.
pub fn chunk_view(rows: &dyn Rows, id: ChunkId) -> Result<Option<ChunkView>, RowsError> {
    let Some(chunk) = read::chunk(rows, id)? else {
        return Ok(None);
    };
    let reports = read::damaged(rows, id)?;
    let confirmed = reports.iter().filter(|(_, damage)| damage.confirmed);
    Ok(Some(ChunkView {
        id,
        chunk,
        damaged: confirmed.map(|(server, _)| *server).collect(),
        reported: reports.iter().map(|(server, _)| *server).collect(),
        leaving: BTreeSet::new(),
        moving: balance::of(rows, id)?,
    }))
}

/// Returns the next page of an index; after the last page, the first one again.
fn next_page<K: Key + Clone>(rows: &dyn Rows, after: &mut Option<K>) -> Result<Vec<K>, RowsError> {
    let found = key::scan_after(rows, K::ALL, after.as_ref(), INDEX_PAGE)?;
    let keys: Vec<K> = found.into_iter().map(|(key, _)| key).collect();
    *after = keys.last().filter(|_| keys.len() == INDEX_PAGE).cloned();
    Ok(keys)
}
