//! One master as a client reaches it.

use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::Duration;

use bytes::Bytes;
use gabion_protocol::frame::Kind;
use gabion_protocol::ids::MasterId;
use gabion_protocol::messages::master::{Call, Reply, RequestFields, compat};
use gabion_protocol::net::Dialer;
use gabion_protocol::{ErrorCode, WireError};
use parking_lot::Mutex;

use super::in_doubt::InDoubt;
use crate::connection::{CachedConnection, LinkState};

/// After a failed attempt, this many requests for a spare connection are ignored.
const SPARE_PAUSE: u32 = 3;

/// The client address of a master, and the connection to it.
#[derive(Debug, Default)]
pub(super) struct Endpoint {
    address: String,
    /// The master that was last known to be there. An address can pass from one master to another.
    id: Mutex<Option<MasterId>>,
    link: CachedConnection,
    connected: AtomicBool,
    /// The highest feature level that it supports; 0 if it was never reached.
    level: AtomicU32,
    /// The number of requests for a spare connection that were ignored since the last attempt.
    spares_ignored: AtomicU32,
}

impl Endpoint {
    pub(super) fn new(address: &str) -> Self {
        Self {
            address: address.to_owned(),
            ..Self::default()
        }
    }

    pub(super) fn address(&self) -> &str {
        &self.address
    }

    pub(super) fn id(&self) -> Option<MasterId> {
        *self.id.lock()
    }

    pub(super) fn learn_id(&self, id: MasterId) {
        *self.id.lock() = Some(id);
    }

    /// Returns a name for messages: `m1 127.0.0.1:7001`.
    pub(super) fn label(&self) -> String {
        self.id()
            .map_or_else(|| self.address.clone(), |id| format!("m{id} {}", self.address))
    }

    /// Whether the last attempt to connect succeeded.
    pub(super) fn is_connected(&self) -> bool {
        self.connected.load(Ordering::Relaxed)
    }

    /// Returns the highest feature level that the master supports, as it said last; 0 if it was never reached.
    pub(super) fn level(&self) -> u32 {
        self.level.load(Ordering::Relaxed)
    }

    /// Whether there is a connection that can take requests.
    pub(super) fn is_open(&self) -> bool {
        self.link.state() == LinkState::Open
    }

    /// Whether the last connection has ended, and no other has been tried since.
    pub(super) fn was_closed(&self) -> bool {
        self.link.state() == LinkState::Closed
    }

    /// Begins to connect in the background. This is done less often while it fails.
    pub(super) fn connect_spare(&self, dialer: &Dialer) {
        if self.link.state() != LinkState::Failed || self.spares_ignored.fetch_add(1, Ordering::Relaxed) >= SPARE_PAUSE
        {
            self.spares_ignored.store(0, Ordering::Relaxed);
            self.link.connect_ahead(&self.address, || dialer.clone());
        }
    }

    pub(super) fn close(&self) {
        self.link.close();
    }

    /// Sends one request in the form that the master understands, and returns its reply in the newest form. Fails if the request
    /// cannot be sent.
    pub(super) async fn ask(
        &self,
        dialer: &Dialer,
        call: &Call,
        fields: RequestFields,
        doubts: &InDoubt,
        deadline: Duration,
    ) -> Result<Reply, WireError> {
        let connection = self.link.connection(&self.address, || dialer.clone()).await;
        self.connected.store(connection.is_ok(), Ordering::Relaxed);
        let connection = connection?;
        let peer = &connection.peer().introduction;
        self.level.store(peer.level, Ordering::Relaxed);
        if let Ok(id) = peer.identity.id.parse() {
            self.learn_id(id);
        }
        let Some(request) = compat::request_for(peer.level, call, fields) else {
            let message = format!(
                "{} runs an older release that does not support this request",
                self.label()
            );
            return Err(WireError::new(ErrorCode::Protocol, message));
        };
        let reply = async {
            let answer = connection
                .call(Kind::MasterRequest, &request, Bytes::new(), deadline)
                .await;
            compat::upgrade_answer(answer.map(|(response, _)| response))
        };
        Ok(doubts.track(reply).await)
    }
}
