//! Exchanges profiles between all masters. It needs no leader: two masters find each other if either one knows where the other
//! is.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use gabion_protocol::error::WireError;
use gabion_protocol::frame::Kind;
use openraft::async_runtime::WatchReceiver as _;

use crate::handle::RaftHandle;
use crate::network::connections::{PeerConnections, Purpose};
use crate::network::service::Raft;
use crate::network::wire::{Request, Response};
use crate::timer::every;
use crate::types::MasterNode;

/// Interval between two exchanges with a peer, and the longest wait for its answer.
const PERIOD: Duration = Duration::from_secs(1);

/// Exchanges profiles with all other members in each period. Never returns.
pub(crate) async fn run(raft: Raft, links: Arc<PeerConnections>) {
    let mut timer = every(PERIOD);
    loop {
        timer.tick().await;
        let membership = Arc::clone(&raft.metrics().borrow_watched().membership_config);
        let nodes = || membership.membership().nodes();
        let recorded = nodes().map(|(id, node)| (*id, node.raft_address.clone()));
        links.book.set_recorded(recorded.collect());
        let peers = nodes().filter(|(id, _)| **id != links.local.id);
        join_all(peers.map(|(id, node)| exchange(&links, *id, node))).await;
    }
}

async fn exchange(links: &Arc<PeerConnections>, id: u64, node: &MasterNode) {
    let exchanged = async {
        let connection = links.connect(id, node, Purpose::Control).await?;
        let peer = &connection.peer().introduction;
        let request = Request::Profile(links.book.own.clone());
        let answer = connection.call(Kind::RaftRequest, &request, Bytes::new(), PERIOD);
        if let (Response::Profile(profile), _) = answer.await? {
            links.book.insert(id, peer.incarnation, profile);
        }
        Ok::<_, WireError>(())
    };
    if let Err(error) = exchanged.await {
        tracing::debug!(peer = id, %error, "cannot exchange addresses and settings with another master");
    }
}

impl RaftHandle {
    /// Returns the settings that each other member last reported; `None` for a member that has not reported any.
    #[must_use]
    pub fn peer_settings(&self) -> BTreeMap<u64, Option<BTreeMap<String, String>>> {
        let peers = self.nodes().into_keys().filter(|id| *id != self.id());
        let settings = |id| self.0.links.book.profile(id).map(|(_, profile)| profile.settings);
        peers.map(|id| (id, settings(id))).collect()
    }
}
