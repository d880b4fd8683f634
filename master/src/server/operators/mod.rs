//! Answers the requests of operators and of monitoring.
//!
//! | module | subject |
//! |---|---|
//! | `admin` | dispatches the requests of operators |
//! | `nonces` | runs a change once, however many copies of its request arrive |
//! | `audit`, `events` | logs an event for each change that an operator makes; logs and reads events |
//! | `conditions` | changes the admin state of a chunkserver, after checking the effect on its chunks |
//! | `settings` | the settings in effect, warnings about the configuration, and changes by operators |
//! | `encryption` | which disks are encrypted |
//! | `tls` | the cluster's TLS mode |
//! | `overview`, `details`, `programs` | the overview of the cluster, on any master; its details; the version of each server |
//! | `chunk`, `unhealthy_chunks` | reports on one chunk; lists chunks with too few, damaged or unreachable replicas |
//! | `http` | readiness, metrics and the overview for the HTTP port |
//! | `server_scans` | the scans of large chunkservers that `conditions` runs in the background |

pub(super) mod admin;
pub(super) mod audit;
pub(super) mod chunk;
pub(super) mod conditions;
pub(super) mod details;
pub(super) mod encryption;
pub(super) mod events;
pub(super) mod http;
pub(super) mod nonces;
pub(super) mod overview;
pub(super) mod programs;
pub(super) mod server_scans;
pub(super) mod settings;
pub(super) mod tls;
pub(super) mod unhealthy_chunks;
