//! Finds the chunks that may need repair, in bounded steps.
//!
//! Chunks with too few rows, with damage, with replicas in progress, with too many replicas or with a stripe to decode have index rows. Those
//! whose replicas lie on a server that does not answer, or is drained, have none, because losing a server changes no
//! row: that server's replicas are scanned in the order of chunk ids, some rows in each round, and the chunks in need
//! wait in a backlog. What no row says, replicas on failing disks and chunks for which operators ask, comes in as
//! [`Hints`].
//!
//! Invariants: in memory there are at most [`BACKLOG_MAX`] chunk ids and a cursor for each server; a round reads a bounded
//! number of rows; while all chunks are healthy a round reads the first row of five empty indexes and nothing else. A
//! finished scan rests for many times as long as it took, and is then repeated: a chunk may have been sealed behind its
//! cursor. It is repeated earlier only if the search has had to forget a chunk that can be repaired.

mod backlog;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use gabion_protocol::ids::{ChunkId, ServerId};

use self::backlog::Backlog;
use super::cluster_view::{ChunkView, ClusterView, Leaving, ServerAvailability};
use gabion_state::erasure::stripes::StripeRows;
use gabion_state::key::{self, DamageKey, DecodingKey, DegradedKey, Key, SurplusKey};
use gabion_state::rows::{Rows, RowsError};
use gabion_state::{balance, read, repair};

/// Most chunks that wait in memory. An id takes 16 bytes, and the trees that hold the ids are about half full.
pub const BACKLOG_MAX: usize = 1 << 23;
/// Most waiting chunks that one round looks at in a small cluster.
const TURN_MAX: usize = 1024;
/// The same for each server of a large one. A server then gets several copies at once, which share its heartbeats and log entries.
const TURN_PER_SERVER: usize = 3;
/// Most replicas in progress that one round reads: twice as many as repair begins.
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
    /// Chunks for which an operator asked, and those whose replicas are being re-read.
    pub asked: BTreeSet<ChunkId>,
    /// Shards that were in the way of others, and chunks that lay in one rack, when the chunks were last counted.
    pub misplaced: Arc<Vec<ChunkId>>,
}

/// The position of the search.
#[derive(Debug, Default)]
pub struct Search {
    walks: BTreeMap<ServerId, Walk>,
    /// Chunks that need replicas, and can be read.
    backlog: Backlog,
    /// Chunks that had replicas in progress in the last round. No index row may name them once such a replica has failed.
    watched: BTreeSet<ChunkId>,
    /// The misplaced shards and chunks that were last added to the backlog.
    misplaced: Arc<Vec<ChunkId>>,
    /// The servers that could be read in the last round.
    answering: BTreeSet<ServerId>,
    /// Whether a chunk was forgotten because it could not be read.
    met_unreadable: bool,
    /// Whether a chunk was forgotten because the backlog was full.
    overflowed: bool,
    /// Whether the last round has shortened a backlog that takes several turns.
    is_draining: bool,
    degraded: Option<DegradedKey>,
    damaged: Option<DamageKey>,
    surplus: Option<SurplusKey>,
    decoding: Option<DecodingKey>,
}

/// The scan of one server's replicas.
#[derive(Debug)]
struct Walk {
    standing: ServerAvailability,
    began: Duration,
    after: Option<ChunkId>,
    /// When it ended; `None` while it goes on.
    ended: Option<Duration>,
    /// Whether it must be repeated without a rest.
    again: bool,
    /// Whether the server has been scanned before, with the same availability.
    is_repeat: bool,
    /// Whether the server was found to have no replicas, as one that was removed long ago.
    is_empty: bool,
}

