//! Delegated directories, and the mutations that their holders have queued. `docs/design/write-back.md` explains the protocol.
//!
//! | module | subject |
//! |---|---|
//! | [`delegations`] | grants and ends delegations |
//! | [`footprint`] | records which files and directories a request reads |
//! | [`conflicts`] | decides whether a request must wait for a delegation |
//! | [`backlogs`] | lets removals pass a queue that waits for free space |
//!
//! Invariants: delegations never nest; a delegated directory keeps its path and gains no snapshot; no other client's request
//! is answered from rows that a holder's queue may change; each queued mutation runs once, after all earlier ones.

pub mod backlogs;
pub mod conflicts;
pub mod delegations;
pub mod footprint;
