//! Connects to a master: directly, or through a follower if that master leads and this server cannot reach it.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use gabion_protocol::net::{Connection, Observer, Progress, dial_early, dial_relayed};
use gabion_protocol::paths::Remote;
use gabion_protocol::{ErrorCode, Feature, ServerId, WireError};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::handle::{ANSWER, Masters, ask};

/// Timeout for connecting to a master.
const DIAL: Duration = Duration::from_secs(2);
/// How long a direct attempt runs alone. The leader must get a heartbeat before it marks this server as suspect.
const HEAD_START: Duration = Duration::from_millis(200);
/// No relay is needed if a leader has answered a heartbeat within this time.
const LEADER_SILENCE: Duration = Duration::from_secs(1);
/// Pause between two direct attempts while a relay is in use.
const DIRECT_AGAIN: Duration = Duration::from_secs(1);

impl Masters {
    /// Connects to the master at `address` for heartbeats. A relay is only tried while that master's kernel does not accept the
    /// connection, so that a leader that is merely busy does not appear to be cut off.
    pub(super) async fn connect(&self, server: ServerId, address: &str) -> Result<Connection, WireError> {
        let (sender, mut progress) = watch::channel(None);
        let mut outcome = progress.clone();
        let observer: Observer = Arc::new(move |step| sender.send_modify(|last| *last = Some(step)));
        let mut direct = pin!(self.dial_directly(address, Arc::clone(&observer)));
        let searching = async {
            // The host name has been resolved by then.
            drop(progress.wait_for(Option::is_some).await);
            drop(timeout(HEAD_START, progress.wait_for(|step| *step == Some(Progress::Failed))).await);
            self.find_relay(server, address).await
        };
        let connected = async { drop(outcome.wait_for(|step| *step == Some(Progress::Connected)).await) };
        let mut relayed = pin!(async {
            tokio::select! {
                biased;
                () = connected => None,
                found = searching => found,
            }
        });
        tokio::select! {
            biased;
            dialed = &mut direct => match dialed {
                Err(error) if error.code == ErrorCode::Unreachable => {
                    timeout(2 * DIAL, relayed).await.ok().flatten().ok_or(error)
                }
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
                dial_relayed(follower, self.dialer(), DIAL).await.or(Err(error))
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
        let dialing = async {
            let connection = dial_early(address, self.dialer(), DIAL, observer).await?;
            let late = |_| WireError::new(ErrorCode::Timeout, format!("{address} did not complete the handshake"));
            timeout(DIAL, connection.welcomed()).await.map_err(late)??;
            Ok(connection)
        };
        let dialed = dialing.await;
        self.paths()
            .dialed(Remote::Master(address.to_owned()), address, &dialed);
        dialed
    }

    /// Returns a relayed connection to the master at `address`, if a follower confirms that it leads.
    async fn find_relay(&self, server: ServerId, address: &str) -> Option<Connection> {
        if self.0.clock.has_heard_leader_within(LEADER_SILENCE) {
            return None;
        }
        let (connections, mut redirects) = (self.0.connections.lock().clone(), JoinSet::new());
        for (follower, connection) in connections {
            if connection.peer().introduction.level >= Feature::Paths.level() {
                // A follower answers this report by naming the leader.
                let report = self.address_report(server);
                redirects
                    .spawn(async move { Some((follower, ask(&connection, &report, ANSWER).await.err()?.leader?)) });
            }
        }
        while let Some(redirect) = redirects.join_next().await {
            if let Ok(Some((follower, leader))) = redirect
                && leader == address
                && let Ok(connection) = dial_relayed(&follower, self.dialer(), DIAL).await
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
