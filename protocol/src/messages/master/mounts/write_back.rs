//! Delegated directories, in which a mount answers calls from its memory and stores its changes later. `docs/design/write-back.md`
//! explains the protocol.

use serde::{Deserialize, Serialize};

use crate::ids::{Incarnation, Ino};
use crate::messages::master::{Defaults, Mutation};
use crate::path::FsPath;

/// A command about the write-back of the holder that its session has joined **[format]**.
///
/// A holder may repeat any of these in another session. Its mutations are therefore numbered. The other steps carry a version
/// that grows with each step, so that a delayed one cannot undo a later one.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum WriteBack {
    /// Delegates everything below a directory to the holder. Answer: `Response::Delegated`, or [`crate::ErrorCode::Conflict`].
    Delegate {
        /// The version of this step.
        version: u64,
        /// The directory.
        directory: Ino,
        /// The incarnation with which the holder's process connects. Its queries recall nothing.
        process: Incarnation,
    },
    /// Ends delegations. Directories that are not delegated to the holder are skipped. Answer: `Response::Done`.
    Return {
        /// The version of this step.
        version: u64,
        /// The directories, at most [`crate::limits::HOLDER_DELEGATIONS_MAX`].
        directories: Vec<Ino>,
    },
    /// Replaces the holder's inode numbers with [`crate::limits::RESERVED_INODES`] new ones. Answer: `Response::Inodes`.
    Reserve {
        /// The version of this step.
        version: u64,
    },
    /// Makes up to [`crate::limits::MUTATIONS_MAX`] changes in their order, all or none. Those that were made before are skipped.
    /// Answer: `Response::Done`.
    Store {
        /// The number of mutations that the holder has queued before the first of these.
        first: u64,
        /// The changes.
        mutations: Vec<QueuedMutation>,
    },
    /// Reports that the queue waits for free space, and names everything that it will change. Until the holder has returned its
    /// delegations, other clients may then read and remove the rest without a recall. Answer: `Response::Done`.
    Stall {
        /// The version of this step.
        version: u64,
        /// The inodes that the queue changes, renames or removes.
        inodes: Vec<Ino>,
        /// The directories whose entries it changes. Both lists together have at most [`crate::limits::BACKLOG_INODES_MAX`] items.
        directories: Vec<Ino>,
    },
    /// Does what [`Self::Delegate`] does, even if the tree has snapshots.
    ///
    /// Answer: `Response::DelegatedAboveSnapshots` if a subdirectory has snapshots, and otherwise the same as for [`Self::Delegate`].
    DelegateWithSnapshots {
        /// The version of this step.
        version: u64,
        /// The directory.
        directory: Ino,
        /// The incarnation with which the holder's process connects.
        process: Incarnation,
    },
}

impl WriteBack {
    /// Returns the directory whose delegation this step asks for.
    #[must_use]
    pub fn wanted_directory(&self) -> Option<Ino> {
        match self {
            Self::Delegate { directory, .. } | Self::DelegateWithSnapshots { directory, .. } => Some(*directory),
            Self::Return { .. } | Self::Reserve { .. } | Self::Store { .. } | Self::Stall { .. } => None,
        }
    }
}

/// A mutation whose result a mount has already shown to its programs **[format]**.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueuedMutation {
    /// The change.
    pub mutation: Mutation,
    /// The number of the inode that it creates. A holder uses its reserved numbers in ascending order.
    pub new: Option<Ino>,
}

/// What a holder needs to know about a directory that is delegated to it **[format]**. Its path cannot change while the
/// delegation lasts.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Delegated {
    /// The path of the directory.
    pub path: FsPath,
    /// The directories on that path, from the root to the parent.
    pub above: Vec<Ino>,
    /// The settings for new files.
    pub defaults: Defaults,
}
