//! Operators' requests. Only the leader carries them out, except for those that tell why there is none.

use std::time::Duration;

use futures_util::future::BoxFuture;
use gabion_protocol::error::{Action, ErrorCode, WireError};
use gabion_protocol::ids::MasterId;
use gabion_protocol::messages::master::{Admin, Response};
use gabion_protocol::net::Peer;

use crate::server::chunkservers::heartbeat::unexpected;
use crate::server::shared::Master;
use gabion_raft::{MasterNode, MembershipError};
use gabion_state::Command;
use gabion_state::reply::Outcome;

/// Longest wait for a new master to catch up, or for a membership change to be committed. The request may be repeated.
const CHANGE_MAX: Duration = Duration::from_secs(20);

impl Master {
    /// Carries an operator's request out.
    ///
    /// # Errors
    /// The reason why the request is refused; or a redirect to the leader.
    pub(in crate::server) async fn admin(&self, sender: &Peer, admin: Admin) -> Result<Response, WireError> {
        let operator = &sender.introduction.identity;
        if !matches!(
            admin,
            Admin::Overview | Admin::Programs | Admin::Events { .. } | Admin::Backup(_)
        ) {
            // This read fails with a redirect if another master leads.
            drop(self.view().await?);
        }
        match admin {
            Admin::Overview => Ok(Response::Overview(Box::new(self.overview().await?.fitting_a_message()))),
            Admin::Programs => self.programs().await.map(Response::Programs),
            Admin::Events { from, freshness } => self.list_events(from, freshness).await,
            Admin::Mute { code, for_ms } => self.mute(operator, &code, for_ms).await,
            Admin::Backup(request) => self.backup(request).await,
            Admin::Restore(request) => self.restore(request).await,
            Admin::Keys(request) => self.key_request(sender, request).await,
            Admin::Audit(query) => self.audit_page(query).await,
            Admin::Roots(request) => self.root_request(operator, request).await,
            Admin::Holders(request) => self.holder_request(operator, request).await,
            Admin::Erasure(request) => self.erasure_request(request).await.map(Response::Erasure),
            Admin::Storage(request) => Box::pin(self.storage_request(request)).await.map(Response::Storage),
            Admin::Shares(request) => Box::pin(self.share_request(operator, request))
                .await
                .map(Response::Shares),
            Admin::Space(request) => Box::pin(self.space_request(request)).await,
            Admin::Nonce => Ok(Response::Nonce(self.memory.nonces.issue(self.term()))),
            Admin::MarkHash => self.mark_hash().await,
            Admin::AddMaster {
                id,
                raft_address,
                client_address,
                replaces,
            } => {
                let node = MasterNode {
                    raft_address,
                    client_address,
                };
                let _level_stays = self.memory.levels.rising.read().await;
                let level = self.cluster_level().await?;
                self.check_new_master(id.0, &node).await?;
                let added = match replaces {
                    Some(lost) => self.raft.replace_member(lost.0, id.0, node, level, CHANGE_MAX).await,
                    None => self.raft.add_member(id.0, node, level, CHANGE_MAX).await,
                };
                self.changed(&format!("cannot add master {id}"), added)
            }
            Admin::RemoveMaster { id } => {
                let removed = self.raft.remove_member(id.0, CHANGE_MAX).await;
                self.changed(&format!("cannot remove master {id}"), removed)
            }
            Admin::TransferLeader { to } => self.transfer_leader(to).await,
            Admin::Snapshot => {
                let built = self.raft.build_snapshot().await;
                built.map_err(|error| self.propose_error("cannot build a raft snapshot", error))?;
                Ok(Response::Done)
            }
            Admin::StartScrub { request, servers } => self.start_scrub(request, servers).await,
            Admin::ScrubStatus => self.scrub_status().await,
            Admin::InventoryStatus => self.inventories().await.map(Response::Inventories),
            Admin::AcceptUnknown { server } => self.accept_unknown(server).await,
            Admin::DiskPage { after } => self.disk_page(after).await,
            Admin::InspectChunk { chunk } => self.inspect_chunk(chunk).await,
            Admin::RepairChunk { chunk } => self.repair_chunk(chunk).await,
            Admin::LookUpChunks { chunks } => self.look_up_chunks(chunks).await,
            Admin::LookUpInode { ino, from } => self.look_up_inode(ino, from).await,
            Admin::DrainDisk {
                server,
                disk,
                drain,
                force,
            } => self.drain_disk(server, disk, drain, force).await,
            Admin::Settings { key } => self.list_settings(key.as_deref()).await,
            Admin::ChangeSetting { key, value, apply } => {
                self.change_setting(operator, &key, value.as_deref(), apply).await
            }
            Admin::TlsStatus => self.tls_status().await.map(Response::Tls),
            Admin::SetTls { mode, force, apply } => self.set_tls_mode(operator, mode, force, apply).await,
            Admin::UpgradeStatus => Ok(Response::UpgradeStatus(self.upgrade_status().await?)),
            Admin::FinishUpgrade { level } => {
                self.raise_level(level).await?;
                Ok(Response::Done)
            }
        }
    }

