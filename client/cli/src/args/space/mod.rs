//! The arguments of the commands that show and limit the use of space, and choose how files are stored.

pub(crate) mod erasure;
pub(crate) mod quota;
pub(crate) mod storage;
pub(crate) mod usage;
