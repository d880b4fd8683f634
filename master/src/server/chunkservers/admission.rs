//! Decides which process may serve as a chunkserver. It refuses a copy of a running server, a second server with the same name,
//! and empty directories that may hide disks which are not mounted.
//!
//! The leader decides this before it logs a registration, because only it knows which processes run.

use std::sync::Arc;
use std::time::Duration;

use gabion_protocol::error::{Action, ErrorCode, WireError};
use gabion_protocol::hello::PeerInfo;
use gabion_protocol::ids::ServerId;
use gabion_protocol::messages::master::{Health, Registration};
use gabion_protocol::process::monotonic;
use tokio::sync::MutexGuard;

use crate::server::shared::Master;
use crate::server_rows::ServerRows;
use gabion_plan::replacements::{Obstacle, Replacements};
use gabion_state::key::Server;

/// Longest time for which a connected process counts as running without a heartbeat, whatever `timing.suspect` is. The
/// connections of a machine that has crashed stay open.
const SILENCE_MAX: Duration = Duration::from_secs(10);
/// A process runs beside another one if it sends heartbeats this long after the other first tried to register.
const OVERLAP: Duration = Duration::from_secs(1);
/// The time that running chunkservers need to connect to a master that has just started.
const RECONNECT: Duration = Duration::from_secs(3);
/// Longest wait for an earlier registration to be applied.
const APPLY_MAX: Duration = Duration::from_secs(2);

/// Returns how findings name a server.
pub(in crate::server) fn subject(name: &str, address: &str) -> String {
    format!("{name} at {address}")
}

