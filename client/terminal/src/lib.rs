//! Tables, progress bars, sizes and times for Gabion's command-line tools. `gabion_client::terminal` re-exports them.

mod columns;
pub mod progress;
mod table;
pub mod text;
pub mod time;

pub use columns::{Columns, ago, or_dash};
pub use table::Table;
