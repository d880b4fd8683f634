//! The keeper, a process that holds the FUSE devices and the journals of mounts while they restart.
//!
//! It understands neither requests nor journals, and it has no key. It therefore rarely needs an upgrade itself.
//!
//! | module | task |
//! |---|---|
//! | [`channel`] | the messages, and the socket that carries them with their descriptors |
//! | [`server`] | the keeper itself |
//! | [`link`] | a mount's registration with its keeper |
//! | [`standby`] | a second holder for a mount that no process serves |
//!
//! Invariant: at most one process serves a connection. The next one gets it only after the previous one has ended.

mod channel;
mod link;
mod server;
mod standby;

pub(crate) use channel::{Channel, Kept};
pub(crate) use link::{Link, Standing};
pub(crate) use server::Keeper;
pub(crate) use standby::stand_by;
