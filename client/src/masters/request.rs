//! Kinds of requests: which masters can answer them, whether they may be sent twice, and whether others see their
//! effect.

use std::time::Duration;

use gabion_protocol::hello::{
    LEVEL_LARGE_FLEETS, LEVEL_PROGRAMS, LEVEL_RECOVERY, LEVEL_SALVAGE, LEVEL_SESSION_LIFETIME, LEVEL_SETTINGS,
    LEVEL_TLS,
};
use gabion_protocol::limits::{LOCK_POLL_MS, NOTICE_POLL_MS};
use gabion_protocol::messages::master::{
    Admin, Change, FileChange, Freshness, LEVEL_ACCESS, LEVEL_LOCKS, LEVEL_ROOTS, LockProbe, LockRequest, Op, Query,
    Request, TreeCopy,
};

/// Returns whether `request` is newer than a master that supports `level`. Requests of the second release are not listed:
/// their callers handle the refusal with which a master of the first release answers.
pub(super) fn is_too_new(request: &Request, level: u32) -> bool {
    match request {
        Request::Admin(Admin::Programs) => level < LEVEL_PROGRAMS,
        Request::Admin(Admin::LookUpChunks { .. } | Admin::LookUpInode { .. }) => level < LEVEL_SALVAGE,
        Request::Admin(Admin::Backup(_) | Admin::Restore(_)) => level < LEVEL_RECOVERY,
        Request::Admin(Admin::Roots(_)) => level < LEVEL_ROOTS,
        Request::Locks(_) | Request::Watch { .. } | Request::Admin(Admin::Holders(_)) => level < LEVEL_LOCKS,
        Request::OpenTimedSession => level < LEVEL_SESSION_LIFETIME,
        Request::Admin(Admin::Settings { .. } | Admin::ChangeSetting { .. }) => level < LEVEL_SETTINGS,
        Request::Admin(Admin::Keys(_) | Admin::Audit(_)) | Request::CommandFor { .. } | Request::CommandsFor(_) => {
            level < LEVEL_ACCESS
        }
        Request::Admin(Admin::TlsStatus | Admin::SetTls { .. }) => level < LEVEL_TLS,
        Request::Admin(Admin::DiskPage { .. })
        | Request::Query {
            query: Query::ServerEstimate { .. },
            ..
        } => level < LEVEL_LARGE_FLEETS,
        _ => level < LEVEL_ACCESS && matches!(request.query(), Some((Query::Rights | Query::CheckRight { .. }, _))),
    }
}

/// Returns whether only the leader can answer `request`.
pub(super) fn needs_leader(request: &Request) -> bool {
    if let Some((_, Freshness::Stale)) = request.query() {
        return false;
    }
    match request {
        Request::Access { .. }
        | Request::Admin(
            Admin::Overview
            | Admin::Programs
            | Admin::Events {
                freshness: Freshness::Stale,
                ..
            },
        ) => false,
        // A follower redirects the opening of a session, so that the leader is known before the first command.
        Request::OpenSession
        | Request::OpenTimedSession
        | Request::Command { .. }
        | Request::CommandFor { .. }
        | Request::Commands(_)
        | Request::CommandsFor(_)
        | Request::CommandWithoutSymlinks(_)
        | Request::CommandsWithoutSymlinks(_)
        | Request::Query { .. }
        | Request::QueryWithOptions { .. }
        | Request::Register(_)
        | Request::Beat(_)
        | Request::ScrubReport(_)
        | Request::Inventory(_)
        | Request::Disks(_)
        | Request::Traffic(_)
        | Request::Program(_)
        | Request::Addresses(_)
        | Request::Revocations(_)
        | Request::Append(_)
        | Request::Locks(_)
        | Request::Watch { .. }
        | Request::Capacity(_)
        | Request::ReportFailure(_)
        | Request::Admin(_) => true,
    }
}

/// Whether a request may be sent again while an answer is outstanding: the masters recognise it, or it changes nothing.
/// Neither is true of most requests of operators: they may take long, and the second would fail because of the first.
pub(super) fn may_be_repeated(request: &Request) -> bool {
    match request {
        Request::OpenSession
        | Request::OpenTimedSession
        | Request::Command { .. }
        | Request::CommandFor { .. }
        | Request::Commands(_)
        | Request::CommandsFor(_)
        | Request::CommandWithoutSymlinks(_)
        | Request::CommandsWithoutSymlinks(_)
        | Request::Query { .. }
        | Request::QueryWithOptions { .. }
        | Request::Access { .. }
        | Request::Locks(_)
        | Request::Capacity(_)
        // Numbered by the sender, or a read.
        | Request::Admin(
            Admin::StartScrub { .. }
            | Admin::ScrubStatus
            | Admin::InventoryStatus
            | Admin::AcceptUnknown { .. }
            | Admin::DiskStatus
            | Admin::DiskPage { .. }
            | Admin::InspectChunk { .. }
            | Admin::LookUpChunks { .. }
            | Admin::LookUpInode { .. }
            | Admin::RepairChunk { .. }
            | Admin::UpgradeStatus
            | Admin::Overview
            | Admin::Programs
            | Admin::Events { .. }
            | Admin::Settings { .. }
            | Admin::Audit(_)
            | Admin::TlsStatus
            // If it was done already, the result is the same.
            | Admin::Keys(_)
            | Admin::SetTls { .. }
            | Admin::Roots(_)
            | Admin::Restore(_)
            | Admin::FinishUpgrade { .. },
        ) => true,
        Request::Admin(_)
        | Request::Register(_)
        | Request::Beat(_)
        | Request::ScrubReport(_)
        | Request::Inventory(_)
        | Request::Disks(_)
        | Request::Traffic(_)
        | Request::Program(_)
        | Request::Addresses(_)
        | Request::Revocations(_)
        | Request::Append(_)
        | Request::ReportFailure(_)
        // The answer to one of two requests would be thrown away, with its notices.
        | Request::Watch { .. } => false,
    }
}

/// Returns how long the leader may keep `request` waiting on purpose. Until then, its silence is no reason to ask others.
pub(super) fn intended_delay(request: &Request) -> Duration {
    match request {
        Request::Locks(LockRequest::Listen { waits: true, .. } | LockRequest::Probe(LockProbe { waits: true, .. })) => {
            Duration::from_millis(LOCK_POLL_MS)
        }
        Request::Watch { .. } => Duration::from_millis(NOTICE_POLL_MS),
        _ => Duration::ZERO,
    }
}

/// Whether others see the effect of a command. The effect of the others ends by itself unless their client continues,
/// so that they can be repeated.
pub(super) fn is_seen(op: &Op) -> bool {
    match op {
        Op::OpenUpload { .. }
        | Op::OpenSized { .. }
        | Op::OpenChunkPool { .. }
        | Op::ResumeUpload { .. }
        | Op::ResumeSized { .. }
        | Op::GrantChunks { .. }
        | Op::SealChunks { .. }
        | Op::SealSparse { .. }
        | Op::CopyExtents { .. }
        | Op::AbortUpload { .. }
        | Op::Renew { .. }
        | Op::ReportDamage { .. }
        | Op::Holder(_)
        | Op::CopyTree(TreeCopy::Begin { .. })
        | Op::ChangeFile(FileChange {
            what: Change::TakeLease { .. } | Change::EndLease,
            ..
        }) => false,
        // This is the safe answer, so a new command needs no line here.
        _ => true,
    }
}
