//! The connection to the kernel. Only these modules name `fuser`.

pub(crate) mod callers;
pub(crate) mod device;
pub(crate) mod notices;
pub(crate) mod session;
pub(crate) mod waiting;
