//! Waits until the masters' status describes the present.
//!
//! A status lags in three ways: the leader reuses its last count of the chunks for half a second or more, it reuses its
//! overview for a second, and it knows each chunkserver's load only as of the last heartbeat.

use std::time::{Duration, Instant};

use gabion_protocol::messages::master::{Admin, Call, ChunkProblem, Health, Overview, Response, ServerInfo, Status};
use gabion_protocol::process::wall_ms;

use super::{Cluster, Detect};
use crate::wait::{DEADLINE, tell, try_until};

impl Cluster {
    /// Waits until the cluster has settled, and returns a status from after that moment.
    ///
    /// A cluster has settled when all running servers are connected, every sealed chunk has exactly the replicas that it wants,
    /// no replica is reported as damaged, and none is being copied. With short timeouts for chunkservers, the stopped ones must
    /// also be lost. Garbage that waits for its tokens to expire does not count.
    ///
    /// # Panics
    /// If that takes longer than [`DEADLINE`].
    #[track_caller]
    pub fn settled(&self) -> Status {
        self.await_status("the cluster has settled", |since| {
            if let Some(why) = self.not_ready().or_else(|| self.pending_repair()) {
                *since = Moment::now();
                return Err(why);
            }
            let (status, overview) = self.status_after(*since)?;
            self.unsettled(&status, &overview).map_or(Ok(status), Err)
        })
    }

    /// Returns a status whose chunk counts and heartbeats are all newer than this call. Use it where the cluster is meant to be
    /// degraded, so that it cannot settle.
    ///
    /// # Panics
    /// If that takes longer than [`DEADLINE`].
    #[track_caller]
    pub fn fresh_status(&self) -> Status {
        self.await_status("a fresh status", |since| Ok(self.status_after(*since)?.0))
    }

    /// Polls until `poll` returns a status. Its argument is the moment that the status must be newer than.
    #[track_caller]
    fn await_status(&self, what: &str, mut poll: impl FnMut(&mut Moment) -> Result<Status, String>) -> Status {
        let (began, mut since, mut why) = (Instant::now(), Moment::now(), String::new());
        let status = try_until(DEADLINE, || poll(&mut since).map_err(|reason| why = reason).ok());
        tell(what, began);
        let Some(status) = status else {
            panic!("timed out after {DEADLINE:?} waiting for: {what}: {why}")
        };
        status
    }

    /// Describes the repair work that is left, if there is any. These queries are not cached.
    #[must_use]
    pub fn pending_repair(&self) -> Option<String> {
        for problem in [ChunkProblem::Under, ChunkProblem::Damaged] {
            if let Some(chunk) = self.troubled(problem).first() {
                return Some(format!("{problem:?}: {chunk:?}"));
            }
        }
        let copying = self.copying();
        (copying > 0).then(|| format!("{copying} replicas are being copied"))
    }

    /// Describes why a fresh status is not that of a settled cluster.
    fn unsettled(&self, status: &Status, overview: &Overview) -> Option<String> {
        let chunks = &overview.chunks;
        let is_exact = chunks.groups.iter().all(|group| group.good == group.wanted);
        if !is_exact || chunks.damaged + status.under_replicated + status.damaged > 0 {
            return Some(format!("the chunks are counted as {chunks:?}"));
        }
        if overview.work.repairs + overview.work.moves > 0 {
            return Some(format!("replicas are being copied: {:?}", overview.work));
        }
        let is_undetected = |server: &&ServerInfo| {
            self.plan.detects.contains(&Detect::Chunkservers)
                && !self.is_running(server)
                && server.health != Health::Lost
        };
        let undetected = status.servers.iter().find(is_undetected);
        undetected.map(|server| format!("{} is stopped but not lost yet", server.name))
    }

    /// Returns the leader's status and overview if they are newer than `since`, or else which part is older.
    fn status_after(&self, since: Moment) -> Result<(Status, Overview), String> {
        let leader = self.leader().ok_or("no leader")?;
        // Only the overview says when the chunks were counted. A status that is requested afterwards has that count or a
        // later one.
        let overview = match self.ask(&leader, &Call::Admin(Admin::Overview)) {
            Ok(Response::Overview(overview)) => *overview,
            other => return Err(format!("{leader} has no overview: {other:?}")),
        };
        if !overview.is_from_leader() || overview.chunks.counted_at_ms <= Some(since.wall_ms) {
            return Err("the chunks have not been counted again".to_owned());
        }
        let elapsed = since.instant.elapsed();
        let status = self.status_of(&leader).ok_or("the leader does not answer")?;
        let is_stale = |server: &&ServerInfo| {
            // A server that restarted with an empty directory is listed again under the same name.
            let is_current = overview.servers.iter().any(|shown| shown.info.server == server.server);
            let is_recent = server
                .beat_age_ms
                .is_some_and(|age| Duration::from_millis(age) < elapsed);
            is_current && self.is_running(server) && !is_recent
        };
        match status.servers.iter().find(is_stale) {
            Some(server) => Err(format!("{} has sent no new heartbeat", server.name)),
            None => Ok((status, overview)),
        }
    }

    fn is_running(&self, server: &ServerInfo) -> bool {
        self.nodes.contains_key(&server.name) && self.is_reachable(&server.name)
    }
}

/// A point in time on both clocks: counts carry a wall-clock time, and heartbeats an age.
#[derive(Clone, Copy)]
struct Moment {
    instant: Instant,
    wall_ms: i64,
}

impl Moment {
    fn now() -> Self {
        Self {
            instant: Instant::now(),
            wall_ms: wall_ms(),
        }
    }
}
