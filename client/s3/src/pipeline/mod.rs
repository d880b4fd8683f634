//! The steps between the arrival of a request and its operation.

pub(crate) mod direct;
pub(crate) mod dispatch;
pub(crate) mod gatekeeper;
pub(crate) mod screen;
pub(crate) mod service;
pub(crate) mod verified;
