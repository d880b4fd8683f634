//! The arguments of the commands that keep and restore earlier states.

pub(crate) mod schedule;
pub(crate) mod snapshot;
pub(crate) mod trash;
pub(crate) mod versions;
