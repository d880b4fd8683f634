//! History: old values of rows, kept for as long as a snapshot sees them.
//!
//! | module | what it does |
//! |---|---|
//! | `preserve` | stores old values when a command changes or removes them |
//! | `read` | finds the value as of a revision |

pub(super) mod preserve;
mod read;

pub(super) use read::{SnapshotScope, get, require, scan, scan_some};
