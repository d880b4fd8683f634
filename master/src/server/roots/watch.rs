//! Spreads a retirement, and hands over leadership if this master lacks a root key.

use std::time::Duration;

use gabion_protocol::error::WireError;
use gabion_protocol::keys::FIRST_ROOT;

use super::plan::{Users, is_better_leader};
use crate::server::shared::{Master, read_many};
use crate::server::workers::worker::{Pace, Round, Worker};
use gabion_state::roots;

/// How often a master reads its rows, and how often it reports to the other masters.
const PERIOD: Duration = Duration::from_millis(500);

/// Puts retirements into effect, and checks that the leader has all root keys.
pub(in crate::server) struct RootWatch;

impl Worker for RootWatch {
    const NAME: &str = "root keys";
    const PACE: Pace = Pace::Every(PERIOD);

    async fn round(&mut self, master: &Master, _: &mut Round) -> Result<(), WireError> {
        let refreshed = master.refresh_roots().await;
        refreshed.and(master.hand_over_if_root_is_missing().await)
    }
}

/// Tells the other masters which root keys this one has, if the root key was ever rotated.
pub(in crate::server) struct RootReports;

impl Worker for RootReports {
    const NAME: &str = "root key reports";
    const PACE: Pace = Pace::Every(PERIOD);

    async fn round(&mut self, master: &Master, _: &mut Round) -> Result<(), WireError> {
        if master.keys.ring.has_later_root() {
            master.raft.survey_roots().await;
        }
        Ok(())
    }
}

impl Master {
    /// Puts the retirement in this master's rows into effect.
    ///
    /// # Errors
    /// If the rows cannot be read, or the retirement cannot be stored.
    pub(in crate::server) async fn refresh_roots(&self) -> Result<(), WireError> {
        // Only a leader knows that its rows lack no retirement. On a new master, they may still be empty.
        let is_leading = self.epoch().is_some();
        let oldest = self.read_stale(|view| roots::oldest(view)).await?;
        if is_leading || oldest > FIRST_ROOT {
            self.keys.ring.learn(oldest).await?;
        }
        Ok(())
    }

    /// A leader can neither admit the users of a root key that it lacks, nor sign tokens for them. This happens to a master that
    /// was down during a rotation, and has returned with its old configuration.
    async fn hand_over_if_root_is_missing(&self) -> Result<(), WireError> {
        let (own, mut peers) = (self.keys.ring.report(), self.raft.take_reported_roots());
        peers.retain(|_, held| held.roots != own.roots);
        if peers.is_empty() || self.epoch().is_none() {
            return Ok(());
        }
        let users = read_many(self.raft.stale_view().await, |view| Ok(Users::read(view)?)).await?;
        let (needed, voters) = (users.needed_roots(), self.raft.metrics().voters);
        peers.retain(|id, held| voters.contains_key(id) && is_better_leader(held, &own, &needed));
        let Some(successor) = peers.into_keys().next() else {
            return Ok(());
        };
        tracing::warn!(
            successor,
            "this master lacks a root key that another master has, so it is transferring leadership; give it the same \
             key_file and previous_key_file as that master"
        );
        if let Err(error) = self.raft.transfer_leader(successor).await {
            tracing::warn!(%error, "cannot transfer leadership");
        }
        Ok(())
    }
}
