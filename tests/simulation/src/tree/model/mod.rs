//! What users expect of a tree. Nothing here talks to a cluster.

pub(super) mod call;
pub(super) mod exceptions;
pub(super) mod image;
