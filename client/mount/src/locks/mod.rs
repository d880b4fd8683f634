//! File locks across machines. `docs/design/locks.md` explains the protocol.
//!
//! The masters grant ranges of files to this mount, and the mount shares them out among its processes.
//!
//! | module | task |
//! |---|---|
//! | [`table`] | pure: the locks that the processes of this machine hold on one file |
//! | [`losses`] | the handles and the users whose locks were lost |
//! | [`state`] | the tables, the grants and the registration, under one mutex |
//! | [`fence`] | lets a change through only while its author has lost no lock |
//! | [`grants`] | registers with the masters, and enlarges and returns grants |
//! | [`calls`] | what each lock call of a program does |
//! | [`resuming`] | the locks across a restart of the mount |
//! | [`shared_memory`] | pure: the locks that keep a database on one machine if its connections share memory |
//!
//! Invariants:
//! * Every lock in a table is covered by the grant on its target, and the masters have recorded at least that grant.
//! * A grant is changed only by the task that has its target's turn, or by the loss of the registration.
//! * A change that was admitted while a lock was held either runs before the masters end the holder, or never.

mod calls;
mod fence;
mod grants;
mod losses;
mod resuming;
pub(crate) mod shared_memory;
mod state;
mod table;

pub(crate) use losses::Author;
pub(crate) use state::{Clients, LockCall, Locks, Registration};
pub(crate) use table::Locker;
