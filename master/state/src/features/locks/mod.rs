//! File locks across machines. `docs/design/locks.md` explains the protocol.
//!
//! | module | subject |
//! |---|---|
//! | [`holders`] | the mounts that take locks, and the fence around those that have ended |
//! | [`grants`] | the ranges that each holder may lock |
//!
//! Invariants: the grants of two holders never conflict; every grant has a holder; once a holder has ended, no new command of
//! its sessions runs.

pub mod grants;
pub mod holders;

use gabion_protocol::health::Event;
use gabion_protocol::ids::HolderId;
use gabion_protocol::keys::Identity;
use gabion_protocol::locks::LockScope;
use gabion_protocol::messages::master::GrantChange;
use serde::{Deserialize, Serialize};

use crate::cluster::events::{self, HealthChange};
use crate::store::key::{InitialLockScope, InitialLockScopeKey};
use crate::store::reply::Outcome;
use crate::store::tx::{ApplyError, Tx};

/// A command about locks that needs no session, because repeating it does no harm **[format]**.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum LockCommand {
    /// Stores the value of `cluster.locks` for a new cluster, unless there is one already.
    Begin(LockScope),
    /// Replaces a holder's grant.
    Change {
        /// The key that has sent the change.
        key: Identity,
        /// The change.
        change: GrantChange,
    },
    /// Ends a holder, if it still exists.
    Evict {
        /// The holder.
        holder: HolderId,
        /// The event that reports the eviction. It is stored together with it.
        event: Option<Event>,
    },
}

impl LockCommand {
    /// Returns the beginning of an error message about the command.
    pub(crate) fn cannot(&self) -> String {
        match self {
            Self::Begin(_) => "cannot set up file locks".to_owned(),
            Self::Change { change, .. } => format!("cannot change the locks on file {}", change.target.file),
            Self::Evict { holder, .. } => format!("cannot evict holder {holder}"),
        }
    }
}

/// Carries out a command.
pub(crate) fn run(tx: &mut Tx<'_>, command: &LockCommand) -> Result<Outcome, ApplyError> {
    match command {
        LockCommand::Begin(scope) => {
            if tx.get(&InitialLockScopeKey)?.is_none() {
                tx.put(&InitialLockScopeKey, &InitialLockScope(*scope));
            }
        }
        LockCommand::Change { key, change } => grants::change(tx, key, change)?,
        LockCommand::Evict { holder, event } => {
            if holders::end(tx, *holder)?
                && let Some(event) = event
            {
                events::record(tx, event, &HealthChange::Nothing)?;
            }
        }
    }
    Ok(Outcome::Done)
}
