//! How keys use the leader **[format]**.

use std::fmt;
use std::num::NonZeroU32;

use serde::{Deserialize, Serialize};

/// The number of names below the root by which the leader tells directories apart.
pub const TOP_DEPTH_MAX: u8 = 3;

/// An operator's request about the load of the leader. Append only.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ShareRequest {
    /// Reads the load of the last few seconds. Answer: [`ShareAnswer::Top`].
    Top {
        /// Directories are added up at this many names below the root, at most [`TOP_DEPTH_MAX`].
        depth: u8,
    },
    /// Reads the limits of all keys. Answer: [`ShareAnswer::Limits`].
    Limits,
    /// Replaces the limit of a client key. Answer: [`ShareAnswer::FormerLimit`].
    Limit {
        /// The name of the key.
        name: String,
        /// Its new limit.
        limit: KeyLimit,
        /// Whether to make the change. Otherwise it is only checked.
        apply: bool,
    },
}

/// The answer to a [`ShareRequest`]. Append only.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ShareAnswer {
    /// The load of the last few seconds.
    Top(Top),
    /// The client keys that have a limit, in the order of their names.
    Limits(Vec<(String, KeyLimit)>),
    /// The limit that the key had before the request.
    FormerLimit(KeyLimit),
}

/// How much of the leader a client key may use.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyLimit {
    /// The time that it gets while keys compete, in percent of what an ordinary key gets. It is between 1 and 100.
    pub share: u8,
    /// The most requests about files that it may send in a second, even to an idle leader.
    pub requests_per_second: Option<NonZeroU32>,
}

impl KeyLimit {
    /// The limit of an ordinary key.
    pub const NONE: Self = Self {
        share: 100,
        requests_per_second: None,
    };
}

impl fmt::Display for KeyLimit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.share, self.requests_per_second) {
            (100, None) => write!(f, "no limit"),
            (100, Some(rate)) => write!(f, "at most {rate} requests/s"),
            (share, None) => write!(f, "a share of {share}%"),
            (share, Some(rate)) => write!(f, "a share of {share}% and at most {rate} requests/s"),
        }
    }
}

/// The recent requests to the leader. Each list counts all of them, and begins with the row that has caused the most work.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Top {
    /// The time that the figures cover, in milliseconds.
    pub span_ms: u64,
    /// By the name of the key. That of an operator begins with `operator` and a space.
    pub keys: Vec<TopRow>,
    /// By the address of the machine.
    pub machines: Vec<TopRow>,
    /// By the path of the directory.
    pub directories: Vec<TopRow>,
}

/// The requests of one key, machine or directory.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TopRow {
    /// Its name. It is `None` in the last row, if that adds up the requests which no other row counts.
    pub name: Option<String>,
    /// Its requests.
    pub load: RequestLoad,
}

/// What some requests have asked of a master.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RequestLoad {
    /// The number of requests. Each command of a batch counts.
    pub requests: u64,
    /// How many of them were refused for lack of time or memory.
    pub refused: u64,
    /// The bytes of file data that they have recorded as written.
    pub written_bytes: u64,
    /// The bytes of file data whose location they have asked for. A client need not read all of them.
    pub opened_bytes: u64,
    /// The time that the master has spent on them, in microseconds.
    pub work_us: u64,
    /// The time that they have waited for their turn, in microseconds.
    pub wait_us: u64,
}

impl std::ops::AddAssign for RequestLoad {
    fn add_assign(&mut self, other: Self) {
        self.requests = self.requests.saturating_add(other.requests);
        self.refused = self.refused.saturating_add(other.refused);
        self.written_bytes = self.written_bytes.saturating_add(other.written_bytes);
        self.opened_bytes = self.opened_bytes.saturating_add(other.opened_bytes);
        self.work_us = self.work_us.saturating_add(other.work_us);
        self.wait_us = self.wait_us.saturating_add(other.wait_us);
    }
}
