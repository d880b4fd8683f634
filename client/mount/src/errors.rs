//! Errors as programs get them: one table from [`ErrorCode`] to errno.

use gabion_client::{Error, ErrorCode};
pub(crate) use nix::errno::Errno;

/// The outcome of a request.
pub(crate) type Result<T> = std::result::Result<T, Errno>;

/// Returns the errno for the failure of a request about a name. What the number cannot tell is logged.
pub(crate) fn by_name(error: Error) -> Errno {
    let unusual = match error.code() {
        ErrorCode::NotFound => return Errno::ENOENT,
        ErrorCode::Exists => return Errno::EEXIST,
        ErrorCode::IsDirectory => return Errno::EISDIR,
        ErrorCode::NotDirectory => return Errno::ENOTDIR,
        ErrorCode::NotEmpty => return Errno::ENOTEMPTY,
        ErrorCode::InvalidPath => return Errno::ENAMETOOLONG,
        ErrorCode::ReadOnly => return Errno::EROFS,
        ErrorCode::PreconditionFailed => return Errno::ESTALE,
        ErrorCode::InvalidArgument => Errno::EINVAL,
        ErrorCode::QuotaExceeded => Errno::EDQUOT,
        ErrorCode::NoSpace => Errno::ENOSPC,
        ErrorCode::LimitExceeded => Errno::EFBIG,
        ErrorCode::Conflict => Errno::EBUSY,
        _ if error.is_permission_denied() => Errno::EACCES,
        _ => Errno::EIO,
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
