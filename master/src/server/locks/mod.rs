//! The leader's part of file locks across machines. `docs/design/locks.md` explains the protocol.
//!
//! | module | subject |
//! |---|---|
//! | `requests` | answers the holders: grants, recalls and waiting |
//! | `eviction` | ends holders that have fallen silent |
//! | `admin` | lists and evicts holders for operators |
//! | `memory` | the silence of each holder, recalls, and who waits for what |

mod admin;
pub(super) mod eviction;
pub(super) mod memory;
mod requests;
