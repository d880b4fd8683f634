//! Lists the changes since a snapshot, without reading file data.

mod diff;
mod same_content;
mod states;

pub use diff::{Change, Difference, diff};
pub(super) use same_content::holds_same;
pub(super) use states::diff_page;
