//! Gabion's chunkserver: it stores chunks and knows no files; the masters decide which replicas are kept and which are dropped.
//!
//! | module | what it does |
//! |---|---|
//! | [`storage`] | chunks on disks: nothing is acknowledged that a power cut could take back |
//! | `pipeline` | writes along a chain of servers: check, forward and store at the same time |
//! | `connection` | one connection: requests and streams, none of which waits for another |
//! | `masking` | hides the bytes of a chunk that a token does not cover |
//! | `account` | tells for which key a task works, so that keys take turns |
//! | `scrub` | re-reads every replica once in a period |
//! | `balance` | moves replicas from fuller disks of this server to emptier ones |
//! | [`masters`] | registration, heartbeats, orders, state time |
//! | [`peers`] | connections to other chunkservers |
//! | `repair` | creates replicas that the masters order, from those on other chunkservers |
//! | `sources` | reads from other chunkservers, and checks what they send |
//! | `erasure` | decodes erasure-coded chunks from their shards, for clients and for repair |
//! | `http`, `counters` | what the HTTP port shows, and what is counted for it |
//! | [`server`] | the server, which puts the others together |
//! | [`offline`] | checking the directory of a stopped server |
//! | [`config`] | settings |
//! | [`program`] | the command line of `gabion-chunkserver` |
//!
//! Invariants: bytes are checked against their CRCs before they are stored or passed on; no replica leaves this server without a
//! master's order; damage is never taken for absence; every queue and buffer is bounded.

mod account;
mod balance;
pub mod config;
mod connection;
mod counters;
mod erasure;
mod foreground;
mod http;
mod masking;
pub mod masters;
pub mod offline;
pub mod peers;
mod pipeline;
pub mod program;
mod repair;
mod scrub;
pub mod server;
mod sources;
pub mod storage;
mod throttle;
