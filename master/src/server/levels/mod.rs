//! The cluster's feature level (see [`gabion_state::level`]): refuses commands that need a higher one, and raises it.
//!
//! The level rises only if every master, voter or learner, answers at that moment and knows the new level. No server joins
//! meanwhile, and a change of leaders ends the attempt. One case remains: a master can be replaced by an older program between
//! its answer and the log entry. That program stops when it comes to the entry, and the newer one goes on from there.
//!
//! From [`gabion_protocol::hello::LEVEL_CHUNKSERVERS`] on, every chunkserver must send heartbeats and know the new level too.
//! Older chunkservers are refused afterwards, so rising without a silent one could make its replicas unavailable.

pub(in crate::server) mod memory;

use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use gabion_protocol::Feature;
use gabion_protocol::error::{ErrorCode, WireError};
use gabion_protocol::hello::cluster_level_for_chunkserver;
use gabion_protocol::ids::MasterId;
use gabion_protocol::messages::master::{MasterLevel, ServerProgram, UpgradeStatus};
use gabion_protocol::process::wall_ms;

use crate::first_commands;
use crate::server::shared::{Master, conflict, just_beginning, read_view};
use crate::server::workers::worker::{Pace, Round, Worker};
use gabion_state::{Command, LEVEL_FIRST, LEVEL_KNOWN, Refusal, read};

/// Longest wait for the masters to report which level they know.
const ASK: Duration = Duration::from_secs(1);
/// How long a new cluster keeps clients waiting for a silent master. Once it is used, only an operator raises its level; but a
/// majority must be able to serve.
const FIRST_RISE_WAIT: Duration = Duration::from_secs(5);
/// The longest period of ticks that [`gabion_state::key::Deadline::LAG_MS`] allows for.
const TICK_PERIOD_MAX: Duration = Duration::from_secs(1);

impl Master {
    /// Returns `timing.tick`, but at most [`TICK_PERIOD_MAX`] if the cluster may have locked snapshots or versions.
    pub(in crate::server) async fn tick_period(&self) -> Duration {
        let (period, level) = (self.config.timing.tick.0, Feature::Schedules.level());
        if period > TICK_PERIOD_MAX && self.has_seen_level(level).await.unwrap_or(true) {
            return TICK_PERIOD_MAX;
        }
        period
    }

    /// Checks that the cluster's feature level allows `command`: below it, some master might not know the command.
    ///
    /// # Errors
    /// [`ErrorCode::WrongVersion`] if the level is too low; [`ErrorCode::Busy`] if it is about to rise; or a redirect to the
    /// leader.
    pub(in crate::server) async fn check_level(&self, command: &Command) -> Result<(), WireError> {
        let mut needs = self.memory.levels.needed(command);
        let seen = self.memory.levels.seen.load(Ordering::Relaxed).max(LEVEL_FIRST);
        if seen < Feature::Access.level() && command.client_request().is_some() && Box::pin(self.will_close()).await? {
            needs = needs.max(Feature::Access.level());
        }
        if needs <= seen {
            return Ok(());
        }
        // In a box, because this is rare, and every future that logs a command contains it.
        Box::pin(self.require_level(needs, &command.cannot())).await
    }

    /// Returns whether this is a new cluster that will be closed once all its masters have answered. Its first file must wait for
    /// that, because the file would keep the cluster at a level without grants and TLS.
    async fn will_close(&self) -> Result<bool, WireError> {
        Ok(
            self.config.cluster.default_access == gabion_protocol::messages::master::DefaultAccess::None
                && self.is_new_and_low().await?
                && self.reachable_level().await? >= Feature::Access.level(),
        )
    }

    /// As [`Self::check_level`], for anything that `needs` a level. The message of an error begins with `cannot`.
    pub(in crate::server) async fn require_level(&self, needs: u32, cannot: &str) -> Result<(), WireError> {
        // A new cluster rises without an operator. This is checked first, or a rise in between would be missed.
        let will_rise = self.is_new_and_low().await? && needs <= self.reachable_level().await?;
        let level = self.cluster_level().await?;
        if needs <= level {
            return Ok(());
        }
        if level < LEVEL_FIRST {
            return Err(just_beginning());
        }
        if will_rise {
            let message = format!("{cannot} yet: the new cluster has not reached feature level {needs}");
            return Err(WireError::new(ErrorCode::Busy, message)
                .why("the level is raised automatically as soon as all masters respond")
                .help(
                    "start the masters that are down; `gabion admin upgrade status` shows which ones are not \
                     responding",
                ));
        }
        Err(Refusal::Level { needs, level }.to_wire(cannot))
    }

