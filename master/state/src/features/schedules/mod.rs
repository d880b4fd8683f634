//! Snapshot schedules: they take snapshots of a directory regularly, and remove them when they expire.
//!
//! The leader looks for the work that is due, and logs a [`ScheduleStep`] for each piece. The state machine checks each step again,
//! so a late or repeated step changes nothing.
//!
//! | module | what it does |
//! |---|---|
//! | `rules` | sets the schedule of a directory |
//! | `taking` | takes the snapshots that are due |
//! | `expiry` | removes the snapshots that have expired |
//! | `displaced` | finds the schedules that no longer cover their path |

mod displaced;
mod expiry;
mod rules;
mod taking;

use gabion_protocol::ids::Ino;
use serde::{Deserialize, Serialize};

pub use displaced::displaced;
pub use expiry::expired;
pub(crate) use rules::{add, exists, free_shares, set, subtract};
pub use taking::{due, overdue};

use crate::store::reply::Outcome;
use crate::store::tx::{ApplyError, Tx};

/// A piece of work for the schedule of a directory **[format]**.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum ScheduleStep {
    /// Takes a snapshot if one is due.
    Take(Ino),
    /// Removes expired snapshots.
    Expire(Ino),
}

impl ScheduleStep {
    /// Returns the beginning of an error message about the step. It appears in health findings, so it has no path.
    pub(crate) fn cannot(self) -> String {
        match self {
            Self::Take(directory) => format!("cannot take the scheduled snapshot of inode {directory}"),
            Self::Expire(directory) => format!("cannot remove the expired snapshots of inode {directory}"),
        }
    }
}

/// Carries out a step at the leader's time `wall_ms`.
pub(crate) fn run(tx: &mut Tx<'_>, step: ScheduleStep, wall_ms: i64) -> Result<Outcome, ApplyError> {
    match step {
        ScheduleStep::Take(directory) => taking::take(tx, directory, wall_ms)?,
        ScheduleStep::Expire(directory) => expiry::expire(tx, directory, wall_ms)?,
    }
    Ok(Outcome::Done)
}
