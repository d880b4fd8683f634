//! The rows of all chunkservers, decoded once and shared by all requests. Placement, heartbeats and reports need them thousands
//! of times a second, while they change only when a server registers or an operator acts.
//! Without this table each heartbeat would decode all servers, so the cost would grow with the square of their number.
//!
//! [`crate::heartbeat_rows`] keeps the current table.

use std::collections::{BTreeMap, BTreeSet};

use gabion_protocol::ids::ServerId;

use gabion_plan::replacements::Replacements;
use gabion_state::key::{Condition, Kind, Server, prefix_end};
use gabion_state::rows::{MemoryRows, Rows, RowsError};
use gabion_state::{conditions, read};

/// The kinds of row that the table holds.
pub(crate) const KINDS: [u8; 3] = [Kind::Server as u8, Kind::Condition as u8, Kind::ServerRoot as u8];

/// The chunkservers as of one log index. It never changes.
#[derive(Debug)]
pub(crate) struct ServerRows {
    /// All rows of [`KINDS`].
    pub(crate) rows: MemoryRows,
    /// The log index up to which the original was applied.
    pub(crate) index: u64,
    /// The registered chunkservers, sorted by number.
    pub(crate) list: Vec<(ServerId, Server)>,
    /// The admin states of those that are not simply in service.
    pub(crate) conditions: BTreeMap<ServerId, Condition>,
    /// See [`Replacements::unconfirmed`].
    pub(crate) unconfirmed: BTreeSet<ServerId>,
    /// In how many racks the servers are that have not been retired.
    pub(crate) racks: usize,
    /// The cluster's feature level, which decides whether a chunkserver may serve.
    pub(crate) level: u32,
}

impl ServerRows {
    /// Copies from `original`, to which the log is applied up to `index`. Fails if it cannot be read.
    pub(crate) fn copy(original: &dyn Rows, index: u64) -> Result<Self, RowsError> {
        let mut rows = MemoryRows::default();
        for kind in KINDS {
            rows.0.extend(original.scan(&[kind], &prefix_end(&[kind]), usize::MAX)?);
        }
        let (list, conditions) = (read::servers(&rows)?, conditions::all(&rows)?);
        let current = list.iter().filter(|(_, row)| !row.retired);
        let racks: BTreeSet<&str> = current.map(|(_, row)| row.rack.as_str()).collect();
        Ok(Self {
            racks: racks.len(),
            unconfirmed: Replacements::new(&list, &conditions).unconfirmed(),
            level: read::level(original)?,
            rows,
            index,
            list,
            conditions,
        })
    }

    /// Returns the row of `server`, if it is registered.
    pub(crate) fn get(&self, server: ServerId) -> Option<&Server> {
        let at = self.list.binary_search_by_key(&server, |(id, _)| *id).ok()?;
        Some(&self.list[at].1)
    }
}
