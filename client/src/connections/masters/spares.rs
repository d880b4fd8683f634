//! Keeps connections to the masters that do not lead, so that a client needs no handshake when one of them takes over. Otherwise
//! all clients of a large cluster would authenticate to the new leader at the same moment.
//!
//! Only clients that have run for a while do this, so a short command on the local network opens no unused connection.

use super::Masters;

impl Masters {
    /// Begins to connect to each master that this client has no connection to. Call this periodically.
    pub(crate) fn connect_spares(&self) {
        let fleet = self.fleet.lock();
        fleet
            .unconnected_members()
            .for_each(|member| member.connect_spare(&self.dialer));
    }
}
