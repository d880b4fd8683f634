//! The FUSE session.
//!
//! | module | task |
//! |---|---|
//! | [`start`], [`negotiation`] | mounting or resuming; the capabilities of the connection |
//! | [`gate`], [`dispatch`] | whether a request runs, and on which thread |
//! | [`operations`], [`requests`] | a handler for each operation; what they share |
//! | [`timing`] | where the time of programs goes |

mod dispatch;
mod gate;
mod negotiation;
mod operations;
mod requests;
mod start;
mod timing;

pub(crate) use gate::Gate;
pub(crate) use start::Session;
