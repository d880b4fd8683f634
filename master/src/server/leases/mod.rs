//! The leader's part of leases on directories. `docs/design/leases.md` explains the protocol.
//!
//! | module | subject |
//! |---|---|
//! | `requests` | renewals, queries that ask for leases, and the worker that ends subscriptions |
//! | `barrier` | holds an answer until no mount can contradict it |
//! | `memory` | the table of the current term, and how commands reach it |
//! | `table` | decides on grants and recalls, with the help of the modules below |
//! | `subscription` | the events and the deadline of one mount |
//! | `tree` | the leased directories and those above them |
//! | `unsettled` | the changes that a mount has yet to acknowledge |
//! | `contention` | the directories that change too often to be leased |
//!
//! Invariant: no answer reveals a change while a mount can still answer from what it cached before that change.

pub(super) mod barrier;
mod contention;
pub(super) mod memory;
pub(super) mod requests;
mod subscription;
mod table;
mod tree;
mod unsettled;

#[cfg(test)]
mod tests;
