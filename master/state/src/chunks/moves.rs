//! The rows of moves in progress: balance begins a move, and the change of the chunk that completes or breaks it ends
//! it.

use gabion_protocol::ids::ChunkId;

use crate::store::key::{Chunk, Move, MoveKey, Phase, ReplicaState};
use crate::store::rows::RowsError;
use crate::store::tx::Tx;

/// Returns whether a move is in progress: its target replica is being written, or is live and the source replica is not
/// dropped yet.
#[must_use]
pub fn is_under_way(chunk: &Chunk, row: &Move) -> bool {
    chunk.replica_state(row.from, row.source_replica) == Some(ReplicaState::Live)
        && match chunk.replica_state(row.to, row.target_replica) {
            Some(ReplicaState::Copying) => true,
            Some(ReplicaState::Live) => chunk.live() > usize::from(chunk.wanted),
            Some(ReplicaState::Dropping) | None => false,
        }
}

/// Deletes the move of the chunk `id` if the change of the chunk from `old` to `new` ends it. Reads the row only after
/// changes that may end a move: the chunk lost replicas (`has_lost_replicas`), or has another number of live or wanted
/// ones.
pub(super) fn end_finished_move(
    tx: &mut Tx<'_>,
    id: ChunkId,
    old: Option<&Chunk>,
    new: Option<&Chunk>,
    has_lost_replicas: bool,
) -> Result<(), RowsError> {
    let Some(old) = old else { return Ok(()) };
    let counts = |chunk: &Chunk| (chunk.live(), chunk.wanted);
    let recounted = old.phase == Phase::Sealed && new.is_some_and(|new| counts(new) != counts(old));
    if !has_lost_replicas && !recounted {
        return Ok(());
    }
    if let Some(row) = tx.get(&MoveKey(id))?
        && !new.is_some_and(|chunk| is_under_way(chunk, &row))
    {
        tx.delete(&MoveKey(id));
    }
    Ok(())
}
