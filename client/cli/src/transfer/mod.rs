//! The verbs that transfer or compare files between this machine and the cluster.

pub(crate) mod check;
pub(crate) mod download;
mod report;
pub(crate) mod sync;
pub(crate) mod upload;
