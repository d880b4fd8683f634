//! Holds an answer until every mount has dropped the cached metadata that contradicts it.

use std::sync::Arc;

use gabion_protocol::error::{ErrorCode, WireError};
use gabion_protocol::ids::{Incarnation, RequestId};
use gabion_protocol::messages::master::{Admin, Call, ChunkserverCall, Freshness, Reply, SubscriptionId};
use gabion_protocol::process::monotonic;
use parking_lot::Mutex;

use super::memory::Term;
use super::unsettled::Subject;
use crate::server::operators::nonces::has_no_outcome;
use crate::server::shared::{Master, read_many};
use gabion_raft::store::state_db::View;
use gabion_state::key::ReplyKey;
use gabion_state::leases;
use gabion_state::write_back::conflicts;
use gabion_state::write_back::footprint::Footprint;

/// What the answer to one request depends on.
#[derive(Debug)]
pub(in crate::server) struct Dependencies(Option<Mutex<Vec<Subject>>>);

impl Dependencies {
    /// Returns what is known before `call` is answered. Calls that reveal nothing about files never wait.
    pub(in crate::server) fn of(call: &Call) -> Self {
        let reply = |request: RequestId| Subject::Reply(ReplyKey::of(request.session, request.sequence));
        let subjects = match call {
            Call::Command(_) | Call::Commands(_) => {
                call.commands().iter().map(|call| reply(call.command.request)).collect()
            }
            Call::Chunkserver(ChunkserverCall::Append(batch)) => batch
                .records
                .iter()
                .map(|record| reply(record.unverified().request))
                .collect(),
            Call::Query {
                query,
                freshness: Freshness::Linearizable,
                ..
            } if conflicts::reads_files(query) => Vec::new(),
            Call::Admin(admin @ (Admin::Keys(_) | Admin::Roots(_) | Admin::Restore(_))) if !admin.is_read_only() => {
                vec![Subject::LeaderCommands]
            }
            _ => return Self(None),
        };
        Self(Some(Mutex::new(subjects)))
    }

    /// Adds what a query has read.
    pub(in crate::server) fn add(&self, footprint: Footprint) {
        if let Some(subjects) = &self.0 {
            subjects.lock().extend(Subject::read_in(footprint));
        }
    }
}

impl Master {
    /// Returns the leases of the term in which this master leads, or a redirect.
    pub(in crate::server) async fn lease_term(&self) -> Result<Arc<Term>, WireError> {
        let number = self.leading()?.term;
        if let Some(term) = self.memory.leases.term().filter(|term| term.number == number) {
            return Ok(term);
        }
        let view = Box::pin(self.view()).await?;
        let subscribers = read_many(view, |view| Ok(leases::subscribers(view)?)).await?;
        Ok(self.memory.leases.begin(number, subscribers))
    }

    /// Starts recording what a query reads from `view`, if that may include a change which a mount has not acknowledged.
    pub(in crate::server) fn observe_if_unsettled(&self, view: &mut View) -> Option<Arc<Mutex<Footprint>>> {
        let is_settled = self.memory.leases.term()?.table.lock().is_settled();
        (!is_settled).then(|| view.observe())
    }

    /// Waits until `reply` may be sent to `process`. Instead of waiting for its `own` subscription, this attaches the events.
    pub(in crate::server) async fn settle(
        &self,
        dependencies: Dependencies,
        (process, own): (Incarnation, Option<SubscriptionId>),
        mut reply: Reply,
    ) -> Reply {
        let has_no_outcome = reply.answer.as_ref().is_err_and(has_no_outcome);
        let Some(subjects) = dependencies.0.filter(|_| !has_no_outcome).map(Mutex::into_inner) else {
            return reply;
        };
        let Ok(term) = self.lease_term().await else {
            let subscribers = Box::pin(self.read_stale(|view| leases::subscribers(view))).await;
            return if subscribers.is_ok_and(|all| all.is_empty()) {
                reply
            } else {
                deposed()
            };
        };
        let waits = {
            let mut table = term.table.lock();
            let own = own.filter(|id| table.active(process, *id).is_some());
            table.demand(&subjects, own, monotonic())
        };
        if !waits.0.is_empty() {
            tokio::select! {
                () = term.outlast(waits) => {}
                () = self.wait_until_not_leader() => return deposed(),
            }
        }
        reply.fields.lease_events = own.and_then(|id| term.attachment(process, id));
        reply
    }
}

/// Returns the reply of a leader that can no longer recall leases. A command may have run, so this is not a redirect.
fn deposed() -> Reply {
    Err(WireError::new(
        ErrorCode::Timeout,
        "the leader changed before all mounts had been told of a change",
    ))
    .into()
}
