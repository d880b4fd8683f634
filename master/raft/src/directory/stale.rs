//! Before a master takes part, asks its peers what it has acknowledged to them (see [`crate::directory::acked_states`]), to detect a
//! stale directory.
//!
//! A peer that does not answer is no obstacle: the master that starts first has no peer to ask, and must start all the same.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use gabion_protocol::error::ErrorCode;

use crate::directory::acked_states::missing_state;
use crate::log::store::LogStore;
use crate::machine::Inner;
use crate::network::connections::{PeerConnections, Purpose};
use crate::network::wire::{Request, Response};
use crate::node::StartError;
use crate::types::MasterNode;

/// Longest wait for peers that do not answer; it delays the start.
const ASK: Duration = Duration::from_millis(500);

/// Asks the members that are listed in the configuration or known from the log. Returns the error if this master has
/// acknowledged more to one of them than is on its disk.
pub(crate) async fn check(
    links: &Arc<PeerConnections>,
    log: &LogStore,
    machine: &Inner,
    listed: &BTreeMap<u64, MasterNode>,
) -> Option<StartError> {
    let applied = machine.applied();
    let snapshot = machine.snapshots.current().and_then(|snapshot| snapshot.applied().last);
    // The entries that a snapshot covers may be missing in the log.
    let last = log.last().max(applied.last).max(snapshot);
    let voted = log.vote().map(|vote| vote.leader_id);
    let mut peers = listed.clone();
    peers.extend(applied.membership.nodes().map(|(id, node)| (*id, node.clone())));
    peers.remove(&links.local.id);
    let asked = peers.iter().map(|(id, node)| async move {
        let answer = links.ask((*id, node), Purpose::Control, &Request::Acked, ASK);
        match answer.await {
            Ok(Response::Acked(known)) => Some((*id, known)),
            Ok(unexpected) => {
                tracing::warn!(peer = id, ?unexpected, "unexpected response");
                None
            }
            Err(error) if error.code == ErrorCode::StaleDirectory => None,
            Err(error) => {
                tracing::debug!(peer = id, %error, "cannot ask a peer whether this master's directory is stale");
                None
            }
        }
    });
    let answers = join_all(asked).await;
    answers.into_iter().flatten().find_map(|(peer, known)| {
        let what = missing_state(&known, voted, last)?;
        Some(StartError::Forgotten { peer, what })
    })
}
