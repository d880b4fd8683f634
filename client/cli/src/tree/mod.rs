//! Trees of files: on this machine, on the cluster, and on their way from one to the other.
//!
//! `gabion upload`, `download`, `sync`, `check` and `snapshot restore` differ in what they compare and what they may
//! change. The rest is here, in layers; each uses those above it.
//!
//! | modules | what they do |
//! |---|---|
//! | [`wildcard`], [`filter`], [`filter_file`] | read and match the patterns of `--exclude` and `--include` |
//! | [`place`], [`remote_root`], [`listing`] | say where a tree is and what it consists of |
//! | [`list_local`], [`list_remote`] | list a tree |
//! | [`compare`], [`file_diff`] | find what differs between two trees |
//! | [`sources`], [`empty_source`], [`plan`] | decide what has to be done, before anything is changed |
//! | [`apply`], [`send`], [`fetch`], [`preserve`], [`conditional`], [`read_only`] | do it for one entry |
//! | [`run`], [`report`] | do it for all of them, in parallel, and say what has become of it |

pub(crate) mod apply;
mod changed;
pub(crate) mod compare;
pub(crate) mod conditional;
mod destination;
pub(crate) mod empty_source;
mod exact_time;
pub(crate) mod fetch;
mod file_diff;
pub(crate) mod filter;
pub(crate) mod filter_file;
pub(crate) mod jobs;
mod list_local;
mod list_remote;
pub(crate) mod listing;
pub(crate) mod local;
pub(crate) mod place;
pub(crate) mod plan;
pub(crate) mod preserve;
mod read_only;
pub(crate) mod remote_root;
pub(crate) mod report;
pub(crate) mod run;
pub(crate) mod send;
pub(crate) mod sources;
mod wildcard;

pub use compare::{Comparing, Comparison, Counts, Depth, Difference, Found, compare_trees};
pub use listing::Selection;
pub use report::print;
