//! Lists the changes since a snapshot, and restores a snapshot. Neither reads or copies file data.

mod diff;
mod restore;
mod same_content;
mod states;

pub use diff::{Change, Difference, diff};
pub(super) use restore::resolve;
pub use restore::{Restore, RestoreOptions, RestoreReport, plan_restore};
pub(super) use same_content::holds_same;
