//! Errors as programs get them.

use gabion_client::Error;
pub(crate) use nix::errno::Errno;

/// The outcome of a request.
pub(crate) type Result<T> = std::result::Result<T, Errno>;

/// Returns the errno for the failure of a request about a name. What the number cannot tell is logged.
pub(crate) fn by_name(error: Error) -> Errno {
    use Errno::{EEXIST, EISDIR, ENAMETOOLONG, ENOENT, ENOTDIR, ENOTEMPTY, EROFS, ESTALE, EXDEV};
    let unusual = match Errno::from_raw(error.errno()) {
        usual @ (ENOENT | EEXIST | EISDIR | ENOTDIR | ENOTEMPTY | ENAMETOOLONG | EROFS | ESTALE | EXDEV) => {
            return usual;
        }
        unusual => unusual,
    };
    tracing::warn!(code = error.code().name(), error = ?error.to_string(), "request failed with {unusual}");
    unusual
}

/// Returns the errno for the failure of a request about an inode. One that is gone is `ESTALE`, upon which the kernel
/// looks its name up again.
pub(crate) fn by_inode(error: Error) -> Errno {
    match by_name(error) {
        Errno::ENOENT => Errno::ESTALE,
        other => other,
    }
}
