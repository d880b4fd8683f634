//! Events: a bounded history of the cluster for operators, with the findings that stand and their mutes.
//!
//! The leader words most events, so texts can change without a new feature level. An event is logged together with the
//! change that it reports, and is dropped if that changes nothing: a leader may repeat a command whose outcome is in
//! doubt. Old events are deleted when new ones come, so they cost an idle cluster nothing.
//!
//! The numbers of events are consecutive, except that a restore makes them jump to the range of its timeline.

use std::cmp::Ordering;

use gabion_protocol::health::{Event, EventPage, EventsFrom, Severity};
use gabion_protocol::ids::{StateTime, Timeline};
use gabion_protocol::keys::Role;
use gabion_protocol::limits::{EVENT_KEEP_MS, EVENTS_MAX, EVENTS_PAGE, FINDING_DETAILS_MAX, HEALTH_TEXT_BYTES_MAX};
use gabion_protocol::text::cut;
use serde::{Deserialize, Serialize};

use crate::migrate::levels::Added;
use crate::store::key::{
    self, EventCount, EventCountKey, EventKey, HealthLog, HealthLogKey, Key as _, Mute, OpenFinding, StoredEvent,
    UsageHistory, UsageHistoryKey,
};
use crate::store::reply::Outcome;
use crate::store::rows::{Rows, RowsError};
use crate::store::tx::{ApplyError, Tx, at_most, if_allowed};

/// Most open findings, and most mutes: several times the number of checks.
const CODES_MAX: usize = 64;
/// Daily samples of the bytes in use that are kept.
const USAGE_DAYS: usize = 7;
/// The same in the long history **[format]**.
const HISTORY_DAYS: usize = 730;
/// Most old events that one command deletes.
const EXPIRED_MAX: u64 = 1000;
/// Most events that a client key causes in a day **[format]**. At this rate, its events expire before they fill the log.
const CLIENT_EVENTS_MAX: u32 = 100;
const DAY_MS: u64 = 24 * 60 * 60 * 1000;

/// Returns an event of the severity note that no operator has caused, with `text` cut to the limit. The log numbers it.
#[must_use]
pub fn note(code: &str, text: &str, time_ms: i64) -> Event {
    Event {
        number: 0,
        time_ms,
        severity: Severity::Note,
        code: code.to_owned(),
        text: cut(text, HEALTH_TEXT_BYTES_MAX).to_owned(),
        operator: None,
    }
}

/// What changes together with an event **[format]**. A finding or a mute is that of the event's code.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum HealthChange {
    /// Nothing: the event is all.
    Nothing,
    /// A finding begins, or is about other subjects.
    Open(OpenFinding),
    /// A finding ends.
    Close,
    /// A finding is muted.
    Mute(Mute),
    /// A mute ends.
    Unmute {
        /// The end that the mute was given. One that an operator has set since has another, and stays.
        until: StateTime,
    },
    /// The bytes in use are sampled.
    Usage {
        /// Bytes in use on all chunkservers.
        bytes: u64,
    },
}

/// Makes `change` and stores `event` under the next number, unless the change was made before.
pub(crate) fn record(tx: &mut Tx<'_>, event: &Event, change: &HealthChange) -> Result<Outcome, ApplyError> {
    let subjects = match change {
        HealthChange::Open(OpenFinding { subjects, .. }) | HealthChange::Mute(Mute { subjects, .. }) => {
            subjects.as_slice()
        }
        _ => &[],
    };
    at_most(subjects.len(), FINDING_DETAILS_MAX)?;
    for text in subjects.iter().chain([&event.code, &event.text]).chain(&event.operator) {
        at_most(text.len(), HEALTH_TEXT_BYTES_MAX)?;
    }
    let mut log = health_log(tx.rows())?;
    if !apply_change(&mut log, &event.code, change, tx.now()) {
        return Ok(Outcome::Done);
    }
    at_most(log.open.len().max(log.mutes.len()), CODES_MAX)?;
    if let HealthChange::Usage { bytes } = change
        && !tx.predates(Added::SpaceAccounting)
    {
        let mut history = usage_history(tx.rows())?;
        history.push((tx.now(), *bytes));
        history.drain(..history.len().saturating_sub(HISTORY_DAYS));
        tx.put(&UsageHistoryKey, &UsageHistory(history));
    }
    log.last += 1;
    let event = Event {
        number: log.last,
        ..event.clone()
    };
    tx.put(&EventKey(log.last), &StoredEvent { at: tx.now(), event });
    expire(tx, &mut log)?;
    tx.put(&HealthLogKey, &log);
    Ok(Outcome::Done)
}

/// Records that the sender of the current command has done what `text` says. Each master stores `text` **[format]**. This needs
/// feature level 4.
pub(crate) fn record_for_sender(tx: &mut Tx<'_>, text: &str, wall_ms: i64) -> Result<(), RowsError> {
    let Some(sender) = tx.command.sender() else {
        return Ok(());
    };
    let name = sender.key.name_and_root().0;
    let event = if sender.key.role == Role::Operator {
        Event {
            operator: Some(cut(name, HEALTH_TEXT_BYTES_MAX).to_owned()),
            ..note("OPERATOR_CHANGE", text, wall_ms)
        }
    } else {
        let remark = match count_event(tx, &EventCountKey(sender.key.holder()))?.cmp(&CLIENT_EVENTS_MAX) {
            Ordering::Less => "",
            Ordering::Equal => "; its further changes are not recorded for up to a day",
            Ordering::Greater => return Ok(()),
        };
        note("CLIENT_CHANGE", &format!("the key {name} {text}{remark}"), wall_ms)
    };
    if_allowed(record(tx, &event, &HealthChange::Nothing)).map(drop)
}

