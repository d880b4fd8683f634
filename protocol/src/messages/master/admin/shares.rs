//! How keys use the leader **[format]**. Masters know these messages from [`crate::Feature::Shares`] on.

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
}

/// The answer to a [`ShareRequest`]. Append only.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ShareAnswer {
    /// The load of the last few seconds.
    Top(Top),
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
