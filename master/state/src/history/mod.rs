//! History: old values of rows, kept for as long as a snapshot sees them.
//!
//! | module | what it does |
//! |---|---|
//! | `pins` | stores which revisions of which directories are kept |
//! | `scope` | finds a pin that sees a value |
//! | `preserve` | stores old values when a command changes or removes them |
//! | `prune` | deletes the old values that no pin sees any more |
//! | `read` | finds the value as of a revision |
//! | `tracking` | records which entries have changed |
//! | `diff` | compares a directory at two revisions |

pub(super) mod diff;
pub(super) mod pins;
pub(super) mod preserve;
pub mod prune;
mod read;
mod scope;
pub(super) mod tracking;

pub(super) use read::{get, require, scan, scan_some};
pub(super) use scope::{SnapshotScope, inode_of};
