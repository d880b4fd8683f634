//! What this server does after the masters were restored: it introduces itself to the new ones, and refuses the former ones.
//!
//! The epoch that the server has stored tells the newest timeline that it knows.

use gabion_protocol::keys::Key;
use gabion_protocol::net::Connection;
use gabion_protocol::{Action, ChunkId, Epoch, ErrorCode, Timeline, WireError};

use super::handle::Masters;

impl Masters {
    /// Checks the timeline of the leader on `connection`. Registers this server again if that is a new one, because the restored
    /// state may have an outdated address or rack for it.
    ///
    /// # Errors
    /// [`ErrorCode::Fenced`] if a restore has replaced that leader; or the error of the registration.
    pub(super) async fn check_timeline(&self, leader: Epoch, connection: &Connection) -> Result<(), WireError> {
        let address = &connection.peer().address;
        let known = self.0.epoch.lock().timeline();
        if leader.timeline() > known {
            tracing::info!(
                timeline = %leader.timeline(),
                "the masters were restored; registering with them again"
            );
            self.register_on(connection).await?;
        } else if leader.timeline() < known {
            let message = format!("the master at {address} is outdated: it was replaced when the cluster was restored");
            let error = WireError::new(ErrorCode::Fenced, message).action(Action::GiveUp);
            return Err(
                error.help("stop that master, and remove its address from this chunkserver's `masters` setting")
            );
        }
        Ok(())
    }

    /// Returns the key with which the masters sign tokens and tickets for this server.
    pub(crate) fn token_key(&self) -> Key {
        self.0.token_key.borrow().1.clone()
    }

    /// Records that the masters of `timeline` sign tokens and tickets for `signed_for`, unless that timeline or a later one is known.
    pub(super) fn advance_token_key(&self, timeline: Timeline, signed_for: Timeline) {
        self.0.token_key.send_if_modified(|known| {
            if timeline <= known.0 {
                return false;
            }
            let key = self.dialer().key.for_timeline(signed_for);
            let has_changed = key != known.1;
            *known = (timeline, key);
            has_changed
        });
    }

    /// Returns a future that is ready once a restore has invalidated the tickets that are valid at the time of this call.
    pub(crate) fn next_restore(&self) -> impl Future<Output = ()> + use<> {
        let mut key = self.0.token_key.subscribe();
        async move {
            // This fails only after the server has stopped.
            let _ = key.changed().await;
        }
    }

    /// Refuses a client's write of a chunk that was allocated before the last restore. Otherwise former masters that still run
    /// could acknowledge uploads which the restored cluster never learns of.
    ///
    /// # Errors
    /// [`ErrorCode::BadToken`], so that the client asks for another chunk.
    pub(crate) fn check_writable(&self, chunk: ChunkId) -> Result<(), WireError> {
        if chunk.timeline >= self.0.epoch.lock().timeline() {
            return Ok(());
        }
        let message = format!(
            "cannot write chunk {chunk}: it was allocated by the old masters, which were replaced when the cluster \
             was restored"
        );
        Err(WireError::new(ErrorCode::BadToken, message)
            .help("configure the client with the addresses of the restored masters"))
    }
}
