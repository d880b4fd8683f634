//! Turns client keys away from a restore until an operator resumes them.
//!
//! The refusal is a temporary one. To a mount or a gateway that has outlived the former masters, the outage simply goes on, so it
//! keeps the writes that it has queued.

use std::sync::atomic::Ordering;

use gabion_protocol::error::{Action, ErrorCode, WireError};
use gabion_protocol::keys::{Identity, Role};
use gabion_protocol::messages::master::Response;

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
    /// [`ErrorCode::Busy`] until a chunkserver has compared its list of revoked keys; or a redirect to the leader.
    pub(super) async fn resume_keys(&self, operator: &Identity, apply: bool) -> Result<Response, WireError> {
        const NOT_COMPARED: &str = "no chunkserver has reported which keys were revoked before the restore";
        // This is read before the rows, so that the plan contains the revocations.
        let is_compared = self.memory.keys.is_list_compared.load(Ordering::Acquire);
        let mut plan = read_many(self.view().await?, |view| Ok(plan::describe_resumption(view)?)).await?;
        if plan.changes.is_empty() {
            return Ok(Response::KeyPlan(plan));
        }
        if self.memory.keys.has_unverified_list.load(Ordering::Relaxed) {
            let warning = "a chunkserver's list of revoked keys was ignored, because it is signed with a root key that this \
                           master does not have; restore again with that root key, or repeat all revocations";
            plan.warnings.push(warning.to_owned());
        }
        match (apply, is_compared) {
            (false, true) => {}
            (false, false) => plan
                .warnings
                .push(format!("{NOT_COMPARED}, so the list above may be incomplete")),
            (true, false) => {
                return Err(WireError::new(ErrorCode::Busy, NOT_COMPARED)
                    .action(Action::Retry { after_ms: 200 })
                    .help("start the chunkservers, and check that their `masters` setting names the restored master"));
            }
            (true, true) => {
                let event = note_event(
                    "KEYS_CHANGED",
                    "resumed the client keys after a restore",
                    Some(operator),
                );
                let by = operator.holder();
                self.propose(&Command::Recovery(RecoveryStep::Resume { by, event }))
                    .await?;
            }
        }
        Ok(Response::KeyPlan(plan))
    }

    /// Refuses a request of `identity` if it is a client key and those are suspended. A suspension begins only while no master
    /// runs, so this stops reading rows once it has found none.
    ///
    /// # Errors
    /// [`ErrorCode::Busy`].
    pub(in crate::server) async fn check_not_suspended(&self, identity: &Identity) -> Result<(), WireError> {
        let admits_clients = &self.memory.keys.admits_clients;
        if admits_clients.load(Ordering::Relaxed) || identity.role != Role::Client || is_probe(identity) {
            return Ok(());
        }
        let state = self.read_stale(|view| Ok((read::cluster(view)?.is_some(), keys::are_clients_suspended(view)?)));
        let (has_rows, is_suspended) = Box::pin(state).await?;
        if is_suspended {
            let message =
                "the masters were restored, and all client keys are suspended until an operator has reviewed them";
            return Err(WireError::new(ErrorCode::Busy, message)
                .action(Action::Retry { after_ms: 500 })
                .help("ask an operator to run `gabion admin key resume`"));
        }
        // A master that is about to join may still receive the rows of a restored cluster.
        admits_clients.fetch_or(has_rows, Ordering::Relaxed);
        Ok(())
    }
}
