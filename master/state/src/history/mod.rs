//! Reads the rows, now or at an earlier revision, and keeps old values for as long as a snapshot sees them.
//!
//! | module | what it does |
//! |---|---|
//! | `pins` | stores which revisions of which directories are kept |
//! | `scope` | finds a pin that sees a value |
//! | `preserve` | stores old values when a command changes or removes them |
//! | `settings` | does the same for the quotas and the policies of directories |
//! | `prune` | deletes the old values that no pin sees any more |
//! | `read` | finds the value as of a revision |
//! | `tracking` | records which entries have changed |
//! | `trail` | records the former names and the last places of inodes |
//! | `last_states` | keeps what has become of the deleted inodes and the freed names that snapshots have |
//! | `holders` | keeps a short list of the files or directories that have left a name |
//! | `diff` | compares a directory at two revisions |
//! | `lookup`, `subdirectories` | reads that commands and queries share |
//! | `version_index`, `slot` | find the versioned directory above a path, and the versions at that path |

pub(crate) mod absences;
pub(super) mod diff;
mod holders;
pub(crate) mod last_states;
pub(crate) mod lookup;
pub(super) mod pins;
pub(super) mod preserve;
pub mod prune;
mod read;
mod scope;
pub(crate) mod settings;
pub(crate) mod slot;
pub(crate) mod subdirectories;
pub(super) mod tracking;
pub(crate) mod trail;
pub(crate) mod version_index;

pub(super) use read::{get, require, scan, scan_some};
pub(super) use scope::{SnapshotScope, inode_of};
