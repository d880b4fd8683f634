//! Logs what chunkservers report about replicas: that they were removed, created, repaired, or found intact or damaged.

use gabion_protocol::error::WireError;
use gabion_protocol::ids::ServerId;
use gabion_protocol::limits::BATCH_ROWS_MAX;
use gabion_protocol::messages::master::{Damage, OrderResult};
use gabion_protocol::process::monotonic;

use crate::server::shared::{Master, batches};
use gabion_state::Command;
use gabion_state::repair::CreatedReplica;
use gabion_state::reply::Outcome;

/// Logs the results and the damage that a heartbeat of `server` reports. The results that belong to compaction or encoding must
/// have been taken out.
///
/// # Errors
/// If a result is not logged. The server then reports all of them again.
pub(in crate::server) async fn log(
    master: &Master,
    server: ServerId,
    done: Vec<OrderResult>,
    damaged: &[Damage],
) -> Result<(), WireError> {
    let (mut removed, mut intact) = (Vec::new(), Vec::new());
    let (mut made, mut failed, mut suspected) = (Vec::new(), Vec::new(), Vec::new());
    let (repairs, mut repaired) = (&master.memory.repairs, Vec::new());
    for result in done {
        match result {
            OrderResult::Replicated { chunk, replica, .. } if repairs.end_in_place(server, chunk, replica) => {
                repaired.push((chunk, replica));
            }
            OrderResult::ReplicationFailed { chunk, replica, why } if repairs.end_in_place(server, chunk, replica) => {
                tracing::warn!(%server, %chunk, why, "a chunkserver failed to repair a damaged replica in place");
            }
            OrderResult::Dropped { chunk, replica } => {
                // An order to repair this replica in place will get no result, and must not hold up further repairs.
                repairs.end_in_place(server, chunk, replica);
                removed.push((chunk, replica));
            }
            OrderResult::Intact { chunk, replica } => {
                if repairs.rereads.found_intact(chunk, replica) {
                    repairs.wake();
                }
                intact.push((chunk, replica));
            }
            OrderResult::Replicated {
                chunk,
                replica: number,
                length,
                crc,
            } => {
                repairs.rereads.record_copy((chunk, number), monotonic());
                made.push(CreatedReplica {
                    chunk,
                    number,
                    length,
                    crc,
                });
            }
            OrderResult::ReplicationFailed { chunk, replica, why } => {
                tracing::warn!(%server, %chunk, why, "a chunkserver failed to copy a replica");
                repairs.state.lock().avoid(chunk, server, monotonic());
                failed.push((chunk, server, replica));
            }
            // The stripe has been abandoned since.
            OrderResult::StripeChecked { .. } => {}
            OrderResult::SourceDiffers {
                chunk,
                server,
                replica,
                what,
            } => {
                tracing::warn!(%server, %chunk, what, "a source replica does not match the chunk's metadata");
                suspected.push((server, Damage { chunk, replica, what }));
            }
        }
    }
    for Damage { chunk, what, .. } in damaged {
        tracing::warn!(%server, %chunk, what, "a chunkserver found a damaged replica");
    }
    // The commands may be logged in any order, so none may undo another.
    intact.retain(|(chunk, replica)| {
        !damaged
            .iter()
            .any(|found| (found.chunk, found.replica) == (*chunk, *replica))
    });
    // A repaired replica is not among these until its server has re-read it.
    let created = made.iter().map(|replica| replica.chunk);
    repairs.record_recovered(created.chain(intact.iter().map(|(chunk, _)| *chunk)));
    let most = BATCH_ROWS_MAX;
    let commands = batches(&removed, most, |done| Command::ReplicasDropped { server, done })
        .chain(batches(&intact, most, |intact| Command::DamageCleared {
            server,
            intact,
        }))
        // A repaired replica counts again, and keeps its report until its server has re-read it from the disk.
        .chain(batches(&repaired, most, |replicas| Command::DamageDoubted {
            server,
            replicas,
        }))
        .chain(batches(&made, most, |made| Command::ReplicasCreated { server, made }))
        .chain(batches(&failed, most, |replicas| Command::ReplicasAbandoned {
            replicas,
        }))
        .chain(batches(&suspected, most, |found| Command::DamageSuspected { found }))
        .chain(batches(damaged, most, |found| Command::DamageFound { server, found }));
    let commands = Vec::from_iter(commands);
    if commands.is_empty() {
        return Ok(());
    }
    // They are proposed together. If each waited for the previous one, a slow leader might time out before the last.
    for outcome in master.propose_each(&commands).await? {
        log_refused(&outcome?);
    }
    if !damaged.is_empty() || !repaired.is_empty() {
        // The chunk has another number of good replicas, and repair should see that at once.
        repairs.wake();
        master.memory.replica_counts.outdate();
    }
    if !made.is_empty() || !failed.is_empty() || !suspected.is_empty() {
        master.memory.health.record_replicas(made.len(), monotonic());
        // What these results make possible need not wait for the next round.
        repairs.wake();
        master.memory.balance.notify_one();
    }
    Ok(())
}

/// Logs the repairs that the rows did not allow.
pub(in crate::server) fn log_refused(outcome: &Outcome) {
    if let Outcome::Repaired { refused } = outcome {
        for (chunk, refusal) in refused {
            tracing::info!(%chunk, %refusal, "a planned chunk repair was rejected; the leader will plan a new one");
        }
    }
}
