//! What a running master does for backups and restores.
//!
//! | module | what it does |
//! |---|---|
//! | `backup` | makes a copy of the state, and serves its files |
//! | `restore` | says how far the work after a restore is, and finishes it |
//! | `behind` | refuses changes while the chunkservers know a newer leader; the facts for health checks |
//! | `exports`, `obeyed_terms` | the memory of `backup` and of `behind` |

pub(super) mod backup;
mod behind;
pub(super) mod exports;
pub(super) mod obeyed_terms;
mod restore;
pub(super) mod salvage;
