//! The permissions that apply to an earlier state, as the masters store and send them.

use serde::{Deserialize, Serialize};

/// The part of an entry's permissions that decides who may read it **[format]**.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Guard {
    /// The stored mode.
    pub mode: u32,
    /// The owner.
    pub owner: String,
    /// The group.
    pub group: String,
    /// The value of the attribute [`ACCESS_ACL`](super::ACCESS_ACL).
    pub acl: Option<Vec<u8>>,
}

/// What a reader of an earlier state must pass, besides its own permissions and the directories on the path that they have named.
///
/// Directories that are open to everybody are left out. For a file in a snapshot, this is empty unless permissions have changed.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PastAccess {
    /// The inode as it is now, and the file that has taken its place.
    pub entries: Vec<Guard>,
    /// The directories that were above it then.
    pub then: Vec<Guard>,
    /// The directories that are above it now.
    pub now: Vec<Guard>,
    /// Those among [`Self::now`] that are only above another hard link, and were so then too. They have withdrawn nobody's access.
    pub linked: Vec<Guard>,
    /// The directories that were above it then, and that the reader passes because they are above its grants. A restore must still
    /// know that they have kept others out.
    pub above_grants: Vec<Guard>,
}
