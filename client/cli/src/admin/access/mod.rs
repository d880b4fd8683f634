//! Commands about keys, encryption and the audit trail.

pub(super) mod audit;
pub(crate) mod key;
mod key_limits;
mod person;
pub(super) mod root;
mod team;
pub(super) mod tls;
