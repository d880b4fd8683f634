//! The table from [`ErrorCode`] to errno.

use rustix::io::Errno;

use crate::{Error, ErrorCode};

impl Error {
    /// Returns the error number with which a file system reports this failure. It is `EIO` if no other number fits.
    #[must_use]
    pub fn errno(&self) -> i32 {
        let errno = match self.code() {
            ErrorCode::NotFound => Errno::NOENT,
            ErrorCode::Exists => Errno::EXIST,
            ErrorCode::IsDirectory => Errno::ISDIR,
            ErrorCode::NotDirectory => Errno::NOTDIR,
            ErrorCode::NotEmpty => Errno::NOTEMPTY,
            ErrorCode::InvalidPath => Errno::NAMETOOLONG,
            ErrorCode::ReadOnly => Errno::ROFS,
            ErrorCode::PreconditionFailed => Errno::STALE,
            ErrorCode::InvalidArgument => Errno::INVAL,
            ErrorCode::QuotaExceeded => Errno::DQUOT,
            ErrorCode::NoSpace => Errno::NOSPC,
            ErrorCode::LimitExceeded => Errno::FBIG,
            ErrorCode::Retained => Errno::PERM,
            ErrorCode::Versioned => Errno::XDEV,
            ErrorCode::Conflict => Errno::BUSY,
            _ if self.is_permission_denied() => Errno::ACCESS,
            _ => Errno::IO,
        };
        errno.raw_os_error()
    }
}
