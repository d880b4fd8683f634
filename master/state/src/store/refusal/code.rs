//! The error code of each refusal, and whether its command may be sent again.

use gabion_protocol::error::ErrorCode;
use gabion_protocol::permissions::AclError;

use super::Refusal;

impl Refusal {
    /// Returns whether the refusal is not stored as the command's reply, so that the same command may be sent again and
    /// succeed. This is so only where the leader's choice, the missing cluster or a delegation was the reason; a late
    /// duplicate of such a command can do no harm.
    #[must_use]
    pub fn is_transient(&self) -> bool {
        matches!(
            self,
            Self::TooFewServers { .. } | Self::NotReady | Self::SenderUnknown | Self::Delegated { .. }
        )
    }

    /// Returns the error code, on which programs branch.
    #[must_use]
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::NotReady | Self::SenderUnknown | Self::Delegated { .. } => ErrorCode::Busy,
            Self::Denied { .. } | Self::NoGrant { .. } | Self::ForeignSession => ErrorCode::WrongRole,
            Self::KeyRevoked { .. } => ErrorCode::WrongKey,
            Self::HolderEnded => ErrorCode::HolderEnded,
            Self::Versions(refusal) => refusal.code(),
            Self::Mirror(refusal) => refusal.code(),
            Self::Malformed => ErrorCode::Protocol,
            Self::Level { .. } => ErrorCode::WrongVersion,
            Self::SessionExpired | Self::AnsweredBefore => ErrorCode::OutcomeUnknown,
            Self::WindowExceeded { .. }
            | Self::TooMany { .. }
            | Self::FileTooLong
            | Self::TooManyPieces { .. }
            | Self::AttributesTooLarge { .. }
            | Self::Acl(AclError::TooLong)
            | Self::TooManySnapshots
            | Self::TooManyGrants { .. }
            | Self::TooManyBytes
            | Self::KeyHasTooMany { .. }
            | Self::TooManyNames
            | Self::TooManyLinks { .. } => ErrorCode::LimitExceeded,
            Self::NotFound { .. }
            | Self::ServerUnknown { .. }
            | Self::NotInTrash { .. }
            | Self::InTrashedDirectory { .. }
            | Self::NoPlaceToRestore { .. }
            | Self::NoAttribute { .. }
            | Self::FileGone { .. } => ErrorCode::NotFound,
            Self::Exists { .. } | Self::PlaceTaken { .. } | Self::AttributeExists { .. } => ErrorCode::Exists,
            Self::IsDirectory { .. } => ErrorCode::IsDirectory,
            Self::NotDirectory { .. } | Self::Symlink { .. } => ErrorCode::NotDirectory,
            Self::NotEmpty { .. } | Self::HasSnapshots { .. } => ErrorCode::NotEmpty,
            Self::PathsTooLong | Self::SnapshotName | Self::LinkTarget => ErrorCode::InvalidPath,
            Self::Root
            | Self::IntoItself
            | Self::Replicas { .. }
            | Self::ChunkBytes { .. }
            | Self::ChunkNotOpen { .. }
            | Self::SealOutOfOrder { .. }
            | Self::SealLength { .. }
            | Self::SealMember { .. }
            | Self::Settings
            | Self::ServerName
            | Self::PoolReplicas { .. }
            | Self::Mode { .. }
            | Self::MaintenanceTime { .. }
            | Self::NoSource
            | Self::KeyName
            | Self::NotRevocable
            | Self::OwnerRevoked { .. }
            | Self::ReplicaCountsDiffer { .. }
            | Self::OwnerName
            | Self::AttributeName
            | Self::Acl(_)
            | Self::NoLimit
            | Self::Ranges
            | Self::RangeNotShared
            | Self::SpecialFile { .. }
            | Self::NotMutation
            | Self::OutOfOrder
            | Self::LeaseTime { .. } => ErrorCode::InvalidArgument,
            Self::TooFewServers { .. } | Self::TooFewMembers { .. } => ErrorCode::TooFewServers,
            Self::UploadGone { .. }
            | Self::UploadCommitted { .. }
            | Self::UploadFenced { .. }
            | Self::ChunkFenced { .. }
            | Self::LeaseLost { .. } => ErrorCode::Fenced,
            Self::Length { .. } | Self::Crc { .. } | Self::ReplicaDiffers { .. } => ErrorCode::ChecksumMismatch,
            Self::Snapshot(refusal) => refusal.code(),
            Self::InSnapshot { .. } => ErrorCode::ReadOnly,
            Self::QuotaExceeded { .. } => ErrorCode::QuotaExceeded,
            Self::PreconditionFailed { .. } => ErrorCode::PreconditionFailed,
            Self::MustUseTrash | Self::ForeignLinks | Self::LostGrant { .. } => ErrorCode::WrongRole,
            Self::TooLargeForTrash => ErrorCode::LimitExceeded,
            Self::Bootstrapped => ErrorCode::WrongCluster,
            Self::LevelDown { .. }
            | Self::ChunkNotSealed { .. }
            | Self::ReplicasChanged { .. }
            | Self::ReplicaTarget { .. }
            | Self::ReplicasNeeded { .. }
            | Self::SourceChanged { .. }
            | Self::NotSalvageable { .. }
            | Self::BalanceStopped
            | Self::ExtentsChanged { .. }
            | Self::Locked
            | Self::NotDelegable
            | Self::NotEncodable { .. }
            | Self::Leased { .. } => ErrorCode::Conflict,
            Self::ServerForeign { .. }
            | Self::ServerStale { .. }
            | Self::ServerRetired { .. }
            | Self::ServerRemoved { .. } => ErrorCode::StaleDirectory,
        }
    }
}
