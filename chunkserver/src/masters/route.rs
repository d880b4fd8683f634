//! Connects to a master: directly, or through a follower if that master leads and this server cannot reach it.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use gabion_protocol::net::{Connection, HANDSHAKE_MAX, Observer, Progress, dial_early, dial_relayed};
use gabion_protocol::paths::{Reach, Remote};
use gabion_protocol::process::monotonic;
use gabion_protocol::{ErrorCode, ServerId, WireError};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::handle::{ANSWER, Masters, ask};

/// No relay is needed if a leader has answered a heartbeat within this time.
const LEADER_SILENCE: Duration = Duration::from_secs(1);
/// Pause between two direct attempts while a relay is in use.
const DIRECT_AGAIN: Duration = Duration::from_secs(1);

impl Masters {
    /// Connects to the master at `address` for heartbeats. A relay is only tried while that master's kernel does not accept the
    /// connection, so that a leader that is merely busy does not appear to be cut off.
    pub(super) async fn connect(
        &self,
        server: ServerId,
        address: &str,
        reach: &Arc<Mutex<Reach>>,
    ) -> Result<Connection, WireError> {
        let ((failed, mut failures), observed) = (watch::channel(()), Arc::clone(reach));
        let observer: Observer = Arc::new(move |progress| match progress {
            Progress::Connected => *observed.lock() = Reach::for_heartbeats(),
            Progress::Unanswered | Progress::Failed => {
                observed.lock().failed(monotonic());
                failed.send_replace(());
            }
        });
        let mut direct = pin!(self.dial_directly(address, observer));
        let mut relayed = pin!(async {
            // This ends with the direct attempt, which drops the observer.
            while failures.changed().await.is_ok() {
                if let Some(connection) = self.find_relay(server, address, reach).await {
                    return Some(connection);
                }
            }
            None
        });
        tokio::select! {
            biased;
            dialed = &mut direct => match dialed {
                Err(error) if error.code == ErrorCode::Unreachable => relayed.await.ok_or(error),
                dialed => dialed,
            },
            found = &mut relayed => match found {
                Some(connection) => Ok(connection),
                None => direct.await,
            },
        }
    }

    /// Connects to the master at `address`. If it is unreachable, this goes through the `follower` that has named it as the leader.
    pub(super) async fn connect_once(&self, address: &str, follower: Option<&str>) -> Result<Connection, WireError> {
        match (self.dial_directly(address, Arc::new(|_| ())).await, follower) {
            (Err(error), Some(follower)) if error.code == ErrorCode::Unreachable => {
                dial_relayed(follower, self.dialer(), HANDSHAKE_MAX)
                    .await
                    .or(Err(error))
            }
            (dialed, _) => dialed,
        }
    }

    /// Waits until the master at `address` can be reached without a relay.
    pub(super) async fn wait_for_direct_path(&self, address: &str) {
        while self.dial_directly(address, Arc::new(|_| ())).await.is_err() {
            sleep(DIRECT_AGAIN).await;
        }
    }

    async fn dial_directly(&self, address: &str, observer: Observer) -> Result<Connection, WireError> {
        let to = Remote::Master(address.to_owned());
        let observer = self.paths().observer(to.clone(), address, observer);
        let connection = dial_early(address, self.dialer(), HANDSHAKE_MAX, observer).await?;
        let late = |_| WireError::new(ErrorCode::Timeout, format!("{address} did not complete the handshake"));
        timeout(HANDSHAKE_MAX, connection.welcomed()).await.map_err(late)??;
        self.paths().watch(to, &connection);
        Ok(connection)
    }

    /// Asks the followers whether the master at `address` leads, and returns a relayed connection if `reach` calls for one.
    async fn find_relay(&self, server: ServerId, address: &str, reach: &Mutex<Reach>) -> Option<Connection> {
        if self.0.clock.has_heard_leader_within(LEADER_SILENCE) {
            return None;
        }
        let (connections, mut redirects) = (self.0.connections.lock().clone(), JoinSet::new());
        for (follower, connection) in connections {
            // A follower answers this report by naming the leader.
            let report = self.address_report(server);
            redirects.spawn(async move { Some((follower, ask(&connection, &report, ANSWER).await.err()?.leader?)) });
        }
        while let Some(redirect) = redirects.join_next().await {
            let Some((follower, leader)) = redirect.ok().flatten().filter(|(_, leader)| leader == address) else {
                continue;
            };
            reach.lock().named(monotonic());
            if !reach.lock().is_cut_off(monotonic()) {
                return None;
            }
            if let Ok(connection) = dial_relayed(&follower, self.dialer(), HANDSHAKE_MAX).await
                && connection.peer().address == address
            {
                tracing::warn!(
                    leader,
                    follower,
                    "cannot reach the leader; sending heartbeats through a follower"
                );
                return Some(connection);
            }
        }
        None
    }
}
