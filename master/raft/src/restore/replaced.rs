//! Keeps the masters of different timelines apart, and stops those that a restore has replaced.
//!
//! The two groups share cluster id and keys, and may share master ids. If a former master learned a term of the restored group,
//! its own group would win the next election, and the chunkservers would obey it. So no master passes a message of another
//! timeline to Raft. In addition, the start counter of a restored directory begins at the first number of its timeline. A former
//! master sees that in the authenticated handshake, and stops.

use std::sync::Arc;

use gabion_protocol::error::{ErrorCode, WireError};
use gabion_protocol::ids::Timeline;

use crate::failure::Failure;
use crate::log::store::LogStore;
use crate::network::connections::PeerConnections;
use crate::types::Vote;

/// What an operator should do about a replaced master.
pub const REPLACED_HELP: &str = "leave the replaced master stopped; to reuse the machine, start a new master on \
    it with an empty directory, an unused id and `join = true`, then run `gabion admin raft add`";

/// Returns the timeline of this master; `None` if it belongs to no group yet.
fn own_timeline(log: &LogStore) -> Option<Timeline> {
    log.vote().map(|vote| Timeline::of_number(vote.leader_id.term))
}

/// Refuses a message that a master of another timeline has sent with `vote`.
pub(crate) fn check_vote(log: &LogStore, vote: &Vote) -> Result<(), WireError> {
    let theirs = Timeline::of_number(vote.leader_id.term);
    match own_timeline(log) {
        Some(own) if own != theirs => {
            let message = "masters from before and after a restore cannot run in the same cluster";
            let error = WireError::new(ErrorCode::StaleDirectory, message);
            Err(error
                .why("restoring a cluster replaces all of its previous masters")
                .help(REPLACED_HELP))
        }
        _ => Ok(()),
    }
}

/// Returns the reason to stop if this master has met a peer of a later timeline.
pub(crate) fn reason(links: &PeerConnections, log: &LogStore) -> Option<Failure> {
    let (timeline, peer) = (*links.newest_timeline.borrow())?;
    (timeline > own_timeline(log)?).then_some(Failure::Replaced { peer })
}

/// Waits until this master meets a peer of a later timeline, and returns the reason to stop.
pub(crate) async fn watch(links: Arc<PeerConnections>, log: LogStore) -> Failure {
    let mut met = links.newest_timeline.subscribe();
    loop {
        if let Some(reason) = reason(&links, &log) {
            return reason;
        }
        // The sender lives in `links`, so waiting cannot fail.
        let _ = met.changed().await;
    }
}
