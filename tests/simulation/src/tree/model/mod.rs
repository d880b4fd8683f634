//! What users expect of a tree. Nothing here talks to a cluster.

pub(super) mod call;
mod comparison;
pub(super) mod exceptions;
pub(super) mod image;
pub(crate) mod lineage;
