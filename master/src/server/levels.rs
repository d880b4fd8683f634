//! The cluster's feature level (see [`gabion_state::level`]): refuses commands that need a higher one, and raises it.
//!
//! The level rises only if every master, voter or learner, answers at that moment and knows the new level. No server joins
//! meanwhile, and a change of leaders ends the attempt. One case remains: a master can be replaced by an older program between
//! its answer and the log entry. That program stops when it comes to the entry, and the newer one goes on from there.
//!
//! Every chunkserver must send heartbeats and know the new level too. Older chunkservers are refused afterwards, so rising without a
//! silent one could make its replicas unavailable.
//!
//! An S3 gateway of the previous release refuses all requests afterwards, so the level does not rise while one is known to be connected.

use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use gabion_protocol::error::{ErrorCode, WireError};
use gabion_protocol::hello::LEVEL_MIN;
use gabion_protocol::ids::MasterId;
use gabion_protocol::messages::master::{MasterLevel, ServerProgram, UpgradeStatus};
use gabion_protocol::net::Peer;
use parking_lot::Mutex;
use tokio::sync::RwLock;

use crate::server::shared::{Master, conflict, just_beginning, read_few_with, read_view};
use gabion_raft::store::state_db::View;
use gabion_state::{Command, LEVEL_KNOWN, Refusal, read};

/// Longest wait for the masters to report which level they know.
const ASK: Duration = Duration::from_secs(1);

/// What a master keeps in memory of the cluster's feature level.
#[derive(Debug, Default)]
pub(crate) struct Levels {
    /// The level as it was read last. It never goes down, so a command that it allows needs no further read.
    seen: AtomicU32,
    /// Held shared while a master is added or a chunkserver registers, and exclusively while the level rises. So no server
    /// joins unchecked.
    pub(crate) rising: RwLock<()>,
    /// The descriptions of the connected gateways that run the previous release.
    old_gateways: Mutex<Vec<Weak<str>>>,
}

impl Levels {
    /// Counts `peer` as a gateway of the previous release, until the result is dropped.
    pub(in crate::server) fn count_old_gateway(&self, peer: &Peer) -> Arc<str> {
        let name = Arc::<str>::from(format!("{} at {}", peer.introduction.identity, peer.address));
        let mut all = self.old_gateways.lock();
        all.retain(|known| known.strong_count() > 0);
        all.push(Arc::downgrade(&name));
        name
    }

    fn check_gateways(&self, cannot: &str) -> Result<(), WireError> {
        let names = Vec::from_iter(self.old_gateways.lock().iter().filter_map(Weak::upgrade)).join(", ");
        if names.is_empty() {
            return Ok(());
        }
        let message = format!("{cannot}: these S3 gateways run an older release, and would stop working: {names}");
        Err(conflict(message, "upgrade or stop those gateways, then try again"))
    }
}

impl Master {
    /// Checks that the cluster's feature level allows `command`: below it, some master might not know the command.
    ///
    /// # Errors
    /// [`ErrorCode::WrongVersion`] if the upgrade is not finished; or as [`Self::cluster_level`].
    pub(in crate::server) async fn check_level(&self, command: &Command) -> Result<(), WireError> {
        let needs = match command {
            Command::Bootstrap(_) | Command::SetLevel { .. } => 0,
            _ if command.needs_upgrade() => LEVEL_KNOWN,
            _ => LEVEL_MIN,
        };
        let seen = &self.memory.levels.seen;
        if seen.load(Ordering::Relaxed) < needs {
            seen.fetch_max(read::level(&*self.heartbeat_rows().await?)?, Ordering::Relaxed);
        }
        if seen.load(Ordering::Relaxed) >= needs {
            return Ok(());
        }
        // In a box, because this is rare, and every future that logs a command contains it.
        match Box::pin(self.cluster_level()).await? {
            0 => Err(just_beginning()),
            level if level < needs => Err(Refusal::Level { needs, level }.to_wire(&command.cannot())),
            _ => Ok(()),
        }
    }

    /// Returns `view`, unless the first leader has yet to raise the cluster to a level that this release serves.
    ///
    /// # Errors
    /// [`ErrorCode::NoLeader`], which makes clients retry.
    pub(in crate::server) async fn refuse_old_level(&self, view: View) -> Result<View, WireError> {
        let seen = &self.memory.levels.seen;
        if seen.load(Ordering::Relaxed) >= LEVEL_MIN {
            return Ok(view);
        }
        let (view, level) = Box::pin(read_few_with(view, |view| read::level(view))).await?;
        let level = level?;
        seen.fetch_max(level, Ordering::Relaxed);
        // Level 0 means that there are no rows yet.
        match (1..LEVEL_MIN).contains(&level) {
            true => Err(just_beginning()),
            false => Ok(view),
        }
    }

