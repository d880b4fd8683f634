//! Masters tell each other which root keys they hold, and which are retired. This needs no log, so it also reaches a master that
//! is far behind or has not joined yet.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use gabion_protocol::error::{ErrorCode, WireError};
use gabion_protocol::frame::Kind;
use gabion_protocol::ids::MasterId;
use gabion_protocol::messages::master::{HeldRoots, MasterRoots};

use crate::handle::RaftHandle;
use crate::network::connections::{PeerConnections, Purpose};
use crate::network::wire::{Request, Response};
use crate::types::MasterNode;

/// Longest wait for another master's answer, which may have to sync a file first.
const ANSWER_MAX: Duration = Duration::from_secs(3);

impl PeerConnections {
    /// Handles the report of master `id`, and returns this master's own. A retirement in the report is durable by then.
    pub(crate) async fn take_roots(&self, id: u64, held: HeldRoots) -> Result<Response, WireError> {
        self.local.keyring.learn(held.oldest).await?;
        self.reported_roots.lock().insert(id, held);
        Ok(Response::Roots(self.local.keyring.report()))
    }
}

impl RaftHandle {
    /// Exchanges reports with master `id`, which need not be a member, and returns its report.
    ///
    /// # Errors
    /// If the master does not answer in time.
    pub async fn exchange_roots(&self, id: u64, node: &MasterNode) -> Result<HeldRoots, WireError> {
        let keyring = &self.0.links.local.keyring;
        let exchange = async {
            let connection = self.0.links.connect(id, node, Purpose::Control).await?;
            let request = Request::Roots(keyring.report());
            let answer = connection.call(Kind::RaftRequest, &request, Bytes::new(), ANSWER_MAX);
            match answer.await? {
                (Response::Roots(held), _) => Ok(held),
                _ => Err(WireError::new(ErrorCode::Protocol, "it did not report its root keys")),
            }
        };
        let held = exchange.await?;
        keyring.learn(held.oldest).await?;
        Ok(held)
    }

    /// Exchanges reports with all other members, and returns the report of every member, sorted by id.
    pub async fn survey_roots(&self) -> Vec<MasterRoots> {
        let ask = |(id, node): (u64, MasterNode)| async move {
            let held = match id == self.id() {
                true => Ok(self.0.links.local.keyring.report()),
                false => self.exchange_roots(id, &node).await.map_err(|error| error.message),
            };
            MasterRoots { id: MasterId(id), held }
        };
        join_all(self.nodes().into_iter().map(ask)).await
    }

    /// Returns the reports that other masters have sent since the last call, by master id.
    pub fn take_reported_roots(&self) -> BTreeMap<u64, HeldRoots> {
        std::mem::take(&mut *self.0.links.reported_roots.lock())
    }
}
