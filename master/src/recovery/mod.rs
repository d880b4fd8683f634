//! Restores the masters' state while no master runs, and verifies backups. `docs/design/disasters.md` explains the design.
//!
//! | module | what it does |
//! |---|---|
//! | `command` | `gabion-master restore`: its arguments, its safety checks, and what it prints |
//! | `source` | what a restore starts from: a backup, the directory of a master, or nothing |
//! | [`verify`] | proves that a backup can be restored |
//! | `error` | the errors of all three |

pub(crate) mod command;
mod error;
mod source;
pub mod verify;
