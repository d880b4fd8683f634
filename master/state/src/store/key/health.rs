//! Events, and what leaders pass on to each other about the cluster's health.

use std::collections::BTreeMap;

use gabion_protocol::health::Event;
use gabion_protocol::ids::StateTime;
use serde::{Deserialize, Serialize};

/// An event as it is kept.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredEvent {
    /// State time at which it was logged. It expires by this, so that a wrong wall clock deletes nothing.
    pub at: StateTime,
    /// The event.
    pub event: Event,
}

/// Which events are kept, and what they have reported so far.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct HealthLog {
    /// The number of the last event that was deleted; 0 if none was.
    pub expired: u64,
    /// The number of the newest event; 0 if there never was one.
    pub last: u64,
    /// The warnings and errors whose beginning is among the events and whose end is not, by code.
    pub open: BTreeMap<String, OpenFinding>,
    /// The findings that operators have muted, by code.
    pub mutes: BTreeMap<String, Mute>,
    /// The bytes in use on all chunkservers, once a day for the last week, oldest first.
    pub usage: Vec<(StateTime, u64)>,
}

/// The bytes in use on all chunkservers, once a day for up to two years, oldest first. This is not in the [`HealthLog`], because
/// every event rewrites that.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct UsageHistory(pub Vec<(StateTime, u64)>);

/// How many events a client key has caused in its current day.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct EventCount {
    /// State time at which the day ends.
    pub until: StateTime,
    /// The number of events.
    pub count: u32,
}

/// A finding that stands.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OpenFinding {
    /// State time at which it began.
    pub since: StateTime,
    /// The masters, servers or disks that its last event named.
    pub subjects: Vec<String>,
}

/// A mute, with the extent that its finding had: it does not cover more.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mute {
    /// State time at which it ends.
    pub until: StateTime,
    /// How many things the finding was about.
    pub count: u64,
    /// Those that it named.
    pub subjects: Vec<String>,
}
