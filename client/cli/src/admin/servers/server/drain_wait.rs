//! `gabion admin server drain --wait`: follows a drain until it ends, or until it is clear that it cannot.
//!
//! The drain is in the masters' log and this command only reads, so a new leader, or an interrupt, changes nothing about it.

use std::time::{Duration, Instant};

use gabion_client::terminal::{Failure, text};
use gabion_protocol::ErrorCode;
use gabion_protocol::health::Finding;
use gabion_protocol::health::checks::{REPAIR_STUCK, RESTORE_OPEN};
use gabion_protocol::messages::master::{AdminState, Health, ServerOverview, ServerPlan};

use super::NEED_FEWER_SERVERS;
use crate::context::Context;

/// The shortest and the longest time between two requests.
const POLL: (Duration, Duration) = (Duration::from_millis(500), Duration::from_secs(30));
/// The leader scans all replicas of the server for each request, so the pause is this many times as long as the request took.
const PAUSE_FACTOR: u32 = 10;
/// The shortest time between two lines of progress.
const REPORT_EVERY: Duration = Duration::from_secs(5);

/// The state of a drain.
#[derive(Debug, PartialEq, Eq)]
enum Drain {
    /// No chunk depends on the server any more.
    Done,
    Running,
    /// It cannot end unless something changes.
    Blocked(Obstacle),
    Cancelled,
}

#[derive(Debug, PartialEq, Eq)]
struct Obstacle {
    code: ErrorCode,
    reason: String,
    help: String,
}

fn judge(plan: &ServerPlan) -> Drain {
    let blocked = |code, reason, help: &str| {
        let help = help.to_owned();
        Drain::Blocked(Obstacle { code, reason, help })
    };
    match plan.server.condition {
        AdminState::Draining => {}
        // The masters accept a removal only when no replica is needed.
        AdminState::Removing => return Drain::Done,
        AdminState::InService | AdminState::Maintenance { .. } => return Drain::Cancelled,
    }
    // A server that is gone never confirms that it has deleted its replicas.
    let is_gone = plan.server.info.health == Health::Lost || plan.server.retired;
    if plan.needed == 0 {
        let is_empty = plan.chunks + plan.unsettled == 0;
        return if is_empty || is_gone {
            Drain::Done
        } else {
            Drain::Running
        };
    }
    if is_gone && plan.last > 0 {
        let chunks = text::count(plan.last, "chunk");
        let reason = format!("it is down, and no server in service has another readable replica of {chunks}");
        let help = "start the chunkserver again, and any stopped chunkserver that is in maintenance";
        return blocked(ErrorCode::Unreachable, reason, help);
    }
    let (others, wanted) = (plan.others.len() as u64, u64::from(plan.wanted_max));
    if others < wanted {
        let (wanted, others) = (text::count(wanted, "replica"), text::count(others, "other chunkserver"));
        let reason = format!("some of its chunks need {wanted}, but only {others} can store a replica");
        let help = format!("start or add a chunkserver. {NEED_FEWER_SERVERS}");
        return blocked(ErrorCode::TooFewServers, reason, &help);
    }
    if plan.bytes_free < plan.chunk_bytes_max {
        let reason = format!("the other chunkservers have only {} free", text::size(plan.bytes_free));
        return blocked(
            ErrorCode::NoSpace,
            reason,
            "add a chunkserver or a disk, or delete files",
        );
    }
    Drain::Running
}

