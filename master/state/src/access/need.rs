//! The right that a request needs on a path, and its refusal.

use gabion_protocol::access::{Right, Rights};
use gabion_protocol::path::FsPath;

use crate::store::reply::Refusal;

/// The right that a request needs on a path.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Need {
    /// This right on the file or directory itself.
    Entry(Right),
    /// `write` on the parent directory, to create, replace, rename or remove the name.
    Name,
}

impl Need {
    /// What reading an entry needs.
    pub const READ: Self = Self::Entry(Right::Read);
    /// What changing the content or the attributes of an entry needs.
    pub const WRITE: Self = Self::Entry(Right::Write);

    /// Returns whether `rights` meet this need for `path`, which must not contain symlinks.
    #[must_use]
    pub fn is_met(self, rights: &Rights, path: &FsPath) -> bool {
        match self {
            Self::Entry(right) => rights.allows(right, path),
            Self::Name => rights.allows_name(path),
        }
    }

    /// Returns the refusal for a key whose `rights` do not meet this need for the path that it has `asked` for.
    #[must_use]
    pub fn denial(self, rights: &Rights, asked: &FsPath) -> Refusal {
        let (right, is_parent) = match self {
            Self::Entry(right) => (right, false),
            Self::Name => (Right::Write, !asked.is_root()),
        };
        Refusal::Denied {
            key: rights.key.clone(),
            path: asked.clone(),
            right,
            is_parent,
        }
    }
}
