//! Finds the network paths of this process that are broken, lossy or slow. See `docs/design/network.md`.
//!
//! | module | job |
//! |---|---|
//! | `observation` | what is reported to the leader |
//! | `judge` | turns the kernel's counters into a fault (pure) |
//! | `ledger` | decides when a bad path is reported, tested and forgotten (pure) |
//! | `log` | [`PathLog`], which watches connections and runs the tests |
//!
//! Only the kernel's view of a connection counts, so a busy or paused peer is never taken for a bad path.

mod judge;
mod ledger;
mod log;
mod observation;

pub use log::PathLog;
pub use observation::{Fault, OBSERVATION_LIFETIME, OBSERVATIONS_MAX, Observation, Remote};
