//! Which value each setting has in a running cluster, and how operators change it.
//!
//! A value comes from one of three places. An operator's command wins. Without one, a setting that was stored when the
//! cluster was created keeps that value, and any other one is taken from the master's own [`crate::config::Config`].
//!
//! | file | what it does |
//! |---|---|
//! | `table` | finds a setting by its key |
//! | `values` | reads and writes the settings of a configuration as text, by key |
//! | `effective` | combines a configuration with what the cluster has stored |
//! | `survey` | compares the masters' configurations with the cluster, and plans a change |
//! | `members` | compares the list `members` with the cluster's membership |
//!
//! Nothing here uses a socket, a disk or a clock.

mod effective;
mod members;
mod survey;
mod table;
mod values;

pub(crate) use effective::{ClusterState, effective};
pub(crate) use members::member_warnings;
pub(crate) use survey::{Survey, command_for, store};
pub(crate) use table::{RETENTION_KEY, TLS_KEY, find};
pub(crate) use values::stated;

#[cfg(test)]
mod tests;
