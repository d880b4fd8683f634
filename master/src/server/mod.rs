//! The request layer of a master: accepts connections, checks the role of each peer, and turns requests into logged
//! commands and reads.
//!
//! Nothing is decided here that another master must know: decisions are [`gabion_state::Command`]s in the log. What
//! is here lives in memory and may be lost: connections, the fleet's heartbeats, keys that are derived when needed.
//!
//! | module | subject |
//! |---|---|
//! | `run` | starts and stops a master |
//! | `requests` | connections, and the commands and queries of clients |
//! | `shares` | admits requests, and shares the master's time between keys |
//! | `chunkservers` | the registrations, heartbeats and reports of chunkservers |
//! | `operators` | the requests of operators and of monitoring |
//! | `workers` | the work that runs without a request, such as repair, rebalancing and compaction |
//! | `levels` | raises the feature level, and refuses commands that need a higher one |
//! | `recovery` | backups, the work after a restore, salvage, and masters with outdated metadata |
//! | `erasure` | answers requests about stripes and policies |
//! | `classes` | keeps replicas on SSDs or on hard disks |
//! | `accounting` | answers questions about the use of space |
//! | `policies` | what `erasure` and `classes` have in common |
//! | `paths` | collects reports of bad network paths, and steers around them |
//! | `keys` | enforces and changes what keys may do |
//! | `roots` | the rotation of the root key |
//! | `channel` | answers the polls of mounts with renewals, recalls and notices |
//! | `locks` | grants and recalls file locks, and evicts their holders |
//! | `leases` | grants and recalls leases on directories |
//! | `write_back` | recalls delegated directories for the requests that need them |
//! | `shared` | the state of a running master, which all of the above use |
//! | `access` | signs tokens for chunks and tickets for connections |
//! | `memory` | collects what the modules above keep in memory |
//! | `scan_pacer` | limits how often all rows of a kind are scanned |
//!
//! Invariants: a command's answer leaves only after a majority has it synced; orders to remove replicas leave only after a read
//! barrier; every queue and every number of requests under way is bounded, and requests beyond a limit are refused with `Busy`.

mod access;
mod accounting;
mod channel;
mod chunkservers;
mod classes;
mod erasure;
mod keys;
mod leases;
mod levels;
mod locks;
mod memory;
mod operators;
mod paths;
mod policies;
mod recovery;
mod requests;
mod roots;
mod run;
mod scan_pacer;
mod shared;
mod shares;
mod workers;
mod write_back;

pub use run::{Running, open_keyring, start};

#[cfg(test)]
mod tests;
