//! Finds the network paths of this process that are broken, lossy or slow. See `docs/design/network.md`.
//!
//! | module | job |
//! |---|---|
//! | `observation` | what is reported to the leader |
//! | `judge` | turns the kernel's counters into a fault (pure) |
//! | `ledger` | decides when a bad path is reported, tested and forgotten (pure) |
//! | `path_test` | [`PathTest`], which measures one path |
//! | `reach` | decides when the leader must be reached through a relay (pure) |
//! | `log` | [`PathLog`], which watches connections and runs the tests |
//!
//! Only the kernel's view of a connection counts, so a busy or paused peer does not look like a broken path. It can
//! look like a narrow one, because its kernel delays acknowledgements, so that verdict needs packet loss or a repeated test.

mod judge;
mod ledger;
mod log;
mod observation;
mod path_test;
mod reach;

pub use log::{PathLog, measure};
pub use observation::{Fault, OBSERVATION_LIFETIME, OBSERVATIONS_MAX, Observation, Remote};
pub use path_test::PathTest;
pub use reach::Reach;