impl Master {
    /// Checks that `peer` may register as `asked` says. Hold the returned guard until the registration is logged.
    ///
    /// # Errors
    /// [`ErrorCode::StaleDirectory`] for a copy of a running server; [`ErrorCode::Conflict`] or [`ErrorCode::Busy`] if `peer` is
    /// to try again; or a redirect to the leader.
    pub(super) async fn admit_server(
        &self,
        peer: &PeerInfo,
        asked: &mut Registration,
    ) -> Result<Option<MutexGuard<'_, ()>>, WireError> {
        let name = peer.identity.name_and_root().0;
        let servers = self.current_servers().await?;
        let named = || servers.list.iter().filter(|(_, row)| row.name == name);
        if let Some((holder, row)) = named().find(|(_, row)| !row.retired) {
            if asked.server == Some(*holder) || asked.incarnation == row.incarnation {
                return self.check_copy(peer, asked, *holder, row).map(|()| None);
            }
            self.check_name(peer, asked, *holder, row)?;
        }
        // The log decides about a new name, and about a directory that has never had this name.
        if !named().any(|(id, _)| asked.server.is_none_or(|number| number == *id)) {
            return Ok(None);
        }
        let guard = self.memory.servers.replacing.lock().await;
        // The previous holder of the lock may have stopped waiting for its registration.
        if !self.raft.applied_all(APPLY_MAX).await {
            return Err(WireError::new(
                ErrorCode::Busy,
                "the masters are still applying earlier commands",
            ));
        }
        self.check_replacement(peer, asked).await.map(|()| Some(guard))
    }

    /// Returns the chunkservers and their admin states, with every acknowledged change.
    async fn current_servers(&self) -> Result<Arc<ServerRows>, WireError> {
        // Only a leader that has applied all of them gets a view.
        self.view().await?;
        self.server_rows().await
    }

    /// Refuses a process while another one runs with the same directories. A restarted server is admitted immediately, because
    /// the connections of its previous process have ended.
    fn check_copy(
        &self,
        peer: &PeerInfo,
        asked: &mut Registration,
        server: ServerId,
        row: &Server,
    ) -> Result<(), WireError> {
        let (name, address, now) = (&row.name, &row.address, monotonic());
        let has_just_started = now < self.memory.probes.lock().listening_since + RECONNECT;
        let (rival, since, was_displaced) = {
            let mut processes = self.processes();
            let rival = processes.last_heartbeat_of_rival(server, peer.incarnation);
            let attempt = processes.attempt(peer.incarnation, now);
            (rival, attempt.since, attempt.was_displaced)
        };
        let rival = rival.filter(|heard| self.is_recent(*heard, now));
        if rival.is_some_and(|heard| heard >= since + OVERLAP) {
            let message = format!("cannot register {name}: a copy of this chunkserver is running at {address}");
            let error = WireError::new(ErrorCode::StaleDirectory, message)
                .action(Action::GiveUp)
                .why(
                    "one of the two chunkservers is using a copy of the other's directories, for example because the \
                     machine was cloned",
                )
                .help(
                    "run only the original; to keep the clone as a separate chunkserver, give it its own name and key, \
                     and empty its directories",
                );
            return Err(self.refuse(peer, asked, error));
        }
        if rival.is_some() || (has_just_started && asked.address != *address) {
            let message = format!("cannot register {name} yet: it may still be running at {address}");
            return Err(WireError::new(ErrorCode::Busy, message));
        }
        // The copy has counted one more start, which must not make the original look outdated.
        if was_displaced {
            asked.boot = asked.boot.max(row.boot);
        }
        Ok(())
    }

    /// Refuses another directory under the name of a chunkserver that is alive: a second process that was started by mistake
    /// would take the name from it. The error asks to retry, which succeeds once the first server is silent.
    fn check_name(
        &self,
        peer: &PeerInfo,
        asked: &Registration,
        holder: ServerId,
        row: &Server,
    ) -> Result<(), WireError> {
        let now = monotonic();
        let since = {
            let mut processes = self.processes();
            let attempt = processes.attempt(peer.incarnation, now);
            attempt.returning_as = asked.server;
            attempt.since
        };
        let (health, heard) = self.fleet.read(|fleet| {
            let heard = fleet.seen(holder, row.incarnation).map(|seen| seen.last);
            (fleet.health(holder, row.incarnation, now), heard)
        });
        if health != Health::Alive {
            return Ok(());
        }
        let (identity, address) = (&peer.identity, &row.address);
        let message = format!(
            "cannot register {identity}: this name is already in use by chunkserver number {holder} at {address}"
        );
        let error = WireError::new(ErrorCode::Conflict, message)
            .action(Action::Retry { after_ms: 1000 })
            .help("stop one of the two chunkservers, or give one of them its own name and key");
        // Until then the holder may be a process that has just ended.
        if heard.is_some_and(|heard| heard >= since + OVERLAP) {
            return Err(self.refuse(peer, asked, error));
        }
        Err(error)
    }

    /// Refuses directories that were empty under a known name, if a write could end up on such directories alone.
    async fn check_replacement(&self, peer: &PeerInfo, asked: &Registration) -> Result<(), WireError> {
        let (name, servers) = (peer.identity.name_and_root().0, self.current_servers().await?);
        let replacements = Replacements::new(&servers.list, &servers.conditions);
        let reason = match replacements.obstacle(name, asked.server) {
            None => return Ok(()),
            Some(Obstacle::OnlyServer) => "it is the only chunkserver".to_owned(),
            Some(Obstacle::OtherReplacement(other)) => format!("{other} has also started without its previous disks"),
        };
        let predecessors = replacements.predecessors(name, asked.server);
        let removal = |number| format!("`gabion admin server remove {number} --apply`");
        let removals: Vec<_> = predecessors.iter().map(removal).collect();
        let message = format!("{name} has started without its previous disks, and {reason}");
        let error = WireError::new(ErrorCode::Conflict, message)
            .action(Action::Retry { after_ms: 1000 })
            .help(format!(
                "mount its disks and restart it; if the disks are permanently lost, run {}",
                removals.join(" and ")
            ));
        self.processes().attempt(peer.incarnation, monotonic()).predecessors = predecessors;
        Err(self.refuse(peer, asked, error))
    }

    /// Records the refusal `error` for the health checks, logs it if it is new, and returns it.
    fn refuse(&self, peer: &PeerInfo, asked: &Registration, error: WireError) -> WireError {
        let help = error.help.as_deref().unwrap_or_default();
        let refusal = Some((
            subject(peer.identity.name_and_root().0, &asked.address),
            format!("{}; {help}", error.message),
        ));
        let mut processes = self.processes();
        let attempt = processes.attempt(peer.incarnation, monotonic());
        if attempt.refusal != refusal {
            tracing::warn!(address = asked.address, %error, help, "rejected a chunkserver registration");
            attempt.refusal = refusal;
        }
        error
    }

    /// Refuses a heartbeat of `peer` if another running process answers at the address of `server`. Both can be registered if the
    /// original was paused or cut off while its copy started.
    ///
    /// # Errors
    /// As [`Self::displace`].
    pub(super) fn check_process(&self, peer: &PeerInfo, server: ServerId) -> Result<(), WireError> {
        let answering = self.memory.probes.lock().process_at(server);
        let rival = answering.filter(|run| *run != peer.incarnation);
        let heard = rival.and_then(|run| self.processes().last_heartbeat(run));
        if heard.is_some_and(|heard| self.is_recent(heard, monotonic())) {
            return Err(self.displace(peer));
        }
        Ok(())
    }

    /// Returns the error that makes `peer` register again, because a copy of it has registered in its place.
    pub(in crate::server) fn displace(&self, peer: &PeerInfo) -> WireError {
        self.processes().attempt(peer.incarnation, monotonic()).was_displaced = true;
        let message = format!("another process has registered as {}", peer.identity);
        WireError::new(ErrorCode::Conflict, message)
            .action(Action::Refresh)
            .help("stop the duplicate chunkserver process")
    }

    /// Returns whether a connected process that was last heard at `heard` counts as running.
    fn is_recent(&self, heard: Duration, now: Duration) -> bool {
        now < heard + self.settings().timing.suspect.0.min(SILENCE_MAX)
    }
}
