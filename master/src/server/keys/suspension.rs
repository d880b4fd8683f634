//! Limits access from a restore until an operator resumes the keys.
//!
//! | peer | may |
//! |---|---|
//! | client key | do nothing |
//! | operator key | read the cluster's status; and administer the cluster once a chunkserver has reported the revoked keys |
//! | operator key in a recovery tool | also access files from then on |
//!
//! The refusal is a temporary one. To a mount or a gateway that has outlived the former masters, the outage simply goes on, so it
//! keeps the writes that it has queued.

use std::sync::atomic::Ordering;

use gabion_protocol::error::{Action, ErrorCode, WireError};
use gabion_protocol::hello::{BOOT_OF_RECOVERY_TOOL, PeerInfo};
use gabion_protocol::keys::{Identity, Role};
use gabion_protocol::messages::master::{Admin, Call, Query, Response};

use super::plan;
use crate::server::operators::events::note_event;
use crate::server::shared::{Master, read_many};
use gabion_raft::root_keys::is_probe;
use gabion_state::access::keys;
use gabion_state::recovery::RecoveryStep;
use gabion_state::{Command, read};

impl Master {
    /// Describes the end of the suspension, and ends it if `apply` is true.
    ///
    /// # Errors
    /// A redirect to the leader.
    pub(super) async fn resume_keys(&self, operator: &Identity, apply: bool) -> Result<Response, WireError> {
        let mut plan = read_many(self.view().await?, |view| Ok(plan::describe_resumption(view)?)).await?;
        if plan.changes.is_empty() {
            return Ok(Response::KeyPlan(plan));
        }
        if self.memory.keys.has_unverified_list.load(Ordering::Relaxed) {
            let warning = "a chunkserver's list of revoked keys was ignored, because it is signed with a root key that this \
                           master does not have; restore again with that root key, or repeat all revocations";
            plan.warnings.push(warning.to_owned());
        }
        if apply {
            let text = "resumed the client keys after a restore";
            let (by, event) = (operator.holder(), note_event("KEYS_CHANGED", text, Some(operator)));
            self.propose(&Command::Recovery(RecoveryStep::Resume { by, event }))
                .await?;
        }
        Ok(Response::KeyPlan(plan))
    }

    /// Refuses `request` if a restore has suspended the access of `peer`.
    ///
    /// # Errors
    /// [`ErrorCode::Busy`].
    pub(in crate::server) async fn check_not_suspended(&self, peer: &PeerInfo, call: &Call) -> Result<(), WireError> {
        let identity = &peer.identity;
        let is_exempt = match identity.role {
            Role::Client => is_probe(identity),
            Role::Operator => only_reads_status(call),
            Role::Master | Role::Chunkserver => true,
        };
        if is_exempt || !self.is_suspended().await? {
            return Ok(());
        }
        let refuse = |message: &str, help: &str| {
            let error = WireError::new(ErrorCode::Busy, format!("the masters were restored, and {message}"));
            Err(error.action(Action::Retry { after_ms: 500 }).help(help))
        };
        let is_recovering = peer.boot == BOOT_OF_RECOVERY_TOOL || matches!(call, Call::Admin(_));
        if identity.role == Role::Client || !is_recovering {
            return refuse(
                "access is suspended until an operator has reviewed it",
                "ask an operator to run `gabion admin key resume`",
            );
        }
        // A restore leaves a single master, and adding another one is a request that has passed this check.
        let is_only_master = self.raft.metrics().voters.keys().all(|id| *id == self.id.0);
        if is_only_master && !self.memory.keys.is_list_compared.load(Ordering::Acquire) {
            return refuse(
                "no chunkserver has reported yet which keys were revoked",
                "start the chunkservers, and check that their `masters` setting names the restored master",
            );
        }
        // The report may have arrived since this request was first checked.
        self.check_not_revoked(identity)
    }

    /// Returns whether a restore has suspended access. A suspension begins only while no master runs, so this stops reading rows
    /// once it has found none.
    async fn is_suspended(&self) -> Result<bool, WireError> {
        let admits_clients = &self.memory.keys.admits_clients;
        if admits_clients.load(Ordering::Relaxed) {
            return Ok(false);
        }
        let state = self.read_stale(|view| Ok((read::cluster(view)?.is_some(), keys::are_clients_suspended(view)?)));
        let (has_rows, is_suspended) = Box::pin(state).await?;
        // A master that is about to join may still receive the rows of a restored cluster.
        admits_clients.fetch_or(has_rows && !is_suspended, Ordering::Relaxed);
        Ok(is_suspended)
    }
}

/// Returns whether `call` is needed to connect, or to find out why the chunkservers do not report.
fn only_reads_status(call: &Call) -> bool {
    matches!(
        call,
        Call::OpenSession
            | Call::Admin(Admin::Overview | Admin::Programs)
            | Call::Query {
                query: Query::Status,
                ..
            }
    )
}
