//! Shares a master's time and memory between keys. `docs/design/fair-shares.md` explains the design.
//!
//! | module | subject |
//! |---|---|
//! | `queue` | decides whose work starts next |
//! | `slots` | decides how many requests a key may have in progress |
//! | `lane` | lets tasks wait in a queue for their turn |
//! | `ticket` | admits a request, and follows it until it is answered |
//! | `log` | takes the commands of clients through their lane into the Raft log |
//! | `subject` | finds the directory and the file data that a request is about |
//! | `ledger` | adds up the load of requests |
//! | `limits` | holds the limits that operators have set for keys |
//! | `operators` | reports the load to operators, and changes the limits |
//!
//! Invariant: a request holds a turn only while its commands are in the log or its listing is being read. Neither waits for a
//! client or for another request, so waiting for a turn cannot deadlock.

pub(super) mod lane;
mod ledger;
mod limits;
pub(super) mod log;
mod operators;
mod queue;
mod slots;
mod subject;
pub(super) mod ticket;
