//! Merges what the masters know of the chunkservers' heartbeats when one of them begins to lead, so that a server's
//! silence keeps counting through a change of leaders.
//!
//! The rule: **when more than half of the masters have each received heartbeats for so long that every living server
//! has reached them, a server has been silent since the last heartbeat that any of them received, or, if there is none,
//! since the first of them began to receive.** So no server is declared silent because a single master knows too
//! little: a master that has just started or was paused has not received for long enough, and one that was cut off is
//! contradicted by the others.
//!
//! Pure functions. The masters' clocks differ, so they exchange ages and not times.

use std::collections::BTreeMap;
use std::time::Duration;

use gabion_protocol::ids::ServerId;
use serde::{Deserialize, Serialize};

/// When one master last received heartbeats, as ages at the time of its answer.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HeartbeatView {
    /// For how long the master has received heartbeats without a pause of its process, in milliseconds.
    pub listened_ms: u64,
    /// The age of each server's last heartbeat in milliseconds. The id of a server never stands for two directories.
    pub silent_ms: Vec<(ServerId, u64)>,
}

/// The silences that follow from the heartbeats of a majority of masters.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct MergedHeartbeats {
    /// When any of these masters received the last heartbeat of each server.
    last_heartbeats: BTreeMap<ServerId, Duration>,
    /// Since when servers have been silent that none of these masters has heard from.
    listened_since: Duration,
}

impl MergedHeartbeats {
    /// Merges the answers `peer_views` of some of the `voters` at the time `now`. Returns `None` unless more than half of
    /// the voters have received heartbeats for at least `enough`.
    pub(super) fn of(peer_views: &[HeartbeatView], voters: usize, enough: Duration, now: Duration) -> Option<Self> {
        let listened = peer_views.iter().map(|one| Duration::from_millis(one.listened_ms));
        let able: Vec<Duration> = listened.filter(|listened| *listened >= enough).collect();
        if able.len() <= voters / 2 {
            return None;
        }
        let mut heard = BTreeMap::<ServerId, Duration>::new();
        for (server, silent_ms) in peer_views.iter().flat_map(|one| &one.silent_ms) {
            let at = now.saturating_sub(Duration::from_millis(*silent_ms));
            let newest = heard.entry(*server).or_insert(at);
            *newest = at.max(*newest);
        }
        let longest = able.into_iter().max()?;
        Some(Self {
            last_heartbeats: heard,
            listened_since: now.saturating_sub(longest),
        })
    }

    /// Returns since when `server` has been silent according to the merged heartbeats.
    pub(super) fn silent_since(&self, server: ServerId) -> Duration {
        self.last_heartbeats
            .get(&server)
            .copied()
            .unwrap_or(self.listened_since)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const SERVER: ServerId = ServerId(1);
    const ENOUGH: Duration = Duration::from_secs(4);

    fn at(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    /// The view of a master that has received heartbeats for `listened` seconds, the last one of the server `silent`
    /// seconds ago.
    fn heartbeat_view(listened: u64, silent: Option<u64>) -> HeartbeatView {
        HeartbeatView {
            listened_ms: listened * 1000,
            silent_ms: silent.map(|silent| (SERVER, silent * 1000)).into_iter().collect(),
        }
    }

    fn silence(peer_views: &[HeartbeatView], voters: usize) -> Option<u64> {
        let proof = MergedHeartbeats::of(peer_views, voters, ENOUGH, at(1000))?;
        Some((at(1000) - proof.silent_since(SERVER)).as_secs())
    }

    #[test]
    fn the_newest_beat_anybody_heard_counts() {
        let long = |silent| heartbeat_view(500, Some(silent));
        assert_eq!(silence(&[long(60), long(1)], 3), Some(1), "one of them was cut off");
        assert_eq!(silence(&[long(60), long(61)], 3), Some(60));
        assert_eq!(silence(&[long(60), heartbeat_view(2, Some(1)), long(70)], 3), Some(1));
    }

    #[test]
    fn who_has_not_listened_proves_no_silence() {
        let (old, young) = (heartbeat_view(500, Some(60)), heartbeat_view(3, None));
        assert_eq!(silence(std::slice::from_ref(&old), 3), None, "no majority");
        assert_eq!(silence(&[old.clone(), young.clone()], 3), None);
        assert_eq!(silence(&[old.clone(), heartbeat_view(4, None)], 3), Some(60));
        assert_eq!(
            silence(&[old.clone(), old, young.clone(), young], 4),
            None,
            "half is no majority"
        );
        // All masters were started a while ago, one after the other.
        assert_eq!(silence(&[heartbeat_view(4, None), heartbeat_view(9, None)], 3), Some(9));
    }

    proptest! {
        /// A living server reaches every master within `ENOUGH` unless that master is cut off. It never counts as
        /// silent for longer, as long as one of the answering masters is not cut off.
        #[test]
        fn no_living_server_is_taken_for_lost(
            masters in proptest::collection::vec((0u64..100, any::<bool>(), 0u64..4, 4u64..200), 1..5),
            voters in 1usize..6,
        ) {
            let peer_views: Vec<_> = masters.iter().map(|(listened, cut_off, beat, before)| match (cut_off, beat) {
                (true, _) => heartbeat_view(*listened, Some(*before)),
                (false, beat) if beat <= listened => heartbeat_view(*listened, Some(*beat)),
                (false, _) => heartbeat_view(*listened, None),
            }).collect();
            let able = |(listened, cut_off, ..): &(u64, bool, u64, u64)| !cut_off && *listened >= 4;
            if masters.iter().any(able) && let Some(silence) = silence(&peer_views, voters) {
                prop_assert!(silence < 4, "{:?}", peer_views);
            }
        }
    }
}
