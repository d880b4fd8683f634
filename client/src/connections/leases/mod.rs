//! Applies the leader's answers and events in their order, and decides whether the leases may be used at this moment.

mod directories;

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use gabion_protocol::limits::{LEASE_POLL_MS, LEASE_TRUST_MS};
use gabion_protocol::messages::master::{
    LeaseCursor, LeaseEvent, LeaseEvents, Leased, MetadataQuery, Notices, SubscriptionId,
};
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::activity::Activity;
use crate::base::clock::Timestamp;
use directories::Directories;

const TRUST: Duration = Duration::from_millis(LEASE_TRUST_MS);
const POLL: Duration = Duration::from_millis(LEASE_POLL_MS);
/// An answer that more events than this have overtaken is not kept.
const RECENT_MAX: usize = 256;
/// Fewer lookups than this in a minute are not worth any leases. A probe that checks the mount now and then thus leaves it idle.
const LOOKUPS_MIN: u32 = 16;

#[derive(Debug, Default)]
pub(crate) struct LeaseCache {
    state: Mutex<State>,
    has_ended: Notify,
    pub(crate) lookups: Activity<LOOKUPS_MIN>,
}

#[derive(Debug, Default)]
struct State {
    /// The events that have been applied.
    cursor: Option<LeaseCursor>,
    /// The position after the newest event that the leader has announced.
    end: u64,
    /// When the last successful renewal was sent.
    renewed: Option<Timestamp>,
    /// The last events before the cursor.
    recent: VecDeque<LeaseEvent>,
    directories: Directories,
    /// The subscription that was returned last. It must never be used again, because the request that ends it can arrive at any time.
    returned: Option<SubscriptionId>,
    /// Whether the process takes no more leases.
    is_closed: bool,
}

impl State {
    fn is_valid_for(&self, margin: Duration) -> bool {
        self.cursor.is_some_and(|cursor| cursor.position >= self.end)
            && self.renewed.is_some_and(|sent| sent.elapsed() + margin < TRUST)
    }

    fn reset(&mut self, cursor: Option<LeaseCursor>) {
        (self.cursor, self.end, self.renewed) = (cursor, 0, None);
        self.recent.clear();
        self.directories.clear();
    }

    fn apply(&mut self, LeaseEvents { start, events, end }: LeaseEvents) {
        let Some(cursor) = self
            .cursor
            .as_mut()
            .filter(|cursor| cursor.subscription == start.subscription)
        else {
            return;
        };
        self.end = self.end.max(end);
        for (position, event) in (start.position..).zip(events) {
            if position == cursor.position {
                cursor.position += 1;
                self.directories.apply(&event);
                self.recent.push_back(event);
            }
        }
        self.recent.drain(..self.recent.len().saturating_sub(RECENT_MAX));
    }
}

impl LeaseCache {
    pub(crate) fn cursor(&self) -> Option<LeaseCursor> {
        self.state.lock().cursor
    }

    /// Applies the events that have come with an answer. No caller may see that answer before.
    pub(crate) fn apply(&self, events: LeaseEvents) {
        self.change(|state| state.apply(events));
    }

    pub(crate) fn set_limit(&self, bytes_max: usize) {
        self.state.lock().directories.bytes_max = bytes_max;
    }

    /// Returns how long a renewal may wait for events without letting the leases expire.
    pub(crate) fn poll_wait(&self) -> Duration {
        match self.state.lock().is_valid_for(2 * POLL) {
            true => POLL,
            false => Duration::ZERO,
        }
    }

    pub(crate) fn was_returned(&self, id: SubscriptionId) -> bool {
        self.state.lock().returned == Some(id)
    }

    /// Makes the cache ignore all further renewals.
    pub(crate) fn close(&self) {
        self.state.lock().is_closed = true;
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.state.lock().is_closed
    }

    /// Applies the answer to a renewal. If that has succeeded, `sent` is the time of its request.
    pub(crate) fn renewed(&self, events: LeaseEvents, sent: Option<Timestamp>) {
        self.change(|state| {
            if state.is_closed {
                return;
            }
            if state
                .cursor
                .is_none_or(|cursor| cursor.subscription != events.start.subscription)
            {
                state.reset(Some(events.start));
            }
            state.apply(events);
            state.renewed = sent.or(state.renewed);
        });
    }

    /// Drops all leases. Returns their subscription, which the caller should end.
    pub(crate) fn give_up(&self) -> Option<SubscriptionId> {
        let id = self.cursor()?.subscription;
        self.change(|state| {
            state.reset(None);
            state.returned = Some(id);
        });
        Some(id)
    }

    /// Returns what `read` finds, if the leases are valid.
    pub(crate) fn read<T>(&self, read: impl FnOnce(&mut Directories) -> Option<T>) -> Option<T> {
        let state = &mut *self.state.lock();
        state
            .is_valid_for(Duration::ZERO)
            .then(|| read(&mut state.directories))?
    }

    /// Keeps the `answer` to a `query` that was sent at the position `asked`. The events since then may be newer than the answer, so
    /// they are applied again.
    pub(crate) fn fill(&self, asked: LeaseCursor, query: &MetadataQuery, answer: &Leased) {
        self.change(|state| {
            let now = state.cursor.filter(|now| now.subscription == asked.subscription);
            let Some(older) =
                now.and_then(|now| state.recent.len().checked_sub((now.position - asked.position) as usize))
            else {
                return;
            };
            state.directories.fill(query, answer);
            let filled = BTreeSet::from_iter(answer.subdirectories.iter().chain([&query.base]));
            for event in state
                .recent
                .range(older..)
                .filter(|event| filled.contains(&event.directory))
            {
                state.directories.apply(event);
            }
        });
    }

    pub(crate) async fn ended(&self) -> Notices {
        self.has_ended.notified().await;
        std::mem::take(&mut self.state.lock().directories.dropped)
    }

    fn change(&self, change: impl FnOnce(&mut State)) {
        let state = &mut *self.state.lock();
        change(state);
        state.directories.trim();
        if state.directories.dropped != Notices::default() {
            self.has_ended.notify_one();
        }
    }
}