impl Walk {
    fn new(standing: ServerAvailability, now: Duration, is_repeat: bool) -> Self {
        Self {
            standing,
            began: now,
            after: None,
            ended: None,
            again: false,
            is_repeat,
            is_empty: false,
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
        // The first page is read in every round, so that its chunks are finished before many others take up space twice.
        if self.decoding.is_some() {
            ids.extend(next_page(rows, &mut None)?.into_iter().map(|DecodingKey(id)| id));
        }
        let page = next_page(rows, &mut self.decoding)?;
        ids.extend(page.into_iter().map(|DecodingKey(id)| id));
        self.walk(rows, fleet, now)?;
        if !Arc::ptr_eq(&self.misplaced, &hints.misplaced) {
            self.misplaced = Arc::clone(&hints.misplaced);
            self.backlog.add_last(&self.misplaced, BACKLOG_MAX);
        }
        let turn = TURN_MAX.max(TURN_PER_SERVER * self.answering.len());
        ids.extend(self.backlog.next_turn(turn));
        let (watched, waiting) = (std::mem::take(&mut self.watched), self.backlog.len());
        ids.extend(&watched);
        let mut chunks = Vec::with_capacity(ids.len());
        // Usually there is neither damage nor a move, and thousands of chunks need not be looked up for them.
        let is_bare = read::damage_reports(rows, 1)?.is_empty() && balance::moves(rows, 1)?.is_empty();
        let view_of = if is_bare { bare_view } else { chunk_view };
        for id in ids {
            let is_from_scan = self.backlog.remove(id) || watched.contains(&id);
            if let Some(view) = view_of(rows, id)? {
                let view = view.marked(&hints.leaving);
                self.keep(fleet, &view, is_from_scan);
                chunks.push(view);
            }
        }
        self.is_draining = self.backlog.len() < waiting && self.is_backlogged();
        Ok(chunks)
    }

    /// Returns whether rows are left to read, so that the next round should come soon.
    #[must_use]
    pub fn is_walking(&self) -> bool {
        self.is_draining || self.walks.values().any(|walk| walk.ended.is_none())
    }

    /// Returns whether more chunks wait than a round in a small cluster looks at.
    #[must_use]
    pub fn is_backlogged(&self) -> bool {
        self.backlog.len() > TURN_MAX
    }

    /// Continues the scans of the servers whose replicas do not count, or soon may not. First scans go before repeated ones.
    fn walk(&mut self, rows: &dyn Rows, fleet: &ClusterView, now: Duration) -> Result<(), RowsError> {
        self.update_scans(fleet, now);
        let mut left = WALK_ROWS;
        while left > 0 {
            let unfinished = self.walks.iter_mut().filter(|(_, walk)| walk.ended.is_none());
            let Some((server, walk)) = unfinished.min_by_key(|(_, walk)| walk.is_repeat) else {
                break;
            };
            let page = read::held(rows, *server, walk.after, WALK_PAGE)?;
            left = left.saturating_sub(page.len().max(1));
            walk.is_empty = walk.after.is_none() && page.is_empty();
            walk.after = page.last().map(|(id, _)| *id);
            walk.ended = (page.len() < WALK_PAGE).then_some(now);
            for (id, _) in page.iter().filter(|(_, held)| held.live) {
                // Damage and moves have indexes of their own, so the scan saves those lookups.
                if let Some(view) = bare_view(rows, *id)? {
                    self.keep(fleet, &view, true);
                }
            }
        }
        Ok(())
    }

    /// Begins and ends scans as servers come and go.
    fn update_scans(&mut self, fleet: &ClusterView, now: Duration) {
        let has_scans = |walks: &BTreeMap<ServerId, Walk>| walks.values().any(|walk| !walk.is_empty);
        let had_scans = has_scans(&self.walks);
        self.walks
            .retain(|server, _| fleet.candidate(*server).is_some() && fleet.standing(*server).needs_replacing());
        if had_scans && !has_scans(&self.walks) && self.is_backlogged() {
            // All servers are back. The few chunks that still need replicas are named by an index or a hint.
            (self.backlog, self.misplaced) = Default::default();
        }
        let servers = fleet.candidates().map(|candidate| candidate.server);
        let answering: BTreeSet<_> = servers.filter(|server| fleet.answers(*server)).collect();
        let may_be_readable = !answering.is_subset(&self.answering) && std::mem::take(&mut self.met_unreadable);
        let has_room = self.backlog.len() < BACKLOG_MAX / 2 && std::mem::take(&mut self.overflowed);
        self.answering = answering;
        for walk in self.walks.values_mut() {
            walk.again |= may_be_readable || has_room;
            let Some(ended) = walk.ended else { continue };
            let least = if walk.standing == ServerAvailability::Leaving {
                REST_LEAVING
            } else {
                REST_MIN
            };
            let rest = least.max(ended.saturating_sub(walk.began) * REST_TIMES);
            if walk.again || now.saturating_sub(ended) >= rest {
                *walk = Walk::new(walk.standing, now, true);
            }
        }
        for (server, standing) in fleet.standings().filter(|(_, is)| is.needs_replacing()) {
            if self.walks.get(&server).is_none_or(|walk| walk.standing != standing) {
                self.walks.insert(server, Walk::new(standing, now, false));
            }
        }
    }

    /// Keeps a chunk in the backlog if replicas of it are missing and can be made. Unless it `is_from_scan`, an index or a hint
    /// will name it again, so it is kept only while its queue is short.
    fn keep(&mut self, fleet: &ClusterView, view: &ChunkView, is_from_scan: bool) {
        let seen = fleet.assess_with_stripe(view, &BTreeSet::new());
        if !seen.copying.is_empty() {
            self.watched.insert(view.id);
        }
        if seen.missing == 0 {
            return;
        }
        let redundancy = fleet.redundancy(view, &seen);
        let has_sources = !fleet.sources(view).is_empty() || !fleet.decoding_sources(view).is_empty();
        if !has_sources && !fleet.needs_damaged_sources(view) {
            self.met_unreadable = true;
        } else if is_from_scan || self.backlog.len_of(redundancy) < TURN_MAX {
            self.overflowed |= !self.backlog.insert(view.id, redundancy, BACKLOG_MAX);
        }
    }
}

/// Returns the chunk `id` with what is known of its replicas; `None` if there is no such chunk.
///
/// # Errors
/// [`RowsError`] if the rows cannot be read.
pub fn chunk_view(rows: &dyn Rows, id: ChunkId) -> Result<Option<ChunkView>, RowsError> {
    let Some(view) = bare_view(rows, id)? else {
        return Ok(None);
    };
    // A few lookups cost less than one scan, because filters answer them.
    let mut reports = Vec::new();
    for server in view.chunk.kept().map(|replica| replica.server) {
        reports.extend(key::get(rows, &DamageKey { chunk: id, server })?.map(|damage| (server, damage)));
    }
    let confirmed = reports.iter().filter(|(_, damage)| damage.confirmed);
    Ok(Some(ChunkView {
        damaged: confirmed.map(|(server, _)| *server).collect(),
        reported: reports.iter().map(|(server, _)| *server).collect(),
        moving: balance::of(rows, id)?,
        ..view
    }))
}

/// As [`chunk_view`], but without the chunk's damage reports and its move.
fn bare_view(rows: &dyn Rows, id: ChunkId) -> Result<Option<ChunkView>, RowsError> {
    let Some(chunk) = read::chunk(rows, id)? else {
        return Ok(None);
    };
    Ok(Some(ChunkView {
        id,
        stripe: StripeRows::committed(rows, id, &chunk)?.map(Box::new),
        chunk,
        damaged: BTreeSet::new(),
        reported: BTreeSet::new(),
        leaving: BTreeSet::new(),
        moving: None,
    }))
}

/// Returns the next page of an index; after the last page, the first one again.
fn next_page<K: Key + Clone>(rows: &dyn Rows, after: &mut Option<K>) -> Result<Vec<K>, RowsError> {
    let found = key::scan_after(rows, K::ALL, after.as_ref(), INDEX_PAGE)?;
    let keys: Vec<K> = found.into_iter().map(|(key, _)| key).collect();
    *after = keys.last().filter(|_| keys.len() == INDEX_PAGE).cloned();
    Ok(keys)
}

#[cfg(test)]
mod tests;
