//! Detects pauses of this process, and collects the heartbeats that the other masters have recorded, so that a new leader
//! knows how long chunkservers have been silent (`fleet::merged_heartbeats`). So a server that died before the leader did, or
//! that dies while leaders follow each other fast, is repaired as soon as under one leader.

use std::sync::Arc;
use std::time::Duration;

use gabion_protocol::process::monotonic;

use crate::server::shared::Master;
use gabion_raft::timer::every;

/// Interval of the checks for a pause: several fall within the shortest pause that is detected.
const AWAKE: Duration = Duration::from_millis(250);
/// Wait before the other masters are asked again, until enough of them have answered.
const AGAIN: Duration = Duration::from_millis(500);
/// Longest wait for an answer of the other masters.
const ASK: Duration = Duration::from_millis(400);

/// Detects when this process stood still and could receive no heartbeats. Runs for ever.
pub(in crate::server) async fn watch_for_pauses(master: Arc<Master>) {
    let mut timer = every(AWAKE);
    loop {
        timer.tick().await;
        if let Some(paused) = master.fleet.awake(monotonic()) {
            tracing::warn!(?paused, "this process was paused");
        }
    }
}

/// Asks the other masters for the heartbeats they have recorded, when this one begins to lead and after it stood still. Runs
/// until it is dropped.
pub(in crate::server) async fn collect_peer_heartbeats(master: &Master) {
    loop {
        if master.fleet.read(|fleet| fleet.needs_peer_views(monotonic())) {
            let (peer_views, voters) = master.raft.peer_views(ASK).await;
            if master.fleet.merge_peer_views(peer_views, voters, monotonic()) {
                master.memory.repairs.wake();
            }
        }
        tokio::time::sleep(AGAIN).await;
    }
}
