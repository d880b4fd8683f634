//! Errors of a restore, in terms that suit an operator who has no running cluster.

use gabion_protocol::backup::BackupError;
use gabion_protocol::error::{ErrorCode, WireError};

use gabion_raft::StartError;
use gabion_raft::directory::DirectoryError;
use gabion_raft::space::is_full;
use gabion_raft::store::StoreError;
use gabion_state::rows::RowsError;

/// Why a restore or a verification has failed.
#[derive(Debug, derive_more::From)]
#[from(BackupError, WireError)]
pub(super) struct Failed(pub(super) WireError);

impl From<StartError> for Failed {
    fn from(error: StartError) -> Self {
        let (code, help) = match &error {
            StartError::Directory(DirectoryError::InUse { path, pid }) => {
                let message = format!("a master is running (process {pid}) and has locked {}", path.display());
                return Self(WireError::new(ErrorCode::Conflict, message).help("stop all masters first"));
            }
            _ if is_full(&error) => (
                ErrorCode::NoSpace,
                "free up space on that disk, then run the command again",
            ),
            _ if error.needs_newer_release() => (ErrorCode::WrongVersion, "use the release that the cluster last ran"),
            _ if error.is_damage() => (
                ErrorCode::Corrupt,
                "restore from another master or from a backup; as a last resort, move the damaged `raft` or `state` \
                 subdirectory out of the master's directory",
            ),
            _ => (
                ErrorCode::DiskFailed,
                "check the path, its permissions and its disk, then run the command again",
            ),
        };
        Self(WireError::new(code, error.to_string()).help(help))
    }
}

impl From<StoreError> for Failed {
    fn from(error: StoreError) -> Self {
        StartError::from(error).into()
    }
}

impl From<RowsError> for Failed {
    fn from(error: RowsError) -> Self {
        StartError::from(error).into()
    }
}
