//! Balance: moving replicas from full chunkservers to emptier ones.
//!
//! A move first adds a replica, then drops one. [`begin`] adds the target replica in state Copying and, in the same
//! entry, a [`Move`] row that names the source replica to be dropped for it. From then on the target is a background
//! replica like those of repair: `repair::made` makes it live, and the source is dropped as surplus, by the rule that
//! as many as are wanted stay. If the leader dies in between, the rows hold all that its successor needs.
//!
//! Invariants:
//! * a plan names all replicas of its chunk; a chunk whose replicas have changed, that lacks replicas or has some under
//!   way is left to repair;
//! * a [`Move`] row exists exactly as long as [`is_under_way`] says, whatever ends the move: the drop, a target replica
//!   that is given up or turns out wrong, a source replica that is dropped for another reason, a file that is removed.
//!   `chunks::store` ensures that;
//! * no move begins while an operator has stopped balance.

use gabion_protocol::ids::{ChunkId, ReplicaNumber};

use super::repair;
use crate::chunks::{self, stripes};
use crate::store::key::{self, Balance, BalanceKey, Chunk, ChunkKey, Key as _, Move, MoveKey, ReplicaState};
use crate::store::reply::{Outcome, Refusal};
use crate::store::rows::{Rows, RowsError};
use crate::store::tx::{ApplyError, Tx, at_most};

pub use crate::chunks::moves::is_under_way;
pub use crate::chunks::plans::ReplicaMove;

/// Starts or stops balance.
pub(crate) fn set(tx: &mut Tx<'_>, runs: bool) -> Outcome {
    tx.put(&BalanceKey, &Balance { runs });
    Outcome::Done
}

/// Begins `moves` by adding their target replicas. Chunks that changed since the plan stay as they are, and the outcome
/// names them.
pub(crate) fn begin(tx: &mut Tx<'_>, moves: &[ReplicaMove]) -> Result<Outcome, ApplyError> {
    at_most(moves.len(), repair::REPAIR_BATCH_MAX)?;
    if !runs(tx.rows())? {
        return Err(Refusal::BalanceStopped.into());
    }
    let moves = moves.iter().map(|one| (one.chunk, one));
    repair::each_chunk(tx, moves, |tx, one| {
        let (old, source_replica) = movable(tx, one)?;
        let target = tx.next_replica(one.to)?;
        let mut new = old.clone();
        new.replicas.push(target);
        chunks::change(tx, one.chunk, &old, Some(&new))?;
        let row = Move {
            from: one.from,
            source_replica,
            to: one.to,
            target_replica: target.number,
        };
        tx.put(&MoveKey(one.chunk), &row);
        Ok(())
    })
}

/// Returns the chunk of a planned move and the number of its source replica. Refuses the move if it may not begin.
fn movable(tx: &Tx<'_>, one: &ReplicaMove) -> Result<(Chunk, ReplicaNumber), ApplyError> {
    let old = repair::addable(tx, one.chunk, &one.planned, &[one.to])?;
    if !stripes::may_move(tx.rows(), (one.chunk, &old), (one.from, one.to))? {
        let (chunk, server) = (one.chunk, one.to);
        return Err(Refusal::ReplicaTarget { chunk, server }.into());
    }
    let is_at_rest = old.live() == usize::from(old.wanted) && old.replicas_in(ReplicaState::Copying).count() == 0;
    match old.replica_on(one.from, ReplicaState::Live) {
        Some(number) if is_at_rest => Ok((old, number)),
        Some(_) | None => Err(Refusal::ReplicasChanged { chunk: one.chunk }.into()),
    }
}

/// Returns whether balance runs.
///
/// # Errors
/// [`RowsError`] if the store fails or a row is damaged.
pub fn runs(rows: &dyn Rows) -> Result<bool, RowsError> {
    Ok(key::get(rows, &BalanceKey)?.unwrap_or_default().runs)
}

/// Returns the move of the chunk `chunk`, if there is one.
///
/// # Errors
/// [`RowsError`] if the store fails or a row is damaged.
pub fn of(rows: &dyn Rows, chunk: ChunkId) -> Result<Option<Move>, RowsError> {
    key::get(rows, &MoveKey(chunk))
}

/// Returns at most `limit` moves in progress, each with its chunk.
///
/// # Errors
/// [`RowsError`] if the store fails or a row is damaged.
pub fn moves(rows: &dyn Rows, limit: usize) -> Result<Vec<(ChunkId, Move, Chunk)>, RowsError> {
    let found = key::scan_prefix::<MoveKey>(rows, MoveKey::ALL, limit)?;
    let mut moves = Vec::with_capacity(found.len());
    for (MoveKey(id), row) in found {
        moves.push((id, row, key::require(rows, &ChunkKey(id))?));
    }
    Ok(moves)
}
