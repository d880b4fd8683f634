//! How the cluster's files appear to programs: their numbers, owners, times and errors.

pub(crate) mod attributes;
pub(crate) mod errors;
pub(crate) mod nodes;
pub(crate) mod owners;
pub(crate) mod positions;
pub(crate) mod times;
