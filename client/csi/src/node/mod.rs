//! The node service. It runs one `gabion-mount` for each volume that the node uses, and binds that mount into pods.
//!
//! A mount must outlive this service, because a pod keeps the mount that it started with. A keeper in another pod therefore holds
//! each connection to the kernel, and the next service resumes the mounts from their records.

mod binds;
mod mounts;
mod process;
mod records;
mod run;
mod service;
mod takeover;

pub(crate) use run::{NodeArguments, run};
