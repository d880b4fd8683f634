//! The modes that commands ask for. Messages contain these types, so this module imports nothing that knows messages.

use serde::{Deserialize, Serialize};

/// The mode that a new entry asks for. [`super::decide`] turns it into permissions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct NewMode {
    /// The mode in a directory without a default ACL.
    pub mode: u32,
    /// The bits that the umask has removed. A default ACL decides on them instead.
    pub masked: u32,
    /// Whether the user has chosen this mode. Only then does it apply to a file that replaces another.
    pub is_chosen: bool,
}

/// The mode in a command that creates an entry **[format]**. [`Self::resolve`] says what it means.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "u32", into = "u32")]
pub enum AskedMode {
    /// A mode that the user has chosen. However, 644 for a file and 755 for a directory mean that none was chosen.
    Plain(u32),
    /// A mode together with what the umask has removed from it.
    Full(NewMode),
}
