//! Finds the network paths of this process that are broken, lossy or slow. See `docs/design/network.md`.
//!
//! | module | job |
//! |---|---|
//! | `observation` | what is reported to the leader |
//! | `classifier` | turns the kernel's counters into a fault (pure) |
//! | `table` | decides when a bad path is reported, tested and forgotten (pure) |
//! | `link` | rates the link to another master by its recent probes (pure) |
//! | `comparison` | decides when a client compares its paths (pure) |
//! | `link_probes` | probes the link to another master |
//! | `probe` | [`PathTest`], which measures one path |
//! | `reach` | decides when the leader must be reached through a relay (pure) |
//! | `monitor` | [`PathMonitor`], which watches connections and runs the tests |
//!
//! Only the kernel's view of a connection counts, so a busy or paused peer does not look like a broken path. It can
//! look like a narrow one, because its kernel delays acknowledgements, so that verdict needs packet loss or a repeated test.

mod classifier;
pub mod comparison;
mod link;
mod link_probes;
mod monitor;
mod observation;
mod probe;
mod reach;
mod table;

pub use classifier::outlier;
pub use link::Link;
pub use monitor::{PathMonitor, measure};
pub use observation::{Fault, OBSERVATION_LIFETIME, OBSERVATIONS_MAX, Observation, Remote};
pub use probe::PathTest;
pub use reach::Reach;
