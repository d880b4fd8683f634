//! What the leader knows about one mount: its leases, their deadline, and the events that it has not acknowledged.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use gabion_protocol::ids::{Incarnation, Ino, SessionId, StateTime};
use gabion_protocol::keys::Identity;
use gabion_protocol::limits::LEASE_MS;
use gabion_protocol::messages::encode;
use gabion_protocol::messages::master::{LeaseChange, LeaseCursor, LeaseEvent, LeaseEvents, SubscriptionId};
use tokio::sync::Notify;

use super::unsettled::Wait;
use gabion_state::key::Revision;

pub(super) const LEASE: Duration = Duration::from_millis(LEASE_MS);

#[derive(Debug)]
pub(super) struct Subscription {
    pub(super) id: SubscriptionId,
    pub(super) process: Incarnation,
    /// The revision of its row.
    pub(super) since: Revision,
    /// The holder of its key, from the first renewal on.
    pub(super) key: Option<Identity>,
    /// The time from which the mount certainly uses no lease, unless it renews them.
    pub(super) until: Duration,
    /// Whether its row is about to be removed. It then gets neither leases nor renewals.
    pub(super) is_ending: bool,
    /// The directories whose leases are not recalled, the oldest first.
    pub(super) held: BTreeMap<u64, Ino>,
    /// Wakes its waiting renewal.
    pub(super) wake: Arc<Notify>,
    /// `None` until the mount has named this subscription, and has thus dropped the leases of earlier ones.
    acknowledged: Option<u64>,
    /// The events after that position, each with its time.
    events: VecDeque<(LeaseEvent, Duration)>,
    /// The position up to which events are sent without delay. The others travel with the next answer.
    urgent: u64,
}

impl Subscription {
    pub(super) fn new(id: SubscriptionId, (process, since): (Incarnation, Revision), now: Duration) -> Self {
        Self {
            id,
            process,
            since,
            key: None,
            until: now + LEASE,
            is_ending: false,
            held: BTreeMap::new(),
            wake: Arc::default(),
            acknowledged: None,
            events: VecDeque::new(),
            urgent: 0,
        }
    }

    /// Returns the [client](SessionId::client) in the ids of the mount's sessions.
    pub(super) fn client(&self) -> u32 {
        SessionId::of_client(self.process, StateTime(0), 0).client()
    }

    pub(super) fn backlog(&self) -> usize {
        self.events.len()
    }

    /// Returns the wait for all events so far. A later renewal does not prolong it, because its answer announces those events.
    pub(super) fn wait(&self) -> Wait {
        let position = self.acknowledged.unwrap_or(0) + self.events.len() as u64;
        Wait {
            position,
            until: self.until,
        }
    }

    pub(super) fn is_pending(&self, wait: Wait, now: Duration) -> bool {
        !self.is_ending && self.acknowledged < Some(wait.position) && now < wait.until
    }

    pub(super) fn push(&mut self, directory: Ino, change: LeaseChange, now: Duration) -> Wait {
        self.events.push_back((LeaseEvent { directory, change }, now));
        self.wait()
    }

    /// Sends the events up to `position` without delay.
    pub(super) fn hurry(&mut self, position: u64) {
        if position > self.urgent {
            self.urgent = position;
            self.wake.notify_waiters();
        }
    }

    pub(super) fn has_urgent_events(&self) -> bool {
        self.acknowledged < Some(self.urgent)
    }

    /// Drops the events before `position`, and returns the directories that they have recalled.
    pub(super) fn acknowledge(&mut self, position: u64) -> Vec<Ino> {
        let start = self.acknowledged.unwrap_or(0);
        let count = position.saturating_sub(start).min(self.events.len() as u64);
        self.acknowledged = Some(start + count);
        let events = self.events.drain(..count as usize).map(|(event, _)| event);
        events
            .filter(|event| event.change == LeaseChange::Recalled)
            .map(|event| event.directory)
            .collect()
    }

    /// Extends the leases, and returns whether it has. A mount that only sends, and receives nothing, must not delay writers for ever.
    pub(super) fn renew(&mut self, now: Duration) -> bool {
        let keeps_up =
            self.acknowledged.is_some() && self.events.front().is_none_or(|(_, time)| now < *time + LEASE / 2);
        if keeps_up {
            self.until = self.until.max(now + LEASE);
        }
        keeps_up
    }

    /// Returns the unacknowledged events that fit into `bytes_max`.
    pub(super) fn events(&mut self, bytes_max: usize) -> LeaseEvents {
        let mut bytes = 0;
        let fitting = self.events.iter().take_while(|(event, _)| {
            bytes += encode(event).len();
            bytes <= bytes_max
        });
        let events: Vec<_> = fitting.map(|(event, _)| event.clone()).collect();
        let end = self.wait().position;
        if events.len() < self.events.len() {
            self.hurry(end);
        }
        let start = LeaseCursor {
            subscription: self.id,
            position: self.acknowledged.unwrap_or(0),
        };
        LeaseEvents { start, events, end }
    }
}
