//! Checks the cluster's health regularly, so that findings get an age and events even if no operator asks. Also mutes findings.

mod activity;

pub(in crate::server) mod clocks;
pub(in crate::server) mod memory;
pub(in crate::server) mod replica_counts;

use std::sync::atomic::Ordering;
use std::time::Duration;

use gabion_protocol::config::Span;
use gabion_protocol::error::{ErrorCode, WireError};
use gabion_protocol::health::Severity;
use gabion_protocol::keys::Identity;
use gabion_protocol::limits::MUTE_MS_MAX;
use gabion_protocol::messages::master::{Response, TrafficReport};
use gabion_protocol::process::monotonic;
use gabion_protocol::text::printable;

use self::activity::Reading;
use self::replica_counts::Following;
use super::worker::{Pace, Round, Worker};
use crate::server::operators::events::note_event;
use crate::server::shared::Master;
use gabion_plan::events::EventPlanner;
use gabion_state::Command;
use gabion_state::events::HealthChange;
use gabion_state::key::Mute;

/// Interval at which the health is checked.
const PERIOD: Duration = Duration::from_secs(1);
/// A leader checks it at most once in this time for each chunkserver, because a check looks at all of them.
const PERIOD_PER_SERVER: Duration = Duration::from_millis(4);
/// Time that a new leader needs for the chunkservers' reports, after the time in which silent ones become lost.
const REPORTS: Duration = Duration::from_secs(5);
/// Time without a working leader after which a master logs a warning. Elections and normal starts take less.
const OUTAGE: Duration = Duration::from_secs(10);

/// Logs once when this master has had no working leader for [`OUTAGE`], and once when it has one again. The event log cannot
/// record this, because only a leader writes to it.
#[derive(Default)]
struct OutageLog {
    /// When the outage began, by the monotonic clock.
    since: Option<Duration>,
    is_logged: bool,
}

impl OutageLog {
    fn update(&mut self, master: &Master) {
        let now = monotonic();
        if let Some(leader) = master.working_leader() {
            let seconds = now.saturating_sub(self.since.take().unwrap_or(now)).as_secs();
            if std::mem::take(&mut self.is_logged) {
                tracing::info!(leader = leader.0, seconds, "the masters have a leader again");
            }
            return;
        }
        // A master that waits to join a cluster has no majority to lose.
        if master.raft.metrics().voters.is_empty() {
            return;
        }
        let lasted = now.saturating_sub(*self.since.get_or_insert(now));
        if lasted >= OUTAGE && !self.is_logged {
            self.is_logged = true;
            tracing::warn!(
                seconds = lasted.as_secs(),
                help = "start the masters that are down, and check the network between the masters",
                "cannot reach a majority of the masters or a leader; files cannot be opened or changed without them"
            );
        }
    }
}

/// Checks the cluster's health while this master leads or no master does.
#[derive(Default)]
pub(super) struct HealthWatch {
    outage: OutageLog,
    /// The last term in which this master led, and its planner of events.
    planner: Option<(u64, EventPlanner)>,
    /// The earliest monotonic time for the leader's next check.
    next_check: Duration,
    /// Exists from when this master leads until another one does.
    following: Option<Following>,
}

impl Worker for HealthWatch {
    const NAME: &str = "health checks";
    const PACE: Pace = Pace::Every(PERIOD);

    async fn round(&mut self, master: &Master, _: &mut Round) -> Result<(), WireError> {
        self.outage.update(master);
        let counters = &master.memory.counters;
        master.memory.health.activity.lock().advance(Reading {
            // In whole seconds, so that a tick that comes a moment early does not make a period longer.
            at: Duration::from_secs(monotonic().as_secs()),
            commands: counters.command_count.load(Ordering::Relaxed),
            durations: counters.commands.counts(),
        });
        match (master.epoch(), master.working_leader()) {
            (Some(_), _) if monotonic() < self.next_check => Ok(()),
            (Some(epoch), _) => {
                self.following
                    .get_or_insert_with(|| master.memory.replica_counts.follow());
                let servers = master.server_rows().await.map_or(0, |rows| rows.list.len());
                self.next_check = monotonic() + PERIOD_PER_SERVER * servers as u32;
                self.log_findings(master, epoch.term).await
            }
            (None, None) => master.make_overview(false).await.map(drop),
            (None, Some(_)) => {
                self.following = None;
                master.memory.health.forget();
                Ok(())
            }
        }
    }
}

