//! Masters that are behind their chunkservers, because they run on old copies of their directories or a restore has replaced
//! them. Whatever they accept is lost as soon as the operator notices, so they accept nothing.

use std::time::Duration;

use gabion_protocol::error::{ErrorCause, WireError};
use gabion_protocol::health::checks::MASTERS_BEHIND;
use gabion_protocol::health::{MasterFacts, describe_overruled};
use gabion_protocol::ids::Timeline;
use gabion_protocol::messages::master::{Call, ChunkserverCall, Query};

use crate::server::shared::Master;
use gabion_state::key::{self, LastBackupKey};
use gabion_state::{read, restored};

impl Master {
    /// Returns the term in which this master leads and the higher one that most chunkservers have obeyed, if they have.
    pub(in crate::server) fn overruled(&self) -> Option<(u64, u64)> {
        // Almost always there is none, and this saves a look at the leadership.
        self.memory.obeyed_terms.above(0)?;
        let own = self.epoch()?.term;
        Some((own, self.memory.obeyed_terms.above(own)?))
    }

    /// Refuses changes while this master is behind. If a restore has replaced it, it also refuses to read files, so that clients
    /// which still list it go on to the restored masters.
    ///
    /// # Errors
    /// [`ErrorCause::OutdatedLeader`], after which clients try other masters.
    pub(in crate::server) fn check_not_behind(&self, call: &Call) -> Result<(), WireError> {
        let Some((own, theirs)) = self.overruled() else {
            return Ok(());
        };
        let is_replaced = Timeline::of_number(theirs) > Timeline::of_number(own);
        let is_refused = match call {
            Call::Command(_) | Call::Commands(_) | Call::Locks(_) | Call::Chunkserver(ChunkserverCall::Append(_)) => {
                true
            }
            Call::OpenSession
            | Call::Watch { .. }
            | Call::Leases(_)
            | Call::Chunkserver(ChunkserverCall::Register(_)) => is_replaced,
            Call::Poll(poll) => is_replaced || poll.holder.is_some(),
            Call::Query { query, .. } => is_replaced && *query != Query::Status,
            _ => false,
        };
        if !is_refused {
            return Ok(());
        }
        let error = WireError::caused(ErrorCause::OutdatedLeader, describe_overruled(own, theirs));
        Err(error.help(format!(
            "run `gabion admin health --detail`, and follow the advice for {}",
            MASTERS_BEHIND.code
        )))
    }

    /// Returns the age of the last backup; `None` if the cluster was never backed up.
    pub(in crate::server) async fn backup_age(&self) -> Result<Option<Duration>, WireError> {
        self.read_stale(|view| {
            let (now, last) = (read::now(view)?, key::get(view, &LastBackupKey)?);
            Ok(last.map(|backup| Duration::from_millis(now.0.saturating_sub(backup.at.0))))
        })
        .await
    }

    /// Returns whether the cluster has stored files, and has run for longer than `health.backup_age` without any backup.
    pub(in crate::server) async fn lacks_first_backup(&self) -> Result<bool, WireError> {
        let limit_ms = self.settings().health.backup_age.millis();
        self.read_stale(move |view| {
            // A rolling upgrade waits for good health before each step, so it must not meet a new warning.
            Ok(read::is_upgraded(view)?
                && (1..read::now(view)?.0).contains(&limit_ms)
                && !read::is_unused(view)?
                && key::get(view, &LastBackupKey)?.is_none())
        })
        .await
    }

    /// Adds what the health checks need to know about backups and restores.
    pub(in crate::server) async fn add_recovery_facts(&self, facts: &mut MasterFacts) -> Result<(), WireError> {
        let limit = self.settings().health.backup_age.0;
        facts.overruled = self.overruled();
        facts.is_restore_open = self.read_stale(|view| restored::is_open(view)).await?;
        facts.overdue_backup = self.backup_age().await?.filter(|age| !limit.is_zero() && *age > limit);
        Ok(())
    }
}
