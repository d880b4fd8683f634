//! The commands that move files between a local disk and the cluster.

pub(crate) mod bad_input;
pub(crate) mod downloads;
pub(crate) mod filters;
pub(crate) mod interrupt;
pub(crate) mod library;
pub(crate) mod resume;
pub(crate) mod slow_and_changing;
pub(crate) mod sync;
