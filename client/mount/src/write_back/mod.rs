//! The option `--write-back`. `docs/design/write-back.md` explains the protocol.
//!
//! This module stands between the rest of the mount and the masters. In a delegated directory it gives the answers that the
//! masters would give, and queues the changes. Everything else waits for the queue, and goes to the masters *directly*.
//!
//! | module | task |
//! |---|---|
//! | [`tree`] | pure: what is known below the delegated directories |
//! | [`prediction`] | pure: whether the masters will accept a change, and what they will answer |
//! | [`queue`] | pure: the changes that are not stored yet |
//! | [`policy`] | pure: which directory to ask for |
//! | [`state`] | all of these under one mutex, and waiting for the queue |
//! | [`reads`], [`changes`] | the calls of the rest of the mount |
//! | [`sender`] | the task that stores the queue, and takes and returns delegations |
//!
//! Invariants:
//! * The cluster holds a prefix of the changes. A direct change is sent only after those that were queued before it are stored.
//!   The only exception is a removal while the queue waits for space, because it may be the only way to free some.
//! * The tree contains everything that a queued change has touched. Nothing is forgotten while such a change is pending.
//! * While the queue waits for space, other clients may remove whatever it has not touched, so the tree forgets that.
//! * A delegation is returned only after its changes are stored and its part of the tree is forgotten.
//! * Once a queued change is lost, every call fails.

mod changes;
mod policy;
mod prediction;
mod queue;
mod reads;
mod sender;
mod state;
mod tree;

pub(crate) use prediction::SmallWrite;
pub(crate) use state::WriteBack;
