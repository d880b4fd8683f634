//! Tells a broken path from a busy peer. `docs/design/connections.md` explains the rules.
//!
//! The peer's kernel acknowledges bytes even while its process is paused. [`kernel`] reads what this machine's kernel knows about
//! those acknowledgements, [`judge`] decides what that means, and [`watchdog`] acts on the decision.

mod gauge;
mod judge;
mod kernel;
pub(super) mod segments;
mod watchdog;

pub(super) use gauge::is_loopback;
pub use gauge::{Gauge, names_loopback};
pub use judge::PathStats;
pub(super) use watchdog::{Prober, STALL, Watchdog};