/// Waits until the server of `first`, the plan from before the wait, is drained.
///
/// Fails if the drain is cancelled, or is blocked without any progress for as long as the client waits for an unavailable
/// cluster. That time covers a chunkserver's restart, and a new leader that has not heard from all chunkservers yet. It also
/// fails once the `limit` has passed.
pub(super) async fn wait(context: &Context, first: &ServerPlan, limit: Option<Duration>) -> Result<(), Failure> {
    let began = Instant::now();
    let time_left = || limit.map_or(Duration::MAX, |limit| limit.saturating_sub(began.elapsed()));
    let (server, name) = (first.server.info.server, text::printable(&first.server.info.name));
    // Advice uses the number, because a name stands for the newest server that has it.
    let (mut reporter, mut left, mut blocked_since) = (Reporter::default(), (u64::MAX, 0), None);
    loop {
        let asked = Instant::now();
        let answer = context.operator.server_plan(server).await;
        let pause = (asked.elapsed() * PAUSE_FACTOR).clamp(POLL.0, POLL.1);
        let plan = match answer {
            Ok(plan) => plan,
            Err(error) if error.code() == ErrorCode::NotFound => {
                context.say(&format!("{name} was removed"));
                return Ok(());
            }
            Err(error) if error.is_retryable() && !time_left().is_zero() => {
                reporter.report(context, format!("waiting for the masters: {error}"));
                blocked_since = None;
                tokio::time::sleep(POLL.0).await;
                continue;
            }
            Err(error) => return Err(error.into()),
        };
        let has_progressed = work_left(&plan) < std::mem::replace(&mut left, work_left(&plan));
        let mut delay = None;
        let obstacle = match judge(&plan) {
            Drain::Done => {
                context.say(&format!(
                    "{name} is drained; its number is {server}, so to remove it, run `gabion admin server remove {server} \
                     --apply`"
                ));
                return Ok(());
            }
            Drain::Cancelled => {
                let help = format!("to drain it, run `gabion admin server drain {server} --apply --wait`");
                return Err(Failure::code(
                    ErrorCode::Conflict,
                    format!("{name} is not being drained"),
                    help,
                ));
            }
            Drain::Blocked(obstacle) => Some(obstacle),
            Drain::Running if !has_progressed => {
                let overview = context.operator.overview().await.ok();
                delay = overview
                    .as_ref()
                    .and_then(|overview| maintenance_delay(&plan, &overview.servers));
                overview.and_then(|overview| obstacle_in_findings(&plan, &overview.findings))
            }
            Drain::Running => None,
        };
        let outlook = obstacle.as_ref().map(|obstacle| &obstacle.reason).or(delay.as_ref());
        let outlook = outlook.map(|reason| format!("; {reason}"));
        reporter.report(
            context,
            format!("{name}: {}{}", progress(&plan), outlook.unwrap_or_default()),
        );
        let is_late = time_left().is_zero();
        match obstacle.filter(|_| !has_progressed || is_late) {
            None if is_late => {
                let message = format!("the drain of {name} has not finished in time: {}", progress(&plan));
                let help =
                    format!("the drain continues; to wait for it, run `gabion admin server drain {server} --wait`");
                return Err(Failure::code(ErrorCode::Busy, message, help));
            }
            None => blocked_since = None,
            Some(_) if !is_late && blocked_since.get_or_insert(asked).elapsed() < context.timeout => {}
            Some(Obstacle { code, reason, help }) => {
                let help = format!(
                    "{help}. The drain then resumes automatically; to wait for it, run `gabion admin server drain \
                     {server} --wait`"
                );
                return Err(Failure::code(
                    code,
                    format!("the drain of {name} cannot finish: {reason}"),
                    help,
                ));
            }
        }
        tokio::time::sleep(pause.min(time_left())).await;
    }
}

/// Returns the replicas that must still be copied and, once there are none, those that must still be deleted.
fn work_left(plan: &ServerPlan) -> (u64, u64) {
    match plan.needed {
        0 => (0, plan.chunks + plan.unsettled),
        needed => (needed, 0),
    }
}

/// Returns an obstacle that the masters' findings show and a plan does not.
fn obstacle_in_findings(plan: &ServerPlan, findings: &[Finding]) -> Option<Obstacle> {
    let find = |code| findings.iter().find(|finding| finding.code == code);
    if plan.needed == 0 {
        return find(RESTORE_OPEN.code).map(|_| Obstacle {
            code: ErrorCode::Conflict,
            reason: "the masters will not delete any replicas until the restore is finished".to_owned(),
            help: "check `gabion admin restore status`, then run `gabion admin restore finish --apply`".to_owned(),
        });
    }
    find(REPAIR_STUCK.code).map(|finding| Obstacle {
        code: ErrorCode::Busy,
        reason: text::printable(&finding.summary).into_owned(),
        help: "fix the problems that `gabion admin health --detail` reports".to_owned(),
    })
}

