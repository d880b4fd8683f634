//! Returns a tree in a versioned directory to its state at a given time, without copying data.

mod restore;
mod selection;
mod unversioned;

pub use super::snapshot::{RestoreOptions, RestoreReport};
pub use restore::{Restore, plan_restore};
