//! Reports this server's configured addresses to the leader, and learns whether the leader can connect to it.

use gabion_protocol::messages::master::{AddressReport, Call, ChunkserverCall, Response};
use gabion_protocol::net::Connection;
use gabion_protocol::{Action, ErrorCode, ServerId, WireError};
use tokio::time::Instant;

use super::handle::{ANSWER, Masters, ask, unexpected};
use super::pace::Pace;

impl Masters {
    /// Sends a report, unless the `last` one is recent.
    pub(super) async fn report_addresses(
        &self,
        connection: &Connection,
        server: ServerId,
        last: &mut Option<Instant>,
    ) -> Result<(), WireError> {
        if last.is_some_and(|last| last.elapsed() < Pace::of(server).addresses) {
            return Ok(());
        }
        *last = Some(Instant::now());
        let answer = ask(connection, &self.address_report(server), ANSWER).await;
        let Response::Reachability { failure } = answer.inspect_err(|error| self.check_displaced(error))? else {
            return Err(unexpected(connection));
        };
        self.record_reachability(failure);
        Ok(())
    }

    pub(super) fn address_report(&self, server: ServerId) -> Call {
        Call::Chunkserver(ChunkserverCall::Addresses(Box::new(AddressReport {
            server,
            incarnation: self.0.store.identity().incarnation,
            address: self.0.options.advertise.clone(),
            masters: self.0.options.addresses.clone(),
        })))
    }

    fn record_reachability(&self, failure: Option<String>) {
        let mut known = self.0.unreachable.lock();
        if let (None, Some(error)) = (&*known, &failure) {
            let help = "open this chunkserver's port in the firewall, or correct its `advertise` setting";
            tracing::error!(error, help, "the leader cannot connect to this chunkserver");
        }
        *known = failure;
    }

    /// Makes this server register again if `error` says that a copy of it has registered in its place.
    pub(super) fn check_displaced(&self, error: &WireError) {
        if (error.code, error.action) == (ErrorCode::Conflict, Action::Refresh) {
            tracing::warn!(
                %error,
                "another chunkserver has registered with this chunkserver's identity; registering again"
            );
            self.0.displaced.notify_waiters();
        }
    }

    /// Returns why the masters send no clients to this server, or why clients cannot reach it; `None` if no reason is known.
    pub(crate) fn obstacle(&self) -> Option<String> {
        if let Some(refusal) = &*self.0.refusal.lock() {
            return Some(format!("the masters rejected it: {refusal}"));
        }
        let (address, failure) = (&self.0.options.advertise, self.0.unreachable.lock().clone()?);
        Some(format!("the leader cannot reach it at {address}: {failure}"))
    }
}
