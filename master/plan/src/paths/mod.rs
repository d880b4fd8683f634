//! What the leader concludes from reports of bad network paths. See `docs/design/network.md`.
//!
//! | module | job |
//! |---|---|
//! | `table` | keeps the reports until they expire |
//! | `blame` | finds the hosts and links that explain them |
//! | `detours` | tells placement, reads and repair what to avoid |
//!
//! Pure: the time is an argument.

mod blame;
mod detours;
mod table;
#[cfg(test)]
mod tests;

pub use blame::{Verdict, blame, confirmed_blame};
pub use detours::{Detours, Route};
pub use table::{BadPath, Host, PathTable};
