//! Detects pauses of this process, and collects the heartbeats that the other masters have recorded, so that a new leader
//! knows how long chunkservers have been silent (`fleet::merged_heartbeats`). So a server that died before the leader did, or
//! that dies while leaders follow each other fast, is repaired as soon as under one leader.

use std::time::Duration;

use gabion_protocol::error::WireError;
use gabion_protocol::process::monotonic;

use crate::server::shared::Master;
use crate::server::workers::worker::{Pace, Round, Worker};

/// Interval of the checks for a pause: several fall within the shortest pause that is detected.
const AWAKE: Duration = Duration::from_millis(250);
/// Interval at which the other masters are asked, until enough of them have answered.
const AGAIN: Duration = Duration::from_millis(500);
/// Longest wait for an answer of the other masters.
const ASK: Duration = Duration::from_millis(400);

/// Detects when this process was paused, and could receive no heartbeats.
pub(in crate::server) struct PauseWatch;

impl Worker for PauseWatch {
    const NAME: &str = "pause detection";
    const PACE: Pace = Pace::Every(AWAKE);

    async fn round(&mut self, master: &Master, _: &mut Round) -> Result<(), WireError> {
        let paused = master.fleet.lock().detect_pause(monotonic());
        if let Some(paused) = paused {
            tracing::warn!(?paused, "this process was paused");
        }
        Ok(())
    }
}

/// Asks the other masters for the heartbeats that they have recorded, when this one begins to lead and after a pause.
pub(in crate::server) struct PeerHeartbeats;

impl Worker for PeerHeartbeats {
    const NAME: &str = "peer heartbeats";
    const PACE: Pace = Pace::Every(AGAIN);

    async fn round(&mut self, master: &Master, _: &mut Round) -> Result<(), WireError> {
        if master.fleet.read(|fleet| fleet.needs_peer_views(monotonic())) {
            let (peer_views, voters) = master.raft.peer_views(ASK).await;
            if master.fleet.lock().merge_peer_views(peer_views, voters, monotonic()) {
                master.memory.repairs.wake();
            }
        }
        Ok(())
    }
}
