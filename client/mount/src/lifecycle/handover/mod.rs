//! Restarts of the mount that programs survive. `docs/design/handover.md` explains the protocol.
//!
//! | module | task |
//! |---|---|
//! | [`succession`] | takes a connection over from the keeper, or gives it a new one |
//! | [`parking`] | stops serving, and leaves everything to a successor |

mod parking;
mod succession;

pub(crate) use parking::Parking;
pub(crate) use succession::{Inheritance, Succession};
