//! Samples of the messages about keys and encryption.

pub(super) mod access;
mod encryption;
pub(super) mod roots;
pub(super) mod tls;