    /// Answers with `request`, unless a copy with the same `nonce` has run.
    pub(in crate::server) async fn run_once(
        &self,
        nonce: u64,
        request: BoxFuture<'_, Result<Response, WireError>>,
    ) -> Result<Response, WireError> {
        // A follower redirects, because it knows nothing of the leader's nonces.
        drop(self.view().await?);
        self.memory.nonces.run_once(nonce, self.term(), request).await
    }

    fn term(&self) -> u64 {
        self.raft.metrics().term
    }

    /// Logs a command that makes every master compute the hash of its state, and returns its log index.
    async fn mark_hash(&self) -> Result<Response, WireError> {
        match self.propose(&Command::MarkHash).await? {
            Outcome::Marked { index } => Ok(Response::Marked { index }),
            other => Err(unexpected(&Command::MarkHash, &other)),
        }
    }

    /// Makes the master `to` the leader, or, if `None`, the voter that would lead best.
    async fn transfer_leader(&self, to: Option<MasterId>) -> Result<Response, WireError> {
        if to == Some(self.id) {
            return Ok(Response::Done);
        }
        let successor = to.map(|id| id.0).or_else(|| self.raft.best_successor());
        let Some(successor) = successor else {
            return Err(WireError::new(
                ErrorCode::Conflict,
                "cannot transfer leadership: there is no other voting master",
            )
            .action(Action::GiveUp));
        };
        let transferred = self.raft.transfer_leader_if_reachable(successor).await;
        self.changed(&format!("cannot make master {successor} the leader"), transferred)
    }

    /// Returns the answer to a membership change; its errors begin with `cannot`.
    fn changed(&self, cannot: &str, changed: Result<(), MembershipError>) -> Result<Response, WireError> {
        let error = match changed {
            Ok(()) => return Ok(Response::Done),
            Err(MembershipError::Propose(error)) => return Err(self.propose_error(cannot, error)),
            Err(error) => error,
        };
        let code = match &error {
            MembershipError::IdReused(_) | MembershipError::Last(_) | MembershipError::Minority(_) => {
                ErrorCode::Conflict
            }
            MembershipError::Member(_) => ErrorCode::Exists,
            MembershipError::NotMember(_) => ErrorCode::NotFound,
            MembershipError::Slow { .. } => ErrorCode::Timeout,
            MembershipError::Refused { why, .. } => why.code,
            MembershipError::Old { .. } => ErrorCode::WrongVersion,
            MembershipError::Propose(_) => ErrorCode::Internal,
        };
        // Whether to repeat the request is for the operator to decide.
        Err(WireError::new(code, format!("{cannot}: {error}")).action(Action::GiveUp))
    }
}