/// Counts an event of a client key, and returns how many the key has caused in its current day.
fn count_event(tx: &mut Tx<'_>, row: &EventCountKey) -> Result<u32, RowsError> {
    let (now, until) = (tx.now(), tx.now().plus(DAY_MS));
    let current = tx.get(row)?.filter(|day| day.until > now);
    let mut day = current.unwrap_or(EventCount { until, count: 0 });
    day.count = day.count.saturating_add(1);
    tx.put(row, &day);
    Ok(day.count)
}

/// Makes `change` to `log`, and returns whether its event is news.
fn apply_change(log: &mut HealthLog, code: &str, change: &HealthChange, now: StateTime) -> bool {
    match change {
        HealthChange::Nothing => true,
        HealthChange::Open(open) => {
            let is_known = log.open.get(code).is_some_and(|known| known.subjects == open.subjects);
            log.open.insert(code.to_owned(), open.clone());
            !is_known
        }
        HealthChange::Close => log.open.remove(code).is_some(),
        HealthChange::Mute(mute) => log.mutes.insert(code.to_owned(), mute.clone()).as_ref() != Some(mute),
        HealthChange::Unmute { until } => {
            log.mutes.get(code).is_some_and(|mute| mute.until == *until) && log.mutes.remove(code).is_some()
        }
        HealthChange::Usage { bytes } => {
            log.usage.push((now, *bytes));
            log.usage.drain(..log.usage.len().saturating_sub(USAGE_DAYS));
            true
        }
    }
}

/// Deletes the oldest events while they are too many or too old. The newest one stays.
fn expire(tx: &mut Tx<'_>, log: &mut HealthLog) -> Result<(), RowsError> {
    for _ in 0..EXPIRED_MAX {
        let oldest = key::scan_after(tx.rows(), EventKey::ALL, Some(&EventKey(log.expired)), 1)?.pop();
        let Some((EventKey(number), row)) = oldest else { break };
        let is_surplus = consecutive(log) > EVENTS_MAX;
        if number == log.last || (!is_surplus && row.at.plus(EVENT_KEEP_MS) > tx.now()) {
            break;
        }
        tx.delete(&EventKey(number));
        log.expired = number;
    }
    Ok(())
}

/// Returns how many events are kept from the time since the last restore.
fn consecutive(log: &HealthLog) -> u64 {
    log.last - log.expired.max(Timeline::base_of(log.last))
}

/// Returns the range of the events, the open findings and the mutes.
///
/// # Errors
/// [`RowsError`] if the store fails or a row is damaged.
pub fn health_log(rows: &dyn Rows) -> Result<HealthLog, RowsError> {
    Ok(key::get(rows, &HealthLogKey)?.unwrap_or_default())
}

/// Returns the daily samples of the bytes in use, the oldest first. Older releases kept only a week.
///
/// # Errors
/// [`RowsError`] if the store fails or a row is damaged.
pub fn usage_history(rows: &dyn Rows) -> Result<Vec<(StateTime, u64)>, RowsError> {
    match key::get(rows, &UsageHistoryKey)? {
        Some(UsageHistory(history)) => Ok(history),
        None => Ok(health_log(rows)?.usage),
    }
}

/// Returns the page of events that begins at `from`. `wall_ms` is the clock that ages are counted from.
///
/// # Errors
/// [`RowsError`] if the store fails or a row is damaged.
pub fn page(rows: &dyn Rows, from: EventsFrom, wall_ms: i64) -> Result<EventPage, RowsError> {
    let log = health_log(rows)?;
    let read = |after: u64, limit| key::scan_after(rows, EventKey::ALL, Some(&EventKey(after.max(log.expired))), limit);
    let after = match from {
        EventsFrom::After(number) => number,
        EventsFrom::Newest(count)
            if u64::from(count) > consecutive(&log) && log.expired < Timeline::base_of(log.last) =>
        {
            let all = read(0, usize::MAX)?;
            let before = all.iter().nth_back(count as usize);
            before.map_or(0, |(EventKey(number), _)| *number)
        }
        EventsFrom::Newest(count) => log.last.saturating_sub(count.into()),
        EventsFrom::Age(millis) => {
            // No bisection: the clocks of different leaders need not be in order.
            let since = wall_ms.saturating_sub_unsigned(millis);
            let mut all = read(0, usize::MAX)?.into_iter();
            let first = all.find(|(_, row)| row.event.time_ms >= since);
            first.map_or(log.last, |(EventKey(number), _)| number - 1)
        }
    };
    let events: Vec<Event> = read(after, EVENTS_PAGE)?
        .into_iter()
        .map(|(_, row)| row.event)
        .collect();
    let last = events.last().map_or(after, |event| event.number);
    Ok(EventPage {
        events,
        last,
        more: last < log.last,
    })
}
