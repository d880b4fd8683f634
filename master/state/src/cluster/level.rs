//! The feature level: which commands may be logged while masters of several releases work together **[format]**.
//!
//! A master refuses a logged command that it does not know, and goes on; others carry it out. From then on their rows
//! would differ, and nothing would show it. So every command needs a level ([`Command::needs_level`]), the cluster has
//! one, and the leader logs nothing above it. [`Command::SetLevel`] raises the cluster's level once every master knows
//! the next one. The level never goes down, and a master that does not know it stops.
//!
//! | level | what may be logged and stored |
//! |---|---|
//! | 1 | what the first release knows |
//! | 2 | what the second one knows |
//! | 3 | what release 0.2.0 knows |
//! | 4 | what release 0.3.0 knows |
//! | 5 | everything added since then; this level is still open |
//!
//! A released level is closed: what a later release adds to commands, their outcomes or rows needs the next one.

use gabion_protocol::Feature;

use super::{deadlines, events, settings};
use crate::commands::client_command::rules;
use crate::commands::command::Command;
use crate::commands::refusal::Refusal;
use crate::commands::reply::Outcome;
use crate::files::compaction::{CompactionStep, GATHER_LEVEL};
use crate::key::{Level, LevelKey};
use crate::lookup;
use crate::recovery::RecoveryStep;
use crate::rows::{Rows, RowsError};
use crate::tx::{ApplyError, Tx};
/// The highest feature level this program knows, and the one a cluster begins with. The latter is the same in every
/// release, as it is part of the first command's outcome.
pub use gabion_protocol::hello::{LEVEL_FIRST, LEVEL_MAX as LEVEL_KNOWN};

impl Command {
    /// Returns the feature level that the cluster must have before the command is logged. Every variant is named, here
    /// or in the rules of clients' commands, so that a new one does not compile without its level.
    #[must_use]
    pub fn needs_level(&self) -> u32 {
        match self {
            // These two set the level, so they cannot depend on it.
            Self::Bootstrap(_) | Self::SetLevel { .. } => 0,
            Self::Client(request) => rules(&request.op).level,
            Self::ClientAs { request, .. } => rules(&request.op).level.max(Feature::Access.level()),
            Self::ClientWithFields { request, fields, .. } => {
                let level = fields.level().unwrap_or(Feature::Envelope.level());
                rules(&request.op).level.max(level)
            }
            Self::ChangeKeys { .. } | Self::KeysUsed(_) => Feature::Access.level(),
            Self::RegisterServerWithRoot { .. } | Self::RetireRoots { .. } => Feature::Roots.level(),
            Self::Schedule { .. } | Self::Prune(_) => Feature::Schedules.level(),
            Self::Locks(_) => Feature::Locks.level(),
            Self::SetStoragePolicy { .. } => Feature::StorageClasses.level(),
            Self::SetGroups { .. } => Feature::SignIn.level(),
            Self::Erasure(_) => Feature::Erasure.level(),
            Self::Tick { .. }
            | Self::RegisterServer { .. }
            | Self::ReplicasDropped { .. }
            | Self::DamageFound { .. }
            | Self::DamageCleared { .. }
            | Self::MarkHash
            | Self::BeginTrash { .. }
            | Self::AddReplicas { .. }
            | Self::ReplicasCreated { .. }
            | Self::ReplicasAbandoned { .. }
            | Self::DropReplicas { .. }
            | Self::DamageSuspected { .. }
            | Self::UnknownFound { .. }
            | Self::UnknownAccepted { .. }
            | Self::DamageDoubted { .. }
            | Self::AdvanceIdCounters { .. }
            | Self::MoveReplicas { .. }
            | Self::Merge(
                CompactionStep::Begin(_)
                | CompactionStep::Commit { .. }
                | CompactionStep::Abort { .. }
                | CompactionStep::MarkFileDone { .. },
            ) => 1,
            Self::Merge(CompactionStep::Gather { .. }) => GATHER_LEVEL,
            Self::Subscribe(_) | Self::Unsubscribe(_) => Feature::Leases.level(),
            Self::ExtendUnlinked { .. } | Self::ReclaimEarly { .. } => deadlines::READERS_LEVEL,
            Self::RecordEvent { .. } => events::LEVEL,
            Self::Recovery(RecoveryStep::Resume { .. }) => Feature::Suspension.level(),
            Self::Recovery(_) => Feature::Recovery.level(),
            Self::ChangeSetting { .. } => settings::LEVEL,
            Self::LimitRetention { .. } => Feature::RetentionLimit.level(),
        }
    }
}

/// Raises the cluster's feature level to `level`. Refuses a lower one; a level above what this program knows stops it.
pub(crate) fn set(tx: &mut Tx<'_>, level: u32) -> Result<Outcome, ApplyError> {
    if level < tx.world.level {
        return Err(Refusal::LevelDown { level: tx.world.level }.into());
    }
    check_known(level)?;
    tx.put(&LevelKey, &Level { level });
    Ok(Outcome::Done)
}

/// Fails with [`RowsError::Newer`] if this program does not know `level`: its outcomes could differ from those of other
/// masters.
pub(crate) fn check_known(level: u32) -> Result<(), RowsError> {
    if level > LEVEL_KNOWN {
        return Err(RowsError::Newer {
            level,
            known: LEVEL_KNOWN,
        });
    }
    Ok(())
}

/// Checks that this program knows the feature level of the cluster that `rows` belong to.
///
/// # Errors
/// [`RowsError::Newer`] if it does not; another [`RowsError`] if the rows cannot be read.
pub fn check_rows(rows: &dyn Rows) -> Result<(), RowsError> {
    check_known(lookup::level(rows)?)
}
