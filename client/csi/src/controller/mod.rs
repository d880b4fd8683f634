//! The controller service, which manages volumes with an operator key.
//!
//! It keeps no state of its own. Every call can be repeated after a crash at any step, because a volume's record says whether the
//! volume is being created, fenced or deleted.

mod create;
mod delete;
mod fencing;
mod keys;
mod request;
mod service;
mod snapshots;
mod upkeep;
mod volumes;

pub(crate) use volumes::Controller;