    /// Returns the highest feature level that this master has seen, if that is above `known`.
    pub(in crate::server) fn level_above(&self, known: u32) -> Option<u32> {
        Some(self.memory.levels.seen.load(Ordering::Relaxed)).filter(|seen| *seen > known)
    }

    /// Returns the cluster's feature level. Only the leader answers.
    ///
    /// # Errors
    /// A redirect to the leader.
    pub(in crate::server) async fn cluster_level(&self) -> Result<u32, WireError> {
        let level = read_view(self.view().await?, |view| Ok(read::level(view)?)).await?;
        self.memory.levels.seen.fetch_max(level, Ordering::Relaxed);
        Ok(level)
    }

    /// Returns the cluster's feature level, and the highest one that each master knows. Only the leader answers.
    ///
    /// # Errors
    /// A redirect to the leader.
    pub(in crate::server) async fn upgrade_status(&self) -> Result<UpgradeStatus, WireError> {
        let level = self.cluster_level().await?;
        let peers = self.raft.peer_levels(ASK).await.into_iter();
        let mut masters: Vec<_> = peers
            .map(|(id, peer)| MasterLevel {
                id: MasterId(id),
                known: peer.known,
                silent: peer.silent.map(|error| error.message),
            })
            .collect();
        masters.push(MasterLevel {
            id: self.id,
            known: Some(LEVEL_KNOWN),
            silent: None,
        });
        masters.sort_by_key(|master| master.id);
        let newest = masters.iter().filter_map(|master| master.known).max();
        Ok(UpgradeStatus {
            level,
            newest: newest.unwrap_or(level),
            masters,
        })
    }

    /// Raises the cluster's feature level to `level`; does nothing if it is as high already.
    ///
    /// # Errors
    /// [`ErrorCode::Conflict`] names the servers and gateways that do not know the level or do not answer; [`ErrorCode::Busy`] while a
    /// server is joining; or a redirect to the leader.
    pub(in crate::server) async fn raise_level(&self, level: u32) -> Result<(), WireError> {
        let command = Command::SetLevel { level };
        // Read before the masters are asked: their answers must not count for the leader of another term.
        let term = self.leading()?.term;
        let Ok(_alone) = self.memory.levels.rising.try_write() else {
            let message = format!(
                "{} right now: a server is joining, or the level is already being raised",
                command.cannot()
            );
            return Err(WireError::new(ErrorCode::Busy, message));
        };
        let status = self.upgrade_status().await?;
        if level <= status.level {
            return Ok(());
        }
        let mut servers = self.server_programs().await?;
        servers.retain(|server| !server.is_ready(level));
        if let Some(error) = refusal(&command.cannot(), &status, &servers, level) {
            return Err(error);
        }
        self.memory.levels.check_gateways(&command.cannot())?;
        self.propose_in_term(term, &command).await?;
        self.memory.levels.seen.fetch_max(level, Ordering::Relaxed);
        tracing::info!(level, "raised the cluster's feature level");
        Ok(())
    }
}

/// Returns the error that names the servers that keep the level from rising; `None` if there are none.
fn refusal(cannot: &str, status: &UpgradeStatus, servers: &[ServerProgram], level: u32) -> Option<WireError> {
    let knows = |known: Option<u32>| {
        known.map_or_else(
            || "has not reported its feature level yet".to_owned(),
            |known| format!("supports feature level {known}"),
        )
    };
    let mut obstacles = Vec::new();
    for MasterLevel { id, known, silent } in status.in_the_way(level) {
        let mut state = knows(*known);
        state.extend(silent.as_ref().map(|why| format!(" and is not responding: {why}")));
        obstacles.push((format!("m{id}"), state));
    }
    for server in servers {
        let mut state = knows(server.program.as_ref().map(|program| program.level));
        state.extend(server.is_silent.then_some(" and is not sending heartbeats"));
        obstacles.push((server.name.clone(), state));
    }
    if obstacles.is_empty() {
        return None;
    }
    let names = Vec::from_iter(obstacles.iter().map(|(name, _)| name.as_str())).join(", ");
    let message = format!("{cannot}: these servers run an older release or are not responding: {names}");
    let help = "install the newer release on those servers and start them, then try again; `gabion admin upgrade \
                status` shows the progress";
    let add = |error: WireError, (name, why)| error.tried(name, why);
    Some(obstacles.into_iter().fold(conflict(message, help), add))
}
