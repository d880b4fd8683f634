//! Moves replicas to another server if their own has no room in their class. These are the moves of rebalancing, with the same
//! rules and the same budget. Repair carries them out, and drops the old replica as surplus.

use std::collections::BTreeSet;

use gabion_protocol::StorageClass;
use gabion_protocol::ids::{ChunkId, ServerId};

use super::chunk_set::ChunkSet;
use crate::balance::flows::PendingTransfers;
use crate::balance::{is_at_rest, may_move, unit};
use crate::cluster_view::{ChunkView, ClusterView};
use crate::repair::{fits, weight};
use crate::search::chunk_view;
use gabion_state::balance::ReplicaMove;
use gabion_state::key::ReplicaState;
use gabion_state::rows::{Rows, RowsError};

/// The chunks that one round considers.
const ROUND_CHUNKS: usize = 1024;

/// Returns the servers whose replica is outside `class`.
pub(super) fn misplaced(fleet: &ClusterView, view: &ChunkView, class: StorageClass) -> impl Iterator<Item = ServerId> {
    let holders = view.chunk.replicas_in(ReplicaState::Live).map(|replica| replica.server);
    holders.filter(move |server| fleet.classes.is_outside(*server, view.id, class))
}

/// Returns the servers that could take the replica of `from` into `class`.
pub(super) fn targets(
    fleet: &ClusterView,
    view: &ChunkView,
    from: ServerId,
    class: StorageClass,
) -> impl Iterator<Item = ServerId> {
    let able = fleet.takers().filter(move |to| {
        fleet.classes.has_room(to.server, class, view.chunk.length)
            && fleet.is_steady(to.server)
            && may_move(fleet, view, from, to)
    });
    able.map(|to| to.server)
}

/// Returns the next moves for the chunks in `queue`, with at most `budget` bytes in progress from or to each server. A chunk leaves
/// the queue once nothing more can be done for it. `avoid` lists the copies that have recently failed.
///
/// # Errors
/// [`RowsError`] if the rows cannot be read.
pub fn plan(
    rows: &dyn Rows,
    fleet: &ClusterView,
    queue: &mut ChunkSet,
    budget: u64,
    avoid: &BTreeSet<(ChunkId, ServerId)>,
) -> Result<Vec<ReplicaMove>, RowsError> {
    let mut busy = PendingTransfers::read(rows, &[])?.busy;
    let (mut moves, mut units) = (Vec::new(), BTreeSet::new());
    for id in Vec::from_iter(queue.after(None).take(ROUND_CHUNKS)) {
        let Some(view) = chunk_view(rows, id)? else {
            queue.remove(id);
            continue;
        };
        let is_dropping = view
            .chunk
            .replicas_in(ReplicaState::Dropping)
            .any(|old| fleet.answers(old.server));
        if view.moving.is_some() || is_dropping || units.contains(&unit(&view)) {
            continue;
        }
        let (class, length) = (fleet.classes.wanted(id), view.chunk.length);
        let sources = misplaced(fleet, &view, class).filter(|from| !fleet.classes.has_room(*from, class, length));
        let pairs = sources.flat_map(|from| targets(fleet, &view, from, class).map(move |to| (from, to)));
        let mut pairs = pairs.filter(|(_, to)| !avoid.contains(&(id, *to))).peekable();
        if !is_at_rest(fleet, &view) || pairs.peek().is_none() {
            queue.remove(id);
            continue;
        }
        let affordable =
            pairs.filter(|(from, to)| fits(&busy.from, *from, length, budget) && fits(&busy.to, *to, length, budget));
        if let Some((from, to)) = affordable.max_by_key(|(_, to)| fleet.classes.servers[to].space.of(class).bytes_free)
        {
            *busy.from.entry(from).or_default() += weight(length);
            *busy.to.entry(to).or_default() += weight(length);
            units.insert(unit(&view));
            moves.push(ReplicaMove {
                chunk: id,
                planned: view.chunk.replicas.clone(),
                from,
                to,
            });
        }
    }
    Ok(moves)
}
