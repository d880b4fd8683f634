//! Raft's part of a restore: creates a new group from restored rows, and keeps it apart from the former group.

pub(crate) mod installation;
pub(crate) mod replaced;
pub mod restart;
