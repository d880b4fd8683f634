//! Bad network paths on the leader. The decisions are made in [`gabion_plan::paths`].
//!
//! | module | job |
//! |---|---|
//! | `addresses` | checks that the right server answers at each advertised address |
//! | `memory` | the reports, and the current detours |
//! | `requests` | takes reports, and applies the detours to requests |
//! | `watch` | updates the detours, and tests the chunkservers that others complain about |
//! | `health` | names the culprits |

pub(super) mod addresses;
mod health;
pub(super) mod memory;
mod requests;
pub(super) mod watch;

pub(super) use requests::client_host;
