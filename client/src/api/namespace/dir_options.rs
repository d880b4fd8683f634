//! Options for creating directories.

use gabion_protocol::permissions::NewMode;

use crate::base::options::setters;

/// Options for a new directory.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct DirOptions {
    /// Whether missing directories above are created, and a directory that exists already is no error.
    pub parents: bool,
    /// Permission bits of the directory itself. `None` leaves them to [`Config::umask`](crate::Config::umask) or to a default ACL.
    pub mode: Option<NewMode>,
}

setters!(DirOptions {
    /// Sets whether missing directories above are created, and a directory that exists already is no error.
    parents: bool = parents;
    /// Sets the permission bits, such as `0o700`. The umask does not apply to them.
    mode: impl Into<NewMode> = Some(mode.into());
});
