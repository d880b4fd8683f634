//! Decides which events an overview calls for: findings that began, changed or ended, mutes that are over, and the daily
//! sample of the space in use. A cluster in which nothing changes gets only that sample.
//!
//! Pure: overview, log and time are arguments.

use std::collections::BTreeMap;
use std::time::Duration;

use gabion_protocol::health::{Event, Finding, Overview, Severity};
use gabion_protocol::ids::StateTime;
use gabion_protocol::limits::FINDING_DETAILS_MAX;
use gabion_protocol::messages::master::Health;
use gabion_protocol::text::{rough_span, size};

use gabion_state::events::{HealthChange, note};
use gabion_state::key::{HealthLog, Mute, OpenFinding};

const DAY_MS: u64 = 24 * 60 * 60 * 1000;
/// How long a finding must be gone before its end is logged, so that one that flickers is one finding.
const END_DELAY: Duration = Duration::from_secs(3);

/// Returns whether `finding` is no worse than it was when `mute` was set.
#[must_use]
pub fn covers(mute: &Mute, finding: &Finding) -> bool {
    let is_list_cut = mute.subjects.len() >= FINDING_DETAILS_MAX;
    let is_known = |subject| mute.subjects.contains(subject);
    finding.count <= mute.count && (is_list_cut || finding.subjects.iter().all(is_known))
}

/// Returns in how many days the free space is used up at the pace since the oldest sample; `None` if that is less than a
/// day old, or if use has not grown.
#[must_use]
pub fn days_left(log: &HealthLog, overview: &Overview) -> Option<u32> {
    let (at, then) = log.usage.first()?;
    let elapsed = overview.now.0.checked_sub(at.0).filter(|elapsed| *elapsed >= DAY_MS)?;
    let growth = bytes_used(overview)?.checked_sub(*then)?;
    let millis = (u128::from(overview.fleet.bytes_free) * u128::from(elapsed)).checked_div(growth.into())?;
    Some(u32::try_from(millis / u128::from(DAY_MS)).unwrap_or(u32::MAX))
}

/// Returns the bytes in use on all chunkservers; `None` while a server that is not lost has sent no heartbeat.
fn bytes_used(overview: &Overview) -> Option<u64> {
    let mut servers = overview.servers.iter().map(|server| &server.info);
    let is_known = servers.all(|info| info.beat_age_ms.is_some() || info.health == Health::Lost);
    is_known.then(|| overview.fleet.bytes_total.saturating_sub(overview.fleet.bytes_free))
}

/// What one leader remembers between overviews. All times are monotonic.
#[derive(Debug)]
pub struct EventPlanner {
    /// When this leader has had all reports. Until then, what an earlier one has logged may only seem to be different.
    informed_at: Duration,
    /// When this leader last saw each finding as it is logged, by code.
    seen: BTreeMap<String, Duration>,
}

impl EventPlanner {
    /// Returns the planner of a new leader that will have heard from all living servers at `informed_at`.
    #[must_use]
    pub fn new(informed_at: Duration) -> Self {
        Self {
            informed_at,
            seen: BTreeMap::new(),
        }
    }

    /// Returns the events that bring `log` up to date with `overview`.
    pub fn plan(&mut self, overview: &Overview, log: &HealthLog, now: Duration) -> Vec<(Event, HealthChange)> {
        let mut events = Vec::new();
        let note = |code: &str, text: &str| note(code, text, overview.made_at_ms);
        let is_informed = now >= self.informed_at;
        for finding in &overview.findings {
            let open = log.open.get(&finding.code);
            let has_changed = open.is_some_and(|open| open.subjects != finding.subjects);
            if has_changed && !is_informed && !self.seen.contains_key(&finding.code) {
                continue;
            }
            self.seen.insert(finding.code.clone(), now);
            if finding.severity > Severity::Note && (open.is_none() || has_changed) {
                let event = Event {
                    severity: finding.severity,
                    ..note(&finding.code, &finding.summary)
                };
                let since = StateTime(overview.now.0.saturating_sub(finding.age_ms));
                let subjects = finding.subjects.clone();
                events.push((event, HealthChange::Open(OpenFinding { since, subjects })));
            }
        }
        let has_ended = |code: &str| self.seen.get(code).map_or(is_informed, |seen| now >= *seen + END_DELAY);
        for (code, open) in log.open.iter().filter(|(code, _)| has_ended(code)) {
            let stood = Duration::from_millis(overview.now.0.saturating_sub(open.since.0)).saturating_sub(END_DELAY);
            let colon = if open.subjects.is_empty() { "" } else { ": " };
            let text = format!("ended after {}{colon}{}", rough_span(stood), open.subjects.join(", "));
            events.push((note(code, &text), HealthChange::Close));
        }
        for (code, mute) in &log.mutes {
            let finding = overview.findings.iter().find(|finding| finding.code == *code);
            let why = match finding.filter(|_| self.seen.contains_key(code)) {
                _ if mute.until <= overview.now => "the mute has expired",
                Some(finding) if !covers(mute, finding) => "the finding got worse",
                None if has_ended(code) => "the finding has ended",
                _ => continue,
            };
            events.push((
                note(code, &format!("unmuted: {why}")),
                HealthChange::Unmute { until: mute.until },
            ));
        }
        let sampled = log.usage.last().map_or(StateTime(0), |(at, _)| *at);
        if let Some(bytes) = bytes_used(overview).filter(|_| overview.now >= sampled.plus(DAY_MS)) {
            let text = format!("{} of {} in use", size(bytes), size(overview.fleet.bytes_total));
            events.push((note("SPACE_USED", &text), HealthChange::Usage { bytes }));
        }
        events
    }
}

#[cfg(test)]
mod tests;
