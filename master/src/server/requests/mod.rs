//! Accepts connections, and answers the requests of clients.
//!
//! | module | subject |
//! |---|---|
//! | `listen` | accepts connections, within limits |
//! | `connection` | reads the requests of one connection and answers them concurrently |
//! | `relay` | passes connections on to the leader, for peers that cannot reach it |
//! | `roles` | which role may send which request |
//! | `command` | runs a client's command: placement, one log entry, signed tokens in the answer |
//! | `records` | appends that chunkservers forward in batches |
//! | `placement` | chooses chunkservers for new chunks, and waits while there are too few |
//! | `capacity` | how much file data still fits |
//! | `failures` | records failed reads and writes for the health checks |
//! | `query`, `metadata` | reads; entries with their versions and attributes |
//! | `snapshots` | lists snapshots and schedules, and compares directories |
//! | `open_files` | locates the bytes of files, including open files that were renamed |
//! | `counters` | counts requests for the metrics |

mod capacity;
pub(super) mod command;
pub(super) mod connection;
pub(super) mod counters;
mod failures;
pub(super) mod listen;
pub(super) mod metadata;
mod mirrors;
pub(super) mod open_files;
pub(super) mod placement;
pub(super) mod query;
pub(super) mod records;
mod relay;
pub(super) mod roles;
mod snapshots;
