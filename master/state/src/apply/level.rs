//! The feature level, which keeps masters of two releases in agreement during an upgrade **[format]**.
//!
//! A cluster runs at the level of the previous release until [`Command::SetLevel`] finishes the upgrade. Before that, the leader logs
//! no command that [needs the upgrade](Command::needs_upgrade). The level never goes down, and a master that does not know it stops.
//!
//! A released level is closed: whatever a later release adds to commands, their outcomes or rows needs the next one.

use gabion_protocol::messages::master::KeyChange;

use super::command::Command;
use crate::access::granted_directories;
use crate::features::s3_keys;
use crate::history::{lookup, pins, prune};
use crate::namespace::link_credits;
use crate::store::client_command::rules;
use crate::store::key::{Level, LevelKey, Upgrade, UpgradeKey};
use crate::store::refusal::Refusal;
use crate::store::reply::Outcome;
use crate::store::rows::{Rows, RowsError};
use crate::store::tx::{ApplyError, Tx};
/// The highest feature level that this program knows.
pub use gabion_protocol::hello::LEVEL_MAX as LEVEL_KNOWN;

impl Command {
    /// Returns whether the previous release does not know the command, so that it may be logged only after the upgrade is finished.
    #[must_use]
    pub fn needs_upgrade(&self) -> bool {
        let has_new_field = matches!(self, Self::Client { fields, .. } if fields.level() == Some(LEVEL_KNOWN));
        has_new_field
            || matches!(self, Self::RecordVerdict { .. } | Self::PinName { .. })
            || matches!(
                self,
                Self::ChangeKeys {
                    change: KeyChange::RevokePerson(_) | KeyChange::Forget { .. },
                    ..
                }
            )
            || matches!(self, Self::ExpireVersions { .. } | Self::GiveUpTrash { .. })
            || self
                .client_request()
                .is_some_and(|request| rules(&request.op).needs_upgrade)
    }
}

/// Raises the cluster's feature level to `level`. Refuses a lower one; a level above what this program knows stops it.
pub(crate) fn set(tx: &mut Tx<'_>, level: u32) -> Result<Outcome, ApplyError> {
    if level < tx.world.level {
        return Err(Refusal::LevelDown { level: tx.world.level }.into());
    }
    check_known(level)?;
    tx.put(&LevelKey, &Level { level });
    let was_upgraded = tx.is_upgraded();
    tx.world.level = level;
    if tx.is_upgraded() && !was_upgraded {
        let revision = tx.moment();
        tx.put(&UpgradeKey, &Upgrade { revision });
        link_credits::count_existing(tx)?;
        granted_directories::bind_existing(tx)?;
        s3_keys::adopt_default_root(tx)?;
    }
    if tx.is_upgraded() {
        // These old forms are small enough to convert at once, so an upgraded cluster never has them.
        pins::index_listed(tx)?;
        prune::leave_to_leader(tx)?;
    }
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
