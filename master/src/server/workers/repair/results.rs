//! Logs what chunkservers report of their orders: replicas that were removed, made, or found intact or damaged. The damage that
//! they find on their own is logged with it.

use gabion_protocol::error::WireError;
use gabion_protocol::ids::{ChunkId, ServerId};
use gabion_protocol::limits::BATCH_ROWS_MAX;
use gabion_protocol::messages::master::{Damage, OrderResult};
use gabion_protocol::process::monotonic;

use crate::server::shared::{Master, batches};
use gabion_plan::compaction::ReplicaResult;
use gabion_state::repair::CreatedReplica;
use gabion_state::reply::Outcome;
use gabion_state::{Command, compaction};

impl Master {
    /// Logs the results and the damage that a heartbeat of `server` reports. The results of compactions are only kept in memory:
    /// they are logged when the large chunk has all its replicas.
    ///
    /// # Errors
    /// If a result is not logged: the server reports all of them again.
    pub(in crate::server) async fn log_results(
        &self,
        server: ServerId,
        done: Vec<OrderResult>,
        damaged: &[Damage],
    ) -> Result<(), WireError> {
        let done = self.take_stripe_results(server, done).await?;
        let built = Vec::from_iter(done.iter().filter_map(|result| match result {
            OrderResult::Replicated { chunk, .. } | OrderResult::ReplicationFailed { chunk, .. } => Some(*chunk),
            _ => None,
        }));
        let compactions = self.read_stale(move |view| {
            let found = built
                .iter()
                .map(|chunk| Ok(compaction::of(view, *chunk)?.map(|_| *chunk)));
            found.filter_map(Result::transpose).collect::<Result<Vec<_>, _>>()
        });
        let compactions = compactions.await?;
        let is_compaction = |chunk: ChunkId| compactions.contains(&chunk);
        let (mut removed, mut intact) = (Vec::new(), Vec::new());
        let (mut made, mut failed, mut suspected) = (Vec::new(), Vec::new(), Vec::new());
        let (repairs, mut mended) = (&self.memory.repairs, Vec::new());
        for result in done {
            match result {
                OrderResult::Replicated { chunk, replica, .. } if repairs.end_mend(server, chunk, replica) => {
                    mended.push((chunk, replica));
                }
                OrderResult::ReplicationFailed { chunk, replica, why } if repairs.end_mend(server, chunk, replica) => {
                    tracing::warn!(%server, %chunk, why, "a chunkserver failed to mend a damaged replica");
                }
                OrderResult::Dropped { chunk, replica } => removed.push((chunk, replica)),
                OrderResult::Intact { chunk, replica } => {
                    if self.memory.repairs.rereads.found_intact(chunk) {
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
                    if is_compaction(chunk) {
                        let made = ReplicaResult::Made { length, crc };
                        self.memory.compactions.record(chunk, number, made);
                        continue;
                    }
                    made.push(CreatedReplica {
                        chunk,
                        number,
                        length,
                        crc,
                    });
                }
                OrderResult::ReplicationFailed { chunk, replica, why } => {
                    if is_compaction(chunk) {
                        tracing::warn!(%chunk, why, "a chunkserver failed to write a compacted chunk");
                        self.memory.compactions.record(chunk, replica, ReplicaResult::Failed);
                        continue;
                    }
                    tracing::warn!(%server, %chunk, why, "a chunkserver failed to copy a replica");
                    self.memory.repairs.state.lock().avoid(chunk, server, monotonic());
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
        // A mended replica is not among these until its server has re-read it.
        let created = made.iter().map(|replica| replica.chunk);
        repairs.record_recovered(created.chain(intact.iter().map(|(chunk, _)| *chunk)));
        let most = BATCH_ROWS_MAX;
        let commands = batches(&removed, most, |done| Command::ReplicasDropped { server, done })
            .chain(batches(&intact, most, |intact| Command::DamageCleared {
                server,
                intact,
            }))
            // A mended replica counts again, and keeps its report until its server has re-read it from the disk.
            .chain(batches(&mended, most, |replicas| Command::DamageDoubted {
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
        for outcome in self.propose_each(&commands).await? {
            log_refused(&outcome?);
        }
        if !damaged.is_empty() || !mended.is_empty() {
            // The chunk has another number of good replicas, and repair should see that at once.
            self.memory.repairs.wake();
            self.memory.replica_counts.outdate();
        }
        if !made.is_empty() || !failed.is_empty() || !suspected.is_empty() {
            self.memory.health.record_replicas(made.len(), monotonic());
            // What these results make possible need not wait for the next round.
            self.memory.repairs.wake();
            self.memory.balance.notify_one();
        }
        Ok(())
    }
}

/// Logs the repairs that the rows did not allow.
pub(in crate::server) fn log_refused(outcome: &Outcome) {
    if let Outcome::Repaired { refused } = outcome {
        for (chunk, refusal) in refused {
            tracing::info!(%chunk, %refusal, "a planned chunk repair was rejected; the leader will plan a new one");
        }
    }
}
