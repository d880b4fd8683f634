//! Refuses revoked keys, and ends their connections.
//!
//! Commands and queries are checked against the rows, so they fail from the moment of the revocation. Connections and all other
//! requests are checked against a list in memory, which every master refreshes from its own rows.

use std::time::Duration;

use gabion_protocol::error::WireError;
use gabion_protocol::keys::Identity;

use super::memory::RevokedKeys;
use crate::server::shared::{Master, read_many};
use crate::server::workers::worker::{Pace, Round, Worker};
use gabion_state::Refusal;
use gabion_state::access::keys;
use gabion_state::mirrors::takeover::guests;

/// How often a master looks for new revocations.
const REFRESH_PERIOD: Duration = Duration::from_millis(500);
/// How long a connection with a revoked key stays open. Its requests are refused meanwhile, which tells the peer the reason: a
/// connection that was simply closed would be dialled again until the peer timed out.
const NOTICE_PERIOD: Duration = Duration::from_secs(2);

/// Returns the error for a peer whose key is revoked.
pub(super) fn revoked(identity: &Identity) -> WireError {
    let key = identity.holder();
    Refusal::KeyRevoked { key }.to_wire("authentication failed")
}

/// Keeps the list of revoked keys up to date.
pub(in crate::server) struct RevocationWatch;

impl Worker for RevocationWatch {
    const NAME: &str = "revoked keys";
    const PACE: Pace = Pace::Every(REFRESH_PERIOD);

    async fn round(&mut self, master: &Master, _: &mut Round) -> Result<(), WireError> {
        master.refresh_revoked().await
    }
}

impl Master {
    /// Reads the revoked keys and the guests from this master's rows, if the access policy has changed.
    ///
    /// # Errors
    /// If this master cannot read its rows.
    pub(in crate::server) async fn refresh_revoked(&self) -> Result<(), WireError> {
        let known = &self.memory.keys.revoked;
        let policy = self.read_stale(|view| keys::policy(view)).await?;
        let version = policy.unwrap_or_default().version;
        if version <= known.borrow().version {
            return Ok(());
        }
        let view = self.raft.stale_view().await;
        let (all, guests) = read_many(view, |view| Ok((keys::all(view)?, guests::secrets(view)?))).await?;
        let holders = all
            .into_iter()
            .filter(|key| key.is_revoked)
            .map(|key| key.identity)
            .collect();
        let list = self.sign_revocations(&holders);
        known.send_if_modified(|known| {
            let is_newer = version > known.version;
            if is_newer {
                self.keys.ring.learn_guests(guests);
                *known = RevokedKeys { version, holders, list };
            }
            is_newer
        });
        Ok(())
    }

    /// Refuses a peer whose key this master knows to be revoked.
    ///
    /// # Errors
    /// [`gabion_protocol::ErrorCode::WrongKey`].
    pub(in crate::server) fn check_not_revoked(&self, identity: &Identity) -> Result<(), WireError> {
        let holders = &self.memory.keys.revoked.borrow().holders;
        match !holders.is_empty() && holders.contains(&identity.holder()) {
            true => Err(revoked(identity)),
            false => Ok(()),
        }
    }

    /// Waits until this master has known for [`NOTICE_PERIOD`] that the key of `identity` is revoked.
    pub(in crate::server) async fn wait_until_revoked(&self, identity: &Identity) {
        let (holder, mut revoked) = (identity.holder(), self.memory.keys.revoked.subscribe());
        // The sender lives as long as this master.
        let _ = revoked.wait_for(|revoked| revoked.holders.contains(&holder)).await;
        tokio::time::sleep(NOTICE_PERIOD).await;
    }
}