    /// Raises the level of a new cluster that has begun too low, because a master answered late or the leader changed. Gives up
    /// after [`FIRST_RISE_WAIT`].
    ///
    /// # Errors
    /// A redirect to the leader.
    pub(in crate::server) async fn rise_before_first_use(&self) -> Result<(), WireError> {
        let began = Instant::now();
        while self.is_new_and_low().await? {
            match self.raise_to_reachable_level().await {
                Ok(()) => break,
                Err(_) if began.elapsed() < FIRST_RISE_WAIT => tokio::time::sleep(ASK / 10).await,
                Err(error) => {
                    tracing::warn!(%error, "the new cluster is starting at a lower feature level than this release \
                         supports; run `gabion admin upgrade status` to see why");
                    break;
                }
            }
        }
        Ok(())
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
    /// [`ErrorCode::Conflict`] names the servers that do not know the level or do not answer; [`ErrorCode::Busy`] while a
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
        let servers = self.servers_in_the_way(level).await?;
        if let Some(error) = refusal(&command.cannot(), &status, &servers, level) {
            return Err(error);
        }
        self.propose_in_term(term, &command).await?;
        self.memory.levels.seen.fetch_max(level, Ordering::Relaxed);
        tracing::info!(level, "raised the cluster's feature level");
        Ok(())
    }

    /// Raises the level of a new cluster as far as its servers allow.
    async fn raise_to_reachable_level(&self) -> Result<(), WireError> {
        let level = self.reachable_level().await?;
        if level > self.cluster_level().await? {
            self.raise_level(level).await?;
            let settings = first_commands::settings_for_level(&self.config, &self.view().await?, wall_ms())?;
            for command in settings {
                self.propose(&command).await?;
            }
        }
        Ok(())
    }

    /// Returns the chunkservers that keep the cluster from rising to `level`. While nothing was ever stored, a silent one
    /// does not if its last program was new enough.
    async fn servers_in_the_way(&self, level: u32) -> Result<Vec<ServerProgram>, WireError> {
        let is_unused = read_view(self.view().await?, |view| Ok(read::is_unused(view)?)).await?;
        let mut servers = self.server_programs().await?;
        servers.retain(|server| {
            let was_new_enough = server.program.is_some() && !server.is_too_old(level);
            !(server.is_ready(level) || is_unused && was_new_enough)
        });
        Ok(servers)
    }

    /// Returns the highest level that a new cluster can have with the servers that this master has heard from.
    async fn reachable_level(&self) -> Result<u32, WireError> {
        let servers = self.server_programs().await?.into_iter();
        let limits = servers.filter_map(|server| Some(cluster_level_for_chunkserver(server.program?.level)));
        let limits = limits.chain(self.raft.lowest_peer_level());
        Ok(limits.fold(self.level_for_new_clusters(), u32::min))
    }

    /// Returns the feature level that a new cluster rises to if its servers know it.
    fn level_for_new_clusters(&self) -> u32 {
        self.config.cluster.level.unwrap_or(LEVEL_KNOWN)
    }

    /// Returns whether the cluster holds nothing but its root, and is below the configured level for new clusters.
    async fn is_new_and_low(&self) -> Result<bool, WireError> {
        let wanted = self.level_for_new_clusters();
        let view = self.view().await?;
        read_view(view, move |view| {
            Ok(read::level(view)? < wanted && read::is_unused(view)?)
        })
        .await
    }

    /// Returns the level for a cluster that has no state yet: the highest that it can have if all masters answer, else the
    /// first.
    ///
    /// # Errors
    /// A redirect to the leader.
    pub(in crate::server) async fn level_to_begin_with(&self) -> Result<u32, WireError> {
        if self.level_for_new_clusters() == LEVEL_FIRST {
            return Ok(LEVEL_FIRST);
        }
        // This comes first, because it makes the masters name their levels.
        let status = self.upgrade_status().await?;
        let level = self.reachable_level().await?;
        let is_possible = status.in_the_way(level).next().is_none();
        Ok(if is_possible { level } else { LEVEL_FIRST })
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

/// Raises the level of a cluster that holds nothing but its root as far as its servers allow, up to the configured one, so that new
/// clusters have all features.
#[derive(Default)]
pub(in crate::server) struct NewClusterLevel {
    has_waited: bool,
}

impl Worker for NewClusterLevel {
    const NAME: &str = "feature level";
    const PACE: Pace = Pace::EveryTick;

    async fn round(&mut self, master: &Master, round: &mut Round) -> Result<(), WireError> {
        // A cluster that is being created gets its level together with its state, during the first period.
        if !std::mem::replace(&mut self.has_waited, true) {
            return Ok(());
        }
        // This never changes back: inode numbers are not reused, and levels do not go down.
        if !master.is_new_and_low().await? {
            round.finish();
            return Ok(());
        }
        match master.raise_to_reachable_level().await {
            // A server is down or too old, which other health checks report.
            Err(error) if error.code == ErrorCode::Conflict => {
                tracing::debug!(%error, "cannot raise the feature level of the new cluster yet");
                Ok(())
            }
            other => other,
        }
    }
}
