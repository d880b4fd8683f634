//! Restores the masters' state while no master runs, and verifies backups. `docs/design/disasters.md` explains the design.
//!
//! | module | what it does |
//! |---|---|
//! | `command` | `gabion-master restore`: its arguments, its safety checks, and what it prints |
//! | `source` | what a restore starts from: a backup, the directory of a master, or nothing |
//! | `access` | keeps access closed that may have been closed after the source was written |
//! | [`verify`] | proves that a backup can be restored |
//! | `error` | the errors of all of them |

mod access;
pub mod command;
mod error;
mod source;
pub mod verify;
