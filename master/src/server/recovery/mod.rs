//! What a running master does for backups and restores.
//!
//! | module | what it does |
//! |---|---|
//! | `backup` | makes a copy of the state, and serves its files |
//! | `restore` | says how far the work after a restore is, and finishes it |
//! | `behind` | refuses changes while the chunkservers know a newer leader; the facts for health checks |

pub(super) mod backup;
mod behind;
mod restore;
pub(super) mod salvage;
