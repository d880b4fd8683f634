//! The controller service, which manages volumes with an operator key.
//!
//! It keeps no state of its own. Every call can be repeated after a crash at any step, because a volume's record says whether the
//! volume is being created or deleted.

mod create;
mod delete;
mod request;
mod service;
mod snapshots;
mod volumes;

pub(crate) use volumes::Controller;
