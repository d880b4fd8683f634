//! The refusals that concern mirrors **[format]**.

use gabion_protocol::error::ErrorCode;
use gabion_protocol::messages::master::mirrors::{MIRROR_NAME_BYTES_MAX, MirrorRole};
use serde::{Deserialize, Serialize};

/// Why a request was refused because of a mirror. Append only.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum MirrorRefusal {
    /// A client has tried to change a target or a demoted source.
    #[error("it belongs to a read-only mirror")]
    ReadOnly,
    /// The end does not exist.
    #[error("the mirror does not exist")]
    Unknown,
    /// The name is invalid.
    #[error(
        "the name of a mirror must have 1 to {MIRROR_NAME_BYTES_MAX} ASCII letters, digits, dots, hyphens or underscores"
    )]
    Name,
    /// Another end with this role has the name.
    #[error("a mirror with that name already exists")]
    NameTaken,
    /// A target would overlap another end.
    #[error("the directory overlaps with the directory of another mirror, or with the other end")]
    Overlap,
    /// The action does not apply to an end with this role.
    #[error("the role of this end is `{}`", .0.name())]
    Role(MirrorRole),
    /// Another process has attached.
    #[error("another process has taken the mirror over")]
    Superseded,
    /// The target is in a round, or has never completed one.
    #[error("the mirror has not completed its round")]
    Incomplete,
    /// A client has tried to remove a snapshot of a mirror.
    #[error("a mirror needs the snapshot")]
    SnapshotNeeded,
    /// The snapshot that the other end refers to is gone.
    #[error("the two ends of the mirror have no snapshot in common")]
    NoCommonSnapshot,
    /// The result of a round differs from its source.
    #[error("the copy differs from its source in size or checksum")]
    Differs,
    /// The directory lies below a versioned one.
    #[error("a mirror would cover only a part of a versioned directory")]
    InVersioned,
    /// A repair names data that the cluster may still have.
    #[error("the data is not lost")]
    NotLost,
    /// A client key has tried to change a takeover.
    #[error("only an operator may do that")]
    NeedsOperator,
    /// The ends do not share a secret.
    #[error("the takeover is not set up in the same way at both sites")]
    NotPaired,
    /// A round was begun without its items.
    #[error("the other site's keys and settings have not arrived")]
    ItemsMissing,
    /// A lock, versioning or a mirror would outlast a rehearsal.
    #[error("a rehearsal must leave nothing behind, so it allows no locks, versioning or mirrors")]
    InRehearsal,
    /// A guest would get a grant outside its mirror.
    #[error("a key of another site can be granted only directories of its mirror")]
    OutsideMirror,
}

impl MirrorRefusal {
    pub(super) fn code(&self) -> ErrorCode {
        match self {
            Self::ReadOnly => ErrorCode::ReadOnly,
            Self::Unknown | Self::NoCommonSnapshot => ErrorCode::NotFound,
            Self::Name | Self::Overlap | Self::InVersioned | Self::InRehearsal | Self::OutsideMirror => {
                ErrorCode::InvalidArgument
            }
            Self::NeedsOperator => ErrorCode::WrongRole,
            Self::NotLost | Self::NotPaired | Self::ItemsMissing => ErrorCode::PreconditionFailed,
            Self::NameTaken => ErrorCode::Exists,
            Self::Role(_) | Self::Incomplete | Self::SnapshotNeeded => ErrorCode::Conflict,
            Self::Superseded => ErrorCode::HolderEnded,
            Self::Differs => ErrorCode::ChecksumMismatch,
        }
    }

    pub(super) fn help(&self) -> &'static str {
        match self {
            Self::ReadOnly => {
                "write at the source, or make this directory writable with `gabion mirror failback` or `gabion mirror promote`"
            }
            Self::Name | Self::NameTaken => "choose another name",
            Self::NotLost => "start the chunkservers that are down",
            Self::NeedsOperator => "use an operator key of this cluster",
            Self::NotPaired => "run `gabion mirror takeover` at the target, with or without --off",
            Self::ItemsMissing => "run the round again, with a release that has `gabion mirror takeover`",
            Self::InRehearsal => "try this in another directory",
            Self::OutsideMirror => "issue a key of this cluster instead",
            Self::InVersioned => {
                "mirror the whole versioned directory, or enable versioning on the mirror's own directory"
            }
            Self::SnapshotNeeded => "the next round removes it, and so does `gabion mirror remove`",
            Self::NoCommonSnapshot | Self::Differs => {
                "if masters were restored from a backup, remove the mirror at both sites, and create it again with --adopt"
            }
            Self::Unknown | Self::Overlap | Self::Role(_) | Self::Superseded | Self::Incomplete => {
                "run `gabion mirror status` at both sites"
            }
        }
    }
}
