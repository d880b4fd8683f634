//! The ends of mirrors.

use std::collections::BTreeSet;
use std::ops::Range;

use gabion_protocol::ids::Ino;
use gabion_protocol::messages::master::mirrors::MirrorState;
use serde::{Deserialize, Serialize};

/// One end of a mirror.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mirror {
    /// The part that clients see.
    pub state: MirrorState,
    /// The inode numbers that the writer may still give to new files, in ascending order.
    pub reserved: Vec<Range<u64>>,
    /// The directory, and the name in it, after which the deletion of displaced entries continues.
    pub swept: Option<(Ino, String)>,
}

/// The directories that mirrors keep read-only. There is no row without any.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct ReadOnlyTrees(pub BTreeSet<Ino>);
