//! What Gabion's command-line tools share: numbers and times as people read them, tables, JSON, progress, failures.
//!
//! Nothing here uses a cluster, and programs that store files do not need it. Standard output is for data and goes
//! through [`output::Output`]; everything else goes to standard error.
//!
//! | module | what it holds |
//! |---|---|
//! | [`text`] | sizes, rates, spans, times, names with their control characters made visible |
//! | [`output`] | tables, JSON documents and JSON lines on standard output |
//! | [`people`] | the names and numbers of users and groups |
//! | [`progress`] | bars on standard error |
//! | [`failure`] | why a command failed, how that is shown, and its exit code |

mod columns;
mod events;
pub mod failure;
pub mod output;
pub mod progress;
pub mod text;

/// The users and groups of this machine: their names, which the cluster stores, and their numbers.
pub mod people {
    pub use crate::people::{Names, UserNames};
}

// For Gabion's own programs: no part of the stable API.
#[doc(hidden)]
pub use columns::{Columns, ago, or_dash};
#[doc(hidden)]
pub use events::show_events;
pub use failure::{Failure, Refusal, Tally};
#[doc(hidden)]
pub use output::print;
pub use output::{Column, Format, Output, Table};
pub use progress::{FileProgress, Progress};
