//! Moves the replicas that the leader names between this server's SSDs and its hard disks.

use crate::masters::Masters;
use crate::storage::{DiskError, Store};
use crate::throttle::Throttle;

/// Moves replicas until the leader names no more, or `may_move` returns false.
pub(super) async fn move_all(
    store: &Store,
    masters: &Masters,
    throttle: &Throttle,
    may_move: impl Fn() -> bool,
) -> Result<(), DiskError> {
    let mut placed = Vec::new();
    while store.is_mixed() && may_move() {
        let moves = masters.next_class_moves(std::mem::take(&mut placed)).await;
        if moves.is_empty() {
            break;
        }
        for (chunk, class) in moves {
            if !may_move() {
                break;
            }
            tracing::debug!(%chunk, %class, "moving a replica to its storage class");
            Box::pin(store.move_to_class(chunk, class, throttle)).await?;
            placed.extend(store.class_of(chunk).await.map(|class| (chunk, class)));
        }
    }
    Ok(())
}