/// Says which of the `servers` may hold the drain up, because they are offline for maintenance. That ends by itself, so it is no
/// obstacle.
fn maintenance_delay(plan: &ServerPlan, servers: &[ServerOverview]) -> Option<String> {
    let is_away = |server: &&ServerOverview| {
        matches!(server.admin_state, AdminState::Maintenance { .. }) && server.info.health != Health::Alive
    };
    let away = servers.iter().filter(is_away);
    let names = Vec::from_iter(away.map(|server| text::printable(&server.info.name)));
    (plan.needed > 0 && !names.is_empty()).then(|| {
        let names = names.join(", ");
        format!("chunks with a replica on a stopped server in maintenance ({names}) wait until it is back or its maintenance ends")
    })
}

fn progress(plan: &ServerPlan) -> String {
    if plan.needed == 0 {
        let left = text::count(plan.chunks + plan.unsettled, "replica");
        return format!("all chunks have been copied; waiting for {left} to be deleted or to finish being written");
    }
    let (left, size) = (text::count(plan.chunks, "chunk"), text::size(plan.bytes));
    format!("{left} left ({size}), {} still to copy", plan.needed)
}

/// Prints lines of progress, but neither the same one twice nor too many.
#[derive(Default)]
struct Reporter(Option<(Instant, String)>);

impl Reporter {
    fn report(&mut self, context: &Context, line: String) {
        let is_due = |(at, last): &(Instant, String)| *last != line && at.elapsed() >= REPORT_EVERY;
        if self.0.as_ref().is_none_or(is_due) {
            context.say(&line);
            self.0 = Some((Instant::now(), line));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::plan_of;
    use super::*;

    fn judged(change: impl FnOnce(&mut ServerPlan)) -> Result<Drain, ErrorCode> {
        let mut plan = plan_of(AdminState::Draining);
        plan.needed = 2;
        change(&mut plan);
        match judge(&plan) {
            Drain::Blocked(obstacle) => Err(obstacle.code),
            drain => Ok(drain),
        }
    }

    #[test]
    fn a_drain_is_done_only_if_nothing_depends_on_the_server() {
        assert_eq!(judged(|_| ()), Ok(Drain::Running));
        assert_eq!(
            judged(|plan| plan.server.info.health = Health::Lost),
            Ok(Drain::Running)
        );
        // An upload may still be writing to it.
        assert_eq!(judged(|plan| (plan.needed, plan.chunks) = (0, 0)), Ok(Drain::Running));
        assert_eq!(
            judged(|plan| (plan.needed, plan.chunks, plan.unsettled) = (0, 0, 0)),
            Ok(Drain::Done)
        );
        assert_eq!(
            judged(|plan| (plan.needed, plan.server.info.health) = (0, Health::Lost)),
            Ok(Drain::Done)
        );
        assert_eq!(
            judged(|plan| plan.server.condition = AdminState::InService),
            Ok(Drain::Cancelled)
        );
    }

    #[test]
    fn a_stopped_server_in_maintenance_explains_the_wait() {
        let delay = |needed, health, admin_state| {
            let mut plan = plan_of(AdminState::Draining);
            let mut info = plan.server.info.clone();
            (plan.needed, info.name, info.health) = (needed, "c6".to_owned(), health);
            let other = ServerOverview {
                info,
                admin_state,
                disks: Vec::new(),
                damaged: 0,
                scrub_age_ms: None,
                is_inventory_stopped: false,
                forgotten: 0,
            };
            maintenance_delay(&plan, &[other])
        };
        let until = gabion_protocol::StateTime(1);
        let maintenance = AdminState::Maintenance { until };
        assert!(delay(2, Health::Lost, maintenance).unwrap().contains("(c6)"));
        assert_eq!(delay(0, Health::Lost, maintenance), None);
        assert_eq!(delay(2, Health::Alive, maintenance), None);
        assert_eq!(delay(2, Health::Lost, AdminState::InService), None);
    }

    #[test]
    fn each_obstacle_has_its_own_error() {
        assert_eq!(judged(|plan| plan.others.truncate(2)), Err(ErrorCode::TooFewServers));
        assert_eq!(judged(|plan| plan.bytes_free = 1), Err(ErrorCode::NoSpace));
        assert_eq!(
            judged(|plan| (plan.last, plan.server.info.health) = (1, Health::Lost)),
            Err(ErrorCode::Unreachable)
        );
    }
}
