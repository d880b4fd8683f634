//! Storage classes on the leader. [`gabion_plan::classes`] makes the decisions.
//!
//! | module | subject |
//! |---|---|
//! | `memory` | the chunkservers' reports, and the outcome of the last scan |
//! | `requests` | answers chunkservers, and steers the placement of new chunks |
//! | `admin` | answers operators |
//! | `worker` | runs the scan, and begins moves between servers |

mod admin;
pub(super) mod memory;
mod requests;
pub(super) mod worker;
