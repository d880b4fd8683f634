//! The rotation of the root key. The keys themselves are in [`gabion_raft::root_keys`].
//!
//! | module | subject |
//! |---|---|
//! | `admin` | answers operators' requests, and checks the root keys of a master that is being added |
//! | `plan` | finds out who still depends on an old root key, and decides whether it may be retired |
//! | `watch` | spreads a retirement, and hands over leadership if this master lacks a root key that is in use |

mod admin;
mod plan;
pub(super) mod watch;