impl HealthWatch {
    /// Makes an overview, and logs the events that it calls for.
    async fn log_findings(&mut self, master: &Master, term: u64) -> Result<(), WireError> {
        let (overview, log) = master.make_overview(true).await?;
        let is_counting = overview.chunks.counted_at_ms.is_none();
        if !overview.is_from_leader() || is_counting {
            return Ok(());
        }
        self.planner.take_if(|(led, _)| *led != term);
        let informed_at = monotonic() + master.settings().timing.lost.0 + REPORTS;
        let (_, planner) = self
            .planner
            .get_or_insert_with(|| (term, EventPlanner::new(informed_at)));
        for (event, change) in planner.plan(&overview, &log, monotonic()) {
            match event.severity {
                Severity::Note => tracing::info!(code = event.code, text = event.text, "event"),
                Severity::Warning | Severity::Error => tracing::warn!(code = event.code, text = event.text, "finding"),
            }
            master
                .propose_in_term(term, &Command::RecordEvent { event, change })
                .await?;
        }
        Ok(())
    }
}

impl Master {
    /// Records how much a chunkserver has read and written. Fails if the report is not from its registered directory.
    pub(in crate::server) async fn traffic_report(
        &self,
        identity: &Identity,
        report: TrafficReport,
    ) -> Result<Response, WireError> {
        self.check_reporter(identity, report.server, report.incarnation).await?;
        let totals = [report.read_bytes, report.written_bytes];
        self.memory.health.activity.lock().report(report.server, totals);
        Ok(Response::Done)
    }

    /// Mutes the finding `code` for `for_ms` milliseconds, or ends its mute if that is 0.
    ///
    /// # Errors
    /// [`ErrorCode::NotFound`] if no such finding stands: as in Ceph, a fault cannot be muted before it is seen;
    /// [`ErrorCode::LimitExceeded`] above [`MUTE_MS_MAX`]; or a
    /// redirect to the leader.
    pub(in crate::server) async fn mute(
        &self,
        operator: &Identity,
        code: &str,
        for_ms: u64,
    ) -> Result<Response, WireError> {
        let (cannot, span) = (format!("cannot mute {}", printable(code)), Span::from_millis(for_ms));
        if for_ms > MUTE_MS_MAX {
            let message = format!(
                "{cannot}: {span} is longer than the maximum of {}",
                Span::from_millis(MUTE_MS_MAX)
            );
            return Err(WireError::new(ErrorCode::LimitExceeded, message));
        }
        let (overview, log) = self.make_overview(true).await?;
        let finding = overview.findings.into_iter().find(|finding| finding.code == code);
        let (text, change) = match (for_ms, log.mutes.get(code), finding) {
            (0, None, _) => return Ok(Response::Done),
            (0, Some(mute), _) => ("unmuted".to_owned(), HealthChange::Unmute { until: mute.until }),
            (_, _, None) => {
                let error = WireError::new(ErrorCode::NotFound, format!("{cannot}: no such finding is active"));
                return Err(error.help("list the active findings with `gabion admin health`"));
            }
            (_, _, Some(finding)) => {
                let mute = Mute {
                    until: overview.now.plus(for_ms),
                    count: finding.count,
                    subjects: finding.subjects,
                };
                (
                    format!("muted for {span}: {}", finding.summary),
                    HealthChange::Mute(mute),
                )
            }
        };
        let event = note_event(code, &text, Some(operator));
        self.propose(&Command::RecordEvent { event, change }).await?;
        Ok(Response::Done)
    }
}
