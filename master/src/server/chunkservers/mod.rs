//! Handles the registrations, heartbeats and reports of chunkservers.
//!
//! | module | subject |
//! |---|---|
//! | `heartbeat` | registrations, heartbeats, and the orders in their answers |
//! | `admission` | refuses clones of running chunkservers, and empty directories that may hide unmounted disks |
//! | `suspect_replicas` | orders to verify the replicas that readers reported as damaged |
//! | `inventory` | compares the replicas that chunkservers report with the rows |
//! | `highest_ids` | keeps new ids above all ids that chunkservers report |
//! | `scrub` | the progress of scrubs, and requests to start one |
//! | `disks` | the state of disks, and requests to drain one |
//! | `slow_disks` | the speeds of disks, and the finding about slow ones |
//! | `peer_heartbeats` | asks the other masters how long each chunkserver has been unresponsive |
//! | `degraded` | tells a restarted chunkserver whether repair has finished |
//! | `memory` | what this master remembers of all that |

pub(super) mod admission;
mod degraded;
pub(super) mod disks;
mod hardware;
pub(super) mod heartbeat;
pub(super) mod highest_ids;
pub(super) mod inventory;
pub(super) mod memory;
pub(super) mod peer_heartbeats;
pub(super) mod scrub;
mod slow_disks;
pub(super) mod suspect_replicas;
