//! The leader's work after a restore: it adopts replicas that have moved, says what is missing, and finishes the restore.

use std::collections::BTreeSet;

use gabion_protocol::error::WireError;
use gabion_protocol::ids::{ReplicaId, ServerId, Timeline};
use gabion_protocol::limits::{BATCH_ROWS_MAX, FINDING_DETAILS_MAX};
use gabion_protocol::messages::master::{Health, RecoveryAnswer, Response, RestoreRequest, RestoreStatus};

use crate::server::shared::{Master, batches, read_many};
use gabion_plan::inventory::Differences;
use gabion_state::key::{self, ClusterKey, RestoreKey};
use gabion_state::recovery::{self, RecoveryStep};
use gabion_state::{Command, conditions, read};

impl Master {
    /// Carries out an operator's request about the last restore.
    pub(in crate::server) async fn restore(&self, request: RestoreRequest) -> Result<Response, WireError> {
        let answer = match request {
            RestoreRequest::Status => RecoveryAnswer::Status(self.restore_status().await?),
            RestoreRequest::MissingFiles { after } => {
                let (at, servers) = (self.fleet_now(), self.serving().await?);
                let answers = move |id| {
                    let server = servers.get(&id);
                    server.is_some_and(|server| at.fleet.health(id, server.incarnation, at.now) != Health::Lost)
                };
                let page = read_many(self.view().await?, move |view| {
                    Ok(recovery::missing_files(view, &answers, &after)?)
                });
                let (files, next) = page.await?;
                RecoveryAnswer::Missing { files, next }
            }
            RestoreRequest::Finish => {
                self.propose(&Command::Recovery(RecoveryStep::Finish)).await?;
                // What the comparisons have found so far was judged by the rules of an open restore.
                for tracker in self.memory.servers.inventories.servers.lock().values_mut() {
                    tracker.compare_again();
                }
                return Ok(Response::Done);
            }
        };
        Ok(Response::Recovery(answer))
    }

    /// Returns the state of the last restore.
    async fn restore_status(&self) -> Result<Option<RestoreStatus>, WireError> {
        let (term, at) = (self.leading()?.term, self.fleet_now());
        // The comparisons are read before the rows, so that the rows contain the reports which they have logged.
        let (compared, unclaimed) = {
            let trackers = self.memory.servers.inventories.servers.lock();
            let current = || trackers.iter().filter(|(_, tracker)| tracker.term == term);
            let compared = current().filter(|(_, tracker)| tracker.is_compared());
            let compared: BTreeSet<ServerId> = compared.map(|(id, _)| *id).collect();
            (compared, current().map(|(_, tracker)| tracker.forgotten()).sum())
        };
        read_many(self.view().await?, move |view| {
            let Some(restore) = key::get(view, &RestoreKey)? else {
                return Ok(None);
            };
            let (mut silent, mut comparing) = (Vec::new(), Vec::new());
            for (id, server) in read::servers(view)? {
                if server.retired || conditions::was_removed(view, id)? {
                    continue;
                }
                if at.fleet.health(id, server.incarnation, at.now) == Health::Lost {
                    silent.push(server.name);
                } else if !compared.contains(&id) {
                    comparing.push(server.name);
                }
            }
            silent.truncate(FINDING_DETAILS_MAX);
            comparing.truncate(FINDING_DETAILS_MAX);
            Ok(Some(RestoreStatus {
                timeline: key::require(view, &ClusterKey)?.timeline,
                restored_ms: restore.restored_ms,
                state_of_ms: restore.state_of_ms,
                is_open: restore.is_open,
                silent,
                comparing,
                unclaimed,
            }))
        })
        .await
    }

    /// Adopts those of the replicas without a row in `proven` that repair or balance made between a backup and its restore.
    pub(in crate::server) async fn adopt_replicas(
        &self,
        server: ServerId,
        proven: &Differences,
        term: u64,
    ) -> Result<(), WireError> {
        if Timeline::of_number(term) == Timeline::FIRST {
            return Ok(());
        }
        let found: Vec<ReplicaId> = proven.forgotten.union(&proven.unknown).copied().collect();
        let adoptable = self.read_stale(move |view| {
            let mut adoptable = Vec::new();
            for &replica in &found {
                if recovery::is_adoptable(view, server, replica)? {
                    adoptable.push(replica);
                }
            }
            Ok(adoptable)
        });
        let adopt = |replicas| Command::Recovery(RecoveryStep::Adopt { server, replicas });
        for command in batches(&adoptable.await?, BATCH_ROWS_MAX, adopt) {
            self.propose_in_term(term, &command).await?;
        }
        Ok(())
    }
}
