//! Scans the replicas of full servers, in bounded steps, to find some that can be moved.
//!
//! Invariants: a round reads a bounded number of rows, and none if no server may give anything away; in memory there is
//! a cursor for each such server. A scan of all of a server's replicas that found nothing to move is followed by a
//! rest, which is the longer the more it read, unless servers come or go: with three servers and three replicas of
//! everything nothing can move, however uneven they are.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use gabion_protocol::ids::{ChunkId, ServerId};

use super::{Balancer, MoveDecision};
use crate::search::chunk_view;
use gabion_state::balance::ReplicaMove;
use gabion_state::read;
use gabion_state::rows::{Rows, RowsError};

/// Rows that one round scans: some tens of milliseconds.
pub const ROUND_ROWS: usize = 4096;
/// The most rows that are read at once.
const PAGE: usize = 256;
/// Rows that are read first. One large chunk uses up a server's budget, so a round often needs only one row of each server.
const FIRST_PAGE: usize = 8;
/// Least rest after a scan that found nothing.
const REST_MIN: Duration = Duration::from_secs(60);
/// Rest after such a scan for each round that it took, of some tens of milliseconds each.
const REST_FOR_ROUND: Duration = Duration::from_secs(5);

/// The positions of the scans.
#[derive(Debug, Default)]
pub struct Sweep {
    walks: BTreeMap<ServerId, Walk>,
    /// The servers that took part in the last round.
    taking_part: BTreeSet<ServerId>,
}

/// The scan of one server's replicas.
#[derive(Debug, Clone, Copy, Default)]
struct Walk {
    /// Number of rounds that it took. Not the time since it began: its server may have had nothing to give for long in
    /// between.
    rounds: u32,
    /// The time of the last of these rounds.
    went_on: Option<Duration>,
    after: Option<ChunkId>,
    found: bool,
    /// When it ended without having found anything.
    ended: Option<Duration>,
}

impl Walk {
    /// Counts a round at `now`, once.
    fn go_on(&mut self, now: Duration) {
        if self.went_on.replace(now) != Some(now) {
            self.rounds += 1;
        }
    }

    /// Returns whether the scan found nothing and its rest is not over.
    fn is_resting(&self, now: Duration) -> bool {
        self.ended.is_some_and(|ended| {
            let rest = REST_MIN.max(REST_FOR_ROUND.saturating_mul(self.rounds));
            now.saturating_sub(ended) < rest
        })
    }
}

impl Sweep {
    /// Returns the moves to begin, and whether rows are left to scan.
    ///
    /// # Errors
    /// [`RowsError`] if the rows cannot be read.
    pub fn round(
        &mut self,
        rows: &dyn Rows,
        balancer: &mut Balancer<'_>,
        now: Duration,
    ) -> Result<(Vec<ReplicaMove>, bool), RowsError> {
        let taking_part = balancer.taking_part();
        if taking_part != self.taking_part {
            // What could not be moved before may be possible with these servers.
            self.walks.clear();
            self.taking_part = taking_part;
        }
        self.walks
            .retain(|_, walk| walk.ended.is_none() || walk.is_resting(now));
        let mut moves = Vec::new();
        let (mut left, mut pages) = (ROUND_ROWS, BTreeMap::new());
        while let Some(from) = balancer.next_source(|server| self.is_resting(server, now)) {
            if left == 0 {
                return Ok((moves, true));
            }
            let walk = self.walks.entry(from).or_default();
            walk.go_on(now);
            let page = *pages.entry(from).and_modify(|page| *page = PAGE).or_insert(FIRST_PAGE);
            left = left.saturating_sub(step(rows, balancer, (from, walk, page), now, &mut moves)?);
        }
        Ok((moves, false))
    }

    /// Returns whether a scan of `server` found nothing a short while ago.
    pub(super) fn is_resting(&self, server: ServerId, now: Duration) -> bool {
        self.walks.get(&server).is_some_and(|walk| walk.is_resting(now))
    }
}

/// Reads up to `limit` replicas of `from`, and adds the moves to `moves`. Returns the number of rows read, at least one.
fn step(
    rows: &dyn Rows,
    balancer: &mut Balancer<'_>,
    (from, walk, limit): (ServerId, &mut Walk, usize),
    now: Duration,
    moves: &mut Vec<ReplicaMove>,
) -> Result<usize, RowsError> {
    let page = read::held(rows, from, walk.after, limit)?;
    for (id, held) in &page {
        if !balancer.takes_more_from(from) {
            return Ok(page.len());
        }
        let view = if held.live { chunk_view(rows, *id)? } else { None };
        match view.map_or(MoveDecision::Stays, |view| balancer.consider(from, &view)) {
            MoveDecision::Moves(one) => {
                walk.found = true;
                moves.push(one);
            }
            MoveDecision::Waits => return Ok(page.len()),
            MoveDecision::Stays => {}
        }
        walk.after = Some(*id);
    }
    if page.len() < limit {
        *walk = match walk.found {
            true => Walk::default(),
            false => Walk {
                ended: Some(now),
                ..*walk
            },
        };
    }
    Ok(page.len().max(1))
}
