//! Makes a leader give way when another master would do its job better. Raft replaces only a leader that a majority cannot hear,
//! and heartbeats still get through a hung disk or a bad network.
//!
//! | module | subject |
//! |---|---|
//! | `probes` | probes the other masters, and fetches their reports |
//! | `survey` | what this master has measured, and what the others have reported |
//! | `stall`, `syncs` | detects a hung disk; warns of a slow one |
//! | `judge` | decides whether the leader gives way, and to which master |
//! | `watch` | consults the judge, and transfers leadership |
//!
//! Only `probes` and `watch` use the network or a clock.

mod judge;
pub(crate) mod probes;
mod stall;
pub(crate) mod survey;
mod syncs;
pub(crate) mod watch;
