//! Commands about the masters, their settings, the holders of locks, and upgrades.

pub(super) mod config;
pub(super) mod holder;
pub(super) mod raft;
pub(super) mod upgrade;
