//! Options for creating directories.

use crate::base::options::setters;

/// Options for a new directory.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct DirOptions {
    /// Whether missing directories above are created, and a directory that exists already is no error.
    pub parents: bool,
    /// Permission bits of the directory itself. The default, `0o755`, leaves them to [`Config::umask`](crate::Config::umask) or to
    /// a default ACL.
    pub mode: u32,
}

impl Default for DirOptions {
    fn default() -> Self {
        Self {
            parents: false,
            mode: 0o755,
        }
    }
}

setters!(DirOptions {
    /// Sets whether missing directories above are created, and a directory that exists already is no error.
    parents: bool = parents;
    /// Sets the permission bits.
    mode: u32 = mode;
});
